"""Connects the compiled module with the interpreter: its classes, `logging`, fork and exit."""

import atexit
import contextlib
import logging
import os
import sys
import threading
from types import FrameType

from . import _core
from .errors import CLASSES
from .options import Durability
from .result import Result

_LEVELS = {1: logging.ERROR, 2: logging.WARNING, 3: logging.INFO}
_LAST = -1000  # a priority below those of multiprocessing's own finalizers

_logger = logging.getLogger("libkv")
_prepared: set[int] = set()  # process ids
_ending: dict[int, object] = {}  # by process id; two such threads would wait for each other


def _log(level: int, store: bytes, message: bytes, dropped: int) -> None:
    """Logs a line of the library. A program that has not set up logging prints nothing."""
    if not _logger.hasHandlers():
        return
    lines = [(_LEVELS.get(level, logging.DEBUG), message.decode(errors="backslashreplace"))]
    if dropped:
        lines.insert(0, (logging.WARNING, f"log-lines-dropped count={dropped}"))
    for severity, text in lines:
        extra = {"store": os.fsdecode(store), "event": text.partition(" ")[0]}
        _logger.log(severity, "%s", text, extra=extra)


def wait_for_log() -> None:
    """Waits until the lines so far are logged, unless this thread may hold a lock of `logging`."""
    frame: FrameType | None = sys._getframe(1)  # its own frame would be in a cycle
    while frame and frame.f_globals.get("__name__") != "logging":
        frame = frame.f_back
    if not frame:
        _core.wait_for_log()


def _other_threads() -> list[threading.Thread]:
    this = threading.current_thread()
    return [t for t in threading.enumerate() if t is not this and t.is_alive() and not t.daemon]


def _save_after_threads() -> None:
    while others := _other_threads():
        others[0].join()
    _core.save_all()


def _child_ends() -> None:
    """Before Python 3.13, a child waits for its threads only after its finalizers."""
    _core.save_all()
    alone = threading.current_thread() is threading.main_thread() and not _other_threads()
    if not alone and _ending.setdefault(os.getpid(), mine := object()) is mine:
        with contextlib.suppress(RuntimeError):  # the interpreter ends, which saves them, too
            threading.Thread(target=_save_after_threads, name="libkv exit", daemon=False).start()


def prepare() -> None:
    """Makes a child of multiprocessing save its stores. It ends by os._exit(), which would not."""
    util = sys.modules.get("multiprocessing.util")
    if util and os.getpid() not in _prepared and util.process.parent_process():
        util.Finalize(None, _child_ends, exitpriority=_LAST)
        if util.is_exiting():
            _child_ends()
        _prepared.add(os.getpid())


_core.configure(Result, CLASSES, tuple(Durability), _log)
os.register_at_fork(before=_core.pause_log, after_in_parent=_core.resume_log)
atexit.register(_core.pause_log)  # runs before logging.shutdown(), which was registered earlier
