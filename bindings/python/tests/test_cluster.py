"""Nodes on loopback addresses: requests, certificates, the ring and calls on other nodes."""

import asyncio
import subprocess
import time
from dataclasses import replace

import libkv
import libkv.aio
from fixtures import Case, free_addresses, make_siblings
from libkv import EventKind, MemberState, Options, Policy, SetPolicy, Stage


def node_at(store, address):
    return next(member.node for member in store.cluster.members() if member.address == address)


class ClusterTest(Case):
    def settle(self, cluster):
        while cluster.progress().stage is not Stage.SETTLED:  # each call asks all members
            pass

    def test_a_client_refuses_maintenance(self):
        self.cluster({})
        options = libkv.Options(client=True, seeds=self.addresses, cluster_key=b"k" * 32)
        with libkv.Store(None, options) as client:
            for call in client.sync, client.flush, client.compact, client.verify, client.size:
                self.assertRaises(libkv.NotSupportedError, call)

    def test_a_hash_tag_is_reversed_and_deleted_as_a_range(self):
        one, two = self.cluster({}, {})
        for key in b"{t}a", b"{t}b", b"{t}c":
            one.put(key, b"v", w=libkv.ALL)
        self.assertEqual(two.delete_range(prefix=b"{t}", stop=b"{t}b", w=libkv.ALL).acks, 2)
        self.assertEqual(list(two.keys(prefix=b"{t}", reverse=True)), [b"{t}c", b"{t}b"])
        self.assertRaises(libkv.NotSupportedError, two.delete_range)

    def test_a_serializable_cluster_has_the_calls_of_a_standalone_store(self):
        one, two, three = self.cluster({}, {}, {}, policy=Policy(serializable=True))
        with one.batch() as batch:
            batch[b"ada"], batch[b"bob"] = b"100", b"0"
        with two.snapshot() as before:
            self.assertEqual(before[b"ada"], b"100")
            three.transact(lambda txn: (txn.add(b"ada", -70), txn.add(b"bob", 70)))
            self.assertEqual(dict(before), {b"ada": b"100", b"bob": b"0"})
        inherited = two.space("other").policy()
        self.assertEqual((inherited.serializable, inherited.strong), (True, False))
        while any(member.commits_behind for member in one.cluster.health().members):
            pass  # each call asks all members
        self.assertGreaterEqual(one.stats().last_commit, 2)
        one.close()
        self.assertEqual(list(two.items(reverse=True)), [(b"bob", b"70"), (b"ada", b"30")])
        three.clear()
        self.assertEqual(dict(two), {})

    def test_asyncio_does_not_block_while_a_serializable_node_lacks_its_majority(self):
        one, two = free_addresses(2)
        policy = Policy(n=2, serializable=True)
        shared = Options(cluster_key=b"k" * 32, policy=policy, timeout=60)

        async def read(store):
            async def listed():
                return [pair async for pair in store.items()]

            async def add(transaction):
                return await transaction.add(b"count", 1)

            async def watched():
                async with store.watch(b"key") as watch:
                    return (await anext(watch)).value

            store.watch(b"key").close()
            return await asyncio.gather(
                store.get(b"key"), store.get_many([b"key"]), listed(), store.transact(add),
                watched(),
            )

        async def main():
            first = replace(shared, listen=one, create_cluster=True)
            second = replace(shared, listen=two, seeds=[one])
            async with await libkv.aio.open(self.top / "one", first) as store:
                with libkv.Store(self.top / "two", second) as peer:
                    peer[b"key"] = b"value"
                reads = asyncio.ensure_future(read(store))
                self.assertFalse((await asyncio.wait([reads], timeout=0.1))[0])
                with libkv.Store(self.top / "two", second):
                    return await reads

        found = asyncio.run(main())
        self.assertEqual(found, [b"value", [b"value"], [(b"key", b"value")], 1, b"value"])

    def test_a_policy_has_one_mode(self):
        both = Options(policy=Policy(strong=True, serializable=True))
        self.assertRaises(ValueError, libkv.Store, None, both)

    def test_requests_and_siblings(self):
        one, two = self.cluster({}, {})
        written = one.put(b"{t}a", b"v", w=libkv.ALL)
        self.assertEqual((written.acks, written.primaries, written.fallbacks), (2, 2, 0))
        make_siblings(one, b"{t}b")
        with two.batch(w=2) as batch:
            batch[b"{t}c"] = b"v"
        pairs = [(b"{t}a", b"v"), (b"{t}b", b"1"), (b"{t}b", b"2"), (b"{t}c", b"v")]
        self.assertEqual(sorted(two.items(prefix=b"{t}")), pairs)
        self.assertEqual(list(two.keys(prefix=b"{t}")), [b"{t}a", b"{t}b", b"{t}c"])
        entries = list(two.cursor(prefix=b"{t}"))
        self.assertEqual(sorted((e.key, e.value) for e in entries), pairs)
        self.assertEqual([e.has_siblings for e in entries], [False, True, True, False])
        self.assertIn(b"{t}b", two)
        with self.assertRaises(libkv.SiblingsError) as caught:
            two[b"{t}b"] = b"3"
        self.assertEqual(caught.exception.result, two.read(b"{t}b"))
        self.assertEqual([(r.values, r.fallback) for r in one.explain(b"{t}b")], [(2, False)] * 2)
        one.put(b"brief", b"v", ttl=0.001, w=libkv.ALL)
        while b"brief" in one:
            pass
        self.assertEqual([one.explain(k)[0].expired for k in (b"{t}b", b"brief")], [False, True])
        self.assertRaises(libkv.NotSupportedError, one.transaction)
        self.assertRaises(libkv.NotSupportedError, self.open().cluster.members)

        old = one.space("counters", Policy(n=2, strong=True))
        self.assertEqual((old.add(b"n", 2), two.space("counters").add(b"n")), (2, 3))
        self.assertTrue(one.spaces()["counters"].strong)
        one.drop_space("counters")
        self.assertRaises(libkv.NotFoundError, old.get, b"n")
        one.space("counters")[b"n"] = b"anew"

    def test_a_watch_outlasts_an_outage(self):
        one, two = self.cluster({"timeout": 3}, {})
        two[b"k"] = b"v"
        two.close()
        self.assertEqual(one.read(b"k", r=1).value, b"v")
        self.assertRaises(libkv.UnavailableError, one.read, b"k", timeout=0.05)
        watch = one.watch(b"k")
        stale = next(watch)
        self.assertEqual((stale.kind, type(stale.error)), (EventKind.STALE, libkv.UnavailableError))
        self.open("1", Options(listen=self.addresses[1], cluster_key=b"k" * 32))
        self.assertEqual(next(e for e in watch if e.kind is not EventKind.STALE).value, b"v")

    def test_certificates_health_and_calls_on_other_nodes(self):
        pem, key = self.top / "cert.pem", self.top / "key.pem"
        command = "openssl req -x509 -newkey ed25519 -nodes -days 2 -subj /CN=test".split()
        subprocess.run([*command, "-out", pem, "-keyout", key], check=True, capture_output=True)
        files = libkv.Tls(ca_file=pem, certificate_file=pem, key_file=key)
        text = libkv.Tls(ca=pem.read_bytes(), certificate=pem.read_bytes(), key=key.read_bytes())
        one, two = self.cluster({}, {"tls": text, "checkpoint_dir": self.top}, tls=files)
        two.cluster.wait()
        two[b"k"] = b"v"
        while min(one.stats().members_alive, two.stats().members_alive) < 2:
            pass  # gossip about a new member may come after its first put
        health = one.cluster.health()
        self.assertEqual((health.problems, health.answered), (0, 2), health.why)
        self.assertEqual(health.tolerated_failures, 0)
        for member in health.members:
            self.assertEqual((member.state, member.version), (MemberState.ALIVE, libkv.version()))
            self.assertAlmostEqual(member.certificate_ends, time.time() + 2 * 86400, delta=3600)
            self.assertIs(member.encrypted, False)
        other = one.cluster.node(node_at(one, self.addresses[1]))
        self.assertEqual((other.stats().puts, one.stats().puts), (1, 0))
        self.assertEqual((one.cluster.repair().nodes, other.repair().nodes_compared), (1, 1))
        self.assertEqual(other.compact().bytes_left, 0)
        self.assertGreater(other.verify().entries, 0)
        other.checkpoint("backup")
        self.assertEqual(self.stored("backup"), {b"k": b"v"})
        self.assertRaises(libkv.NotFoundError, one.cluster.node(1).stats)

    def test_the_ring_is_changed(self):
        one, two, three = self.cluster({}, {"zone": "east", "weight": 50}, {})
        three[b"k"] = b"v"
        cluster = one.cluster
        self.settle(cluster)
        second, third = (node_at(one, address) for address in self.addresses[1:])
        plan = cluster.plan([libkv.SetZone(second, "west"), libkv.SetWeight(second, 70)])
        cluster.commit(plan)
        self.settle(cluster)
        member = next(member for member in cluster.members() if member.node == second)
        self.assertEqual((member.zone, member.weight), ("west", 70))
        self.assertRaises(libkv.BusyError, cluster.abort, plan)
        self.assertGreater(cluster.plan([libkv.Remove(third)]).epoch, plan.epoch)
        self.assertRaises(libkv.NotFoundError, cluster.plan, [libkv.Replace(third, 1)])
        self.assertRaises(libkv.InvalidError, cluster.plan, [libkv.Remove(third)] * 65)
        self.assertRaises(libkv.NotFoundError, cluster.lose, 1)
        three.cluster.leave()
        self.assertEqual(two[b"k"], b"v")

    def test_a_plan_has_its_moves(self):
        one, two = self.cluster({}, {}, policy=Policy(n=1))
        two[b"k"] = b"v"
        self.settle(one.cluster)
        first, second = (node_at(one, address) for address in self.addresses)
        plan = one.cluster.plan([libkv.Remove(second)])
        moves = [(move.source, move.target, move.partitions) for move in plan.moves]
        self.assertEqual(moves, [(second, first, plan.partitions)])
        (now,) = one.cluster.redundancy()
        (then,) = one.cluster.redundancy([libkv.Lose(second)])
        self.assertEqual((now.name, now.replicas, now.partitions_lost), ("", 1, 0))
        self.assertEqual((then.replicas, then.partitions_lost), (0, plan.partitions))

    def test_a_plan_changes_policies(self):
        one, two = self.cluster({}, {}, policy=Policy(n=1))
        cluster, locks = one.cluster, one.space("locks", Policy(n=1, strong=True))
        two[b"k"] = locks[b"k"] = b"v"
        self.settle(cluster)
        self.assertRaises(libkv.InvalidError, cluster.plan, [SetPolicy("locks", Policy(n=2))])
        self.assertRaises(libkv.NotFoundError, cluster.plan, [SetPolicy("missing", Policy())])
        self.assertRaises(TypeError, cluster.plan, [SetPolicy("", None)])
        wanted = replace(one.policy(), n=2, r=1, ttl=60), replace(locks.policy(), n=2)
        cluster.commit(cluster.plan(map(SetPolicy, ("", "locks"), wanted)))
        self.settle(cluster)
        self.assertEqual((one.policy(), locks.policy()), wanted)
        self.assertEqual([replica.values for replica in one.explain(b"k")], [1, 1])
        self.assertEqual(two.space("locks", Policy(n=1, strong=True))[b"k"], b"v")
        one.drop_space("locks")
        self.assertRaises(libkv.NotFoundError, locks.policy)
