"""The calls for asyncio, with the real library."""

import asyncio
import unittest

import libkv
import libkv.aio


class AioTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        self.store = await libkv.aio.open(None, libkv.Options(memory=4 << 20))
        self.addAsyncCleanup(self.store.close)

    async def test_more_requests_than_the_library_accepts_at_once(self) -> None:
        keys = [b"%d" % i for i in range(1000)]
        await asyncio.gather(*(self.store.put(key, key) for key in keys))
        await self.store.delete(keys[0])
        self.assertEqual(await asyncio.gather(*map(self.store.get, keys)), [None, *keys[1:]])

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
