"""The lifetime of an open store and of its handles.

C leaves it to the host that no handle is used after kv_close(). Here a session ensures that: each
call runs inside `with session`, and close() waits for the calls of other threads.
"""

import os
import threading
from ctypes import c_void_p

from . import _abi
from ._abi import lib
from .errors import check
from .options import Options, Policy, options_struct, policy_struct

PathName = str | os.PathLike[str]


class Session:
    """An open store, with the keyspaces and iterators that must be closed before it."""

    def __init__(self, path: PathName | None, options: Options, flags: int = 0) -> None:
        self._changed = threading.Condition()  # reentrant, because a finalizer may run at any time
        self._calls = 0
        self._open = False
        self._spaces: dict[str, int] = {}
        self._iterators: set[int] = set()
        store = c_void_p()
        check(lib.kv_open(_abi.string_of(path), options_struct(options, flags), store))
        self.store = store.value or 0
        self._open = True

    def __enter__(self) -> None:
        with self._changed:
            if not self._open:
                raise ValueError("the store is closed")
            self._calls += 1

    def __exit__(self, *_: object) -> None:
        with self._changed:
            self._calls -= 1
            if not self._open:
                self._changed.notify_all()

    def __del__(self) -> None:
        self.close()

    def space(self, name: str, policy: Policy | None) -> int:
        """Opens a keyspace. Its handle is valid until close()."""
        opened = c_void_p()
        wanted = policy_struct(policy) if policy else None
        with self:
            check(lib.kv_space(self.store, _abi.string_of(name), wanted, opened))
            handle = self._spaces.setdefault(name, opened.value or 0)
            if handle != opened.value:
                check(lib.kv_close(opened))
        return handle

    def open_iterator(self, space: int, keys: _abi.Range) -> int:
        """Opens an iterator. It is valid until close_iterator() or close()."""
        opened = c_void_p()
        with self:
            check(lib.kv_iter_open(space, keys, opened))
            self._iterators.add(opened.value or 0)
        return opened.value or 0

    def close_iterator(self, iterator: int) -> None:
        """Closes an iterator, unless close() has done that."""
        with self._changed:
            if iterator in self._iterators:
                self._iterators.remove(iterator)
                lib.kv_iter_close(iterator)

    def close(self) -> None:
        """Closes all handles and the store, unless that has happened."""
        with self._changed:
            if not self._open:
                return
            self._open = False
            self._changed.wait_for(lambda: self._calls == 0)
            for iterator in list(self._iterators):
                self.close_iterator(iterator)
        for space in self._spaces.values():
            check(lib.kv_close(space))
        check(lib.kv_close(self.store))
