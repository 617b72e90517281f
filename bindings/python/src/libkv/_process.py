"""Connects the compiled module with the interpreter: its classes, `logging`, fork and exit."""

import atexit
import logging
import os
import sys

from . import _core
from .errors import CLASSES
from .options import Durability
from .result import Result

_LEVELS = {1: logging.ERROR, 2: logging.WARNING, 3: logging.INFO}
_LAST = -1000  # a priority below those of multiprocessing's own finalizers

_logger = logging.getLogger("libkv")
_prepared: set[int] = set()  # process ids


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


def prepare() -> None:
    """Makes a child of multiprocessing save its stores. It ends by os._exit(), which would not."""
    util = sys.modules.get("multiprocessing.util")
    if util and os.getpid() not in _prepared and util.process.parent_process():
        util.Finalize(None, _core.save_all, exitpriority=_LAST)
        _prepared.add(os.getpid())


_core.configure(Result, CLASSES, tuple(Durability), _log)
os.register_at_fork(before=_core.pause_log, after_in_parent=_core.resume_log)
atexit.register(_core.pause_log)  # runs before logging.shutdown(), which was registered earlier
