"""A member's disk and its copy of the data, in the model of the commit log (commits.py).

The classes follow lib/cluster/commits: copy.c, follow.c and donor.c are here.
"""
import random
from collections import Counter, defaultdict
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from commits_data import KEYS, Ballot, Broken, Commit, Data, Disk, Position, Ring, live, written
from commits_history import Call

Action = Callable[[], None]


class Network:
    """What the members share: the time, the messages, the ring documents, and the planted bug."""

    def __init__(self, seed: int, bug: str):
        rng = self.rng = random.Random(seed)
        self.bug, self.now, self.ids, self.faulty = bug, 0, 0, True
        self.loss = rng.choice((0, 0.03, 0.15))
        self.delayed, self.delay = rng.choice(((0.03, 200), (0.15, 100), (0.3, 15)))
        self.sync_ticks = rng.choice((1, 3, 8))
        self.log_lengths = rng.choice(((1, 2, 4), (1, 4, 40), (40,)))
        self.mail: defaultdict[int, list[tuple[Copy, int, Action]]] = defaultdict(list)
        self.rings: list[Ring] = []
        self.decided: dict[int, Commit] = {}
        self.calls: dict[int, Call] = {}
        self.met: Counter[str] = Counter()

    def unique(self) -> int:
        self.ids += 1
        return self.ids

    def send(self, sender: "Copy", to: "Copy", deliver: Action) -> None:
        rng, faulty = self.rng, self.faulty and sender is not to
        if faulty and max(sender.cut, to.cut) > self.now:
            return
        for _ in range(1 + (faulty and rng.random() < 0.05)):
            if not faulty or rng.random() >= self.loss:
                late = rng.randrange(self.delay) if faulty and rng.random() < self.delayed else 0
                at = self.now + (1 if sender is to else rng.randint(1, 3) + late)
                self.mail[at].append((to, to.session if sender is to else 0, deliver))

    def decide(self, commit: Commit, prepared_at: int, ballot: Ballot | None) -> None:
        """ballot: that of a recovery."""
        self.decided[commit.id] = commit

    def check_reset(self, disk: Disk, last: Commit) -> None:
        """Sees a member give up its copy."""


class Fetched(NamedTuple):
    id: int
    donor: int
    disk: Disk  # for what the donor says of itself
    commits: tuple[Commit, ...] | None  # None: its log does not continue the asker's
    page: Data | None
    end: int  # the key after the page


class Copy:
    def __init__(self, net: Network, number: int, peers: list["Copy"]):
        self.net, self.id, self.peers = net, number, peers
        self.gone = self.full = False
        self.noticed_at = 0  # when it finds its damage
        self.pause = self.cut = self.slow = self.skew = 0  # until when; how wrong its clock is
        self.durable = self.last_whole = Disk(epoch=len(net.rings) - 1)
        self.unsynced: list[Disk] = []
        self.start()

    def start(self) -> None:
        """A crash leaves a prefix of the writes, and nothing that was in memory."""
        self.disk = self.durable = self.net.rng.choice([self.durable, *self.unsynced])
        self.unsynced, self.synced_at, self.session = [], 0, self.net.unique()
        self.promised, self.promised_at = self.disk.promised, 0
        self.proposed: dict[int, Commit] = {}
        self.known_ids: set[int] = set()  # of proposed commits that are decided
        self.known: Position = (0, 0)
        self.known_at = self.source = -1
        self.verified = self.insists = False
        self.fetch_id = self.fetch_due = self.poll_at = self.misses = self.asked_after = 0
        self.donor, self.failed, self.applied_at = self.id, False, self.net.now

    @property
    def ring(self) -> Ring:
        return self.net.rings[self.disk.epoch]

    def store(self, disk: Disk) -> None:
        self.disk = disk
        self.unsynced.append(disk)

    def sync(self, then: Action = lambda: None) -> None:
        state, net = self.disk, self.net

        def synced() -> None:
            for at in [i for i, s in enumerate(self.unsynced) if s is state]:
                self.durable, self.unsynced = state, self.unsynced[at + 1:]
            if state.whole:
                self.last_whole = state  # a transfer may have given it up for a later one
            then()
        self.synced_at = max(self.synced_at, net.now + net.rng.randint(1, net.sync_ticks))
        net.mail[self.synced_at].append((self, self.session, synced))

    def account(self) -> Disk:
        """Returns what this member says of itself in an answer."""
        return self.disk._replace(promised=self.promised)

    def raise_promise(self, ballot: Ballot) -> None:
        if ballot > self.promised:
            self.promised, self.promised_at = ballot, self.net.now

    def hear(self, sender: int, theirs: Disk) -> None:
        self.raise_promise(theirs.promised)
        if not theirs.restored and sender != self.id:
            self.learn(sender, theirs.head.position, theirs.head.id)

    def learn(self, sender: int, position: Position, commit_id: int) -> None:
        """Notes that a commit is decided, and with it those before it."""
        self.verified |= commit_id == self.disk.head.id
        if position >= self.known:
            self.known, self.known_at = position, sender
        vote = self.disk.vote
        if vote.id and (vote.number == position[1] if self.net.bug == "number"
                        else vote.id == commit_id):
            self.proposed[vote.id], commit_id = vote, vote.id
        while commit_id in self.proposed and commit_id not in self.known_ids:
            self.known_ids.add(commit_id)
            commit_id = self.proposed[commit_id].previous

    def next_commit(self) -> Commit | None:
        head = self.disk.head
        self.proposed = {i: c for i, c in self.proposed.items()
                         if c.number > head.number or c.era > head.era}
        return next((c for c in self.proposed.values() if c.id in self.known_ids
                     and (c.previous == head.id or self.net.bug == "gaps")), None)

    def apply(self, c: Commit) -> None:
        if c.id not in self.net.decided:
            raise Broken("fork")
        disk, writes = self.disk, [w for e in c.entries for w in e.writes]
        damaged = disk.damaged.difference(*(range(w.lo, w.hi) for w in writes))
        self.store(disk._replace(data=written(disk.data, writes), damaged=damaged, head=c,
                                 log=disk.log + (c,)))
        self.verified, self.applied_at = True, self.net.now
        self.insists = False  # the source's answer may be older than this commit

    def reset(self, last: Commit) -> None:
        self.net.check_reset(self.disk, last)
        data = self.disk.data if self.net.bug == "merge" else {}
        self.store(self.disk._replace(data=data, damaged=frozenset(), head=last, log=(), cursor=0))
        self.proposed, self.known, self.verified = {}, last.position, True
        self.net.met["transfer"] += 1

    def compact(self) -> None:
        disk = self.disk
        self.store(disk._replace(data=live(disk.data, disk.head.time),
                                 log=disk.log[-self.net.rng.choice(self.net.log_lengths):]))

    # --- catching up ---

    def donate(self, asker: "Copy", fetch_id: int, after: Commit, cursor: int | None) -> None:
        disk, bug = self.account(), self.net.bug
        commits = tuple(c for c in disk.log if c.number > after.number)
        follows = commits[0].previous == after.id if commits else disk.head.id == after.id
        follows |= bug == "oldpage" and disk.head.number < after.number
        follows |= bug == "history" and bool(commits) and commits[0].number == after.number + 1
        page, end = None, KEYS
        if cursor is not None and disk.whole and (not disk.damaged or bug == "spread"):
            end = KEYS if asker.disk.whole else min(KEYS, cursor + self.net.rng.randint(2, 3))
            page = live(disk.data, disk.head.time, [(cursor, end)])
        answer = Fetched(fetch_id, self.id, disk, commits if follows else None, page, end)
        self.net.send(self, asker, partial(asker.take_fetched, answer))

    def consider_transfer(self, m: Fetched) -> None:
        head, theirs = self.disk.head, m.disk.head
        if not m.disk.whole or theirs.id == head.id:
            return
        if not (self.insists and m.donor == self.source):
            self.misses += head.position < theirs.position
            if head.position >= theirs.position or self.misses < min(2, len(self.ring.members) - 1):
                return
        self.misses, self.insists, self.failed = 0, False, False
        self.reset(theirs)

    def take_page(self, m: Fetched, page: Data) -> None:
        disk = self.disk
        if not disk.whole:
            if disk.head.number == m.disk.head.number or self.net.bug == "oldpage":
                self.store(disk._replace(data=disk.data | page, cursor=m.end))
        elif disk.damaged and disk.head.number >= m.disk.head.number:
            page = {k: i for k, i in page.items() if k in disk.damaged or self.net.bug == "mendall"}
            self.store(disk._replace(data=disk.data | page, damaged=frozenset()))
            self.net.met["repair"] += 1

    def take_fetched(self, m: Fetched) -> None:
        if m.donor in self.ring.lost:
            return
        self.hear(m.donor, m.disk)
        if m.id != self.fetch_id:
            return
        self.fetch_id, self.fetch_due, self.failed = 0, self.net.now + 2, True
        if m.disk.restored and m.donor != self.source:
            return
        if m.commits is None:
            if self.asked_after == self.disk.head.id:
                self.consider_transfer(m)
            return
        self.insists &= m.donor != self.source
        if m.commits or m.page is not None:
            self.failed, self.misses = False, 0
        for c in m.commits:
            head = self.disk.head
            if c.previous == head.id or (self.net.bug == "history" and c.number == head.number + 1):
                self.apply(c)
        if m.page is not None:
            self.take_page(m, m.page)

    def follow(self) -> None:
        net, disk = self.net, self.disk
        while net.now >= self.slow and (c := self.next_commit()):
            self.apply(c)
        if net.now < max(self.fetch_due, self.slow) or disk is not self.disk:
            return
        self.failed |= self.fetch_id != 0
        self.fetch_id, behind = 0, disk.head.position < self.known
        mends = disk.damaged and net.now >= self.noticed_at
        others = sorted(self.ring.members - {self.id})
        if not others or not (behind or self.insists or not disk.whole or mends
                              or net.now >= max(self.poll_at, self.applied_at + 40)):
            return
        best = self.source if self.insists else self.known_at if behind and not self.failed else -1
        usable = best in others and self.reaches(best)
        self.donor = best if usable else next((i for i in others if i > self.donor), others[0])
        self.fetch_id, self.asked_after = net.unique(), disk.head.id
        self.fetch_due, self.poll_at = net.now + 15, net.now + 40
        cursor = disk.cursor if not disk.whole else 0 if mends else None
        donor = self.peers[self.donor]
        net.send(self, donor, partial(donor.donate, self, self.fetch_id, disk.head, cursor))

    def reaches(self, number: int) -> bool:
        other = self.peers[number]
        is_cut = self.net.faulty and max(self.cut, other.cut) > self.net.now
        return other is self or not (other.gone or is_cut or number not in self.ring.members)
