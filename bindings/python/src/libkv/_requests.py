"""The queue of a store's requests in an event loop. Only the thread of that loop uses it."""

import asyncio
import os
import sys
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from . import store as _blocking
from ._admission import Admission
from ._core import Handle, milliseconds
from ._repeats import Repeats
from ._types import Buffer
from .errors import BusyError, Code, NotSupportedError, UnavailableError

T = TypeVar("T")
Request = tuple[Any, ...]  # (handle, arguments…)

BUSY_PAUSE_MAX_S = 0.5
_DEFAULT_TIMEOUT_MS = 5000  # KV_TIMEOUT_DEFAULT_MS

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

    def __init__(self, blocking: _blocking.Store, knows_mode: bool, timeout: float | None) -> None:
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
        self._turns: set[object] = set()  # one for each call that waits to learn the mode
        self._timeout_ms = milliseconds(timeout) or _DEFAULT_TIMEOUT_MS
        self._reads_left = _READS_PER_TURN
        self._fd = store.wake_fd()
        self.loop = asyncio.get_running_loop()
        self.loop.add_reader(self._fd, self._collect)

    def _learn_mode(self) -> None:
        """Waits for the first contact, so it runs in another thread."""
        self.serializable = _is_serializable(self._store)

    async def _in_turn(self, enqueue: Callable[[], None]) -> None:
        """Calls enqueue when the mode is known. Later requests wait until then.

        The queue calls it, and not this task, because a blocking call in the loop's thread waits
        for the queue while no task can run.
        """
        def take() -> bool:
            if self.serializable is None and not self._store.closed():
                if not learning.done():
                    return False
                learning.result()
            enqueue()
            return True

        def wake(_: object) -> None:
            os.write(self._fd, (1).to_bytes(8, sys.byteorder))  # an eventfd

        learning = self._readers.submit(self._learn_mode)
        learning.add_done_callback(wake)
        self._turns.add(learning)
        try:
            await self.attempt((take,))
        finally:
            self._turns.remove(learning)
            learning.cancel()
            wake(None)

    def _limit_wait(self, future: "asyncio.Future[Any]", timeout: float | None) -> None:
        """Ends a request at its timeout if it still waits for the mode. The library cannot."""
        def expire() -> None:
            waits = not future.done() and id(future) not in self._running
            if waits and self._turns and self.serializable is None:
                message = "the client has not reached its cluster within the timeout"
                future.set_result(UnavailableError(message, Code.EUNAVAILABLE))

        timer = future.get_loop().call_later(
            (milliseconds(timeout) or self._timeout_ms) / 1000, expire)
        future.add_done_callback(lambda _: timer.cancel())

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

    async def attempt(self, request: Request, timeout: float | None = None) -> Any:
        """Returns the answer to a request. `timeout` repeats the one among its arguments."""
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        try:
            if self._turns:
                self._limit_wait(future, timeout)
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

    async def attempt_each(self, make: Callable[[], Sequence[Request]]) -> list[Any]:
        """Returns the answer or the exception of each request. No other comes between them.

        It calls make when the mode is known. The requests still have the place of this call.
        """
        def elements() -> list[tuple[Any, ...]]:
            requests = make()
            futures.extend([loop.create_future() for _ in requests])
            return [(future, *request) for future, request in zip(futures, requests)]

        loop = asyncio.get_running_loop()
        futures: list[asyncio.Future[Any]] = []
        try:
            if self.serializable is None and not self._store.closed():
                await self._in_turn(lambda: self._waiting.extendleft(reversed(elements())))
            else:
                waiting = self._waiting if loop is self.loop else deque()
                waiting.extend(elements())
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
