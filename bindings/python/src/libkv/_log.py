"""Passes the log lines that the compiled module has queued (log.c) to `logging`.

The handlers run on the module's thread, unless gevent has patched `threading`. Their locks and
sockets then belong to the hub of the main thread, and another thread that used them could leave
their waiters asleep for ever. So under gevent only greenlets of the main thread deliver lines.
"""

import logging
import os
import sys
import threading
from contextvars import Context, ContextVar
from types import FrameType
from typing import Any

from . import _core

_LEVELS = {1: logging.ERROR, 2: logging.WARNING, 3: logging.INFO}

delivering = ContextVar("delivering", default=False)  # true in a handler of the library's lines
_logger = logging.getLogger("libkv")
_hub: Any = None  # gevent's hub of the main thread


def _emit(level: int, store: bytes, text: str) -> None:
    """Logs one record, and leaves the list of threads as it was.

    `threading` lists a foreign thread as soon as a record or a handler asks for its name. Such an
    entry cannot be joined, and no public call removes it.
    """
    if not _logger.isEnabledFor(level):
        return
    threads, ident = getattr(threading, "_active", {}), threading.get_ident()
    foreign = None if ident in threads else ident
    extra = {"store": os.fsdecode(store), "event": text.partition(" ")[0]}
    try:
        record = _logger.makeRecord(
            _logger.name, level, __file__, 0, "%s", (text,), None, "_emit", extra
        )
        record.threadName = "libkv"
        threads.pop(foreign, None)  # the program may list its threads while a handler waits
        _logger.handle(record)
    finally:
        threads.pop(foreign, None)


def _log(level: int, store: bytes, message: bytes, dropped: int) -> None:
    """Logs a line of the library. A program that has not set up logging prints nothing."""
    if not _logger.hasHandlers():
        return
    if dropped:
        _emit(logging.WARNING, store, f"log-lines-dropped count={dropped}")
    _emit(_LEVELS.get(level, logging.DEBUG), store, message.decode(errors="backslashreplace"))


def _deliver() -> None:
    context = Context()
    context.run(delivering.set, True)
    context.run(_core.deliver_log, _log)


def _under_gevent() -> bool:
    # Another thread may be in the middle of importing the module.
    is_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    return bool(is_patched and is_patched("threading"))


def announce() -> None:
    """Runs on the module's thread if there are new lines. Without a hub, they wait for flush()."""
    if not _under_gevent():
        _deliver()
    elif loop := getattr(_hub, "loop", None):
        loop.run_callback_threadsafe(sys.modules["gevent"].spawn, _deliver)


def find_hub() -> bool:
    """Returns whether the caller is a greenlet of the main thread. If so, it notes the hub."""
    global _hub
    if not _under_gevent() or threading.get_native_id() != os.getpid():
        return False
    _hub = sys.modules["gevent"].get_hub()
    return True


def deliver_in_greenlet() -> bool:
    """Logs the lines so far if the caller is a greenlet that may do so. Returns whether it is."""
    if not find_hub():
        return False
    gevent = sys.modules["gevent"]
    if gevent.getcurrent() is _hub:  # the hub itself cannot wait for a handler's lock
        gevent.spawn(_deliver)
    else:
        _deliver()
    return True


def flush() -> None:
    """Waits until the lines so far are logged, unless the caller may hold a lock of `logging`."""
    frame: FrameType | None = sys._getframe(1)  # its own frame would be in a cycle
    while frame and frame.f_globals.get("__name__") != "logging":
        frame = frame.f_back
    if not frame and not deliver_in_greenlet():
        _core.wait_for_log()
