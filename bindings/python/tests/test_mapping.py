"""Stores as mappings: beside a dict, under shelve, and in CPython's own tests."""

import operator
import random
import shelve
import unittest
from collections.abc import Mapping, MutableMapping

from fixtures import UNLOGGED, Case, make_siblings
from libkv import Options, Policy, ReadOnlyError, SiblingsError, Store

try:
    from test.mapping_tests import BasicTestMappingProtocol as Protocol
except ImportError:
    @unittest.skip("needs the test modules of CPython")
    class Protocol(unittest.TestCase):
        pass

CALLS = [
    operator.setitem,
    lambda mapping, key, value: mapping.setdefault(key, value),
    lambda mapping, key, value: mapping.update({key: value, b"z": key}),
    lambda mapping, key, value: mapping.update([(key, value)]),
    lambda mapping, key, value: mapping.pop(key, value),
    lambda mapping, key, _: mapping.pop(key),
    lambda mapping, key, _: operator.delitem(mapping, key),
    lambda mapping, key, value: mapping == {key: value},
    lambda mapping, *_: mapping.clear(),
]


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except KeyError as error:
        return error.args


class MappingTest(Case):
    def test_each_kind_of_keyspace_behaves_like_a_dict(self):
        store, placed = self.open(), self.open("placed", Options(placed=True))
        store[b"other"] = b"keyspace"
        strong = placed.space("strong", Policy(strong=True))
        draw = random.Random(1).choice
        for keys in Store(None), store.space("a"), store.space("b").transaction(), placed, strong:
            model = {}
            for _ in range(300):
                call, key, value = draw(CALLS), draw([b"a", b"b", b"c"]), draw([b"", b"1", b"2"])
                self.assertEqual(outcome(call, keys, key, value), outcome(call, model, key, value))
                if model and draw(range(8)) == 0:
                    key, value = keys.popitem()
                    self.assertEqual(model.pop(key), value)
                self.assertEqual((keys, dict(keys), len(keys)), (model, model, len(model)))
            self.assertIsInstance(keys, MutableMapping)
        self.assertEqual(store.snapshot(), {b"other": b"keyspace"})
        self.assertIsInstance(store.snapshot(), Mapping)

    def test_a_store_is_true_and_equals_no_other_store(self):
        with Store(None) as one, Store(None) as two:
            self.assertTrue(one and one == one and one != two)
        self.assertTrue(one and one != two and one in {one})

    def test_reversed_yields_the_last_key_first(self):
        store = self.open()
        store.update({b"a": b"", b"b": b""})
        self.assertEqual(list(reversed(store)), [b"b", b"a"])

    def test_pop_keeps_siblings_and_clear_deletes_them(self):
        store = self.open(options=Options(placed=True))
        make_siblings(store, b"k")
        self.assertRaises(SiblingsError, store.pop, b"k")
        self.assertEqual(len(store), 1)
        store.clear()
        self.assertEqual(len(store), 0)

    def test_a_shelf_saves_and_closes_each_kind_of_store(self):
        for name, options in enumerate([Options(), UNLOGGED, Options(placed=True)]):
            for path in None, self.top / str(name):
                with shelve.Shelf(store := Store(path, options), writeback=True) as shelf:
                    shelf.setdefault("k", []).append(1)
                self.assertTrue(store.closed)
            with shelve.Shelf(store := Store(path, Options(read_only=True))) as shelf:
                self.assertEqual(list(shelf.items()), [("k", [1])])
                self.assertRaises(ReadOnlyError, shelf.update, k=2)
            self.assertTrue(store.closed)

    def test_sync_saves_a_store_without_a_log(self):
        self.program("""
            store = libkv.Store("store", unlogged)
            store[b"k"] = b"v"
            store.sync()
            os._exit(0)
        """)
        self.assertEqual(self.stored(), {b"k": b"v"})


class ShelfProtocolTest(Protocol):
    def type2test(self):
        return shelve.Shelf(Store(None))


class StoreProtocolTest(Protocol):
    class type2test(Store):
        """A store without its intended differences from a dict: truth, identity, and no text."""

        def __init__(self):
            super().__init__(None)

        def __len__(self):  # a subclass with its own len() is false if it is empty
            return super().__len__()

        def __eq__(self, other):
            return super().__eq__(dict(other))

        def __setitem__(self, *item):
            super().__setitem__(*(x.encode() if isinstance(x, str) else x for x in item))

    def _reference(self):
        return {b"a": b"1", b"b": b"", b"c": b"\0"}

    def test_a_full_store_equals_its_dict(self):
        self.assertEqual(self._full_mapping(self.reference), self.reference)


del Protocol  # unittest would run it, too
