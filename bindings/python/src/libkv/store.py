"""Stores and keyspaces, with blocking calls. Any number of threads may share them."""

import errno
import io
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import CoroutineType, GeneratorType
from typing import TYPE_CHECKING, TypeVar

from . import _core, _log, _process
from ._core import to_bytes
from ._types import Buffer, PathName, c_string, c_string_or_none
from .cluster import Cluster, Replica, replica_of
from .errors import ConflictError
from .groups import Batch, Snapshot, Transaction
from .keys import Writer, bounds_of
from .options import (
    Durability,
    Options,
    Policy,
    options_fields,
    policy_fields,
    policy_of,
    tls_fields,
)
from .result import CompactReport, DumpReport, Result, SizeEstimate, VerifyReport, merged
from .stats import Statistics
from .watch import Watch

if TYPE_CHECKING:
    from _typeshed import SupportsRead, SupportsWrite

__all__ = ["Batch", "Keyspace", "Progress", "Store", "dump_policy", "remove", "version"]

T = TypeVar("T")
Progress = Callable[[CompactReport], object]


def pause_after(failures: int, longest: float) -> float:
    """Returns a random time to wait, so that callers that have collided do not collide again."""
    fraction = int.from_bytes(os.urandom(2), "little") / 2**16  # `random` is slow to import
    return fraction * min(0.0001 * 2.0 ** min(failures, 20), longest)


class Keyspace(Writer):
    """A set of keys. It can be used until it is dropped, or its store is closed."""

    @contextmanager
    def batch(
        self,
        *,
        durability: Durability = Durability.DEFAULT,
        overwrite: bool = False,
        w: int = 0,
        timeout: float | None = None,
        primaries_only: bool = False,
    ) -> Iterator[Batch]:
        """Writes a batch atomically at the end of a `with` block, or nothing after an exception."""
        batch = Batch()
        try:
            yield batch
        finally:
            writes = batch._end()
        settings = None, timeout, primaries_only, w, durability, overwrite
        batch.result = self._handle.write_batch(writes, *settings)

    def snapshot(self) -> Snapshot:
        """Returns the store as it is now."""
        return Snapshot(self._handle, self._handle.snapshot(), None)

    def transaction(self, *, durability: Durability = Durability.DEFAULT) -> Transaction:
        """Begins a serializable transaction. transact() also repeats it after a conflict."""
        return Transaction(self._handle, durability)

    def transact(
        self,
        function: Callable[[Transaction], T],
        *,
        durability: Durability = Durability.DEFAULT,
        attempts: int = 1000,
    ) -> T:
        """Calls a function with a transaction, commits that, and returns the function's result.

        After a conflict it calls the function again, up to `attempts` times in all. Any exception
        of the function itself aborts the transaction, and is passed on.
        """
        if attempts < 1:
            raise ValueError(f"attempts must be positive: {attempts}")
        failures = 0
        while True:
            with self.transaction(durability=durability) as transaction:
                result = function(transaction)
                if isinstance(result, (CoroutineType, GeneratorType)):
                    result.close()  # its body would run after the commit
                    raise TypeError("transact() cannot run or return a coroutine or a generator")
                try:
                    if not transaction._view.ended():
                        transaction.commit()
                    return result
                except ConflictError:
                    failures += 1
                    if failures >= attempts:
                        raise
            time.sleep(pause_after(failures, 0.01))

    def _watch(
        self, key: Buffer | None, prefix: Buffer | None, changes_only: bool, memory: int
    ) -> _core.Handle:
        if key is not None and prefix is None:
            return self._handle.watch(to_bytes(key), False, changes_only, memory)
        if prefix is not None and key is None:
            return self._handle.watch(to_bytes(prefix), True, changes_only, memory)
        raise TypeError("a watch needs either a key or a prefix")

    def watch(
        self,
        key: Buffer | None = None,
        *,
        prefix: Buffer | None = None,
        changes_only: bool = False,
        memory: int = 0,
    ) -> Watch:
        """Watches a key, or all keys with a prefix, which may be empty.

        memory limits the keys that the watch remembers. With changes_only it remembers none, and
        lists none at first: see KV_WATCH_CHANGES.
        """
        return Watch(self._watch(key, prefix, changes_only, memory), self._merge)

    def size(
        self, *, prefix: Buffer = b"", start: Buffer = b"", stop: Buffer = b""
    ) -> SizeEstimate:
        """Estimates the keys of a range and their space, without visiting them."""
        return self._handle.size(SizeEstimate, bounds_of(prefix, start, stop))

    def compact_range(
        self,
        *,
        prefix: Buffer = b"",
        start: Buffer = b"",
        stop: Buffer = b"",
        progress: Progress | None = None,
    ) -> CompactReport:
        """Like Store.compact(), for the keys of this keyspace that items() would yield."""
        return self._handle.compact(CompactReport, bounds_of(prefix, start, stop), progress)

    def policy(self) -> Policy:
        """Returns the policy that this keyspace has now. A plan with SetPolicy changes it."""
        return self._handle.policy(policy_of)

    def explain(
        self, key: Buffer, *, timeout: float | None = None, primaries_only: bool = False
    ) -> list[Replica]:
        """Returns the nodes that may store a key, with the version that each of them has."""
        return self._handle.explain(replica_of, to_bytes(key), timeout, primaries_only)


class _Closed:
    """Whether close() was called. Unlike a property, it lets a subclass set the attribute."""

    def __get__(self, store: "Store | None", _: object = None) -> bool:
        return store is not None and store._handle.closed()


class Store(Keyspace):
    """The store in a directory, or in memory if path is None. It is its own default keyspace."""

    closed = _Closed()
    cluster: Cluster  # of this node or client
    _finalizing = staticmethod(sys.is_finalizing)

    def __init__(self, path: PathName | None, options: Options = Options()) -> None:
        if isinstance(options.seeds, (str, bytes)):
            raise TypeError("seeds must be a sequence of addresses, not one address")
        directory = c_string_or_none(path)
        _process.prepare()
        handle = _core.open(
            directory,
            directory or c_string(options.listen or "memory"),
            options_fields(options),
            policy_fields(options.policy),
            tls_fields(options.tls),
            tuple(map(c_string, options.seeds)),
            options.merge is not None,
            not _log.delivering.get(),  # a store opened by a log handler must not log, or it loops
        )
        super().__init__(handle, None, options.merge)
        self.cluster = Cluster(handle)
        _log.flush()

    def __enter__(self) -> "Store":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Waits for the calls of other threads, and closes the store. Later calls: ValueError.

        Within a callback of libkv it cannot wait. It then saves the writes, cancels compactions,
        dumps and loads, and leaves the rest to the last running call. In a child of fork() it does
        nothing.
        """
        self._handle.close()
        if not self._finalizing():  # the names of modules may be gone by then
            _log.flush()

    def space(self, name: str, policy: Policy | None = None) -> Keyspace:
        """Opens a named keyspace, and creates it if it does not exist."""
        handle = self._handle.space(c_string(name), policy_fields(policy))
        return Keyspace(handle, None, self._merge)

    def spaces(self) -> dict[str, Policy]:
        """Returns the named keyspaces."""
        return dict(self._handle.spaces(lambda name, **policy: (name, policy_of(**policy))))

    def drop_space(self, name: str) -> None:
        """Drops a keyspace with all its keys.

        Its Keyspace objects are of no use afterwards. That is also true after BusyError, which
        means that a running request or an open transaction writes there.
        """
        self._handle.drop_space(c_string(name))

    def stats(self) -> Statistics:
        """Returns the counters and gauges of the store."""
        return Statistics(self._handle.stats())

    def sync(self) -> None:
        """Makes all acknowledged writes survive a power loss. A store without a log is flushed.

        It does nothing in a store that is read-only or in memory. A client of a cluster raises
        NotSupportedError, as for flush(), compact(), checkpoint() and verify(), and for size() if
        the cluster is sharded.
        """
        self._handle.sync()

    def flush(self) -> None:
        """Writes all data from memory to tables."""
        self._handle.flush()

    def compact(self, *, progress: Progress | None = None) -> CompactReport:
        """Frees the space of deleted, replaced and expired values of all keyspaces now.

        progress is called after every few tables. An exception that it raises cancels the call, and
        is passed on. So does KeyboardInterrupt. The work done so far stays.
        """
        return self._handle.compact(CompactReport, None, progress)

    def checkpoint(self, path: PathName) -> None:
        """Makes a backup in a new or empty directory, which can be opened as a store."""
        self._handle.checkpoint(c_string(path))

    def verify(self) -> VerifyReport:
        """Reads and checks all tables. Damage raises CorruptError, whose `report` counts it."""
        return self._handle.verify(VerifyReport)

    def dump(self, file: "SupportsWrite[bytes]") -> DumpReport:
        """Writes all keyspaces to a binary file, as kv_dump(). The caller flushes the file."""
        raw = isinstance(file, io.RawIOBase)  # only a raw file may write a part of the data

        def write(data: bytes) -> None:
            while data:
                count = file.write(data)
                if type(count) is not int:  # a raw file would block; others may return no count
                    count = 0 if raw else len(data)
                if count < len(data) and not (raw and count > 0):
                    raise OSError(errno.EIO, f"the file has taken {count} of {len(data)} bytes")
                data = data[count:]

        return self._handle.dump(DumpReport, write, self._merged_value)

    def _merged_value(self, key: bytes, siblings: Result) -> bytes | None:
        return merged(self._merge, key, siblings).value

    def load(self, file: "SupportsRead[bytes]") -> DumpReport:
        """Puts all keys of a dump into the store, as kv_load(). Other keys remain."""
        return self._handle.load(DumpReport, file.read)

    def load_missing(
        self, file: "SupportsRead[bytes]", differs: Callable[[str, bytes], object] | None = None
    ) -> DumpReport:
        """Like load(), but keeps the keys that exist, as kv_load_missing().

        Calls differs(space, key) for each of them that has another value in the dump. The default
        keyspace has the name "". An exception in differs ends the load.
        """
        return self._handle.load_missing(DumpReport, file.read, differs, self._merged_value)


def dump_policy(head: Buffer) -> Policy:
    """Returns the policy of a dump's default keyspace. head: the first 256 bytes of the dump."""
    return _core.dump_policy(policy_of, to_bytes(head))


def remove(path: PathName) -> None:
    """Removes a store that is not open, and its directory if nothing else is in it."""
    _core.remove(c_string(path))


def version() -> str:
    """Returns the version of the library."""
    return _core.version()
