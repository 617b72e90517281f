"""The build backend of the top directory: setuptools, run in bindings/python.

pip starts a new process for each call of a backend, and passes absolute paths. So the change of
directory affects only setuptools.
"""

import os
from pathlib import Path

from setuptools import build_meta

os.chdir(Path(__file__).resolve().parent.parent / "bindings/python")


def __getattr__(hook: str) -> object:
    """Returns a hook of setuptools."""
    return getattr(build_meta, hook)
