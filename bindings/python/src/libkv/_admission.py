"""Lets the transactions of an event loop make progress, although they conflict or lack memory.

Attempts run together. But a transaction that keeps failing makes some attempts alone: such an
attempt waits for those that have begun, and later ones wait for it. Then no other attempt can
change what it reads, or hold the memory that it needs. It runs together again after that, because
the cause may be elsewhere, such as a put outside of any transaction.

1. Attempts run alone in the order in which they have asked. After each of them, all that wait to
   run together begin. So neither kind starves.
2. The function of a transaction may wait for anything, even for another transaction. So each of the
   two waits has a time limit. After that the attempts overlap, which is still correct.
3. An attempt ends with its function. Its commit is the next request, so the reads of later attempts
   follow it, and the commits can share a sync.
4. A transaction that a function begins must not wait for that function. So nested transactions
   have an Admission of their own.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import TypeVar

T = TypeVar("T")

ALONE_EVERY = 6  # attempts; with fewer, occasional conflicts would stop all transactions too often
FIRST_LIMIT_S = 0.01  # limits the waits of a transaction's first attempt that runs alone

_nested = ContextVar("libkv.nested", default=False)


class Admission:
    """The attempts of one store. Its futures have no results: a canceled one is a signal."""

    def __init__(self) -> None:
        self._queue = asyncio.Lock()  # orders the attempts that want to run alone
        self._alone: asyncio.Future[None] | None = None  # the end of the latest lone attempt
        self._earlier: set[object] = set()  # the attempts that the lone attempt waits for
        self._drained: asyncio.Future[None] | None = None  # the end of all attempts in _earlier
        self._later: set[object] = set()  # the attempts that have come after the lone attempt

    def join(self, attempt: object) -> "asyncio.Future[None] | None":
        """Adds an attempt that runs beside others. Returns a future to await first, or None."""
        self._later.add(attempt)
        return None if self._alone is None or self._alone.done() else self._alone

    def leave(self, attempt: object) -> None:
        """Undoes join(), if that was called."""
        self._later.discard(attempt)
        self._earlier.discard(attempt)
        if self._drained is not None and not self._earlier:
            self._drained.cancel()

    async def exclude(self, ended: "asyncio.Future[None]", limit: float) -> None:
        """Waits up to `limit` seconds for other attempts. Then delays new ones as long, or until
        the caller cancels `ended`."""
        loop = asyncio.get_running_loop()
        async with self._queue:
            if self._alone is not None and not self._alone.done():
                await asyncio.wait([self._alone])
            self._alone, self._earlier, self._later = ended, self._later, set()
            if self._earlier:
                self._drained = loop.create_future()
                await asyncio.wait([self._drained], timeout=limit)
            loop.call_later(limit, ended.cancel)


class Attempts:
    """The attempts of one transaction."""

    def __init__(self, admissions: tuple[Admission, Admission]) -> None:
        self.count = 0
        self._admission = admissions[_nested.get()]
        self._limit = FIRST_LIMIT_S
        self._longest = 0.0  # seconds of an attempt that ran beside others

    async def run(self, function: Callable[[], Awaitable[T]]) -> T:
        """Makes the next attempt."""
        self.count += 1
        token = _nested.set(True)
        alone = None if self.count % ALONE_EVERY else asyncio.get_running_loop().create_future()
        begin = math.inf
        try:
            if alone is not None:
                await self._admission.exclude(alone, self._limit)
            elif (other := self._admission.join(self)) is not None:
                await asyncio.wait([other])
            begin = time.monotonic()
            return await function()
        finally:
            if alone is not None:
                alone.cancel()
                # The limit grows to what the function needs. It begins low, because among many
                # others even a short function takes long.
                self._limit = min(4 * self._limit, FIRST_LIMIT_S + 2 * self._longest)
            else:
                self._admission.leave(self)
                self._longest = max(self._longest, time.monotonic() - begin)
            try:
                _nested.reset(token)
            except ValueError:
                pass  # the garbage collector ends an abandoned task in another context
