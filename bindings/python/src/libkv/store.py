"""Stores, keyspaces and batches with blocking calls. Any number of threads may share a store."""

from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from ctypes import c_void_p
from types import GeneratorType
from typing import Any

from . import _abi
from ._abi import lib
from ._session import PathName, Session
from .errors import ENOTFOUND, ESIBLINGS, SiblingsError, check
from .options import Condition, Durability, Options, Policy, milliseconds, write_struct
from .result import CompactReport, Result, report_of, result_of

Progress = Callable[[CompactReport], object]

_SEND = _abi.Progress(GeneratorType.send)  # its user pointer is a generator


class Batch:
    """Writes that take effect together. Keyspace.batch() creates it."""

    def __init__(self) -> None:
        self.writes: list[tuple[bytes, bytes | None, int]] = []  # key, value, time to live in ms

    def put(self, key: bytes, value: bytes, *, ttl: float | None = None) -> None:
        """Adds a put."""
        _abi.slice_of(value)  # None would make it a delete
        self.writes.append((key, value, milliseconds(ttl)))

    def delete(self, key: bytes) -> None:
        """Adds a delete."""
        self.writes.append((key, None, 0))


def _with_len(data: bytes) -> tuple[bytes, int]:
    return data, _abi.slice_of(data).len


def _range(prefix: bytes, start: bytes, stop: bytes) -> _abi.Range:
    return _abi.Range(
        prefix=_abi.slice_of(prefix), start=_abi.slice_of(start), stop=_abi.slice_of(stop)
    )


def _follow(progress: Progress | None, raised: list[BaseException]) -> Generator[int, Any, None]:
    """Receives the reports of a compaction, and cancels it after an exception.

    A pending signal is handled as soon as Python code runs. A function would raise its
    KeyboardInterrupt before it has reached `try`, and ctypes would ignore that. A generator
    continues within `try`.
    """
    try:
        while True:
            so_far = yield 0
            if progress:
                progress(report_of(so_far.contents))
    except GeneratorExit:
        return
    except BaseException as error:  # it cannot pass through the library
        raised.append(error)
        yield 1


class Keyspace:
    """A set of keys. It can be used until its store is closed."""

    def __init__(self, session: Session, handle: int) -> None:
        self._session = session
        self._handle = handle

    def _request(self, call: int, *arguments: object) -> Result:
        function = {_abi.GET: lib.kv_get, _abi.PUT: lib.kv_put, _abi.DELETE: lib.kv_delete}[call]
        result = _abi.Result()
        with self._session:
            try:
                return result_of(call, function(self._handle, *arguments, result), result)
            finally:
                lib.kv_result_free(result)

    def read(self, key: bytes) -> Result:
        """Returns all values of a key, and its context."""
        return self._request(_abi.GET, *_with_len(key), None)

    def get(self, key: bytes) -> bytes | None:
        """Returns the value of a key, or None. Raises SiblingsError if there are several."""
        return self.read(key).value

    def put(
        self,
        key: bytes,
        value: bytes,
        *,
        ttl: float | None = None,
        context: bytes = b"",
        condition: Condition = Condition.ALWAYS,
        durability: Durability = Durability.DEFAULT,
        overwrite: bool = False,
    ) -> Result:
        """Sets the value of a key, as kv_put(). overwrite: replaces siblings, too."""
        op = write_struct(context, condition, durability, ttl, overwrite)
        return self._request(_abi.PUT, *_with_len(key), *_with_len(value), op)

    def delete(
        self,
        key: bytes,
        *,
        context: bytes = b"",
        condition: Condition = Condition.ALWAYS,
        durability: Durability = Durability.DEFAULT,
    ) -> Result:
        """Deletes a key, as kv_delete()."""
        op = write_struct(context, condition, durability)
        return self._request(_abi.DELETE, *_with_len(key), op)

    def items(
        self, *, prefix: bytes = b"", start: bytes = b"", stop: bytes = b"", reverse: bool = False
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yields the keys with a prefix and with start <= key < stop, and their values.

        An empty bound is no limit. Writes after the first step are not seen. A key with siblings
        raises SiblingsError.
        """
        keys = _range(prefix, start, stop)
        move = lib.kv_iter_prev if reverse else lib.kv_iter_next
        entry = _abi.Entry()
        iterator = self._session.open_iterator(self._handle, keys)
        try:
            while True:
                with self._session:
                    code = move(iterator, entry)
                    if code == ENOTFOUND:
                        return
                    check(code)
                    key, value = entry.key.copy(), entry.value.bytes.copy()
                if entry.flags & _abi.ENTRY_SIBLINGS:
                    raise SiblingsError(f"the key {key!r} has siblings", ESIBLINGS)
                yield key, value
        finally:
            self._session.close_iterator(iterator)

    @contextmanager
    def batch(self, *, durability: Durability = Durability.DEFAULT) -> Iterator[Batch]:
        """Writes a batch atomically at the end of a `with` block, or nothing after an exception."""
        batch, handle = Batch(), c_void_p()
        yield batch
        with self._session:
            check(lib.kv_batch_new(self._handle, handle))
            try:
                for key, value, ttl_ms in batch.writes:
                    if value is None:
                        check(lib.kv_batch_delete(handle, *_with_len(key)))
                    else:
                        op = _abi.Op(ttl_ms=ttl_ms)
                        check(lib.kv_batch_put(handle, *_with_len(key), *_with_len(value), op))
                check(lib.kv_batch_commit(handle, _abi.Op(durability=durability), None))
            finally:
                lib.kv_batch_free(handle)

    def _compact(self, keys: _abi.Range | None, progress: Progress | None) -> CompactReport:
        report = _abi.CompactReport()
        raised: list[BaseException] = []
        steps = _follow(progress, raised)
        next(steps)
        with self._session:
            code = lib.kv_compact(self._handle, keys, _SEND, steps, report)
            if raised:
                raise raised.pop()
            check(code)
        return report_of(report)

    def compact_range(
        self,
        *,
        prefix: bytes = b"",
        start: bytes = b"",
        stop: bytes = b"",
        progress: Progress | None = None,
    ) -> CompactReport:
        """Like Store.compact(), for the keys of this keyspace that items() would yield."""
        return self._compact(_range(prefix, start, stop), progress)


class Store(Keyspace):
    """The store in a directory, or in memory if path is None. It is its own default keyspace."""

    def __init__(self, path: PathName | None, options: Options = Options()) -> None:
        session = Session(path, options)
        super().__init__(session, session.store)

    def __enter__(self) -> "Store":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Waits for the calls of other threads, and closes the store. Later calls: ValueError."""
        self._session.close()

    def space(self, name: str, policy: Policy | None = None) -> Keyspace:
        """Opens a named keyspace, and creates it if it does not exist."""
        return Keyspace(self._session, self._session.space(name, policy))

    def sync(self) -> None:
        """Makes all acknowledged writes survive a power loss."""
        with self._session:
            check(lib.kv_sync(self._handle))

    def flush(self) -> None:
        """Writes all data from memory to tables."""
        with self._session:
            check(lib.kv_flush(self._handle))

    def compact(self, *, progress: Progress | None = None) -> CompactReport:
        """Frees the space of deleted, replaced and expired values of all keyspaces now.

        progress is called after every few tables, and must not close the store. An exception that
        it raises cancels the call, and is passed on. So does KeyboardInterrupt. The work done so
        far stays.
        """
        return self._compact(None, progress)

    def checkpoint(self, path: PathName) -> None:
        """Makes a backup in a new or empty directory, which can be opened as a store."""
        with self._session:
            check(lib.kv_checkpoint(self._handle, _abi.string_of(path)))
