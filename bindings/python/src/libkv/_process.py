"""Connects the compiled module with the interpreter: its classes, `logging`, fork and exit."""

import os
import sys
from functools import partial
from types import ModuleType

from . import _core, _log
from .errors import CLASSES
from .options import Durability
from .result import Result

_saving_os = ModuleType("os")
vars(_saving_os).update(__getattr__=partial(getattr, os), _exit=_core.save_and_exit)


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


_log.find_hub()
_core.configure(Result, CLASSES, tuple(Durability), _log.announce)
if not _log.find_logger():
    _log.register_hooks()
