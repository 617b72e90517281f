"""Gets, puts and deletes for asyncio.

    async with await libkv.aio.open("data") as store:
        await store.put(b"hello", b"world")

Threads of the library do the work. The event loop watches kv_pollfd(), and runs the callbacks by
kv_step(). A store belongs to the loop that has opened it.
"""

import asyncio
import ctypes
from collections import deque
from collections.abc import Sequence

from . import _abi
from ._abi import lib
from ._session import PathName, Session
from .errors import Error, check
from .options import Condition, Durability, Options, Policy, write_struct
from .result import Result, result_of

# The library accepts a limited number of requests. Further ones wait here, instead of failing.
_REQUESTS_MAX = 128


class _Requests:
    """The requests of a store that are in progress."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self._loop = asyncio.get_running_loop()
        self._turns = asyncio.Semaphore(_REQUESTS_MAX)
        self._waiting: dict[int, tuple[int, asyncio.Future[Result]]] = {}  # by ticket
        self._ended: deque[tuple[asyncio.Future[Result], Result | Exception]] = deque()
        self._done = _abi.Done(self._note_end)
        self._closing: asyncio.Future[None] | None = None
        self._fd: int = lib.kv_pollfd(session.store)
        if self._fd < 0:
            session.close()
            raise Error("no file descriptor is left for the event loop", -15)
        self._loop.add_reader(self._fd, self._step)

    def _note_end(self, _: int, ticket: int, code: int, result: Sequence[_abi.Result]) -> None:
        """Touches no future, because kv_close() calls it on another thread."""
        call, future = self._waiting.pop(ticket)
        try:
            self._ended.append((future, result_of(call, code, result[0])))
        except Exception as error:  # the caller is C, so the future must raise it
            self._ended.append((future, error))

    def _finish(self) -> None:
        while self._ended:
            future, outcome = self._ended.popleft()
            self._turns.release()
            if future.cancelled():
                continue
            if isinstance(outcome, Result):
                future.set_result(outcome)
            else:
                future.set_exception(outcome)

    def _step(self) -> None:
        with self.session:
            check(lib.kv_step(self.session.store, 0))
        self._finish()

    async def run(self, space: int, request: _abi.Request) -> Result:
        """Submits a request, and waits for its end."""
        ticket = ctypes.c_uint64()
        await self._turns.acquire()
        try:
            if self._closing:
                raise ValueError("the store is closed")
            check(lib.kv_submit(space, request, self._done, None, ticket))
        except (ValueError, Error):
            self._turns.release()
            raise
        future: asyncio.Future[Result] = self._loop.create_future()
        self._waiting[ticket.value] = (request.call, future)
        try:
            return await future
        except asyncio.CancelledError:
            if not self._closing:
                lib.kv_cancel(self.session.store, ticket)  # fails if the request is ending
            raise

    async def close(self) -> None:
        """Ends all requests, and closes the store. Canceling the caller does not stop that."""
        if not self._closing:
            self._loop.remove_reader(self._fd)
            self._closing = self._loop.run_in_executor(None, self.session.close)
            self._closing.add_done_callback(lambda _: self._finish())
        await asyncio.shield(self._closing)


class Keyspace:
    """Like libkv.Keyspace. A write whose task is canceled may still take effect."""

    def __init__(self, requests: _Requests, handle: int) -> None:
        self._requests = requests
        self._handle = handle

    async def _request(self, call: int, key: bytes, value: bytes, op: _abi.Op) -> Result:
        request = _abi.Request(
            call=call, key=_abi.slice_of(key), value=_abi.slice_of(value), op=ctypes.pointer(op)
        )
        return await self._requests.run(self._handle, request)

    async def read(self, key: bytes) -> Result:
        """Returns all values of a key, and its context."""
        return await self._request(_abi.GET, key, b"", _abi.Op())

    async def get(self, key: bytes) -> bytes | None:
        """Returns the value of a key, or None. Raises SiblingsError if there are several."""
        return (await self.read(key)).value

    async def put(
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
        return await self._request(_abi.PUT, key, value, op)

    async def delete(
        self,
        key: bytes,
        *,
        context: bytes = b"",
        condition: Condition = Condition.ALWAYS,
        durability: Durability = Durability.DEFAULT,
    ) -> Result:
        """Deletes a key, as kv_delete()."""
        op = write_struct(context, condition, durability)
        return await self._request(_abi.DELETE, key, b"", op)


class Store(Keyspace):
    """An open store, which is its own default keyspace. open() creates it."""

    async def __aenter__(self) -> "Store":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the store. Requests that are in progress may fail."""
        await self._requests.close()

    async def space(self, name: str, policy: Policy | None = None) -> Keyspace:
        """Opens a named keyspace, and creates it if it does not exist."""
        handle = await asyncio.to_thread(self._requests.session.space, name, policy)
        return Keyspace(self._requests, handle)


async def open(path: PathName | None, options: Options = Options()) -> Store:
    """Opens the store in a directory, or in memory if path is None."""
    session = await asyncio.to_thread(Session, path, options, _abi.CALLBACKS_IN_STEP)
    return Store(_Requests(session), session.store)
