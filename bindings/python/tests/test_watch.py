"""Blocking watches."""

from concurrent.futures import ThreadPoolExecutor

import libkv
from fixtures import Case
from libkv import EventKind


def one_round(watch):
    """Returns the kinds, keys and values of the events before CURRENT."""
    events = []
    while (event := watch.next(60)).kind is not EventKind.CURRENT:
        events.append((event.kind, event.key, event.value))
    return events


class WatchTest(Case):
    def setUp(self):
        super().setUp()
        self.store = self.open()

    def test_a_watch_lists_and_follows(self):
        self.store[b"a/1"] = self.store[b"b"] = b"v"
        with self.store.watch(prefix=b"a/") as watch:
            self.assertEqual(one_round(watch), [(EventKind.VALUE, b"a/1", b"v")])
            self.assertEqual((watch.next(0), watch.next(0.001)), (None, None))
            del self.store[b"a/1"]
            self.assertEqual(one_round(watch), [(EventKind.GONE, b"a/1", None)])
            self.assertRaises(ValueError, watch.next, -1)
        self.assertRaisesRegex(ValueError, "closed", watch.next)
        self.assertEqual(one_round(self.store.watch(prefix=b"", changes_only=True)), [])
        self.assertEqual(next(self.store.watch(b"b")).context, self.store.read(b"b").context)
        self.assertRaises(TypeError, self.store.watch)
        self.assertRaises(TypeError, self.store.watch, b"a", prefix=b"a")

    def test_a_close_by_another_thread_ends_the_iteration(self):
        for closed in "watch", "store":
            watch = self.store.watch(b"k")
            one_round(watch)
            with ThreadPoolExecutor() as pool:
                events = pool.map(list, [watch, watch])
                (watch if closed == "watch" else self.store).close()
                self.assertEqual(list(events), [[], []])

    def test_a_thread_gets_its_turn_while_another_one_waits_for_ever(self):
        watch = self.store.watch(b"k")
        one_round(watch)
        with ThreadPoolExecutor() as pool, watch:
            pool.submit(list, watch)
            for _ in range(5):
                self.assertIsNone(pool.submit(watch.next, 0.001).result(20))

    def test_two_errors_end_a_watch(self):
        space = self.store.space("other")
        with space.batch() as batch:
            for number in range(2000):
                batch[b"%0100d" % number] = b""
        self.assertRaises(libkv.TooBigError, list, space.watch(prefix=b"", memory=65536))
        watch = space.watch(b"k")
        self.store.drop_space("other")
        self.assertRaises(libkv.NotFoundError, list, watch)
