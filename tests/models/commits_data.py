"""The data of the model of the commit log (commits.py), and how a sequencer evaluates requests."""
from collections.abc import Iterable
from typing import NamedTuple

KEYS = 5
NEVER = 10**9
Ballot = tuple[int, int]  # a counter, and the member
Span = tuple[int, int]  # the keys from the first up to below the second
Position = tuple[int, int]  # an era, and the number of a commit


class Item(NamedTuple):
    value: int
    expiry: int
    version: int


Data = dict[int, Item]


class Write(NamedTuple):
    lo: int
    hi: int
    item: Item | None  # None: deletes the span


class Request(NamedTuple):
    id: int
    writes: tuple[Write, ...] = ()
    adds: int | None = None  # the key of an addition of 1
    absent: int | None = None  # a key that must have no value
    reads: tuple[Span, ...] = ()
    base: Position = (0, 0)  # of the reads
    until: int = NEVER  # the first expiry among the values that were read


class Submission(NamedTuple):
    origin: int
    after: int  # the value of the slot that the first request follows
    requests: tuple[Request, ...]


class Entry(NamedTuple):
    id: int
    result: str  # "ok", "validate", or why the request is refused
    writes: tuple[Write, ...] = ()


class Commit(NamedTuple):
    number: int = 0
    id: int = 0
    previous: int = 0
    era: int = 0
    epoch: int = 0
    time: int = 0
    slots: dict[int, int] = {}
    entries: tuple[Entry, ...] = ()

    @property
    def position(self) -> Position:
        return self.era, self.number


class Ring(NamedTuple):
    groups: tuple[frozenset[int], ...]  # the voters; during a plan, the old and the new ones
    members: frozenset[int]  # without the lost ones
    lost: frozenset[int] = frozenset()

    def is_majority(self, voters: Iterable[int]) -> bool:
        counted = set(voters) - self.lost
        return all(2 * len(group & counted) > len(group) for group in self.groups)

    def is_quorum(self, voters: Iterable[int]) -> bool:
        """A group whose majority is lost decides with all its other voters."""
        counted = set(voters) - self.lost
        return all(len(group & counted) >= min(len(group) // 2 + 1, len(group - self.lost))
                   for group in self.groups)


class Disk(NamedTuple):
    """All that a member stores. Each change is one atomic write."""
    epoch: int = 0
    promised: Ballot = (0, 0)
    accepted: Ballot = (0, 0)
    vote: Commit = Commit()
    restored: bool = False
    data: Data = {}
    damaged: frozenset[int] = frozenset()  # keys that cannot be read
    head: Commit = Commit()  # the last applied commit
    log: tuple[Commit, ...] = ()  # what is left of the applied commits
    cursor: int = KEYS  # the key at which a transfer continues

    @property
    def whole(self) -> bool:
        return self.cursor == KEYS


class Broken(Exception):
    """A schedule breaks the promise that the argument names."""


def live(data: Data, time: int, spans: Iterable[Span] = ((0, KEYS),)) -> Data:
    return {k: data[k] for lo, hi in spans for k in range(lo, hi)
            if k in data and data[k].expiry > time}


def written(data: Data, writes: Iterable[Write]) -> Data:
    data = dict(data)
    for lo, hi, item in writes:
        for key in range(lo, hi):
            if item:
                data[key] = item
            else:
                data.pop(key, None)
    return data


def added(key: int, data: Data, time: int, version: int) -> tuple[Write, ...]:
    """Returns the write of an addition. An expiry stays."""
    old = live(data, time).get(key, Item(0, NEVER, 0))
    return (Write(key, key + 1, Item(old.value + 1, old.expiry, version)),)


class Admission:
    """Makes the entries of the next commit from the sequencer's copy."""

    def __init__(self, disk: Disk, recent: tuple[Commit, ...], time: int, full: bool, bug: str):
        self.disk, self.recent, self.time, self.full, self.bug = disk, recent, time, full, bug
        self.data, self.slots = disk.data, dict(disk.head.slots)
        self.entries: list[Entry] = []

    def check_reads(self, q: Request) -> str:
        era, number = q.base
        head = self.disk.head
        is_recent = era == head.era and head.number - len(self.recent) <= number <= head.number
        if not is_recent and self.bug != "window":
            return "validate"
        since = [e for c in self.recent if c.number > number for e in c.entries]
        since += [] if self.bug == "bundle" else self.entries
        meets = any(w.lo < hi and lo < w.hi for e in since for w in e.writes for lo, hi in q.reads)
        return "conflict" if meets else "ok"

    def check(self, q: Request) -> str:
        if {q.adds, q.absent} & self.disk.damaged and self.bug != "unreadable":
            return "corrupt"
        if q.absent in live(self.data, self.time):
            return "exists"
        if self.time >= q.until and self.bug != "until":
            return "conflict"
        puts = q.adds is not None or any(w.item or self.bug == "deletes" for w in q.writes)
        if self.full and puts:
            return "full"
        return self.check_reads(q) if q.reads else "ok"

    def admit(self, s: Submission) -> None:
        after = s.after
        for q in s.requests:
            slot = self.slots.get(s.origin, 0)
            if slot == after or (self.bug == "slot" and slot != q.id):
                result = self.check(q)
                writes = q.writes if q.adds is None else added(q.adds, self.data, self.time, q.id)
                self.entries.append(Entry(q.id, result, writes if result == "ok" else ()))
                self.data = written(self.data, self.entries[-1].writes)
                # No request follows this value yet, so the later ones wait for the validation.
                waits = result == "validate" and self.bug != "overtake"
                self.slots[s.origin] = -hash((q.id, self.disk.head.id)) if waits else q.id
            after = q.id
