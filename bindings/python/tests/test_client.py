"""A client of a serializable cluster passes the tests of a standalone store."""

import asyncio
import io
from dataclasses import replace

import libkv
import libkv.aio
import test_aio_groups
import test_keys
import test_watch
from fixtures import Case, free_addresses
from libkv import Options, Policy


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
