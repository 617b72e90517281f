"""Watches, which keep a copy of a key or a prefix equal to the store: see kv_watch_open(3)."""

import enum
import math
import time
from typing import TypeAlias

from ._core import Handle
from ._records import dataclass
from ._types import Merge
from .errors import Code, Error
from .result import Result, merged, only_value

# A wait ends this often, to handle signals and to notice that the watch was closed.
_SLICE_S = 0.05

Outcome: TypeAlias = tuple[int, bytes, Result] | Exception  # of kv_watch_next()


class EventKind(enum.IntEnum):
    """What an event says."""

    STALE = 0  # the watch cannot read now; it keeps trying, and CURRENT follows
    VALUE = 1  # the key has a new version
    GONE = 2  # the key was deleted, or its value has expired
    CURRENT = 3  # a round of events has ended: the copy has caught up
    MISSED = 4  # only with changes_only: any key may have changed without an event


@dataclass(frozen=True)
class Event:
    """An event of a watch."""

    kind: EventKind
    key: bytes = b""  # of VALUE and GONE
    values: tuple[bytes, ...] = ()  # of VALUE: one, or siblings
    context: bytes = b""
    expires: tuple[float | None, ...] = ()  # as in Result
    error: Error | None = None  # of STALE: the reason

    @property
    def value(self) -> bytes | None:
        """The only value, or None. Raises SiblingsError if there are several."""
        return only_value(self.values)


def event_of(outcome: Outcome, merge: Merge | None) -> Event:
    """Returns the event, or raises an error that ends the watch."""
    if not isinstance(outcome, Exception):
        kind, key, result = outcome
        result = merged(merge, key, result)
        return Event(EventKind(kind), key, result.values, result.context, result.expires)
    if isinstance(outcome, Error) and outcome.code not in (Code.ENOENT, Code.ETOOBIG, Code.EFORK):
        return Event(EventKind.STALE, error=outcome)
    raise outcome


class Watch:
    """An iterator of events. It first reports each key that has a value, and then CURRENT.

    The iteration ends when any thread closes the watch or its store. It raises NotFoundError if the
    keyspace was dropped, and TooBigError if the keys exceed the memory of the watch. After an
    exception of a signal handler or of Options.merge, the next call continues with the same event.
    """

    def __init__(self, handle: Handle, merge: Merge | None) -> None:
        self._handle = handle
        self._merge = merge
        self._outcomes: dict[int, Outcome] = {}

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *_: object) -> None:
        self._handle.close()

    def __iter__(self) -> "Watch":
        return self

    # An event stays in _outcomes until it is returned. The interpreter handles no signal between
    # `del` and `return`, but it does after a call. So both methods take the event themselves.

    def __next__(self) -> Event:
        while found := self._wait(math.inf):
            try:
                del self._outcomes[found[0]]
            except KeyError:
                continue  # another thread has taken it
            return found[1]
        raise StopIteration

    def next(self, timeout: float | None = None) -> Event | None:
        """Returns the next event, or None after timeout seconds. 0: only an event that is ready."""
        if timeout is not None and not timeout >= 0:
            raise ValueError(f"a timeout must not be negative: {timeout}")
        end = math.inf if timeout is None else time.monotonic() + timeout
        while found := self._wait(end):
            try:
                del self._outcomes[found[0]]
            except KeyError:
                continue
            return found[1]
        if self._handle.closed():
            raise ValueError("the watch is closed")
        return None

    def _wait(self, end: float) -> tuple[int, Event, Outcome] | None:
        """Returns the first event with its id, and its outcome, which keeps the id unique."""
        late = False
        while not self._handle.closed():
            for number, outcome in self._outcomes.copy().items():
                return number, event_of(outcome, self._merge), outcome
            if late:
                break
            left = max(end - time.monotonic(), 0)
            late = left <= _SLICE_S
            try:
                self._handle.next_event(self._outcomes, math.ceil(min(left, _SLICE_S) * 1000))
            except ValueError:
                if not self._handle.closed():
                    raise
        return None

    def close(self) -> None:
        """Ends the watch."""
        self._handle.close()
