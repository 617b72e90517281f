"""Signals, threads, fork(), multiprocessing, the end of the interpreter and garbage collection."""

import gc
import itertools
import pickle
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import libkv
from fixtures import UNLOGGED, Case
from libkv import Store


class SignalTest(Case):
    def test_a_storm_of_signals_among_threads_loses_nothing(self):
        printed = self.program("""
            store, armed, raised, done = libkv.Store("store", unlogged), False, 0, []
            def handler(*_):
                global armed
                if armed:
                    armed = False
                    raise KeyboardInterrupt
            def scan():
                try:
                    while True:
                        list(store.keys(start=b"9"))
                except ValueError:
                    pass
            sys.setswitchinterval(0.0001)
            scanner = threading.Thread(target=scan)
            scanner.start()
            signal.signal(signal.SIGALRM, handler)
            signal.setitimer(signal.ITIMER_REAL, 0.0003, 0.0003)
            while raised < 300:
                try:
                    armed = True
                    while True:
                        done.append(store.transact(lambda transaction: transaction.add(b"n")))
                except KeyboardInterrupt:
                    raised += 1
            signal.setitimer(signal.ITIMER_REAL, 0)
            store.close()
            scanner.join()
            print(len(done), len(set(done)), max(done, default=0))
        """)
        count, different, last = map(int, printed.split())
        self.assertEqual(count, different)
        self.assertTrue(last <= int(self.stored().get(b"n", 0)) <= count + 300)

    def test_a_storm_of_signals_takes_no_event_from_a_watch(self):
        printed = self.program("""
            store, raised = libkv.Store(None), 0
            for number in range(1000):
                store.put(b"%d" % number, b"v")
            def handler(_, frame):
                if frame.f_globals["__name__"].startswith("libkv") and armed:
                    raise KeyboardInterrupt
            signal.signal(signal.SIGALRM, handler)
            while raised < 300:
                armed, keys, event = False, set(), None
                watch = store.watch(prefix=b"")
                signal.setitimer(signal.ITIMER_REAL, 0.0003, 0.0003)
                while not event or event.key:
                    try:
                        armed = True
                        event = watch.next() if raised % 2 else next(watch)
                        keys.add(event.key)
                    except KeyboardInterrupt:
                        raised += 1
                signal.setitimer(signal.ITIMER_REAL, 0)
                print(len(keys))
        """)
        self.assertEqual(set(printed.split()), {"1001"})

    def test_a_handler_within_a_callback_may_close_and_exit_at_once(self):
        self.program("""
            store = libkv.Store("store", unlogged)
            def stop(*_):
                store.close()
                os._exit(3)
            def progress(_):
                store[b"late"] = b"v"
                signal.raise_signal(signal.SIGTERM)
            signal.signal(signal.SIGTERM, stop)
            store[b"early"] = b"v"
            store.compact(progress=progress)
        """, status=3)
        self.assertEqual(self.stored(), {b"early": b"v", b"late": b"v"})

    def test_a_signal_ends_the_waits_of_a_watch_and_of_close(self):
        printed = self.program("""
            store = libkv.Store("store", unlogged)
            inside, go_on = threading.Event(), threading.Event()
            def interrupt(function, where):
                def handler(_, frame):
                    if frame.f_code.co_name == where and (where != "close" or store.closed):
                        signal.signal(signal.SIGALRM, lambda *_: None)
                        raise KeyboardInterrupt
                signal.signal(signal.SIGALRM, handler)
                signal.setitimer(signal.ITIMER_REAL, 0.01, 0.01)
                try:
                    function()
                except KeyboardInterrupt:
                    signal.setitimer(signal.ITIMER_REAL, 0)
            interrupt(lambda: list(store.watch(b"k")), "_wait")
            store[b"k"] = b"v"
            class File:
                def write(self, _):
                    inside.set()
                    go_on.wait()
            dumper = threading.Thread(target=store.dump, args=[File()])
            dumper.start()
            inside.wait()
            interrupt(store.close, "close")
            go_on.set()
            dumper.join()  # which closes the store
            print(libkv.Store("store")[b"k"])
        """)
        self.assertEqual(printed, "b'v'\n")


class ThreadTest(Case):
    def setUp(self):
        super().setUp()
        self.addCleanup(sys.setswitchinterval, sys.getswitchinterval())
        sys.setswitchinterval(1e-5)

    def test_threads_may_share_a_transaction_and_its_iterators(self):
        def work(number):
            added = 0
            try:
                while True:
                    transaction.add(b"n")
                    added += 1
                    next(transaction.keys())
                    cursor.renew()
                    if added == 200 and number == 0:
                        transaction.commit()
            except ValueError:
                return added

        store = self.open(options=UNLOGGED)
        transaction = store.transaction()
        cursor = transaction.cursor()
        with ThreadPoolExecutor(3) as pool:
            added = sum(pool.map(work, range(3)))
        self.assertEqual(int(store[b"n"]), added)

    def test_threads_may_close_what_others_use(self):
        def work(use):
            with self.assertRaisesRegex(ValueError, "closed"):
                use()
                begun.wait()
                while True:
                    use()

        def close(_):
            store.close()
            self.assertEqual(self.stored(), {b"k": b"v" * 5000})  # each close() has waited

        for _ in range(20):
            store, begun = Store(self.top / "store", UNLOGGED), threading.Barrier(4)
            store[b"k"] = b"v" * 5000
            snapshot, cursor = store.snapshot(), store.cursor()
            with ThreadPoolExecutor(5) as pool:
                works = pool.map(work, [lambda: snapshot[b"k"], cursor.renew, lambda: store[b"k"]])
                begun.wait()
                snapshot.close()
                cursor.close()
                list(pool.map(close, range(2)))
                list(works)


class ForkTest(Case):
    def test_a_child_leaves_the_stores_of_its_parent_alone(self):
        printed = self.program("""
            inside, go_on = threading.Event(), threading.Event()
            with libkv.Store("store", unlogged) as store, store.transaction() as transaction:
                store[b"a"] = transaction[b"b"] = b"v"
                watch, keys = store.watch(b"a"), transaction.keys()
                next(keys)
                busy = threading.Thread(
                    target=lambda: store.compact(progress=lambda _: (inside.set(), go_on.wait())))
                busy.start()
                inside.wait()
                if os.fork() == 0:
                    for use in store.sync, transaction.commit, watch.next, keys.__next__:
                        try:
                            use()
                        except libkv.ForkError:
                            print("refused")
                    own = libkv.Store("own", unlogged)
                    own[b"c"] = b"v"
                    sys.exit(0)
                print(os.wait()[1])
                go_on.set()
                busy.join()
        """)
        self.assertEqual(printed.split(), ["refused"] * 4 + ["0"])
        self.assertEqual(self.stored(), {b"a": b"v", b"b": b"v"})
        self.assertEqual(self.stored("own"), {b"c": b"v"})

    def test_a_child_may_log_although_its_parent_was_logging(self):
        self.program("""
            import logging
            logging.basicConfig(level=logging.DEBUG, filename="log")
            store = libkv.Store(None, libkv.Options(placed=True, log_requests=True))
            for number in range(10):
                for _ in range(50):
                    store[b"k"] = b"v"
                if os.fork() == 0:
                    libkv.Store(f"child-{number}").close()
                    sys.exit(0)
                assert os.wait()[1] == 0
        """)
        self.assertEqual((self.top / "log").read_text().count("store-opened"), 11)

    def test_children_of_multiprocessing_keep_their_writes(self):
        printed = self.program("""
            import multiprocessing
            def write(name):
                global store
                store = libkv.Store(name, unlogged)
                store[b"k"] = b"v"
            def late(name, store):
                threading.main_thread().join()
                store.put(b"k", b"v") if store else write(name)
            def work(name):
                global store
                store = libkv.Store(name, unlogged) if name == "fork-thread" else None
                if "-" in name:
                    threading.Thread(target=late, args=[name, store]).start()
                else:
                    write(name)
            if __name__ == "__main__":
                parent = libkv.Store("store")
                for name in "fork", "forkserver", "spawn", "fork-thread", "fork-late":
                    context = multiprocessing.get_context(name.partition("-")[0])
                    child = context.Process(target=work, args=[name])
                    child.start()
                    child.join()
                    print(child.exitcode, dict(libkv.Store(name)))
        """)
        self.assertEqual(printed, "0 {b'k': b'v'}\n" * 5)

    def test_a_child_keeps_its_writes_whichever_call_of_its_end_is_interrupted(self):
        printed = self.program("""
            import itertools, multiprocessing
            def work(left, reached):
                global store
                def enter(frame, *_):
                    nonlocal left
                    if (left := left - 1) < 0:
                        reached.value = True
                        raise KeyboardInterrupt
                def write():
                    threading.main_thread().join()
                    store[b"late"] = b"v"
                    reached.value = True
                    signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
                    threading.Event().wait(1)
                store = libkv.Store("store", unlogged)
                store[b"k"] = b"v"
                os.dup2(os.open(os.devnull, os.O_WRONLY), 2)
                if left < 0:
                    threading.Thread(target=write).start()
                else:
                    sys.settrace(enter)
            context = multiprocessing.get_context("fork")
            for number in itertools.count(-1):
                reached = context.RawValue("b")
                child = context.Process(target=work, args=[number, reached])
                child.start()
                child.join()
                with libkv.Store("store") as saved:
                    print(len(list(saved)))
                libkv.remove("store")
                if not reached.value:
                    break
        """).split()
        self.assertEqual((printed[0], set(printed[1:])), ("2", {"1"}))
        self.assertGreater(len(printed), 5)

    def test_a_child_keeps_a_store_that_it_opens_while_it_imports(self):
        self.program("""
            import multiprocessing
            def work():
                store[b"k"] = b"v"
            if __name__ == "__main__":
                context = multiprocessing.get_context("forkserver")
                context.set_forkserver_preload([])
                child = context.Process(target=work)
                child.start()
                child.join()
            else:
                store = libkv.Store("store", unlogged)
        """)
        self.assertEqual(self.stored(), {b"k": b"v"})

    def test_errors_and_results_can_be_pickled_and_stores_cannot(self):
        store = self.open()
        written = store.put(b"k", b"v")
        with self.assertRaises(libkv.ConflictError) as caught:
            store.delete(b"k", condition=libkv.Condition.IF_ABSENT, return_current=True)
        error = pickle.loads(pickle.dumps(caught.exception))
        self.assertEqual((error.code, error.result), (-18, libkv.Result((b"v",), written.context)))
        self.assertRaises(TypeError, pickle.dumps, store)


class ExitTest(Case):
    def test_finalizers_and_functions_of_atexit_may_still_write(self):
        (self.top / "early.py").write_text("import atexit\nlast = []\n"
                                           "atexit.register(lambda: last[0]())\n")
        self.program("""
            for name in [name for name in sys.modules if name.startswith("libkv")]:
                del sys.modules[name]
            import early, libkv
            store = libkv.Store("store", unlogged)
            early.last.append(lambda: store.put(b"atexit", b"v"))
            class Writer:
                def __del__(self):
                    self.store[b"finalizer"] = b"v"
            writer = Writer()
            writer.store, writer.cycle = store, writer
        """)
        self.assertEqual(self.stored(), {b"atexit": b"v", b"finalizer": b"v"})

    def test_a_close_that_cannot_save_raises_once(self):
        printed = self.program("""
            import resource
            store = libkv.Store("store", unlogged)
            store[b"k"] = os.urandom(100000)
            resource.setrlimit(resource.RLIMIT_FSIZE, (1000, 1000))
            for _ in range(2):
                try:
                    store.close()
                except libkv.Error as error:
                    print(error.code in (libkv.Code.ENOSPC, libkv.Code.EIO), store.closed)
        """)
        self.assertEqual(printed, "True True\n")

    def test_daemon_threads_neither_delay_the_exit_nor_lose_writes(self):
        for ending in "", "sys.closer = Closer(store)":
            printed = self.program(f"""
                import logging
                logging.basicConfig(level=logging.DEBUG, filename="log")
                store = libkv.Store("store", unlogged)
                transaction, begun = store.transaction(), threading.Barrier(5)
                cursor = transaction.cursor()
                def repeat(use, begun):
                    begun.wait()
                    while True:
                        use()
                class Closer:
                    def __init__(self, store):
                        self.close, self.write = store.close, os.write
                    def __del__(self):
                        self.close()
                        self.write(1, b"closed")
                for use in store.watch(b"never").next, store.compact, store.stats, cursor.renew:
                    threading.Thread(target=repeat, args=[use, begun], daemon=True).start()
                begun.wait()
                for number in range(20):
                    store.put(b"%d" % number, b"v")
                {ending}
            """)
            self.assertEqual((printed, len(self.stored())), (ending and "closed", 20))
            libkv.remove(self.top / "store")


class CollectionTest(Case):
    def objects(self):
        store = Store(self.top / "store", UNLOGGED)
        store.add(b"n")
        space = store.space("other")
        transaction = space.transaction()
        transaction[b"k"] = b"v"
        keys = transaction.keys()
        next(keys)
        return {0: store, 1: transaction, 2: keys, 3: space.watch(b"k"), 4: store.snapshot()}

    def test_objects_may_be_freed_in_any_order(self):
        for count, order in enumerate(itertools.permutations(range(5)), 1):
            objects = self.objects()
            for index in order:
                del objects[index]
            self.assertEqual(self.stored(), {b"n": b"%d" % count})

    def test_a_cycle_is_collected_after_its_finalizers_have_written(self):
        class Holder:
            def __del__(self):
                self.objects[0][b"late"] = b"v"

        holder = Holder()
        holder.objects = self.objects()
        holder.objects[0].holder = holder
        del holder
        gc.collect()
        self.assertEqual(self.stored(), {b"n": b"1", b"late": b"v"})
