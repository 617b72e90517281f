"""Keys, counters, iterations, batches, snapshots and transactions in a store that works alone."""

import array
import dataclasses
import math
import mmap
import time
from concurrent.futures import ThreadPoolExecutor

import libkv
from fixtures import UNLOGGED, Case, make_siblings
from libkv import Condition, Durability, Options, Policy


class KeysTest(Case):
    def test_del_works_in_a_keyspace_without_conditions(self):
        store = self.open("placed", Options(placed=True))
        store[b"k"] = b"v"
        del store[b"k"]
        self.assertRaises(KeyError, store.__delitem__, b"k")

    def setUp(self):
        super().setUp()
        self.store = self.open()

    def test_a_store_is_used_like_a_dict(self):
        store = self.store
        store[b"b"], store[b"a"], store[b"c"] = b"", b"1", b"3"
        del store[b"c"]
        self.assertEqual((store[b"b"], b"b" in store, b"c" in store), (b"", True, False))
        self.assertEqual((store.get(b"b", 5), store.get(b"c", 5)), (b"", 5))
        self.assertEqual((list(store), list(store.values())), ([b"a", b"b"], [b"1", b""]))
        self.assertEqual(dict(store), {b"a": b"1", b"b": b""})
        self.assertEqual(store.get_many(iter([b"c", b"a", b"b"])), [None, b"1", b""])
        self.assertEqual(store.get_many([]), [])
        self.assertRaises(libkv.TooBigError, store.get_many, [b"a"] * 65537)
        self.assertRaises(KeyError, store.__getitem__, b"c")
        self.assertRaises(KeyError, store.__delitem__, b"c")

    def test_get_many_merges_siblings_or_raises(self):
        with libkv.Store(None, libkv.Options(placed=True)) as store:
            make_siblings(store, b"k")
            self.assertRaises(libkv.SiblingsError, store.get_many, [b"k"])
        options = libkv.Options(placed=True, merge=lambda key, values: key + max(values))
        with libkv.Store(None, options) as store:
            make_siblings(store, b"k")
            self.assertEqual(store.get_many([b"missing", b"k"]), [None, b"k2"])

    def test_a_required_context_must_not_be_empty(self):
        store = self.store
        for write, args in (store.put, [b"2"]), (store.add, []), (store.delete, []):
            context = store.put(b"k", b"1").context
            with self.assertRaisesRegex(libkv.InvalidError, "context is empty"):
                write(b"k", *args, context=b"", require_context=True)
            write(b"k", *args, context=context, require_context=True)

    def test_the_context_of_a_failed_call_permits_no_write(self):
        store = self.store
        store.put(b"k", b"1")
        with self.assertRaises(libkv.ConflictError) as failed:
            store.put(b"k", b"2", condition=libkv.Condition.IF_ABSENT)
        for write in store.put, store.add, store.delete, store.touch:
            args = [b"2"] if write == store.put else []
            with self.assertRaisesRegex(libkv.InvalidError, "of a failed call"):
                write(b"k", *args, context=failed.exception.result.context)
        self.assertEqual(store[b"k"], b"1")

    def test_a_subclass_changes_all_reads_by_read(self):
        class Prefixed(libkv.Store):
            def read(self, key):
                return super().read(b"p/" + key)

            def put(self, key, value):
                return super().put(b"p/" + key, value)

        with Prefixed(None) as store:
            store.closed = store.cluster = "its own"
            store[b"k"] = b"v"
            self.assertEqual((store.get(b"k"), b"k" in store, list(store)), (b"v", True, [b"p/k"]))
            self.assertEqual(len(dataclasses.astuple(store.read(b"k"))), 2)

    def test_any_buffer_is_a_key_or_a_value(self):
        with mmap.mmap(-1, 4) as mapped:
            mapped.write(b"maps")
            numbers = array.array("H", [0x6161, 0x6262])
            for buffer in bytearray(b"ab"), memoryview(b"a-b-c")[::2], numbers, mapped:
                self.store[buffer] = buffer
                self.assertEqual(self.store[bytes(buffer)], bytes(buffer))
                self.assertEqual(list(self.store.keys(prefix=buffer))[0], bytes(buffer))
        value = bytearray(b"before")
        with self.store.batch() as batch:
            batch[b"k"] = value
            value[:] = b"after"
        self.assertEqual(self.store[b"k"], b"before")
        for wrong in "text", 3, [1, 2]:
            self.assertRaisesRegex(TypeError, type(wrong).__name__, self.store.get, wrong)

    def test_results_have_expiry_and_durability(self):
        before = time.time()
        self.assertIs(self.store.put(b"k", b"v", ttl=60).durability, Durability.DISK)
        self.assertTrue(before + 59 < self.store.read(b"k").expires[0] < time.time() + 61)
        self.assertIs(self.store.delete(b"k", durability=Durability.OS).durability, Durability.OS)
        space = self.store.space("cache", Policy(ttl=60))
        space.put(b"k", b"v", ttl=math.inf)
        self.assertEqual(space.read(b"k").expires, (None,))
        self.assertRaises(ValueError, space.put, b"k", b"v", ttl=math.nan)
        self.assertRaises(OverflowError, space.put, b"k", b"v", ttl=1e30)
        self.assertRaises(OverflowError, space.put, b"k", b"v", durability=259)

    def test_a_touch_changes_only_the_expiry(self):
        self.assertIsNone(self.store.touch(b"k", ttl=60))
        self.store[b"k"] = b"v"
        context = self.store.touch(b"k", ttl=60).context
        self.assertLess(time.time() + 30, self.store.read(b"k").expires[0])
        self.store.touch(b"k", ttl=math.inf, context=context, require_context=True)
        self.assertRaises(libkv.ConflictError, self.store.touch, b"k", ttl=60, context=context)
        self.assertEqual((self.store[b"k"], self.store.read(b"k").expires), (b"v", (None,)))
        with self.store.transaction() as transaction:
            self.assertIsNotNone(transaction.touch(b"k", ttl=60))
        self.assertNotEqual(self.store.read(b"k").expires, (None,))

    def test_counters(self):
        self.assertEqual((self.store.add(b"n"), self.store.add(b"n", -3)), (1, -2))
        self.assertEqual(self.store[b"n"], b"-2")
        self.assertRaises(libkv.RangeError, self.store.add, b"n", -(2**63))
        self.assertRaises(OverflowError, self.store.add, b"n", 2**63)
        self.assertRaises(TypeError, self.store.add, b"n", 1.5)
        with self.assertRaises(libkv.ConflictError) as caught:
            self.store.add(b"n", condition=Condition.IF_ABSENT, return_current=True)
        self.assertEqual(caught.exception.result, self.store.read(b"n"))

    def test_ranges_and_cursors(self):
        for key in b"a", b"b1", b"b2", b"c":
            self.store[key] = key
        self.assertEqual(self.store.size(prefix=b"b").keys, 2)
        with self.store.cursor(start=b"b") as cursor:
            self.store.delete_range(prefix=b"b")
            cursor.seek(b"b2")
            self.assertEqual(cursor.previous(), libkv.Entry(b"b1", b"b1", None, False))
            self.assertEqual([entry.key for entry in cursor], [b"b2", b"c"])
            cursor.renew()
            cursor.seek_last()
            self.assertEqual((cursor.previous().key, cursor.previous()), (b"c", None))
        self.assertRaisesRegex(ValueError, "closed", cursor.next)

    def test_a_batch_spans_keyspaces_and_refuses_late_writes(self):
        space = self.store.space("other")
        space[b"old"] = b"v"
        with self.store.batch(durability=Durability.OS) as batch:
            there = batch.of(space)
            there.delete_range()
            there[b"k"] = b"there"
            batch[b"k"] = b"here"
        self.assertEqual((dict(self.store), dict(space)), ({b"k": b"here"}, {b"k": b"there"}))
        self.assertIs(batch.result.durability, Durability.OS)
        with self.assertRaises(KeyError), self.store.batch() as dropped:
            raise KeyError
        for late in batch, there, dropped:
            self.assertRaisesRegex(ValueError, "ended", late.put, b"k", b"v")
        with self.assertRaises(libkv.InvalidError), self.store.batch() as batch:
            batch.of(self.open("another"))[b"k"] = b"v"

    def test_a_snapshot_keeps_its_state(self):
        space = self.store.space("other")
        self.store[b"k"] = space[b"k"] = b"old"
        with self.store.snapshot() as snapshot:
            self.store[b"k"] = space[b"new"] = b"new"
            self.assertEqual((snapshot[b"k"], dict(snapshot.of(space))), (b"old", {b"k": b"old"}))
            self.assertRaisesRegex(ValueError, "another", snapshot.of(self.open("2")).get, b"k")
            self.assertRaises(TypeError, snapshot.of, snapshot)
        self.assertRaisesRegex(ValueError, "snapshot is closed", snapshot.get, b"k")

    def test_a_transaction_is_written_whole_or_not_at_all(self):
        space = self.store.space("other")
        with self.store.transaction() as transaction:
            transaction[b"k"] = b"1"
            transaction.of(space).add(b"n", 2)
            self.assertEqual((dict(transaction), dict(self.store)), ({b"k": b"1"}, {}))
        self.assertRaisesRegex(ValueError, "ended", transaction.put, b"late", b"v")
        with self.assertRaises(KeyError), self.store.transaction() as transaction:
            transaction.delete_range()
            raise KeyError
        with self.store.transaction() as transaction:
            del transaction[b"k"]
            transaction.abort()
        with self.assertRaises(libkv.ConflictError), space.transaction() as transaction:
            transaction[b"copy"] = transaction[b"n"]
            space.add(b"n")
        self.assertEqual((dict(self.store), dict(space)), ({b"k": b"1"}, {b"n": b"3"}))
        with self.assertRaisesRegex(ValueError, "closed"), self.store.transaction() as transaction:
            transaction[b"k"] = b"2"
            self.store.close()

    def test_transact_repeats_only_a_commit_that_conflicts(self):
        def increase(transaction):
            transaction[b"n"] = b"%d" % (int(transaction.get(b"n", 0)) + 1)

        def disturb(transaction):
            calls.append(transaction.add(b"n"))
            store.add(b"n")

        async def coroutine(_):
            pass

        store, calls = self.open("unlogged", UNLOGGED), []
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(store.transact, [increase] * 400))
        self.assertRaises(libkv.ConflictError, store.transact, disturb, attempts=3)
        self.assertEqual(calls, [401, 402, 403])
        with self.assertRaises(libkv.ConflictError):
            store.transact(lambda t: calls.pop() and t.delete(b"n", condition=Condition.IF_ABSENT))
        self.assertEqual(calls, [401, 402])
        self.assertRaises(TypeError, store.transact, coroutine)
        self.assertRaises(TypeError, store.transact, lambda t: (t.delete(key) for key in t))
        self.assertRaises(ValueError, store.transact, increase, attempts=0)

    def test_keyspaces_are_listed_and_dropped(self):
        old = self.store.space("cache", Policy(ttl=2.007))
        old[b"k"] = b"v"
        listed = self.store.spaces()
        self.assertEqual(self.store.space("cache", listed["cache"])[b"k"], b"v")
        self.store.drop_space("cache")
        self.assertRaisesRegex(ValueError, "dropped", old.put, b"k", b"v")
        self.assertRaises(libkv.NotFoundError, self.store.drop_space, "cache")
        self.assertEqual(dict(self.store.space("cache")), {})
        many = libkv.Store(None, Options(memory=4 << 20))
        names = [f"é{number:03}" for number in range(100)]
        for name in names:
            many.space(name)
        self.assertEqual(many.spaces(), dict.fromkeys(names, Policy()))
