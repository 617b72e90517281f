"""A member's queue of calls in the model of the commit log (commits.py).

The class follows lib/cluster/commits: origin.c, calls.c and barrier.c are here.
"""
from dataclasses import dataclass
from functools import partial

from commits_data import Commit, Data, Position, Request, Submission, live, written
from commits_head import Answer, Ask, Sequencer
from commits_history import Call


@dataclass(eq=False)
class Queued:
    call: Call
    target: int | None = None  # the commit that the barrier of a read has found
    sent: bool = False
    returned: bool = False  # for validation
    base: Position = (0, 0)  # of a read that has ended: the position of its view


class Member(Sequencer):
    def start(self) -> None:
        super().start()
        self.queue: list[Queued] = []
        self.sent_to, self.sent_ids = (0, 0), [0]
        self.submit_at = self.stalled_at = self.blocked_at = self.epoch_at = 0
        self.barrier = self.barrier_at = self.barrier_tries = 0
        self.barred: list[Queued] = []
        self.numbers: dict[int, int] = {}

    def begin(self, request: Request, reads_only: bool, timeout: int) -> Queued:
        q = Queued(Call(self.id, request, reads_only, self.net.now, self.net.now + timeout))
        self.queue.append(q)
        self.net.calls[request.id] = q.call
        return q

    def end(self, q: Queued, outcome: str) -> None:
        q.call.outcome, q.call.ended = outcome, self.net.now
        self.queue.remove(q)
        self.net.met[outcome] += 1

    def end_read(self, q: Queued, data: Data, c: Commit, base: Position) -> None:
        if any(lo <= k < hi for k in self.disk.damaged for lo, hi in q.call.spans):
            self.end(q, "corrupt")
            return
        time = self.net.now + self.skew if self.net.bug == "clock" else c.time
        q.call.found, q.base = live(data, time, q.call.spans), base
        self.end(q, "read")

    def apply(self, c: Commit) -> None:
        """A read gets the state before the next write of the queue, which was sent after it."""
        data, before = self.disk.data, self.disk.head.position
        for e in c.entries:
            for own in [q for q in self.queue if q.call.request.id == e.id]:
                for q in self.queue[:self.queue.index(own)]:
                    if q.call.reads_only:
                        self.end_read(q, data, c, before)
                own.sent, own.returned, self.stalled_at = False, True, self.net.now
                if e.result != "validate":
                    self.end(own, e.result)
            data = written(data, e.writes)
        self.full &= not any(w.item is None for e in c.entries for w in e.writes)
        super().apply(c)

    def reset(self, last: Commit) -> None:
        super().reset(last)
        for q in [q for q in self.queue if q.sent and self.net.bug != "skipped"]:
            self.end(q, "uncertain")

    def adopt(self, epoch: int) -> None:
        """A member uses a ring document only when that is on disk."""
        self.disk = self.durable = self.disk._replace(epoch=epoch)
        self.unsynced, self.epoch_at = [], self.net.now
        if self.disk.whole:
            self.last_whole = self.disk
        self.state, self.round, self.barrier, self.asked = "idle", 0, 0, None

    def allows_plan(self) -> bool:
        return self.disk.whole and self.verified and self.disk.head.epoch >= self.disk.epoch

    # --- reads ---

    def answered(self, m: Answer) -> None:
        super().answered(m)
        if m.id == self.barrier and m.granted and (not m.disk.restored or self.net.bug == "blank"):
            voted = m.vote is not None and self.net.bug != "applied"
            self.numbers[m.sender] = max(self.numbers.get(m.sender, 0), m.disk.head.number + voted)

    def run_barrier(self) -> bool:
        """Returns whether the reads need a commit instead."""
        net = self.net
        waiting = [q for q in self.queue if q.call.reads_only and q.target is None]
        if self.barrier and self.ring.is_majority(self.numbers):
            for q in self.barred:
                q.target = max(self.numbers.values())
            self.barrier = 0
            return False
        if not waiting or not self.ring.is_majority(self.ring.members):
            self.barrier = 0
            return bool(waiting)
        if not self.barrier:
            self.barrier, self.barred, self.numbers = net.unique(), waiting, {}
            self.barrier_at = self.barrier_tries = 0
        if net.now >= self.barrier_at:
            for i in sorted(self.ring.members & frozenset().union(*self.ring.groups)):
                self.ask(i, Ask(self, self.barrier, "read", self.disk.epoch))
            self.barrier_at, self.barrier_tries = net.now + 10, self.barrier_tries + 1
        return self.barrier_tries > 3

    def serve_reads(self) -> bool:
        """Returns whether the first read waits for a commit that may never be decided."""
        head = self.disk.head
        while self.queue and (q := self.queue[0]).target is not None:
            if head.number < q.target or head.era < self.known[0]:
                return self.net.now > max(self.blocked_at, self.applied_at) + 20
            self.end_read(q, self.disk.data, head, head.position)
        self.blocked_at = self.net.now
        return False

    # --- writes ---

    def take(self, origin: "Member", s: Submission) -> None:
        if self.promised[1] == self.id:
            self.submissions.append(s)
        else:
            self.answer(Ask(origin, -1, "accept", 0), False)

    def validate(self, q: Queued) -> None:
        call, disk = q.call, self.disk
        q.returned, call.request = False, call.request._replace(base=disk.head.position)
        self.sent_ids = [0]
        self.net.met["validation"] += 1
        if disk.damaged or live(disk.data, disk.head.time, call.spans) != call.found:
            self.end(q, "conflict")

    def submit(self) -> None:
        now, writes = self.net.now, [q for q in self.queue if not q.call.reads_only]
        if self.promised != self.sent_to or not writes:
            self.sent_to, self.stalled_at, self.wanted = self.promised, now, False
            self.submit_at = 0
        if not writes or writes[0].returned:
            return
        if not self.promised[0] or not self.reaches(self.promised[1]):
            self.wanted = True
            return
        if self.disk.head.position < self.known:
            self.stalled_at = max(self.stalled_at, self.applied_at)
        self.wanted |= now > self.stalled_at + 60 and self.promised[1] != self.id
        if now >= self.submit_at or writes[-1].call.request.id not in self.sent_ids:
            for q in writes:
                q.sent = True
            s = Submission(self.id, self.disk.head.slots.get(self.id, 0),
                           tuple(q.call.request for q in writes))
            to = self.peers[self.promised[1]]
            assert isinstance(to, Member)
            self.net.send(self, to, partial(to.take, self, s))
            if self.submit_at and now >= self.submit_at:
                self.poll_at = self.applied_at = 0  # the news of a commit may have been lost
            self.submit_at, self.sent_ids = now + 20, [r.id for r in s.requests]

    def needs_idle_commit(self) -> bool:
        now = self.net.now
        if self.queue or self.disk.head.position < self.known:
            return False
        return (self.disk.head.epoch < self.disk.epoch and now > self.epoch_at + 20
                or bool(self.open_vote()) and now > max(self.voted_at, self.applied_at) + 100)

    def originate(self) -> None:
        for q in [q for q in self.queue if self.net.now >= q.call.deadline]:
            self.end(q, "uncertain" if q.sent else "unavailable")
        if self.disk.restored or not (self.disk.whole or self.net.bug == "halfway"):
            return
        needs_commit = self.run_barrier() | self.serve_reads() | self.needs_idle_commit()
        if needs_commit and all(q.call.reads_only for q in self.queue):
            self.begin(Request(self.net.unique()), False, 300)
        if self.queue and self.queue[0].returned:
            self.validate(self.queue[0])
        self.submit()

    def tick(self) -> None:
        self.originate()
        self.sequence()
        self.follow()
        self.vote()
