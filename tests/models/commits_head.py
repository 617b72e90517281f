"""The votes and the sequencer in the model of the commit log (commits.py).

The classes follow lib/cluster/commits: acceptor.c, sequencer.c and maker.c are here.
"""
from functools import partial
from typing import NamedTuple

from commits_copy import Copy
from commits_data import Admission, Ballot, Commit, Disk, Submission

PER_TICK = 64  # ballot counters of a recovery, for each tick of the wall clock
RECOVERY_STEP = 25 * PER_TICK


class Ask(NamedTuple):
    sender: "Acceptor"
    id: int
    what: str  # "read", "prepare", "accept" or "decided"
    epoch: int
    ballot: Ballot = (0, 0)
    commit: Commit = Commit()
    recovers: bool = False


class Answer(NamedTuple):
    sender: int
    id: int
    granted: bool
    full: bool
    disk: Disk
    vote: Commit | None  # for the commit after its head


class Acceptor(Copy):
    def start(self) -> None:
        super().start()
        self.asked: Ask | None = None
        self.storing, self.synced_number, self.voted_at = False, self.disk.vote.number, 0

    def open_vote(self) -> Commit | None:
        vote = self.disk.vote
        return vote if vote.id and vote.previous == self.disk.head.id else None

    def answer(self, m: Ask, granted: bool) -> None:
        vote = self.open_vote()
        if vote and m.what == "read" and vote.number != self.synced_number:
            vote = None
        answer = Answer(self.id, m.id, granted, self.full, self.account(), vote)
        self.net.send(self, m.sender, partial(m.sender.answered, answer))

    def answered(self, m: Answer) -> None:
        self.hear(m.sender, m.disk)

    def take_proposal(self, m: Ask) -> None:
        c, head = m.commit, self.disk.head
        if self.disk.whole:
            self.proposed[c.id] = c
        # The first commit of an era does not show the era of the one before it.
        era = c.era if c.era < m.ballot[0] else head.era
        self.learn(m.sender.id, (era, c.number - 1), c.previous)
        self.source = m.sender.id
        self.insists = m.recovers and head.id not in (c.id, c.previous) and head.era < m.ballot[0]

    def receive(self, m: Ask) -> None:
        current = m.epoch == self.disk.epoch
        if m.sender.id in self.ring.lost:
            return
        if m.what == "read" or not current or m.ballot < self.promised:
            if m.what != "decided":
                self.answer(m, current and m.what == "read")
            return
        self.raise_promise(m.ballot)
        if m.what == "decided":
            era = m.commit.era if m.commit.id in self.proposed else self.known[0]
            self.learn(m.sender.id, (era, m.commit.number), m.commit.id)
            return
        if m.what == "accept":
            self.take_proposal(m)
        self.asked = m

    def vote(self) -> None:
        m, disk, bug = self.asked, self.account(), self.net.bug
        if not m or self.storing or self.net.now < self.slow:
            return
        accepts, whole = m.what == "accept", disk.whole or bug == "ungated"
        if m.ballot < self.promised or (accepts and (not whole
                                                     or m.commit.number <= disk.head.number)):
            self.asked = None
            self.answer(m, False)
            return
        if accepts and m.commit.previous != disk.head.id:
            return  # it waits for the copy
        if accepts:
            disk, self.voted_at = disk._replace(accepted=m.ballot, vote=m.commit), self.net.now
        elif not self.open_vote():
            disk = disk._replace(vote=Commit())
        self.store(disk)
        self.asked, self.storing = None, True
        if bug == "unsynced":
            self.stored(m)
        else:
            self.sync(partial(self.stored, m))

    def stored(self, m: Ask) -> None:
        self.storing, self.synced_number = False, self.disk.vote.number
        self.answer(m, True)


class Sequencer(Acceptor):
    def start(self) -> None:
        super().start()
        self.state, self.ballot = "idle", (0, 0)
        self.wanted = self.begins_era = self.recovers = self.leaderless = False
        self.round = self.round_at = self.resend_at = self.prepared_at = self.failures = 0
        self.grants: dict[int, Answer] = {}
        self.promises: dict[int, Answer] = {}
        self.proposal = Commit()
        self.submissions: list[Submission] = []
        self.recent: tuple[Commit, ...] = ()
        self.reported_full: dict[int, bool] = {}
        self.refreshed_at = 0

    def ask(self, to: int, m: Ask) -> None:
        peer = self.peers[to]
        assert isinstance(peer, Acceptor)
        self.net.send(self, peer, partial(peer.receive, m))

    def send_round(self, what: str) -> None:
        if self.net.now >= self.resend_at or what == "decided":
            m = Ask(self, self.round, what, self.disk.epoch, self.ballot, self.proposal,
                    self.recovers)
            for i in sorted(self.ring.members):
                if i != self.id if what == "decided" else i not in self.grants:
                    self.ask(i, m)
            self.resend_at = self.net.now + 15

    def begin_round(self, state: str) -> None:
        self.state, self.round, self.round_at = state, self.net.unique(), self.net.now
        self.grants, self.resend_at = {}, 0

    def answered(self, m: Answer) -> None:
        if m.sender in self.ring.lost:
            return
        super().answered(m)
        self.reported_full[m.sender] = m.full and m.disk.whole
        if m.id == self.round and m.granted and m.sender in self.ring.members:
            self.grants.setdefault(m.sender, m)

    def votes(self) -> list[int]:
        """Returns the members that have granted the round, and whose votes count."""
        return [i for i, m in self.grants.items()
                if not m.disk.restored or self.net.bug == "amnesia"
                or (self.recovers and i in self.promises and self.promises[i].disk.restored)]

    def prepare(self) -> None:
        net, counter = self.net, self.promised[0] + 1
        self.begins_era = (self.leaderless or self.disk.restored
                           or not self.ring.is_majority(self.ring.members))
        if self.begins_era:
            counter = max(counter + RECOVERY_STEP, (10**6 + net.now + self.skew) * PER_TICK)
            counter += net.rng.randrange(PER_TICK)
        self.ballot, self.prepared_at = (counter, self.id), net.now
        self.recovers = self.leaderless = False
        self.begin_round("preparing")

    def await_promises(self) -> None:
        trusted = self.ring.is_majority(self.votes())
        enough = self.ring.members <= self.grants.keys()
        enough |= self.net.bug == "hasty" and self.ring.is_quorum(self.grants)
        if self.id not in self.grants or not (trusted or enough):
            self.send_round("prepare")
        elif not trusted and not self.begins_era:
            self.leaderless = True
            self.prepare()
        else:
            self.recovers, self.promises = not trusted, self.grants
            self.state, self.round = "prepared", 0
            self.net.met["recovery"] += self.recovers

    def furthest(self) -> tuple[Answer | None, Commit | None]:
        """Returns the promise with the furthest copy, and the highest vote for the next commit."""
        counted = [m for m in self.promises.values() if self.net.bug == "amnesia"
                   or (m.disk.whole if self.recovers else not m.disk.restored)]
        if self.recovers and self.net.bug == "owncopy":
            counted = [m for m in counted if m.sender == self.id]
        base = max(counted, key=lambda m: m.disk.head.position, default=None)
        voters = [m for m in counted if base and m.vote and m.disk.head.id == base.disk.head.id]
        return base, max(voters, key=lambda m: m.disk.accepted).vote if voters else None

    def catch_up(self) -> None:
        (base, vote), head = self.furthest(), self.disk.head
        sure = not self.recovers and (not self.disk.restored or self.verified)
        self.round_at = max(self.round_at, self.applied_at)
        if not base:
            return
        theirs = base.disk.head
        if not self.disk.whole or (head.id not in (theirs.id, vote and vote.id)
                                   and (not sure or head.position < theirs.position)):
            self.source, self.insists = base.sender, not sure and base.sender != self.id
            self.learn(base.sender, theirs.position, theirs.id)
            return
        self.insists, self.verified = False, True
        self.state = "leading"
        if vote and vote.previous == head.id and self.net.bug != "forget":
            self.propose(vote)

    def propose(self, c: Commit) -> None:
        self.proposal = self.proposed[c.id] = c
        self.begin_round("proposing")
        self.send_round("accept")

    def await_votes(self) -> None:
        c, votes = self.proposal, self.votes()
        if c.id not in self.known_ids and self.disk.head.number < c.number:
            is_voted = any(group.intersection(votes) for group in self.ring.groups)
            if not self.ring.is_quorum(votes) or not (is_voted or self.id in self.grants):
                self.send_round("accept")
                return
            self.net.decide(c, self.prepared_at, self.ballot if self.recovers else None)
            self.proposed[c.id] = c
            self.learn(self.id, c.position, c.id)
            self.send_round("decided")
        self.state, self.round, self.failures = "leading", 0, 0

    def lead(self) -> None:
        net, head = self.net, self.disk.head
        if self.next_commit():
            return
        self.recovers &= head.era != self.ballot[0]
        if self.disk.restored and head.era == self.ballot[0]:
            self.store(self.disk._replace(restored=False))
            self.sync()
            net.met["trusted again"] += 1
        forced = self.begins_era and head.era < self.ballot[0]
        if not self.submissions and not forced:
            return
        self.reported_full[self.id] = self.full
        full = any(full and (self.reaches(i) or net.bug == "absent")
                   for i, full in self.reported_full.items())
        if self.recent and self.recent[-1].id != head.id:
            self.recent = ()
        a = Admission(self.disk, self.recent, max(head.time, net.now + self.skew), full, net.bug)
        if full and net.now > self.refreshed_at + 20:
            self.refreshed_at, forced = net.now, True  # its answers tell who is still full
        elif not self.recovers:  # an earlier era's commit may still take the place of this one
            while self.submissions:
                a.admit(self.submissions.pop(0))
        if a.entries or forced:
            era = self.ballot[0] if self.begins_era else 0
            c = Commit(head.number + 1, net.unique(), head.id, max(head.era, era), self.disk.epoch,
                       a.time, a.slots, tuple(a.entries))
            self.recent = self.recent[-3:] + (c,)
            self.propose(c)

    def consider_takeover(self) -> None:
        net, is_own = self.net, self.promised[1] == self.id and self.promised[0] > 0
        if not (self.wanted or self.disk.restored or (is_own and self.submissions)):
            return
        pause = 15 << min(self.failures, 4)
        if (self.disk.whole and self.id in self.ring.members
                and self.ring.is_quorum(i for i in self.ring.members if self.reaches(i))
                and (is_own or (net.now > self.promised_at + pause
                                and net.rng.random() < 2 / pause))):
            self.prepare()

    def sequence(self) -> None:
        waits = self.state != "leading" and self.net.now > self.round_at + 150
        lacks_copy = self.state in ("leading", "proposing") and not self.disk.whole
        if self.state != "idle" and (self.promised > self.ballot or waits or lacks_copy):
            self.state, self.round, self.wanted = "idle", 0, False
            self.failures += 1
        if self.promised[1] != self.id:
            self.submissions = []
        {"idle": self.consider_takeover, "preparing": self.await_promises,
         "prepared": self.catch_up, "leading": self.lead,
         "proposing": self.await_votes}[self.state]()
