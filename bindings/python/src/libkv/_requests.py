"""The queue of a store's requests in an event loop. Only the thread of that loop uses it."""

import asyncio
import os
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from . import store as _blocking
from ._admission import Admission
from ._core import Handle
from ._repeats import Repeats
from ._types import Buffer
from .errors import BusyError, NotSupportedError

T = TypeVar("T")

BUSY_PAUSE_MAX_S = 0.5

# After this many reads from memory, the loop must take a turn, so that other tasks and timers run.
# That is about a millisecond. A read counts once more for each _READ_BYTES of its value.
_READS_PER_TURN = 1000
_READ_BYTES = 8192


async def patiently(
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
            await asyncio.sleep(_blocking.pause_after(failures, BUSY_PAUSE_MAX_S))
            if not may_repeat():
                raise


def _is_serializable(store: Handle) -> bool:
    """For a node or a client. A client waits for its first contact, or raises UnavailableError."""
    return _supports(lambda: store.transaction().close())


def _supports(call: Callable[[], object]) -> bool:
    try:
        call()
    except NotSupportedError:
        return False
    return True


class Requests:
    """The requests of a store. native/submit.c moves them, and sets their futures."""

    def __init__(self, blocking: _blocking.Store, knows_mode: bool) -> None:
        self._store = store = blocking._handle
        self._close = blocking.close
        self._pid = os.getpid()
        self._waiting: deque[tuple[Any, ...]] = deque()
        self._running: dict[int, tuple[Any, bytearray]] = {}
        self._readers = ThreadPoolExecutor(thread_name_prefix="libkv")  # starts them on demand
        self.admissions = Admission(), Admission()  # of transactions, and of nested ones
        self.repeats = Repeats()
        self.in_cluster = _supports(blocking.cluster.members)
        # There, taking a snapshot would block the loop until the network has answered. None: the
        # store is a client that has not reached its cluster yet.
        self.serializable = self.in_cluster and _is_serializable(store) if knows_mode else None
        self._reads_left = _READS_PER_TURN
        self._fd = store.wake_fd()
        self.loop = asyncio.get_running_loop()
        self.loop.add_reader(self._fd, self._collect)

    async def learn_mode(self) -> bool:
        """Returns `serializable`. It suspends the task only if that is not known yet."""
        if self.serializable is None:
            self.serializable = await self.read_in_thread(lambda: _is_serializable(self._store))
        return self.serializable

    def _collect(self) -> None:
        if self._store.collect(self._waiting, self._running):
            self.loop.remove_reader(self._fd)
            self._readers.shutdown(wait=False)

    def _allow_reads(self) -> None:
        self._reads_left = _READS_PER_TURN

    def read_now(self, space: Handle, key: Buffer, whole: bool, view: Handle | None) -> Any:
        """Returns the result if `whole`, else the value or None. NotImplemented: it must wait.

        The library keeps the read behind the writes that it has, but knows none that wait here.
        """
        if self._waiting or asyncio.get_running_loop() is not self.loop:
            return NotImplemented
        if self._reads_left <= 0:
            self.loop.call_soon(self._allow_reads)
            return NotImplemented
        answer = space.read_now(key, whole, view)
        if answer is not NotImplemented:
            value = answer.value if whole else answer
            self._reads_left -= 1 + len(value) // _READ_BYTES if value else 1
        return answer

    def submit(self, waiting: deque[tuple[Any, ...]]) -> None:
        """Submits requests, as far as the library takes them."""
        if asyncio.get_running_loop() is not self.loop and not self._store.closed():
            raise RuntimeError("the store belongs to another event loop")
        self._store.submit(waiting, self._running)

    async def attempt(self, request: tuple[Any, ...]) -> Any:
        """Returns the answer to (handle, arguments…)."""
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        try:
            waiting = self._waiting if loop is self.loop else deque()
            waiting.append((future, *request))
            self.submit(waiting)
            outcome = await future
        except BaseException:
            self._cancel(future)
            raise
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    async def attempt_each(self, requests: Sequence[tuple[Any, ...]]) -> list[Any]:
        """Returns the answer or the exception of each request. No other comes between them."""
        loop = asyncio.get_running_loop()
        futures = [loop.create_future() for _ in requests]
        try:
            waiting = self._waiting if loop is self.loop else deque()
            waiting.extend([(future, *request) for future, request in zip(futures, requests)])
            self.submit(waiting)
            return [await future for future in futures]
        except BaseException:
            for future in futures:
                self._cancel(future)
            raise

    def _cancel(self, future: "asyncio.Future[Any]") -> None:
        future.cancel()
        if running := self._running.get(id(future)):
            self._store.cancel(running[1])

    async def read_in_thread(self, function: Callable[[], T]) -> T:
        """Makes a blocking read. The program cannot delay it by filling the default executor."""
        if self._store.closed():
            return function()  # raises at once
        return await self.loop.run_in_executor(self._readers, function)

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
