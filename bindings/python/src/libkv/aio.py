"""The calls for asyncio.

    async with await libkv.aio.open("data") as store:
        await store.put(b"hello", b"world")

Threads of the library serve gets, puts, deletes, additions and watches. The other calls run in the
loop's default executor. A store belongs to the loop that has opened it.

No call raises BusyError: it waits until the store or its cluster has room. asyncio.wait_for() can
limit that. A write whose task is canceled may still take effect.
"""

import asyncio
import os
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, TypeVar, overload

from . import store as _blocking
from ._core import Handle, to_bytes
from ._types import ADD, DELETE, GET, PUT, Buffer, Merge, PathName
from .errors import BusyError
from .groups import Batch, Transaction
from .keys import bounds_of
from .options import Condition, Durability, Options, Policy
from .result import Result, merged
from .watch import Event, event_of

T = TypeVar("T")

# An iteration fetches up to this much at a time.
_CHUNK_PAIRS = 1000
_CHUNK_BYTES = 1 << 20


async def _patiently(
    attempt: Callable[[], Awaitable[T]], may_repeat: Callable[[], bool] = lambda: True
) -> T:
    """Repeats a call as long as it raises BusyError, after which nothing was written."""
    failures = 0
    while True:
        try:
            return await attempt()
        except BusyError:
            if not may_repeat():
                raise
            failures += 1
        await asyncio.sleep(_blocking.pause_after(failures, 0.5))


async def _in_thread(function: Callable[[], T]) -> T:
    return await _patiently(lambda: asyncio.to_thread(function))


def _fetch(pairs: Handle, chunk: list[tuple[bytes, bytes | None]]) -> None:
    size = 0
    for key, value in pairs:
        chunk.append((key, value))
        size += len(key) + len(value or b"")
        if len(chunk) >= _CHUNK_PAIRS or size >= _CHUNK_BYTES:
            return


class _Requests:
    """The requests of a store. native/submit.c moves them, and sets their futures."""

    def __init__(self, blocking: _blocking.Store) -> None:
        self._store = store = blocking._handle
        self._close = blocking.close
        self._pid = os.getpid()
        self._waiting: deque[tuple[Any, ...]] = deque()
        self._running: dict[int, tuple[Any, bytearray]] = {}
        self._fd = store.wake_fd()
        self.loop = asyncio.get_running_loop()
        self.loop.add_reader(self._fd, self._collect)

    def _collect(self) -> None:
        if self._store.collect(self._waiting, self._running):
            self.loop.remove_reader(self._fd)

    def submit(self, waiting: deque[tuple[Any, ...]]) -> None:
        """Submits requests, as far as the library takes them."""
        if asyncio.get_running_loop() is not self.loop and not self._store.closed():
            raise RuntimeError("the store belongs to another event loop")
        self._store.submit(waiting, self._running)

    async def _attempt(self, request: tuple[Any, ...]) -> Any:
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        try:
            waiting = self._waiting if loop is self.loop else deque()
            waiting.append((future, *request))
            self.submit(waiting)
            outcome = await future
        except BaseException:
            future.cancel()
            if running := self._running.get(id(future)):
                self._store.cancel(running[1])
            raise
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    def run(self, *request: object) -> Awaitable[Any]:
        """Returns the answer to (handle, call, key, value, settings…)."""
        return _patiently(partial(self._attempt, request))

    async def close(self) -> None:
        """Ends all requests, and closes the store. Canceling the caller does not stop that."""
        if os.getpid() == self._pid:  # a child of fork() has no threads, and shares the selector
            loop = asyncio.get_running_loop()
            executor = ThreadPoolExecutor(1)  # the default one may be full of calls that this ends
            try:
                await asyncio.shield(loop.run_in_executor(executor, self._close))
            finally:
                executor.shutdown(wait=False)
                if loop is self.loop:
                    self._collect()


class Watch:
    """Like libkv.Watch, for `async for`. Canceling a wait loses no event."""

    def __init__(self, requests: _Requests, handle: Handle, merge: Merge | None) -> None:
        self._requests = requests
        self._handle = handle
        self._merge = merge
        # The future of the next event, and its request until that is submitted.
        self._next: tuple[asyncio.Future[Any], deque[tuple[Any, ...]]] | None = None

    async def __aenter__(self) -> "Watch":
        return self

    async def __aexit__(self, *_: object) -> None:
        self._handle.close()

    def __aiter__(self) -> "Watch":
        return self

    async def __anext__(self) -> Event:
        while not self._handle.closed():
            if self._next is None:
                future = self._requests.loop.create_future()
                self._next = future, deque([(future, self._handle)])
            future, request = awaited = self._next
            self._requests.submit(request)
            await asyncio.shield(future)
            if self._next is awaited and not self._handle.closed():  # else another task has it
                event = event_of(future.result(), self._merge)
                self._next = None
                return event
        raise StopAsyncIteration

    def close(self) -> None:
        """Ends the watch, and its iteration."""
        self._handle.close()


class Keyspace:
    """Like libkv.Keyspace. `blocking` is that keyspace, for the calls that are missing here.

        report = await asyncio.to_thread(store.blocking.verify)
    """

    def __init__(self, requests: _Requests, blocking: _blocking.Keyspace) -> None:
        self._requests = requests
        self._handle = blocking._handle
        self.blocking = blocking

    async def read(
        self,
        key: Buffer,
        *,
        r: int = 0,
        timeout: float | None = None,
        primaries_only: bool = False,
    ) -> Result:
        """Returns all values of a key, and its context."""
        key = to_bytes(key)
        settings = None, timeout, primaries_only, r
        result = await self._requests.run(self._handle, GET, key, None, *settings)
        return merged(self.blocking._merge, key, result)

    @overload
    async def get(self, key: Buffer) -> bytes | None:
        ...

    @overload
    async def get(self, key: Buffer, default: T) -> bytes | T:
        ...

    async def get(self, key: Buffer, default: object = None) -> object:
        """Returns the value of a key, or default. Raises SiblingsError if there are several."""
        value = (await self.read(key)).value
        return default if value is None else value

    async def get_many(self, keys: Iterable[Buffer]) -> list[bytes | None]:
        """Returns what get() would for each of up to 65,536 keys."""
        return await _in_thread(partial(self.blocking.get_many, list(map(to_bytes, keys))))

    async def put(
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
        """Sets the value of a key, as libkv.Keyspace.put()."""
        return await self._requests.run(  # type: ignore[no-any-return]
            self._handle, PUT, to_bytes(key), to_bytes(value), None, timeout, primaries_only, w,
            durability, overwrite, condition, return_current, require_context, to_bytes(context),
            ttl,
        )

    async def delete(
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
        """Deletes a key, as libkv.Keyspace.delete()."""
        return await self._requests.run(  # type: ignore[no-any-return]
            self._handle, DELETE, to_bytes(key), None, None, timeout, primaries_only, w,
            durability, False, condition, return_current, require_context, to_bytes(context),
        )

    async def add(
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
        """Adds to a counter exactly once, and returns the sum, as libkv.Keyspace.add()."""
        return await self._requests.run(  # type: ignore[no-any-return]
            self._handle, ADD, to_bytes(key), delta, None, timeout, False, 0,
            durability, False, condition, return_current, require_context, to_bytes(context), ttl,
        )

    async def items(
        self,
        *,
        prefix: Buffer = b"",
        start: Buffer = b"",
        stop: Buffer = b"",
        reverse: bool = False,
    ) -> AsyncGenerator[tuple[bytes, bytes], None]:
        """Yields the keys of a range, and their values, as libkv.Keyspace.items()."""
        bounds = bounds_of(prefix, start, stop)
        pairs = await _in_thread(partial(self.blocking._iterate, bounds, reverse))
        try:
            while True:
                chunk: list[tuple[bytes, bytes | None]] = []
                await _in_thread(partial(_fetch, pairs, chunk))
                if not chunk:
                    return
                for key, only in chunk:
                    for value in (await self.read(key)).values if only is None else (only,):
                        yield key, value
        finally:
            pairs.close()

    @asynccontextmanager
    async def batch(
        self,
        *,
        durability: Durability = Durability.DEFAULT,
        overwrite: bool = False,
        w: int = 0,
        timeout: float | None = None,
        primaries_only: bool = False,
    ) -> AsyncIterator[Batch]:
        """Writes a batch atomically at the end of `async with`, or nothing after an exception."""
        batch = Batch()
        try:
            yield batch
        finally:
            writes = batch._end()
        settings = None, timeout, primaries_only, w, durability, overwrite
        batch.result = await _in_thread(partial(self._handle.write_batch, writes, *settings))

    async def transact(
        self,
        function: Callable[[Transaction], T],
        *,
        durability: Durability = Durability.DEFAULT,
        attempts: int = 1000,
    ) -> T:
        """Runs libkv.Keyspace.transact() in a thread. So function is an ordinary one.

        If the task is canceled before the commit, the transaction is aborted. A BusyError repeats
        function, unless that has ended the transaction itself.
        """
        ended = False
        current: Transaction | None = None
        repeatable = True

        def attempt(transaction: Transaction) -> T:
            nonlocal current, repeatable
            current = transaction
            if ended:
                transaction.abort()
            try:
                return function(transaction)
            except StopIteration as error:  # a future cannot carry it
                raise RuntimeError("the function of a transaction raised StopIteration") from error
            except BusyError:
                repeatable = not transaction._view.ended()
                raise

        def run() -> T:
            return self.blocking.transact(attempt, durability=durability, attempts=attempts)

        try:
            return await _patiently(lambda: asyncio.to_thread(run), lambda: repeatable)
        finally:
            ended = True
            if current is not None:
                current.abort()

    def watch(
        self,
        key: Buffer | None = None,
        *,
        prefix: Buffer | None = None,
        changes_only: bool = False,
        memory: int = 0,
    ) -> Watch:
        """Watches a key, or all keys with a prefix, as libkv.Keyspace.watch()."""
        handle = self.blocking._watch(key, prefix, changes_only, memory)
        return Watch(self._requests, handle, self.blocking._merge)


class Store(Keyspace):
    """An open store, which is its own default keyspace. open() creates it."""

    blocking: _blocking.Store

    async def __aenter__(self) -> "Store":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the store. Requests that are in progress may fail."""
        await self._requests.close()

    async def space(self, name: str, policy: Policy | None = None) -> Keyspace:
        """Opens a named keyspace, and creates it if it does not exist."""
        space = await _in_thread(partial(self.blocking.space, name, policy))
        return Keyspace(self._requests, space)


async def open(path: PathName | None, options: Options = Options()) -> Store:
    """Opens the store in a directory, or in memory if path is None."""
    blocking = await asyncio.to_thread(_blocking.Store, path, options)
    return Store(_Requests(blocking), blocking)
