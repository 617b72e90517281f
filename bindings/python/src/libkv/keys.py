"""Reads and writes of keys: what keyspaces, snapshots and transactions have in common.

A key or a value is any buffer. A range is the keys with a prefix and with start <= key < stop; an
empty bound is no limit. r, w, timeout and primaries_only are for clusters, as in kv_op.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, MutableMapping
from functools import wraps
from typing import TYPE_CHECKING, TypeVar, overload

from ._core import Handle, to_bytes
from ._types import ADD, DELETE, GET, PUT, TOUCH, Bounds, Buffer, Merge
from .errors import ConflictError, NotSupportedError, SiblingsError
from .options import Condition, Durability
from .result import Entry, Result, merged, merged_entry

if TYPE_CHECKING:
    from _typeshed import SupportsKeysAndGetItem

T = TypeVar("T")
K = TypeVar("K", bound=Buffer)

_MISSING = object()


def bounds_of(prefix: Buffer, start: Buffer, stop: Buffer) -> Bounds:
    """Returns a range for the compiled module."""
    return to_bytes(prefix), to_bytes(start), to_bytes(stop)


class Cursor:
    """A position in a range, as kv_iter. It sees the state in which it was opened or renewed, and
    in a transaction also that transaction's later writes.

    It stands on the entry that it has returned last. A new one has no position: next() returns the
    first entry, and previous() the last. After an error of a cluster, the next call tries again.
    Each sibling of a key is an entry, unless Options.merge makes them one.
    """

    def __init__(self, handle: Handle, merge: Merge | None = None) -> None:
        self._handle = handle
        self._merge = merge
        # The direction of the last move, and the merged siblings that a turn has to pass again.
        self._reverse = False
        self._passed = 0

    def __enter__(self) -> "Cursor":
        return self

    def __exit__(self, *_: object) -> None:
        self._handle.close()

    def __iter__(self) -> Iterator[Entry]:
        return iter(self.next, None)

    def _move(self, reverse: bool) -> Entry | None:
        if reverse != self._reverse:
            for _ in range(self._passed):
                self._handle.move(reverse)
            self._reverse = reverse
        found = self._handle.move(reverse)
        self._passed = 0
        siblings = []
        while found is not None:
            key, value, expires_ms, has_siblings, more = found
            entry = Entry(key, value, expires_ms / 1000 if expires_ms else None, has_siblings)
            if not has_siblings or self._merge is None:
                return entry
            siblings.append(entry)
            if not more:
                self._passed = len(siblings) - 1
                return merged_entry(self._merge, siblings[::-1] if reverse else siblings)
            found = self._handle.move(reverse)
        return None

    def next(self) -> Entry | None:
        """Moves to the next entry and returns it, or None after the last one."""
        return self._move(False)

    def previous(self) -> Entry | None:
        """Moves to the previous entry and returns it, or None before the first one."""
        return self._move(True)

    def seek(self, key: Buffer) -> None:
        """Moves to the gap before the first entry whose key is not less than this one."""
        self._handle.seek(to_bytes(key))
        self._passed = 0

    def seek_last(self) -> None:
        """Moves to the gap after the last entry."""
        self._handle.seek(None)
        self._passed = 0

    def renew(self) -> None:
        """Makes the cursor like a new one, so it sees the writes that were made meanwhile."""
        self._handle.renew()
        self._passed = 0

    def close(self) -> None:
        """Releases the state that the cursor sees."""
        self._handle.close()


def _get_by_read(self: "Reader", key: Buffer, default: object = None) -> object:
    value = self.read(key).value
    return default if value is None else value


def _contains_by_read(self: "Reader", key: Buffer) -> bool:
    return bool(self.read(key).values)


def _plain_put_first(general: Callable[..., Result]) -> Callable[..., Result]:
    """A put without options skips their nine defaults, which would take a tenth of its time."""

    @wraps(general)
    def put(self: "Writer", key: Buffer, value: Buffer, **options: object) -> Result:
        if options:
            return general(self, key, value, **options)
        return self._handle.request(PUT, key, value, self._view)  # type: ignore[no-any-return]

    return put


class Reader:
    """The keys of one keyspace, as they are now or in a snapshot or transaction."""

    def __init__(self, handle: Handle, view: Handle | None, merge: Merge | None) -> None:
        self._handle = handle  # of the keyspace
        self._view = view
        self._merge = merge

    def __init_subclass__(cls, **arguments: object) -> None:
        """get() and `in` take a fast path, unless a subclass has its own read()."""
        super().__init_subclass__(**arguments)
        if cls.read is not Reader.read:
            for name, method in ("get", _get_by_read), ("__contains__", _contains_by_read):
                if getattr(cls, name) is getattr(Reader, name):
                    setattr(cls, name, method)

    def __getitem__(self, key: Buffer) -> bytes:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __contains__(self, key: Buffer) -> bool:
        return self._handle.contains(key, self._view)

    def __iter__(self) -> Iterator[bytes]:
        return self.keys()

    def __reversed__(self) -> Iterator[bytes]:
        return self.keys(reverse=True)

    def __len__(self) -> int:
        """Visits all keys to count them. Keyspace.size() estimates their number at once."""
        return sum(1 for _ in Reader.keys(self))

    def __bool__(self) -> bool:
        """True even without keys, unless a subclass has its own len()."""
        return type(self).__len__ is Reader.__len__ or len(self) > 0

    def __eq__(self, other: object) -> bool:
        """Compares the items with those of a mapping. Two objects of libkv are never equal."""
        if isinstance(other, Reader) or not isinstance(other, Mapping):
            return super().__eq__(other)
        left = dict(other.items())
        return all(left.pop(key, _MISSING) == value for key, value in self.items()) and not left

    def __hash__(self) -> int:
        return object.__hash__(self)

    def read(
        self,
        key: Buffer,
        *,
        r: int = 0,
        timeout: float | None = None,
        primaries_only: bool = False,
    ) -> Result:
        """Returns all values of a key, and its context."""
        result = self._handle.request(GET, key, None, self._view, timeout, primaries_only, r)
        return merged(self._merge, to_bytes(key), result)

    @overload
    def get(self, key: Buffer) -> bytes | None:
        ...

    @overload
    def get(self, key: Buffer, default: T) -> bytes | T:
        ...

    def get(self, key: Buffer, default: object = None) -> object:
        """Returns the value of a key, or default. Raises SiblingsError if there are several."""
        try:
            value = self._handle.get(key, self._view)
        except SiblingsError as error:
            if self._merge is None or error.result is None:
                raise
            value = merged(self._merge, to_bytes(key), error.result).value
        return default if value is None else value

    def read_many(
        self,
        keys: Iterable[Buffer],
        *,
        r: int = 0,
        timeout: float | None = None,
        primaries_only: bool = False,
    ) -> list[Result]:
        """Reads up to 65,536 keys at once. All come from one state, unless they are sharded."""
        wanted = tuple(map(to_bytes, keys))
        results = self._handle.read_many(wanted, self._view, timeout, primaries_only, r)
        return [merged(self._merge, key, result) for key, result in zip(wanted, results)]

    def get_many(self, keys: Iterable[Buffer]) -> list[bytes | None]:
        """Returns what get() would for each key, as by one read_many()."""
        if type(self).read_many is not Reader.read_many:
            return [result.value for result in self.read_many(keys)]
        wanted = tuple(map(to_bytes, keys))
        return [
            merged(self._merge, key, found).value if type(found) is Result else found
            for key, found in zip(wanted, self._handle.get_many(wanted, self._view))
        ]

    def _iterate(self, bounds: Bounds, reverse: bool, keys_only: bool = False) -> Handle:
        return self._handle.iterate(bounds, self._view, reverse, keys_only)

    def items(
        self,
        *,
        prefix: Buffer = b"",
        start: Buffer = b"",
        stop: Buffer = b"",
        reverse: bool = False,
    ) -> Generator[tuple[bytes, bytes], None, None]:
        """Yields the keys of a range, and their values.

        Writes after the first step are not seen. But a transaction sees its own: make a list first
        if the loop adds keys. A sharded cluster may show later writes. Its keys are in order only
        within a hash tag, and start, stop and reverse are limited: see "Clusters" in kv.h. A key
        with siblings comes once for each of them, unless Options.merge makes them one.
        """
        pairs = self._iterate(bounds_of(prefix, start, stop), reverse)
        try:
            for pair in pairs:
                if pair[1] is not None:
                    yield pair  # type: ignore[misc]
                else:
                    for value in Reader.read(self, pair[0]).values:
                        yield pair[0], value
        finally:
            pairs.close()

    def keys(
        self,
        *,
        prefix: Buffer = b"",
        start: Buffer = b"",
        stop: Buffer = b"",
        reverse: bool = False,
    ) -> Generator[bytes, None, None]:
        """Yields each key of a range once."""
        pairs = self._iterate(bounds_of(prefix, start, stop), reverse, True)
        try:
            for key, _ in pairs:
                yield key
        finally:
            pairs.close()

    def values(
        self,
        *,
        prefix: Buffer = b"",
        start: Buffer = b"",
        stop: Buffer = b"",
        reverse: bool = False,
    ) -> Generator[bytes, None, None]:
        """Yields the values of items()."""
        for _, value in self.items(prefix=prefix, start=start, stop=stop, reverse=reverse):
            yield value

    def cursor(self, *, prefix: Buffer = b"", start: Buffer = b"", stop: Buffer = b"") -> Cursor:
        """Returns a cursor over a range, which can seek and move in both directions."""
        return Cursor(self._iterate(bounds_of(prefix, start, stop), False), self._merge)


class Writer(Reader):
    """The keys of one keyspace, with writes that take effect now or with a transaction."""

    def __setitem__(self, key: Buffer, value: Buffer) -> None:
        self.put(key, value)

    def __delitem__(self, key: Buffer) -> None:
        """Like a dict, raises KeyError for a missing key. delete() needs no read for that.

        Of concurrent callers only one succeeds, unless the keyspace is sharded and not strong.
        """
        if key not in self:
            raise KeyError(key)
        try:
            self.delete(key, condition=Condition.IF_PRESENT)
        except ConflictError:
            raise KeyError(key) from None
        except NotSupportedError:
            self.delete(key)

    def put(
        self,
        key: Buffer,
        value: Buffer,
        *,
        ttl: float | None = None,
        context: Buffer = b"",
        require_context: bool = False,
        condition: Condition = Condition.ALWAYS,
        durability: Durability = Durability.DEFAULT,
        overwrite: bool = False,
        return_current: bool = False,
        w: int = 0,
        timeout: float | None = None,
        primaries_only: bool = False,
    ) -> Result:
        """Sets the value of a key, as kv_put().

        ttl math.inf: no expiry, even if the keyspace has one. overwrite: replaces siblings, too.
        return_current: the `result` of a ConflictError has the present value and context.
        require_context: an empty context is an error. Otherwise it is the same as none. The context
        of a failed call is always an error.
        """
        return self._handle.request(  # type: ignore[no-any-return]
            PUT, key, value, self._view, timeout, primaries_only, w, durability, overwrite,
            condition, return_current, require_context, context, ttl,
        )

    if not TYPE_CHECKING:
        put = _plain_put_first(put)

    def delete(
        self,
        key: Buffer,
        *,
        context: Buffer = b"",
        require_context: bool = False,
        condition: Condition = Condition.ALWAYS,
        durability: Durability = Durability.DEFAULT,
        return_current: bool = False,
        w: int = 0,
        timeout: float | None = None,
        primaries_only: bool = False,
    ) -> Result:
        """Deletes a key, as kv_delete(). A missing key is no error."""
        return self._handle.request(  # type: ignore[no-any-return]
            DELETE, key, None, self._view, timeout, primaries_only, w, durability, False,
            condition, return_current, require_context, context,
        )

    def add(
        self,
        key: Buffer,
        delta: int = 1,
        *,
        ttl: float | None = None,
        context: Buffer = b"",
        require_context: bool = False,
        condition: Condition = Condition.ALWAYS,
        durability: Durability = Durability.DEFAULT,
        return_current: bool = False,
        timeout: float | None = None,
    ) -> int:
        """Adds to a counter exactly once, and returns the sum, as kv_add().

        The value is decimal text, and a missing key counts as 0. ttl applies to a new key only.
        """
        return self._handle.request(  # type: ignore[no-any-return]
            ADD, key, delta, self._view, timeout, False, 0, durability, False,
            condition, return_current, require_context, context, ttl,
        )

    def touch(
        self,
        key: Buffer,
        *,
        ttl: float | None = None,
        context: Buffer = b"",
        require_context: bool = False,
        condition: Condition = Condition.ALWAYS,
        durability: Durability = Durability.DEFAULT,
        return_current: bool = False,
        timeout: float | None = None,
    ) -> Result | None:
        """Gives a value the time to live that put() would, as kv_touch().

        ttl math.inf: removes the expiry. Returns None if the key has no value.
        """
        return self._handle.request(  # type: ignore[no-any-return]
            TOUCH, key, None, self._view, timeout, False, 0, durability, False,
            condition, return_current, require_context, context, ttl,
        )

    def delete_range(
        self,
        *,
        prefix: Buffer = b"",
        start: Buffer = b"",
        stop: Buffer = b"",
        durability: Durability = Durability.DEFAULT,
        w: int = 0,
        timeout: float | None = None,
        primaries_only: bool = False,
    ) -> Result:
        """Deletes the keys of a range, as kv_delete_range(). No bounds: all keys.

        In a sharded cluster, prefix needs a whole hash tag, and the keys are deleted one by one.
        """
        bounds = bounds_of(prefix, start, stop)
        return self._handle.delete_range(bounds, self._view, timeout, primaries_only, w, durability)

    @overload
    def pop(self, key: Buffer) -> bytes:
        ...

    @overload
    def pop(self, key: Buffer, default: T) -> bytes | T:
        ...

    def pop(self, key: Buffer, default: object = _MISSING) -> object:
        """Deletes a key and returns its value.

        Of concurrent callers only one gets it, unless the keyspace is sharded and not strong.
        """
        while (found := self.read(key)).value is not None:
            try:
                self.delete(key, context=found.context)
                return found.value
            except ConflictError:
                pass  # another writer has changed the key
        if default is _MISSING:
            raise KeyError(key)
        return default

    def popitem(self) -> tuple[bytes, bytes]:
        """Deletes the first key of keys() as pop() does, and returns it with its value."""
        for key in self.keys():
            if (value := self.pop(key, None)) is not None:
                return key, value
        raise KeyError("the keyspace is empty")

    def setdefault(self, key: Buffer, default: Buffer) -> bytes:
        """Returns the value of a key. If there is none, it puts default first.

        Concurrent callers get the same value, unless the keyspace is sharded and not strong.
        """
        while (value := self.get(key)) is None:
            try:
                self.put(key, default, condition=Condition.IF_ABSENT)
            except ConflictError:
                continue
            except NotSupportedError:
                self.put(key, default)
            return to_bytes(default)
        return value

    def update(
        self, other: "SupportsKeysAndGetItem[K, Buffer] | Iterable[tuple[K, Buffer]]" = (), /
    ) -> None:
        """Puts the items of a mapping, or pairs, one by one. A batch is atomic, and faster."""
        MutableMapping.update(self, other)  # type: ignore[call-overload]

    def clear(self) -> None:
        """Deletes all keys of this keyspace: by one write, or one by one if it is sharded."""
        try:
            self.delete_range()
        except NotSupportedError:
            for key in self.keys():
                self.delete(key)


# Inheriting from these classes would change the metaclass of applications' subclasses.
Mapping.register(Reader)
MutableMapping.register(Writer)
