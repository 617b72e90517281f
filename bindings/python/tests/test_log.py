"""The way of the library's log lines to the handlers of `logging`."""

import logging
import threading

from fixtures import Case
from libkv import Options, Store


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
