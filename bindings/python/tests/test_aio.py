"""The calls for asyncio, with the real library."""

import asyncio
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import libkv
import libkv.aio
from fixtures import Case, make_siblings


class AioTest(Case, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)  # it records a stack for each future
        self.store = await libkv.aio.open(None, libkv.Options(memory=4 << 20))
        self.addAsyncCleanup(self.store.close)

    async def test_more_requests_than_the_library_accepts_at_once(self) -> None:
        keys = [b"%d" % i for i in range(1000)]
        await asyncio.gather(*(self.store.put(key, key) for key in keys))
        await self.store.delete(keys[0])
        self.assertEqual(await asyncio.gather(*map(self.store.get, keys)), [None, *keys[1:]])

    async def test_reads_from_memory_do_not_suspend_their_task(self) -> None:
        written = await self.store.put(b"k", b"v")
        turns: list[None] = []
        asyncio.get_running_loop().call_soon(turns.append, None)
        self.assertEqual(await self.store.get(b"k"), b"v")
        self.assertEqual(await self.store.get(b"missing", 7), 7)
        self.assertEqual(await self.store.read(b"k"), libkv.Result((b"v",), written.context))
        self.assertEqual(await self.store.get_many([b"missing", b"k"]), [None, b"v"])
        self.assertEqual(turns, [])

    async def test_a_task_that_only_reads_lets_others_run(self) -> None:
        await self.store.put(b"small", b"v")
        await self.store.put(b"large", b"v" * 400_000)
        self.store.blocking.flush()  # a flush that ends later would make a read wait for its table
        for read in self.store.get, self.store.read, lambda key: self.store.get_many([key]):
            for key, most in (b"missing", 1001), (b"small", 1001), (b"large", 22):
                for _ in range(2):
                    turns: list[None] = []
                    asyncio.get_running_loop().call_soon(turns.append, None)
                    reads = 0
                    while not turns and reads <= most:
                        await read(key)
                        reads += 1
                    self.assertLessEqual(reads, most)
                self.assertGreater(reads, most // 2)  # the turn has allowed new ones

    async def test_a_get_sees_writes_that_were_not_awaited(self) -> None:
        for others in 0, 300:  # with 300, the put waits in the binding
            value = b"%d" % others
            puts = [self.store.put(b"%d" % i, b"") for i in range(others)]
            answers = await asyncio.gather(*puts, self.store.put(b"k", value), self.store.get(b"k"))
            self.assertEqual(answers[-1], value)

    async def test_a_required_context_must_not_be_empty(self) -> None:
        for write in (
            self.store.put(b"k", b"1", require_context=True),
            self.store.add(b"k", require_context=True),
            self.store.delete(b"k", require_context=True),
        ):
            with self.assertRaisesRegex(libkv.InvalidError, "context is empty"):
                await write

    async def test_errors_reach_the_caller(self) -> None:
        with self.assertRaises(libkv.ConflictError):
            await self.store.put(b"k", b"v", condition=libkv.Condition.IF_PRESENT)
        for _ in range(200):  # a refused request takes no turn away
            with self.assertRaisesRegex(libkv.Error, "key"):
                await self.store.get(b"")

    async def test_canceled_requests_leave_the_store_usable(self) -> None:
        tasks = [asyncio.create_task(self.store.put(b"k", b"v")) for _ in range(300)]
        await asyncio.sleep(0)  # lets them start
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self.store.put(b"k", b"last")
        self.assertEqual(await self.store.get(b"k"), b"last")

    async def test_close_ends_every_request(self) -> None:
        space = await self.store.space("other")
        tasks = [asyncio.create_task(space.put(b"k", b"v")) for _ in range(300)]
        await asyncio.sleep(0)
        await self.store.close()
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            self.assertIsInstance(outcome, (libkv.Result, libkv.Error, ValueError))
        with self.assertRaisesRegex(ValueError, "closed"):
            await space.get(b"k")

    async def test_large_requests_wait_and_keep_their_order(self) -> None:
        values = [b"%d" % i * 150000 for i in range(40)]  # two of them fill the library's limit
        async with await libkv.aio.open(self.top / "store", libkv.Options(memory=4 << 20)) as store:
            await asyncio.gather(*(store.put(b"k", value) for value in values))
            self.assertEqual(await store.get(b"k"), values[-1])
            self.assertGreater(store.blocking.stats().failed_busy, 0)

    async def test_a_busy_call_is_repeated(self) -> None:
        def work(transaction: libkv.Transaction) -> int:
            total = transaction.add(b"n")
            if refusals:
                raise refusals.pop()
            return total

        refusals = [libkv.BusyError("busy")] * 3
        self.assertEqual(await self.store.transact(work), 1)

    async def test_a_refused_call_is_not_repeated_behind_a_later_one_of_its_key(self) -> None:
        async def refuse_once(*arguments: object) -> object:
            if refusals:
                raise refusals.pop()
            return await attempt(*arguments)

        requests = self.store._requests
        attempt, requests.attempt, requests.in_cluster = requests.attempt, refuse_once, True
        for later, repeated in (self.store.delete(b"k"), False), (self.store.delete(b"j"), True):
            refusals = [libkv.BusyError("busy")]
            put, _ = await asyncio.gather(self.store.put(b"k", b"v"), later, return_exceptions=True)
            self.assertIsInstance(put, libkv.Result if repeated else libkv.BusyError)
            self.assertEqual(await self.store.get(b"k"), b"v" if repeated else None)
        refusals = [libkv.BusyError("busy")]
        self.assertEqual(await asyncio.gather(self.store.add(b"n"), self.store.add(b"n")), [2, 1])

    async def test_a_transaction_ends_with_its_task(self) -> None:
        def work(transaction: libkv.Transaction) -> None:
            transaction[b"k"] = b"v"
            loop.call_soon_threadsafe(task.cancel)
            canceled.wait()

        loop, canceled = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(ThreadPoolExecutor(1))
        task = asyncio.create_task(self.store.transact(work))
        await asyncio.wait([task])
        canceled.set()
        with self.assertRaisesRegex(RuntimeError, "StopIteration"):  # so the store is empty
            await self.store.transact(lambda transaction: next(transaction.keys()))

    async def test_a_transaction_that_commits_itself_is_not_repeated(self) -> None:
        def work(transaction: libkv.Transaction) -> None:
            if transaction.add(b"n") == 1:
                transaction.commit()
                raise libkv.BusyError("of something else")

        with self.assertRaises(libkv.BusyError):
            await self.store.transact(work)
        self.assertEqual(await self.store.get(b"n"), b"1")

    async def test_a_transaction_cannot_commit_itself_after_its_task(self) -> None:
        def work(transaction: libkv.Transaction) -> None:
            transaction[b"k"] = b"v"
            loop.call_soon_threadsafe(task.cancel)
            canceled.wait()
            transaction.commit()

        loop, canceled = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(ThreadPoolExecutor(1))
        task = asyncio.create_task(self.store.transact(work))
        await asyncio.wait([task])
        canceled.set()
        self.assertIsNone(await asyncio.to_thread(self.store.blocking.get, b"k"))  # after work

    async def test_touches_keep_their_place_among_writes(self) -> None:
        missing, _, touched = await asyncio.gather(
            self.store.touch(b"k", ttl=60),
            self.store.put(b"k", b"v"),
            self.store.touch(b"k", ttl=60),
        )
        found = await self.store.read(b"k")
        self.assertIsNone(missing)
        self.assertEqual((found.value, found.context), (b"v", touched and touched.context))
        self.assertNotEqual(found.expires, (None,))

    async def test_counters_batches_and_iterations(self) -> None:
        sums = await asyncio.gather(*(self.store.add(b"n", 2) for _ in range(200)))
        self.assertEqual(sums, list(range(2, 402, 2)))
        space = await self.store.space("other")
        pairs = [(b"%04d" % i, b"v") for i in range(2500)]
        async with self.store.batch() as batch:
            for key, value in pairs:
                batch.of(space).put(key, value)
        self.assertRaisesRegex(ValueError, "ended", batch.put, b"late", b"v")
        self.assertEqual([pair async for pair in space.items(reverse=True)], pairs[::-1])
        self.assertEqual(await space.get_many([b"0001", b"n"]), [b"v", None])
        with self.assertRaises(TypeError):
            await self.store.add(b"n", "text")

    async def test_an_ordinary_function_sees_earlier_writes(self) -> None:
        puts = [self.store.put(b"k", b"%d" % i) for i in range(1000)]
        *_, value = await asyncio.gather(*puts, self.store.transact(lambda t: t.get(b"k")))
        self.assertEqual(value, b"999")

    async def test_siblings_do_not_end_an_iteration(self) -> None:
        async with await libkv.aio.open(None, libkv.Options(placed=True)) as store:
            make_siblings(store.blocking, b"k")
            self.assertCountEqual([value async for _, value in store.items()], [b"1", b"2"])

    async def test_stop_iteration_of_a_merge_is_an_error(self) -> None:
        options = libkv.Options(placed=True, merge=lambda *_: next(iter(())))
        async with await libkv.aio.open(None, options) as store:
            make_siblings(store.blocking, b"k")
            self.assertRaises(RuntimeError, list, store.blocking.watch(b"k"))
            with self.assertRaises(RuntimeError):
                await store.get_many([b"k"])

    async def test_stop_async_iteration_of_a_merge_is_an_error(self) -> None:
        def merge(*_: object) -> bytes:
            raise StopAsyncIteration

        async with await libkv.aio.open(None, libkv.Options(placed=True, merge=merge)) as store:
            make_siblings(store.blocking, b"k")
            async with store.watch(b"k") as watch:
                with self.assertRaises(RuntimeError):
                    await anext(watch)

    async def test_a_canceled_wait_loses_no_event(self) -> None:
        async with self.store.watch(prefix=b"") as watch:
            self.assertIs((await anext(watch)).kind, libkv.EventKind.CURRENT)
            waiting = asyncio.ensure_future(anext(watch))
            await asyncio.sleep(0)  # lets it start
            self.store.blocking[b"k"] = b"v"
            waiting.cancel()
            async for event in watch:
                self.assertEqual((event.key, event.value), (b"k", b"v"))
                break

    async def test_any_close_ends_watches_and_requests(self) -> None:
        async def follow(watch: libkv.aio.Watch) -> int:
            return len([event async for event in watch])

        watches = [self.store.watch(b"k") for _ in range(200)]  # more than requests may run
        await asyncio.gather(*map(anext, watches))
        followers = [asyncio.create_task(follow(watch)) for watch in watches]
        await self.store.put(b"other", b"v")
        watches[0].close()
        self.assertEqual(await followers[0], 0)
        puts = [asyncio.create_task(self.store.put(b"other", b"v")) for _ in range(300)]
        await asyncio.sleep(0)
        self.store.blocking.close()  # as a signal handler would
        self.assertEqual(sum(await asyncio.gather(*followers)), 0)
        self.assertIsInstance((await asyncio.gather(*puts, return_exceptions=True))[-1], ValueError)

    async def test_close_does_not_wait_behind_the_calls_that_it_ends(self) -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        events = asyncio.create_task(asyncio.to_thread(list, self.store.blocking.watch(b"k")))
        await asyncio.sleep(0)
        await self.store.close()
        self.assertLessEqual(len(await events), 1)

    async def test_another_loop_is_refused(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "another event loop"):
            await asyncio.to_thread(asyncio.run, self.store.get(b"k"))
