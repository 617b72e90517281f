"""A client of a serializable cluster passes the tests of a standalone store."""

import asyncio
import io
import unittest
from dataclasses import replace

import libkv
import libkv.aio
import test_aio_groups
import test_keys
import test_watch
from fixtures import Case, free_addresses
from libkv import Options, Policy, UnavailableError


class ThroughClient(Case):
    def open(self, name="store", options=Options()):
        return super().open(name, self.serializable_node() if name == "store" else options)


class KeysTest(ThroughClient, test_keys.KeysTest):
    pass


class WatchTest(ThroughClient, test_watch.WatchTest):
    pass


class AioGroupsTest(test_aio_groups.AioGroupsTest):
    def setUp(self):
        super().setUp()
        self.client = self.serializable_node()

    async def open_store(self):
        return await libkv.aio.open(None, self.client)


async def first_value(store):
    async for _, value in store.items():
        return value


async def only_value(store):
    return (await store.get_many([b"key"]))[0]


async def transacted_value(store):
    """Returns what the first attempt reads. A later put is a conflict, which repeats it."""
    async def read(transaction):
        values.append(await transaction.get(b"key"))

    values = []
    await store.transact(read)
    return values[0]


class FirstContactTest(Case, unittest.IsolatedAsyncioTestCase):
    """The calls of an asyncio client whose cluster starts only after they have begun."""

    async def client(self, timeout=60):
        (self.address,) = free_addresses(1)
        store = await libkv.aio.open(None, Options(
            client=True, seeds=[self.address], cluster_key=b"k" * 32, timeout=timeout))
        self.addAsyncCleanup(store.close)
        return store

    def start_cluster(self, serializable=True):
        self.open("node", Options(
            listen=self.address, create_cluster=True, cluster_key=b"k" * 32,
            policy=Policy(n=1, serializable=serializable)))

    async def begin(self, *calls):
        """Returns a task for each call, after each has taken its first step."""
        tasks = [asyncio.ensure_future(call) for call in calls]
        await asyncio.ensure_future(asyncio.sleep(0))  # takes no time, and follows the others
        return tasks

    async def check_order(self, reads, serializable, blocks=False):
        store, calls = await self.client(), []
        values = [b"%d" % i for i in range(len(reads))]
        for value, read in zip(values, reads):
            calls += store.put(b"key", value), read(store)
        tasks = await self.begin(*calls, store.put(b"key", b"later"))
        self.start_cluster(serializable)
        if blocks:
            store.blocking[b"key"] = b"blocking"
        self.assertEqual((await asyncio.gather(*tasks))[1::2], values)
        self.assertEqual(await store.get(b"key"), b"blocking" if blocks else b"later")

    async def test_no_put_overtakes_a_read_in_a_serializable_cluster(self):
        await self.check_order([only_value, first_value, transacted_value], True)

    async def test_no_put_overtakes_a_read_in_a_sharded_cluster(self):
        await self.check_order([only_value, first_value], False)

    async def test_no_blocking_put_overtakes_a_read(self):
        await self.check_order([only_value, first_value, transacted_value], True, blocks=True)

    async def test_a_call_behind_a_read_keeps_its_timeout(self):
        async def write_batch():
            async with store.batch(timeout=0.01) as batch:
                batch[b"key"] = b"late"

        store = await self.client()
        read, *writes = await self.begin(
            only_value(store), store.put(b"key", b"late", timeout=0.01), write_batch())
        for write in writes:
            with self.assertRaises(UnavailableError):
                await write
        self.start_cluster()
        self.assertEqual((await read, await store.get(b"key")), (None, None))

    async def test_canceled_calls_give_up_their_places(self):
        store = await self.client()
        read, lost, put = await self.begin(
            only_value(store), store.put(b"lost", b""), store.put(b"key", b"value"))
        read.cancel()
        lost.cancel()
        await asyncio.wait([read, lost])
        self.start_cluster()
        await put
        self.assertEqual([pair async for pair in store.items()], [(b"key", b"value")])

    async def test_all_calls_fail_without_a_cluster(self):
        store = await self.client(timeout=0.05)
        tasks = await self.begin(
            only_value(store), first_value(store), transacted_value(store), store.get(b"key"))
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            self.assertIsInstance(outcome, UnavailableError)

    async def test_a_close_ends_the_calls(self):
        store = await self.client(timeout=1)
        tasks = await self.begin(only_value(store), first_value(store), store.put(b"key", b""))
        await store.close()
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            self.assertIsInstance(outcome, (libkv.Error, ValueError))


class ClientTest(ThroughClient):
    def test_a_dump_is_loaded_and_written_again(self):
        source, client, dump, again = self.open("source"), self.open(), io.BytesIO(), io.BytesIO()
        source[b"a"] = source.space("other")[b"b"] = b"old"
        source.dump(dump)
        client.load(io.BytesIO(dump.getvalue()))
        client[b"a"], differing = b"new", []
        client.load_missing(io.BytesIO(dump.getvalue()), lambda *key: differing.append(key))
        self.assertEqual(differing, [("", b"a")])
        client.dump(again)
        source.load(io.BytesIO(again.getvalue()))
        self.assertEqual((source, source.space("other")), ({b"a": b"new"}, {b"b": b"old"}))

    def test_asyncio_does_not_block_before_the_first_contact(self):
        (address,) = free_addresses(1)
        shared = Options(cluster_key=b"k" * 32, timeout=60)
        policy = Policy(n=1, serializable=True)
        node = replace(shared, listen=address, create_cluster=True, policy=policy)

        async def use(store):
            async def add(transaction):
                return await transaction.add(b"z")

            return await asyncio.gather(
                store.put(b"key", b"value"), store.get_many([b"key"]), anext(store.items()),
                store.transact(add),
            )

        async def main():
            client = replace(shared, client=True, seeds=[address])
            async with await libkv.aio.open(None, client) as store:
                calls = asyncio.ensure_future(use(store))
                self.assertFalse((await asyncio.wait([calls], timeout=0.1))[0])
                self.open("node", node)
                return (await calls)[1:]

        self.assertEqual(asyncio.run(main()), [[b"value"], (b"key", b"value"), 1])

    def test_a_transaction_whose_node_has_failed_is_repeated_at_another_one(self):
        def move(transaction):
            attempts.append(transaction.add(b"ada", -70))
            transaction[b"bob"] = b"70"
            if len(attempts) == 1:
                nodes[0].close()
                self.assertEqual(client[b"ada"], b"100")

        nodes, attempts = self.cluster({}, {}, {}, policy=Policy(serializable=True)), []
        nodes[0][b"ada"] = b"100"
        while nodes[0].cluster.health().tolerated_failures < 1:
            pass  # each call asks all members
        client = self.open("client", Options(
            client=True, seeds=self.addresses[:1], cluster_key=b"k" * 32, timeout=60))
        client.transact(move)
        self.assertEqual((attempts, client), ([30, 30], {b"ada": b"30", b"bob": b"70"}))
