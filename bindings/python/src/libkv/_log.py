"""Passes the log lines that the compiled module has queued (log.c) to `logging`.

The handlers run on the module's thread, unless gevent has patched `threading`. Their locks and
sockets then belong to the hub of the main thread, and another thread that used them could leave
their waiters asleep for ever. So under gevent only greenlets of the main thread deliver lines.

A program that has not imported `logging` has no handlers, so this module does not import it first.
"""

import atexit
import os
import sys
from contextvars import Context, ContextVar
from types import FrameType
from typing import TYPE_CHECKING, Any

from . import _core

if TYPE_CHECKING:
    from logging import Logger

_DEBUG, _INFO, _WARNING, _ERROR = 10, 20, 30, 40  # of `logging`
_LEVELS = {1: _ERROR, 2: _WARNING, 3: _INFO}

delivering = ContextVar("delivering", default=False)  # true in a handler of the library's lines
_logger: "Logger | None" = None
_hub: Any = None  # gevent's hub of the main thread


def register_hooks() -> None:
    """Makes the delivery pause for fork(), and end at the exit. The last hooks run first."""
    os.register_at_fork(before=_core.pause_log, after_in_parent=_core.resume_log)
    atexit.register(_core.end_log)
    atexit.register(deliver_in_greenlet)


def find_logger() -> "Logger | None":
    """Returns the logger, or None if the program has not imported `logging` yet."""
    global _logger
    if _logger is None and "logging" in sys.modules:
        import logging  # waits if another thread is in the middle of importing it

        register_hooks()  # these must run before those of `logging`, which take its locks
        _logger = logging.getLogger("libkv")
    return _logger


def _emit(logger: "Logger", level: int, store: bytes, text: str) -> None:
    """Logs one record, and leaves the list of threads as it was.

    `threading` lists a foreign thread as soon as a record or a handler asks for its name. Such an
    entry cannot be joined, and no public call removes it.
    """
    import threading

    if not logger.isEnabledFor(level):
        return
    threads, ident = getattr(threading, "_active", {}), threading.get_ident()
    foreign = None if ident in threads else ident
    extra = {"store": os.fsdecode(store), "event": text.partition(" ")[0]}
    try:
        record = logger.makeRecord(
            logger.name, level, __file__, 0, "%s", (text,), None, "_emit", extra
        )
        record.threadName = "libkv"
        threads.pop(foreign, None)  # the program may list its threads while a handler waits
        logger.handle(record)
    finally:
        threads.pop(foreign, None)


def _log(level: int, store: bytes, message: bytes, dropped: int) -> None:
    """Logs a line of the library. A program that has not set up logging prints nothing."""
    logger = find_logger()
    if not logger or not logger.hasHandlers():
        return
    if dropped:
        _emit(logger, _WARNING, store, f"log-lines-dropped count={dropped}")
    _emit(logger, _LEVELS.get(level, _DEBUG), store, message.decode(errors="backslashreplace"))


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
    if not _under_gevent() or sys.modules["threading"].get_native_id() != os.getpid():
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
