"""The way of the library's log lines to the handlers of `logging`."""

import logging
import threading
import unittest
from importlib.util import find_spec

from fixtures import Case
from libkv import Options, Store

# Every kind of host runs this program. Its workers compete with the library for a handler's lock.
SERVER = '''
import logging, os, sys, threading, time, libkv
events, places, arrived = [], set(), threading.Semaphore(0)
class Handler(logging.Handler):
    def emit(self, record):
        import sys as imported
        time.sleep(0)  # lets the others run while it has the lock
        if record.name == "libkv":
            places.add((imported is sys, threading.get_native_id() == os.getpid()))
            events.append(record.event)
            if record.event == "store-opened":
                libkv.Store(None).close()
                threading.current_thread()
            if record.event == "request":
                arrived.release()
def serve():
    for _ in range(30):
        store.put(b"k", b"v", overwrite=True)
        logging.info("served")
        assert arrived.acquire(timeout=60), "a line is missing"
logging.basicConfig(level=logging.DEBUG, handlers=[Handler()])
workers = [threading.Thread(target=serve) for _ in range(3)]
own = {*threading.enumerate(), *workers}
with libkv.Store(None, libkv.Options(placed=True, log_requests=True)) as store:
    for step in threading.Thread.start, threading.Thread.join:
        list(map(step, workers))
assert set(threading.enumerate()) <= own, "a thread is left"
assert places == {(True, "gevent" in sys.modules)}, "a handler ran in the wrong place"
print(events.count("store-opened"), flush=True)
'''
PATCH = "from gevent import monkey; monkey.patch_all()\n"


class LogTest(Case):
    def test_log_lines_go_to_logging_as_text(self):
        with self.assertLogs("libkv", logging.INFO) as logs:
            Store(self.top / "100%s").close()
        events = {record.event: record for record in logs.records}
        self.assertEqual(events["store-opened"].store, str(self.top / "100%s"))
        self.assertEqual(events["store-opened"].levelno, logging.INFO)
        self.assertRegex(events["store-opened"].getMessage(), "^store-opened ")

    def test_a_handler_may_open_a_store_for_each_line(self):
        printed = self.program("""
            import logging
            waits, libkv._core.wait_for_log = [], lambda: waits.append(None)
            class Handler(logging.Handler):
                def emit(self, record):
                    libkv.Store(None).close()
                    print(record.getMessage().split()[0], len(waits))
            logging.basicConfig(level=logging.INFO, handlers=[Handler()])
            logging.info("first")
        """)
        self.assertEqual(printed.split(), ["first", "0", "store-opened", "0"])

    def test_a_stuck_handler_delays_no_request_and_lines_are_counted(self):
        go_on, told = threading.Event(), threading.Event()

        class Stuck(logging.Handler):
            def emit(self, record):
                go_on.wait()
                if record.event == "log-lines-dropped":
                    told.set()

        logger, handler = logging.getLogger("libkv"), Stuck()
        with Store(None, Options(placed=True, log_requests=True)) as store:
            self.addCleanup(logger.setLevel, logger.level)
            self.addCleanup(logger.removeHandler, handler)
            logger.addHandler(handler)
            logger.setLevel(logging.DEBUG)
            for _ in range(11000):
                store[b"k"] = b"v"
            logger.setLevel(logging.WARNING)
            go_on.set()
            self.assertTrue(told.wait(60))

    def test_a_server_with_threads_gets_its_lines(self):
        self.assertEqual(self.program(SERVER), "1\n")

    def test_no_thread_is_listed_while_a_handler_runs(self):
        printed = self.program("""
            import logging
            logging.basicConfig(level=logging.INFO)
            logging.root.handlers[0].emit = lambda _: print(threading.active_count())
            libkv.Store(None)
        """)
        self.assertEqual(printed, "1\n")


@unittest.skipUnless(find_spec("gevent"), "needs gevent")
class GeventTest(Case):
    def test_a_server_gets_its_lines(self):
        self.assertEqual(self.program(SERVER, head=PATCH), "1\n")

    def test_a_worker_gets_its_lines_whenever_it_was_patched(self):
        fork = "libkv.Store(None).close()\nif os.fork(): sys.exit(os.waitpid(-1, 0)[1] != 0)\n"
        for start in PATCH + fork, fork + PATCH:
            self.assertEqual(self.program(start + SERVER), "1\n")

    def test_lines_outlast_an_interrupt_and_arrive_at_the_exit(self):
        printed = self.program("""
            import logging, libkv
            def emit(record):
                if record.store == "first":
                    raise KeyboardInterrupt
                print(record.event)
            logging.basicConfig(level=logging.DEBUG)
            logging.root.handlers[0].emit = emit
            try:
                libkv.Store("first")
            except KeyboardInterrupt:
                print("interrupted")
            store = libkv.Store(None, libkv.Options(placed=True, log_requests=True))
            store[b"k"] = store[b"l"] = b"v"
        """, head=PATCH)
        self.assertRegex(printed, "(?s)^interrupted.*store-opened.*request")


@unittest.skipUnless(find_spec("_testcapi"), "needs the test modules of CPython")
class SubinterpreterTest(Case):
    def test_a_server_gets_its_lines(self):
        """It runs between Py_NewInterpreter() and Py_EndInterpreter(), as under mod_wsgi."""
        printed = self.program(f"_testcapi.run_in_subinterp({SERVER!r})", head="import _testcapi\n")
        self.assertEqual(printed, "1\n")
