#!/usr/bin/env python3
"""Runs random schedules of the commit log of a KV_SERIALIZABLE cluster (commit_log.h).

Three or five members keep copies and run clients; three or five of them vote. The clients put,
delete ranges, add, insert if absent, and run transactions. Values expire. Messages are lost, late
and doubled. Members pause, are cut off, and crash with any prefix of their unsynced writes. Clocks
are wrong, and the voters change. Each scenario adds one kind of trouble to that. The promises:

  fork     each decided commit follows the last one, and copies apply no others
  exposed  a quorum has whole copies of the commit before a decided one, on disk
  back     a trusted member never gives up a decided commit for an earlier one
  twice    no call takes effect twice
  lost     an acknowledged write survives
  answer   the outcome of a write, and what it has read, are those of a replay (commits_history.py)
  torn     a read shows one state
  stale    and that state has all that ended before the read began
  late     an uncertain write does not take effect after a later one of its member
  differ   all copies end with the same data
  stuck    after the last fault, each member can delete, put and read

A *disaster* is a restore or a loss that leaves no majority of trusted voters. The promises then
hold for the calls that begin after the recovery, and an intact member's copy survives (`lost`).

Each bug is then switched on in turn, and some schedule must break a promise.

  commits.py [--full] [--only SCENARIO_OR_BUG]
"""
import argparse
import sys
from collections import Counter
from collections.abc import Iterator

from commits_copy import Copy, Network
from commits_data import (KEYS, NEVER, Ballot, Broken, Commit, Disk, Item, Request, Ring, Span,
                          Write, live)
from commits_history import History
from commits_origin import Member, Queued

# The events that the schedules of each scenario must have.
SCENARIOS = {
    "crashes": ("transfer", "validation", "conflict", "uncertain", "plan"),
    "damage": ("repair", "corrupt"),
    "disks": ("full",),
    "losses": ("loss", "recovery"),
    "restores": ("trusted again",),
    "disasters": ("recovery", "abandoned"),
}
# For each bug, its scenario and the seed at which the search begins.
BUGS = {
    "forget": ("crashes", 0, "a new sequencer ignores the accepted commit"),
    "number": ("crashes", 10, "a notice is matched with the vote by its number, not by its id"),
    "gaps": ("crashes", 1, "a copy applies a decided commit although it lacks earlier ones"),
    "ungated": ("crashes", 9, "a voter accepts a commit although its copy is not whole"),
    "unsynced": ("crashes", 0, "a voter answers before its sync"),
    "joint": ("crashes", 17, "the voters change without a stage in which both sets decide"),
    "applied": ("crashes", 96, "a barrier asks what the voters have applied, not accepted"),
    "slot": ("crashes", 0, "only the last request of a member is recognized as a duplicate"),
    "overtake": ("crashes", 2, "later requests pass one that was sent back for validation"),
    "bundle": ("crashes", 0, "reads are checked against the log, but not against their own commit"),
    "window": ("crashes", 0, "reads that are older than the recent writes count as unchanged"),
    "until": ("crashes", 1, "a request is admitted although a value that it has read has expired"),
    "clock": ("crashes", 2, "a read judges expiry by the clock of its member"),
    "skipped": ("crashes", 8, "a request is sent again after a transfer has skipped commits"),
    "merge": ("crashes", 0, "a transfer merges keys into the old copy"),
    "oldpage": ("crashes", 17, "a transfer takes a page from a copy that is behind"),
    "halfway": ("crashes", 0, "a copy serves before it is whole"),
    "unreadable": ("damage", 28, "the sequencer takes a damaged key for a missing one"),
    "spread": ("damage", 6, "a damaged copy gives pages"),
    "mendall": ("damage", 50, "a repair also overwrites the keys that can be read"),
    "deletes": ("disks", 0, "deletes are refused while a disk is full"),
    "absent": ("disks", 1, "the full disk of a member that is gone refuses puts"),
    "amnesia": ("restores", 4, "the votes of a restored member count"),
    "blank": ("restores", 25, "a restored member's answer to a barrier counts"),
    "hasty": ("disasters", 46, "a recovery needs only the promises of a quorum"),
    "owncopy": ("disasters", 7, "a recovery continues from the sequencer's copy"),
    "history": ("disasters", 96, "a copy continues with the next number of another history"),
}
SCHEDULES, FULL_SCHEDULES, SCHEDULES_WITH_BUG = 25, 500, 1000
TICKS = 900  # with faults
END = 8 * TICKS
Task = Iterator[None]


class World(Network):
    def __init__(self, scenario: str, seed: int, bug: str):
        super().__init__(seed, bug)
        rng, self.scenario = self.rng, scenario
        self.idle, self.expiring = rng.choice((10, 40, 120)), rng.choice((0, 0.2, 0.7))
        count = rng.choice((3, 5, 5))
        self.rings.append(Ring((frozenset((0, 1, 2)),), frozenset(range(count))))
        self.peers: list[Copy] = []
        self.members: list[Member] = []
        self.tasks: list[Task] = [self.change_ring()]
        for _ in range(count):
            self.add_member()
        self.backups = [[m.durable] for m in self.members]
        self.tip = self.must_survive = Commit()
        self.disaster_at, self.since = -1, 0  # since: when the cluster has recovered from it

    def add_member(self) -> None:
        member = Member(self, len(self.members), self.peers)
        self.members.append(member)
        self.peers.append(member)
        self.tasks += [self.client(member) for _ in range(self.rng.randint(1, 2))]

    def living(self) -> list[Member]:
        return [m for m in self.members if not m.gone]

    def history(self, last: Commit) -> list[Commit]:
        commits = []
        while last.id:
            commits.append(last)
            last = self.decided.get(last.previous, Commit())
        return commits[::-1]

    def decide(self, commit: Commit, prepared_at: int, ballot: Ballot | None) -> None:
        is_new = commit.id not in self.decided
        super().decide(commit, prepared_at, ballot)
        if prepared_at <= self.disaster_at:
            return
        if self.since == NEVER:
            if not ballot or commit.era == ballot[0]:
                self.tip, self.since = commit, self.now + 1
        elif commit.previous == self.tip.id:
            self.tip = commit
        elif is_new:
            raise Broken("fork")
        self.check_copies(commit, self.rings[commit.epoch:])

    def check_copies(self, commit: Commit, rings: list[Ring]) -> None:
        copies = [m.id for m in self.members if any(
            s.whole and s.head.number >= commit.number - 1 for s in (m.durable, m.last_whole))]
        if self.scenario == "crashes" and not any(ring.is_quorum(copies) for ring in rings):
            raise Broken("exposed")

    def check_reset(self, disk: Disk, last: Commit) -> None:
        if (not disk.restored and self.since != NEVER and last.position < disk.head.position
                and disk.head in self.history(self.tip)):
            raise Broken("back")

    # --- clients ---

    def wait(self, most: int) -> Task:
        end = self.now + self.rng.randint(1, most)
        while self.now < end:
            yield

    def finish(self, member: Member, q: Queued) -> Task:
        while q in member.queue and not member.gone:
            yield

    def span(self) -> Span:
        lo = self.rng.randrange(KEYS)
        return lo, self.rng.choice((lo + 1, lo + 1, self.rng.randint(lo + 1, KEYS)))

    def put(self, key: int) -> Write:
        expires = self.rng.random() < self.expiring
        expiry = self.now + self.rng.randint(10, 120) if expires else NEVER
        return Write(key, key + 1, Item(self.unique() * 1000, expiry, self.unique()))

    def writes(self) -> tuple[Write, ...]:
        return tuple(self.put(self.rng.randrange(KEYS)) if self.rng.random() < 0.7
                     else Write(*self.span(), None) for _ in range(self.rng.randint(1, 2)))

    def client(self, member: Member) -> Task:
        rng = self.rng
        while self.faulty and not member.gone:
            what, key = rng.random(), rng.randrange(KEYS)
            timeout, request = rng.choice((20, 60, 150, 400)), Request(self.unique())
            if what < 0.15:
                request = request._replace(adds=key % 2)
            elif what < 0.3:
                request = request._replace(writes=self.writes())
            elif what < 0.4:
                request = request._replace(writes=(self.put(key),), absent=key)
            q = member.begin(request, what >= 0.4, timeout)
            if what >= 0.4:
                q.call.spans = tuple(self.span() for _ in range(rng.randint(1, 3)))
            yield from self.finish(member, q)
            if what >= 0.7 and q.call.outcome == "read":
                yield from self.wait(rng.choice((2, 15, 100)))
                until = min((i.expiry for i in q.call.found.values()), default=NEVER)
                request = Request(self.unique(), self.writes(), None, None, q.call.spans, q.base,
                                  until)
                commit = member.begin(request, False, timeout)
                commit.call.spans, commit.call.found = q.call.spans, q.call.found
                yield from self.finish(member, commit)
            yield from self.wait(self.idle)

    # --- ring changes and faults ---

    def await_members(self, copied: frozenset[int]) -> Task:
        while not all(m.disk.epoch == len(self.rings) - 1 and not m.gone
                      and (m.id not in copied or m.allows_plan())
                      for m in self.members if m.id in self.rings[-1].members):
            yield

    def change_ring(self) -> Task:
        while True:
            yield from self.wait(600)
            if not self.faulty:
                return
            old, members = self.rings[-1].groups[0], sorted(self.rings[-1].members)
            new = frozenset(self.rng.sample(members, min(len(members), self.rng.choice((3, 3, 5)))))
            yield from self.await_members(new - old)
            if self.bug != "joint":
                self.rings.append(self.rings[-1]._replace(groups=(old, new)))
                yield from self.await_members(self.rings[-1].members)
            self.rings.append(self.rings[-1]._replace(groups=(new,)))
            self.check_copies(self.tip, self.rings[-1:])
            self.met["plan"] += 1

    def is_disaster(self, struck: list[Member]) -> bool:
        trusted = [m.id for m in self.living()
                   if m not in struck and not m.disk.restored and not m.durable.restored]
        oldest = min(m.disk.epoch for m in self.living() if not m.disk.restored or m in struck)
        return self.since == NEVER or not all(r.is_majority(trusted) for r in self.rings[oldest:])

    def note_disaster(self, struck: list[Member]) -> None:
        intact = [m.durable.head for m in self.living() if m not in struck and m.durable.whole
                  and m.disk.whole and not m.durable.restored and self.disaster_at < 0]
        self.must_survive = max(intact, key=lambda c: c.position, default=Commit())
        self.disaster_at, self.since = self.now, NEVER

    def restore(self, struck: list[Member]) -> None:
        if self.is_disaster(struck):
            if self.scenario == "restores":
                return
            self.note_disaster(struck)
        for m in struck:
            m.durable, m.unsynced = self.rng.choice(self.backups[m.id])._replace(restored=True), []
            m.start()

    def lose(self, struck: list[Member]) -> Task:
        """An operator declares the loss some time later, and adds a member for each lost one."""
        if not any(m.disk.whole and m.durable.whole and all(s.whole for s in m.unsynced)
                   for m in self.living() if m not in struck):
            return
        if self.is_disaster(struck):
            self.note_disaster(struck)
        for m in struck:
            m.gone = True
        yield from self.wait(100)
        for m in struck:
            ring = self.rings[-1]
            self.rings.append(Ring(ring.groups, ring.members - {m.id} | {len(self.members)},
                                   ring.lost | {m.id}))
            self.add_member()
            self.met["loss"] += 1

    def add_trouble(self) -> None:
        rng, living = self.rng, self.living()
        one, some = rng.choice(living), rng.sample(living, rng.randint(1, len(living)))
        if self.scenario == "damage" and not any(
                s.damaged or not s.whole for m in living for s in (m.durable, *m.unsynced)):
            key = rng.randrange(KEYS)
            data = {k: i for k, i in one.disk.data.items() if k != key}
            one.disk = one.durable = one.disk._replace(data=data, damaged=frozenset((key,)))
            one.unsynced, one.noticed_at = [], self.now + rng.choice((0, 300))
        elif self.scenario == "disks":
            one.full = True
            if rng.random() < 0.1 and len(living) == len(self.rings[-1].members):
                self.tasks.append(self.lose([one]))
        elif self.scenario == "losses" and rng.random() < 0.3:
            self.tasks.append(self.lose(some[:2]))
        elif self.scenario == "restores":
            self.restore([one])
        elif self.scenario == "disasters":
            # After all have gone back, the later backups are of an abandoned history.
            self.restore(rng.choice((living, some, [one], [one], [one])))

    def disturb(self, m: Member, fate: float) -> None:
        rng = self.rng
        if fate < 0.002:
            m.start()
        if fate < 0.003:
            m.pause = self.now + rng.randrange(rng.choice((5, 120)))
        elif fate < 0.004:
            m.cut = self.now + rng.randrange(250)
        elif fate < 0.005:
            m.skew = rng.randint(-60, 60)
        elif fate < 0.007:
            m.slow = self.now + rng.randrange(30)
        elif fate < 0.01 and m.id < len(self.backups) and m.durable.whole:
            self.backups[m.id].append(m.durable)

    def tick(self) -> None:
        self.now += 1
        for letter in self.mail.pop(self.now, ()):
            to, session, deliver = letter
            if to.pause > self.now:
                self.mail[to.pause].append(letter)
            elif not to.gone and session in (0, to.session):
                deliver()
        if self.faulty and self.rng.random() < 0.008:
            self.add_trouble()
        for m in self.living():
            fate = self.rng.random()
            if fate < 0.01 and self.faulty:
                self.disturb(m, fate)
            if m.pause > self.now:
                continue
            if fate > 0.97:
                m.compact()
            elif fate > 0.92 and m.disk.epoch < len(self.rings) - 1 and m.cut <= self.now:
                m.adopt(len(self.rings) - 1)
            m.tick()
        self.tasks = [t for t in self.tasks if next(t, "ended") is None]

    # --- a schedule ---

    def insist(self, member: Member, writes: tuple[Write, ...]) -> Task:
        """Repeats a write, or else a read of all keys, until it succeeds."""
        while True:
            q = member.begin(Request(self.unique(), writes), not writes, 300)
            q.call.spans = () if writes else ((0, KEYS),)
            yield from self.finish(member, q)
            if q.call.outcome in ("ok", "read"):
                return

    def settle(self, *tasks: Task) -> None:
        self.tasks += tasks
        while self.tasks:
            self.tick()
            if self.now > END:
                raise Broken("stuck")

    def run(self) -> None:
        while self.now < TICKS:
            self.tick()
        self.faulty, self.log_lengths = False, (40,)
        self.settle(self.insist(self.living()[0], (Write(0, 1, None),)))
        self.settle(*(self.insist(m, (self.put(0),)) for m in self.living()))
        self.settle(*(self.insist(m, ()) for m in self.living()))
        last: Disk = max((m.disk for m in self.living()), key=lambda s: s.head.position)
        commits = self.history(last.head)
        self.met["abandoned"] += len(commits) < len(self.decided) - 1
        history = History(self.calls, commits, self.since)
        history.check_real_time()
        history.check_order()
        if self.must_survive.id and self.must_survive not in commits:
            raise Broken("lost")
        for disk in (m.disk for m in self.living()):
            state = history.after.get(disk.head.id)
            if not state or live(disk.data, state.time) != live(state.data, state.time):
                raise Broken("differ")


def search(scenario: str, seeds: range, bug: str, met: Counter[str]) -> str:
    """Returns the first broken promise with its seed, or an empty string."""
    for seed in seeds:
        world = World(scenario, seed, bug)
        try:
            world.run()
        except Broken as promise:
            return f"'{promise}' ({scenario}, seed {seed})"
        met += world.met
    return ""


def holds(scenario: str, schedules: int) -> bool:
    met: Counter[str] = Counter()
    broken = search(scenario, range(schedules), "", met)
    unmet = [event for event in ("ok", "read", *SCENARIOS[scenario]) if not met[event]]
    if broken or unmet:
        print(f"commits: a schedule breaks the promise {broken}" if broken
              else f"commits: {scenario}: no schedule has the events {unmet}")
    return not broken and not unmet


def is_found(bug: str) -> bool:
    scenario, first, text = BUGS[bug]
    broken = search(scenario, range(first, first + SCHEDULES_WITH_BUG), bug, Counter())
    if not broken:
        print(f"commits: no schedule shows the bug: {text}")
    return bool(broken)


def main() -> int:
    parser = argparse.ArgumentParser(description="Runs schedules of the commit log.")
    parser.add_argument("--full", action="store_true", help="more schedules")
    parser.add_argument("--only", choices=[*SCENARIOS, *BUGS], metavar="SCENARIO_OR_BUG")
    options = parser.parse_args()
    schedules = FULL_SCHEDULES if options.full else SCHEDULES
    scenarios = [name for name in SCENARIOS if options.only in (None, name)]
    bugs = [name for name in BUGS if options.only in (None, name)]
    ok = all([holds(name, schedules) for name in scenarios] + [is_found(name) for name in bugs])
    print(f"commits: {'ok' if ok else 'FAILED'}: {schedules * len(scenarios)} schedules in "
          f"{len(scenarios)} scenarios, {len(bugs)} bugs planted")
    return int(not ok)


if __name__ == "__main__":
    sys.exit(main())
