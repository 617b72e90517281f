"""Transactions of `async def` functions make progress under contention, and short of memory."""

import asyncio
import contextlib
import unittest
from collections.abc import Awaitable, Callable
from functools import partial

import libkv
import libkv.aio
from fixtures import Case
from libkv.aio import Transaction

ATTEMPTS_MAX = 30  # on average; six are usual, and a busy machine needs more


class AioProgressTest(Case, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.store = await libkv.aio.open(self.top / "store", libkv.Options(memory=4 << 20))
        self.addAsyncCleanup(self.store.close)
        self.calls = 0

    async def increment(self, key: bytes, transaction: Transaction) -> None:
        self.calls += 1
        await transaction.put(key, b"%d" % (int(await transaction.get(key, b"0")) + 1))

    async def crowd(self, count: int, work: Callable[[int, Transaction], Awaitable[None]]) -> None:
        """Commits `count` transactions at once. Fails as soon as they need too many attempts."""
        async def counted(n: int, transaction: Transaction) -> None:
            self.assertLess(self.calls, count * ATTEMPTS_MAX)
            await work(n, transaction)

        await asyncio.gather(*(self.store.transact(partial(counted, n)) for n in range(count)))

    async def test_many_tasks_change_one_key(self) -> None:
        await self.crowd(400, lambda _, transaction: self.increment(b"n", transaction))
        self.assertEqual(await self.store.get(b"n"), b"400")

    async def test_nested_transactions_change_one_key(self) -> None:
        async def work(_: int, transaction: Transaction) -> None:
            await transaction.add(b"n")
            await self.store.transact(partial(self.increment, b"ids"))

        await self.crowd(20, work)
        self.assertEqual(await self.store.get(b"n"), b"20")

    async def test_transactions_need_more_memory_than_there_is(self) -> None:
        async def save(n: int, transaction: Transaction) -> None:
            self.calls += 1
            await transaction.put(b"a%d" % n, value)
            with contextlib.suppress(libkv.Error if n % 2 else ()):  # must not commit a part
                await transaction.put(b"b%d" % n, value)

        value = b"v" * 150_000
        await self.crowd(40, save)
        self.assertGreater(self.calls, 40)
        self.assertEqual(len(self.store.blocking), 80)

    async def test_short_transactions_do_not_starve_a_long_one(self) -> None:
        async def long(transaction: Transaction) -> None:
            for _ in range(20):
                await transaction.add(b"n", 1000)

        async def short() -> None:
            while not task.done():
                await self.store.transact(partial(self.increment, b"n"))

        task = asyncio.create_task(self.store.transact(long, attempts=200))
        await asyncio.gather(task, short(), short())

    async def test_an_attempt_alone_may_wait_for_another_transaction(self) -> None:
        async def idle(_: Transaction) -> None:
            await done.wait()

        async def work(transaction: Transaction) -> None:
            await self.increment(b"n", transaction)
            answer = asyncio.get_running_loop().create_future()
            asked.put_nowait(answer)
            await answer

        async def serve() -> None:
            for n in range(8):  # each but the last causes a conflict
                answer = await asked.get()
                await self.store.transact(partial(self.increment, b"n" if n < 7 else b"other"))
                answer.set_result(None)
            done.set()

        done = asyncio.Event()
        asked: asyncio.Queue[asyncio.Future[None]] = asyncio.Queue()
        await asyncio.gather(self.store.transact(idle), self.store.transact(work), serve())
        self.assertEqual(await self.store.get(b"n"), b"8")

    async def test_canceled_transactions_give_up_their_turn(self) -> None:
        work = partial(self.increment, b"n")
        tasks = [asyncio.create_task(self.store.transact(work)) for _ in range(200)]
        for task in tasks[::-2]:
            await self.store.get(b"n")
            task.cancel()
        await asyncio.wait(tasks)
        committed = [task.result() for task in tasks if not task.cancelled()]
        self.assertIn(int(await self.store.get(b"n", b"0")), range(len(committed), 201))
        self.assertGreaterEqual(len(committed), 100)
