"""Interrupts each scenario at every bytecode, and at every collection of garbage, in turn.

The interruption does what a signal handler or a finalizer may do: raise, write, or close the store.
Afterwards the store must close without a hang, and have each write that was acknowledged. It has no
log, so it keeps them only if it was really closed.
"""

import asyncio
import contextlib
import gc
import io
import itertools
import os
import sys

import libkv
import libkv.aio
from fixtures import UNLOGGED, Case
from libkv import EventKind, Store

TRACED = (os.path.dirname(libkv.__file__), contextlib.__file__)


class Interrupt(KeyboardInterrupt):
    pass


@contextlib.contextmanager
def at_bytecode(number, action):
    """Calls action before bytecode `number` of the binding. The list then gets an item."""
    left, reached = [number], []

    def step(frame, event, _):
        if event == "opcode" and not reached:
            left[0] -= 1
            if left[0] < 0:
                reached.append(frame.f_code.co_name)
                action()
        return step

    def enter(frame, *_):
        caller = frame.f_back and frame.f_back.f_code.co_name
        if reached or caller == "interrupt" or not frame.f_code.co_filename.startswith(TRACED):
            return None
        frame.f_trace = step
        frame.f_trace_lines, frame.f_trace_opcodes = False, True
        return step

    sys._getframe().f_trace_opcodes = True  # Python 3.12 looks at that in settrace()
    sys.settrace(enter)
    try:
        yield reached
    finally:
        sys.settrace(None)


@contextlib.contextmanager
def at_collection(number, action):
    """Like at_bytecode(). Before Python 3.12, a collection may run within the compiled module."""
    left, reached, before = [number], [], gc.get_threshold()
    kept = []

    def collected(phase, _):
        if phase == "stop" and not reached:
            kept.append([[]])  # counts toward the threshold, so the next allocation collects again
            left[0] -= 1
            if left[0] < 0:
                reached.append(phase)
                action()

    gc.callbacks.append(collected)
    gc.set_threshold(1, 1 << 30)
    try:
        yield reached
    finally:
        gc.set_threshold(*before)
        gc.callbacks.remove(collected)


# A scenario writes keys with a prefix. It appends each key to `done` when it is acknowledged. The
# keys that end in 1 and 2 are written together.


def single_keys(store, prefix, done):
    store.put(prefix + b"a", bytearray(b"v"), ttl=3600)
    done.append(prefix + b"a")
    store[prefix + b"b"] = b"v" * 5000  # so large that a get borrows it
    done.append(prefix + b"b")
    assert len(store[prefix + b"b"]) == 5000 and store.get_many([prefix + b"a"]) == [b"v"]
    store.add(prefix + b"c")
    done.append(prefix + b"c")
    with contextlib.suppress(libkv.ConflictError):
        store.delete(prefix + b"b", condition=libkv.Condition.IF_ABSENT, return_current=True)


def batches(store, prefix, done):
    with store.batch() as batch:
        batch.put(prefix + b"1", b"v")
        batch.of(store).put(prefix + b"2", b"v")
    done += prefix + b"1", prefix + b"2"


def transactions(store, prefix, done):
    def work(transaction):
        transaction[prefix + b"1"] = b"v"
        assert len(list(transaction.keys(prefix=prefix))) == 1
        transaction.of(store).add(prefix + b"2")

    store.transact(work)
    done += prefix + b"1", prefix + b"2"


def iterations(store, prefix, done):
    store[prefix] = b"v"
    done.append(prefix)
    with store.snapshot() as snapshot, snapshot.cursor(prefix=prefix) as cursor:
        assert list(snapshot.items(prefix=prefix)) == [(prefix, b"v")]
        assert cursor.previous().key == prefix


def watches(store, prefix, done):
    with store.watch(prefix) as watch:
        store[prefix] = b"v"
        done.append(prefix)
        next((event for event in watch if event.kind is EventKind.VALUE), None)


def callbacks(store, prefix, done):
    store[prefix] = b"v"
    done.append(prefix)
    store.compact(progress=lambda _: store.get(prefix))
    file = io.BytesIO()
    store.dump(file)
    file.seek(0)
    store.load(file)


SCENARIOS = single_keys, batches, transactions, iterations, watches, callbacks


class InterruptTest(Case):
    def setUp(self):
        super().setUp()
        self.addCleanup(setattr, sys, "unraisablehook", sys.unraisablehook)
        sys.unraisablehook = self.ignored
        self.unraisable = []
        self.addCleanup(lambda: self.assertEqual(self.unraisable, []))

    def ignored(self, what):
        # The interpreter drops an exception in a finalizer. One between the call of a coroutine and
        # its `await` causes a warning.
        if what.exc_type is not Interrupt and "never awaited" not in str(what.exc_value):
            self.unraisable.append(repr(what.exc_value))

    def interrupt(self, at, number, action, scenario, *arguments):
        """Returns whether the scenario has got as far as the interruption."""
        reached = [None]
        try:
            with at(number, action) as reached:
                scenario(*arguments)
        except Interrupt:
            pass
        except ValueError as error:
            if str(error) != "the store is closed":
                raise
        return bool(reached)

    def check(self, done):
        stored = self.stored()
        self.assertEqual(set(done) - set(stored), set())
        together = [{key[:-1] for key in stored if key.endswith(end)} for end in (b"1", b"2")]
        self.assertEqual(*together)
        libkv.remove(self.top / "store")

    def test_an_exception_or_a_write_at_every_bytecode(self):
        def fail():
            raise Interrupt

        def write():
            store.put(b"handler/%d/" % number, b"v")
            done.append(b"handler/%d/" % number)

        for scenario, action in itertools.product(SCENARIOS, (fail, write)):
            with self.subTest(scenario=scenario.__name__, action=action.__name__):
                number, reached = 0, True
                while reached:
                    done = []
                    with Store(self.top / "store", UNLOGGED) as store:
                        for number in range(number, number + 20):  # the store serves on
                            arguments = scenario, store, b"%d/" % number, done
                            reached = self.interrupt(at_bytecode, number, action, *arguments)
                        stats = store.stats()
                        self.assertEqual((stats.snapshots, stats.iterators), (0, 0))
                    self.check(done)
                self.assertGreater(number, 100)

    def close_everywhere(self, at, least):
        for scenario in SCENARIOS:
            with self.subTest(scenario=scenario.__name__):
                for number in itertools.count():
                    store, done = Store(self.top / "store", UNLOGGED), []
                    reached = self.interrupt(at, number, store.close, scenario, store, b"/", done)
                    if not reached:
                        store.close()
                    self.check(done)  # so the interruption's own close() has closed it
                    if not reached:
                        break
                self.assertGreaterEqual(number, least)

    def test_a_close_at_every_bytecode(self):
        self.close_everywhere(at_bytecode, 100)

    def test_a_close_at_every_collection(self):
        self.close_everywhere(at_collection, 1)

    def test_an_exception_at_every_bytecode_of_open_and_close(self):
        def fail():
            raise Interrupt

        def scenario():
            with Store(self.top / "store", UNLOGGED) as store:
                store.space("other")[b"k"] = store[b"k"] = b"v"
                done.append(b"k")

        for number in itertools.count():
            done = []
            Store(self.top / "store", UNLOGGED).close()
            reached = self.interrupt(at_bytecode, number, fail, scenario)
            self.check(done)
            if not reached:
                break
        self.assertGreater(number, 100)

    def race(self, begin):
        """begin(key) returns two calls and a check. Runs each at every bytecode of the other."""
        for order in 1, -1:
            for number in itertools.count():
                *calls, check = begin(b"%d/%d" % (order, number))
                outer, inner = calls[::order]
                if not self.interrupt(at_bytecode, number, inner, outer):
                    break
                check()
            self.assertGreater(number, 10)

    def test_calls_of_a_mapping_that_race_end_as_in_one_of_their_orders(self):
        def begin(key):
            def check():
                self.assertIn((got[0], got[1], store.get(key)), allowed)

            got = {}
            if before:
                store[key] = before
            return lambda: got.update({0: one(key)}), lambda: got.update({1: two(key)}), check

        def pop(key):
            return store.pop(key, None)

        def offer(value):
            return lambda key: store.setdefault(key, value)

        store = self.open(options=UNLOGGED)
        for before, one, two, allowed in [
            (b"1", pop, pop, [(b"1", None, None), (None, b"1", None)]),
            (b"1", pop, store.add, [(b"1", 1, b"1"), (b"2", 2, None)]),
            (None, offer(b"1"), offer(b"2"), [(b"1",) * 3, (b"2",) * 3]),
        ]:
            store.clear()
            self.race(begin)

    def test_a_put_at_the_end_of_its_batch_is_either_written_or_refused(self):
        def begin(key):
            def put():
                with contextlib.suppress(ValueError):
                    batch[key] = b"v"
                    done.append(key)

            block, done = store.batch(), []
            batch = block.__enter__()
            return (
                put,
                lambda: block.__exit__(None, None, None),
                lambda: self.assertEqual(key in store, bool(done), key),
            )

        store = self.open(options=UNLOGGED)
        self.race(begin)

    def test_only_one_of_two_dels_succeeds(self):
        def begin(key):
            def delete():
                with contextlib.suppress(KeyError):
                    del store[key]
                    done.append(key)

            store[key], done = b"v", []
            return delete, delete, lambda: self.assertEqual((done, key in store), ([key], False))

        store = self.open(options=UNLOGGED)
        self.race(begin)

    def test_an_exception_at_every_bytecode_in_an_event_loop(self):
        def fail():
            raise Interrupt

        async def add(key):
            await store.add(key)
            added.append(key)

        async def wait(key):
            async with store.watch(key) as watch:
                await anext(watch)

        async def scan(key):
            async def work(transaction):
                return [pair async for pair in transaction.items(prefix=key)]

            await store.get_many([key])
            await store.transact(work)

        def scenario(key):
            tasks[:] = (loop.create_task(work(key)) for work in (add, wait, scan, add))
            loop.run_until_complete(asyncio.wait(tasks))

        loop = asyncio.new_event_loop()
        self.addCleanup(loop.close)
        loop.set_debug(False)
        loop.set_exception_handler(lambda *_: None)  # it would log each call that is left halfway
        store = loop.run_until_complete(libkv.aio.open(None, UNLOGGED))
        for number in itertools.count():
            key, tasks, added = b"%d" % number, [], []
            reached = self.interrupt(at_bytecode, number, fail, scenario, key)
            loop.run_until_complete(asyncio.wait(tasks))  # the other tasks go on
            failed = [task.exception() for task in tasks if task.exception()]
            self.assertIn(list(map(type, failed)), ([], [Interrupt]))
            stored = int(loop.run_until_complete(store.get(key, 0)))
            self.assertTrue(len(added) <= stored <= 2, (number, added, stored))
            if not reached:
                break
        loop.run_until_complete(store.close())
        self.assertGreater(number, 100)
