"""The judge of the model of the commit log (commits.py). It knows only calls and commits.

It replays the commits that have survived on a plain map, and places each read at one state of that
replay, in the order of real time.
"""
from bisect import bisect_left
from dataclasses import dataclass, field
from typing import NamedTuple

from commits_data import NEVER, Broken, Commit, Data, Request, Span, added, live, written


@dataclass(eq=False)
class Call:
    """What a client has asked and was told."""
    origin: int
    request: Request  # of a read: only the id
    reads_only: bool
    begun: int
    deadline: int
    ended: int = NEVER
    outcome: str = "uncertain"  # "ok", "read", "unavailable", or a refusal
    spans: tuple[Span, ...] = ()
    found: Data = field(default_factory=dict)  # in the spans


class State(NamedTuple):
    data: Data
    time: int
    earliest: int  # no call has seen it that has ended before


class History:
    def __init__(self, calls: dict[int, Call], commits: list[Commit], since: int):
        """since: calls that began before this time may have seen an abandoned history."""
        self.calls, self.since = calls, since
        self.states = [State({}, 0, 0)]
        self.place: dict[int, int] = {}  # for each write, the first state that has its outcome
        self.after: dict[int, State] = {}  # for the id of each commit
        for commit in commits:
            self.states.append(self.states[-1]._replace(time=commit.time))
            for entry in commit.entries:
                if entry.result != "validate":
                    self.replay(calls[entry.id], entry.result)
            self.after[commit.id] = self.states[-1]

    def replay(self, call: Call, result: str) -> None:
        (data, time, earliest), q = self.states[-1], call.request
        if q.id in self.place and result == "ok":
            raise Broken("twice")
        if call.outcome not in (result, "uncertain") and call.begun >= self.since:
            raise Broken("answer")
        if result in ("ok", "exists") and (q.absent in live(data, time)) != (result == "exists"):
            raise Broken("answer")
        if result == "ok":
            if call.found != live(data, time, call.spans):
                raise Broken("answer")
            data = written(data, q.writes if q.adds is None else added(q.adds, data, time, q.id))
        self.place[q.id] = len(self.states)
        self.states.append(State(data, time, max(earliest, call.begun)))

    def place_read(self, call: Call, least: int) -> int:
        fits = [i for i, s in enumerate(self.states)
                if s.earliest <= call.ended and live(s.data, s.time, call.spans) == call.found]
        if not fits or fits[-1] < least:
            raise Broken("stale" if fits else "torn")
        return fits[bisect_left(fits, least)]

    def check_real_time(self) -> None:
        ends: list[int] = []
        reached = [0]  # for each i, the latest state that the first i ended calls have seen
        told = [c for c in self.calls.values()
                if c.outcome in ("ok", "read") and c.begun >= self.since]
        for call in sorted(told, key=lambda c: c.ended):
            least = reached[bisect_left(ends, call.begun)]
            if call.reads_only:
                at = self.place_read(call, least)
            elif call.request.id not in self.place:
                raise Broken("lost")
            elif (at := self.place[call.request.id]) <= least:
                raise Broken("stale")
            ends.append(call.ended)
            reached.append(max(reached[-1], at))

    def check_order(self) -> None:
        """The writes of a member take effect in the order of their ids, even uncertain ones."""
        last: dict[int, int] = {}
        for call in (self.calls[i] for i in self.place if self.calls[i].begun >= self.since):
            if call.request.id < last.get(call.origin, 0):
                raise Broken("late")
            last[call.origin] = call.request.id
