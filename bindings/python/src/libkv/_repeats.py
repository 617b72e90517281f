"""Decides whether a call that a cluster has refused with BusyError may be repeated.

A repeated call takes effect after those that have begun meanwhile. So it is repeated only if none
of them has one of its keys, unless both only read, or both only add. A range delete counts as a
write of all keys, and equal keys of different keyspaces count as one.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from ._types import ADD, GET


@dataclass
class _Key:
    calls: int = 0  # in progress
    newest: dict[int, int] = field(default_factory=dict)  # the number of each kind's newest call


class Repeats:
    """The calls of a store that are in progress. Only the thread of its loop uses it."""

    def __init__(self) -> None:
        self._keys: dict[bytes, _Key] = {}
        self._newest = 0
        self._newest_range = 0

    @contextmanager
    def call(self, kind: int, keys: Sequence[bytes] | None) -> Iterator[Callable[[], bool]]:
        """Notes a call on these keys, or a range delete. Yields whether it may be repeated."""
        self._newest = number = self._newest + 1
        if keys is None:
            self._newest_range = number
            yield lambda: self._newest == number
            return
        states = [self._keys.setdefault(key, _Key()) for key in keys]
        for state in states:
            state.calls += 1
            state.newest[kind] = number
        try:
            yield lambda: self._newest_range < number and all(
                newest <= number or (other == kind and kind in (GET, ADD))
                for state in states
                for other, newest in state.newest.items()
            )
        finally:
            for key, state in zip(keys, states):
                state.calls -= 1
                if state.calls == 0:
                    del self._keys[key]
