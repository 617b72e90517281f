"""Connects the compiled module with the interpreter: its classes, `logging`, fork and exit."""

import atexit
import logging
import os
import sys
from functools import partial
from types import FrameType, ModuleType

from . import _core
from .errors import CLASSES
from .options import Durability
from .result import Result

_LEVELS = {1: logging.ERROR, 2: logging.WARNING, 3: logging.INFO}

_logger = logging.getLogger("libkv")
_saving_os = ModuleType("os")
vars(_saving_os).update(__getattr__=partial(getattr, os), _exit=_core.save_and_exit)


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


def prepare() -> None:
    """Makes a child of multiprocessing save its stores. It ends by os._exit(), which would not.

    An exception can skip any finalizer, and threads may write after all of them. So the modules
    that end a child get an `os` of their own, whose _exit() saves first.
    """
    process = sys.modules.get("multiprocessing.process")
    # _inheriting: the child imports the main module, and does not know its parent yet.
    if process and (process.parent_process() or hasattr(process.current_process(), "_inheriting")):
        for name in "multiprocessing.popen_fork", "multiprocessing.forkserver":
            if module := sys.modules.get(name):
                vars(module)["os"] = _saving_os


_core.configure(Result, CLASSES, tuple(Durability), _log)
os.register_at_fork(before=_core.pause_log, after_in_parent=_core.resume_log)
atexit.register(_core.pause_log)  # runs before logging.shutdown(), which was registered earlier
