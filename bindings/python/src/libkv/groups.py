"""Reads and writes that belong together: batches, snapshots and transactions.

Each works in the keyspace that has made it. of() gives access to another keyspace of the store.
"""

from typing import TYPE_CHECKING, Any

from ._core import Handle, milliseconds, to_bytes
from ._types import Buffer
from .keys import Reader, Writer, bounds_of
from .options import Durability
from .result import Result

if TYPE_CHECKING:
    from . import aio
    from .store import Keyspace


def _handle_of(space: "Keyspace | aio.Keyspace") -> Handle:
    blocking = getattr(space, "blocking", space)
    if not isinstance(blocking, Writer) or blocking._view is not None:
        raise TypeError(f"expected a keyspace, not {type(space).__name__}")
    return blocking._handle


class Batch:
    """Writes that take effect together. Keyspace.batch() creates it.

    After its `with` block, each further write raises ValueError.
    """

    def __init__(self) -> None:
        # Key or range, value or None, time to live in ms; and the keyspace, if it is another one.
        self.writes: list[tuple[Any, ...]] = []
        self.result: Result | None = None  # after the batch was written
        self._space: tuple[Handle, ...] = ()
        # Empty until the batch ends, then the number of accepted writes. of() shares this list.
        self._ended: list[int] = []

    def _end(self) -> list[tuple[Any, ...]]:
        """Refuses further writes, and returns those that were accepted."""
        self._ended.extend(map(len, [self.writes]))  # one call, so no write comes in between
        return self.writes[:self._ended[0]]

    def _add(self, *write: object) -> None:
        write += self._space
        if not self._ended:
            self.writes.append(write)
            # Another thread may have left the block meanwhile, before the append or after it.
            if not self._ended or all(late is not write for late in self.writes[self._ended[0]:]):
                return
        raise ValueError("the batch has ended")

    def put(self, key: Buffer, value: Buffer, *, ttl: float | None = None) -> None:
        """Adds a put."""
        self._add(to_bytes(key), to_bytes(value), milliseconds(ttl))

    def delete(self, key: Buffer) -> None:
        """Adds a delete."""
        self._add(to_bytes(key), None, 0)

    def delete_range(
        self, *, prefix: Buffer = b"", start: Buffer = b"", stop: Buffer = b""
    ) -> None:
        """Adds a delete of a range. It includes the keys that the batch has put so far.

        In a cluster, it must be the only write of the batch, and prefix needs a whole hash tag.
        """
        self._add(bounds_of(prefix, start, stop), None, 0)

    def __setitem__(self, key: Buffer, value: Buffer) -> None:
        self.put(key, value)

    def __delitem__(self, key: Buffer) -> None:
        self.delete(key)

    def of(self, space: "Keyspace | aio.Keyspace") -> "Batch":
        """Returns an object that adds writes in another keyspace to this batch."""
        other = Batch()
        other.writes, other._ended, other._space = self.writes, self._ended, (_handle_of(space),)
        return other


class Snapshot(Reader):
    """The store as it was at one moment, in which no value expires.

    It costs disk space until it is closed or collected.
    """

    _view: Handle

    def __enter__(self) -> "Snapshot":
        return self

    def __exit__(self, *_: object) -> None:
        self._view.close()

    def close(self) -> None:
        """Releases the snapshot. Iterations that have begun continue."""
        self._view.close()

    def of(self, space: "Keyspace | aio.Keyspace") -> Reader:
        """Returns another keyspace, as it was at the same moment."""
        return Reader(_handle_of(space), self._view, None)


class Transaction(Writer):
    """Reads and writes that take effect together, as kv_txn. It reads its own writes.

    A `with` block commits it at its end, or aborts it after an exception. After either, each
    further call raises ValueError.
    """

    _view: Handle

    def __init__(self, space: Handle, durability: Durability) -> None:
        super().__init__(space, space.transaction(), None)
        self._durability = durability

    def __enter__(self) -> "Transaction":
        return self

    def __exit__(self, raised: object, *_: object) -> None:
        try:
            if raised is None and not self._view.ended():
                self.commit()
        finally:
            self._view.close()

    def commit(self) -> Result:
        """Makes the writes. ConflictError: something that it has read has changed since."""
        return self._view.commit(None, None, False, 0, self._durability)

    def abort(self) -> None:
        """Drops the writes, unless they are committed."""
        self._view.close()

    def of(self, space: "Keyspace | aio.Keyspace") -> Writer:
        """Returns another keyspace, as a part of this transaction."""
        return Writer(_handle_of(space), self._view, None)
