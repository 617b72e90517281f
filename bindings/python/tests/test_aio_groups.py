"""Batches, iterations and transactions for asyncio. They are submitted requests."""

import asyncio
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import libkv
import libkv.aio
from fixtures import Case


async def write(space: libkv.aio.Keyspace, pairs: list[tuple[bytes, bytes]]) -> None:
    async with space.batch() as batch:
        for key, value in pairs:
            batch.put(key, value)


async def listed(space: libkv.aio.Keyspace | libkv.aio.Transaction) -> list[tuple[bytes, bytes]]:
    return [pair async for pair in space.items()]


async def increment(key: bytes, transaction: libkv.aio.Transaction) -> int:
    number = int(await transaction.get(key, b"0")) + 1
    await transaction.put(key, b"%d" % number)
    return number


class AioGroupsTest(Case, unittest.IsolatedAsyncioTestCase):
    async def open_store(self) -> libkv.aio.Store:
        options = libkv.Options(memory=4 << 20, durability=libkv.Durability.OS)
        return await libkv.aio.open(self.top / "store", options)

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.store = await self.open_store()
        self.node = await libkv.aio.open(None, libkv.Options(placed=True))
        self.other = await self.store.space("other")
        self.addAsyncCleanup(self.store.close)
        self.addAsyncCleanup(self.node.close)

    async def test_a_full_default_executor_delays_nothing(self) -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        done = threading.Event()
        filler = asyncio.create_task(asyncio.to_thread(done.wait))
        await asyncio.sleep(0)
        await self.store.transact(partial(increment, b"{t}n"))
        await self.node.put(b"{t}n", b"1")
        for store in self.store, self.node:
            await write(store, [(b"{t}%d" % i, b"v") for i in range(2500)])
            self.assertEqual(len(await listed(store)), 2501)
            self.assertEqual(await store.get_many([b"{t}n", b"none"]), [b"1", None])
        done.set()
        await filler

    async def test_reads_of_one_state_see_no_part_of_another_thread_s_batch(self) -> None:
        def write_all() -> None:
            for n in range(200):
                with self.store.blocking.batch() as batch:
                    for key in keys:
                        batch[key] = b"%d" % n

        keys = [b"%d" % i for i in range(300)]  # more than may be submitted at once
        writer = asyncio.create_task(asyncio.to_thread(write_all))
        while not writer.done():
            self.assertEqual(len(set(await self.store.get_many(keys))), 1)
            self.assertLessEqual(len({value for _, value in await listed(self.store)}), 1)
        await writer

    async def test_a_close_ends_the_reads_that_wait_for_writes(self) -> None:
        tasks: list[asyncio.Task[object]] = []
        for _ in range(50):
            tasks += map(asyncio.create_task, (
                self.store.put(b"k", b"v"), self.store.get_many([b"k"]), listed(self.store)
            ))
        await asyncio.sleep(0)
        await self.store.close()
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(outcome, Exception):
                self.assertRegex(str(outcome), "clos")

    async def test_tasks_share_a_transaction(self) -> None:
        async def count(key: bytes, transaction: libkv.aio.Transaction) -> None:
            for _ in range(20):
                number = await increment(key, transaction)
                self.assertIn((key, b"%d" % number), await listed(transaction))

        async def work(transaction: libkv.aio.Transaction) -> None:
            await asyncio.gather(count(b"a", transaction), count(b"b", transaction))

        await self.store.transact(work)
        self.assertEqual(await listed(self.store), [(b"a", b"20"), (b"b", b"20")])

    async def test_pages_have_all_entries_of_a_batch(self) -> None:
        pairs = [(b"{tag}%04d" % i, b"v" * (i % 4 * 300)) for i in range(500)]
        await write(self.store, pairs)
        await write(self.store, [])
        async with self.node.batch(overwrite=True) as batch:
            for key, value in pairs:
                batch.put(key, value)
        self.assertEqual(await listed(self.store), pairs)
        self.assertCountEqual(await listed(self.node), pairs)
        self.assertEqual(await listed(self.other), [])
        backwards = [pair async for pair in self.node.items(prefix=b"{tag}", reverse=True)]
        self.assertEqual(backwards, pairs[::-1])
        with self.assertRaises(libkv.Error):
            await anext(self.node.items(reverse=True))
        async with self.node.batch() as batch:
            batch.delete_range(prefix=b"{tag}", start=pairs[2][0])
        self.assertCountEqual(await listed(self.node), pairs[:2])

    async def test_large_batches_wait_and_keep_their_order(self) -> None:
        values = [b"%d" % i * 240000 for i in range(10)]
        await asyncio.gather(*(write(self.store, [(b"a", v), (b"b", v)]) for v in values))
        self.assertEqual(await listed(self.store), [(b"a", values[-1]), (b"b", values[-1])])

    async def test_a_refused_batch_writes_nothing(self) -> None:
        with self.assertRaisesRegex(libkv.Error, "key"):
            await write(self.store, [(b"k", b"v"), (b"", b"v")])
        self.assertEqual(await listed(self.store), [])

    async def test_conflicts_repeat_a_transaction(self) -> None:
        work = partial(increment, b"n")
        numbers = await asyncio.gather(*(self.store.transact(work) for _ in range(30)))
        self.assertCountEqual(numbers, range(1, 31))

    async def test_attempts_limit_the_conflicts(self) -> None:
        async def work(transaction: libkv.aio.Transaction) -> None:
            await increment(b"n", transaction)
            await self.store.add(b"n", 10)

        with self.assertRaises(libkv.ConflictError):
            await self.store.transact(work, attempts=3)
        self.assertEqual(await self.store.get(b"n"), b"30")

    async def test_a_transaction_reads_its_writes_and_then_ends(self) -> None:
        async def work(transaction: libkv.aio.Transaction) -> libkv.aio.Transaction:
            await transaction.delete(b"old")
            _, _, pairs = await asyncio.gather(
                transaction.add(b"n", 5), transaction.of(self.other).put(b"k", b"v"),
                listed(transaction),
            )
            self.assertEqual(pairs, [(b"n", b"5")])
            self.assertEqual(await listed(self.other), [])
            self.assertRaisesRegex(ValueError, "another store", transaction.of, self.node)
            return transaction

        await self.store.put(b"old", b"v")
        ended = await self.store.transact(work)
        with self.assertRaisesRegex(ValueError, "ended"):
            await ended.put(b"late", b"v")
        self.assertEqual(await listed(self.store), [(b"n", b"5")])
        self.assertEqual(await listed(self.other), [(b"k", b"v")])

    async def test_an_exception_aborts_a_transaction(self) -> None:
        async def work(transaction: libkv.aio.Transaction) -> None:
            await transaction.put(b"k", b"v")
            await transaction.put(b"k", b"w", condition=libkv.Condition.IF_ABSENT)

        with self.assertRaises(libkv.ConflictError):
            await self.store.transact(work)
        self.assertEqual(await listed(self.store), [])

    async def test_cancellation_and_close_leave_no_part_of_a_write(self) -> None:
        async def both(n: int, transaction: libkv.aio.Transaction) -> None:
            await increment(b"a%dt" % n, transaction)
            await increment(b"b%dt" % n, transaction)

        tasks: list[asyncio.Task[object]] = []
        for n in range(200):
            pairs = [(b"a%d" % n, b"v"), (b"b%d" % n, b"v")]
            tasks += map(asyncio.create_task, (
                write(self.store, pairs), self.store.transact(partial(both, n)), listed(self.store)
            ))
            await asyncio.sleep(0)
            tasks[-1 - n % 50].cancel()
        self.store.blocking.close()
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(outcome, Exception):
                self.assertRegex(str(outcome), "clos")
        async with await self.open_store() as store:
            keys = [key for key, _ in await listed(store)]
            a, b = ([key[1:] for key in keys if key.startswith(p)] for p in (b"a", b"b"))
            self.assertEqual(a, b)
