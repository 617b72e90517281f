#!/usr/bin/env python3
"""Plays random schedules against the rules for the identity of a node
(lib/cluster/identity/directory.h, missed.c, copied_audit.h, lib/cluster/identity/watermarks.h):
writes, deletes, collections, crashes, copies, backups, lost and reset disks, and network
partitions. Then everything heals, and the outcome is judged:

  dot    no two writes have the same dot
  lost   no acknowledged write is lost while a disk that has acknowledged it is left
  back   no value returns that an acknowledged write has replaced
  ring   no two ring documents have the same epoch
  apart  the replicas of each key are equal

There are two partitions with one key each. With odd seeds the preference lists are bounded to two
nodes, so a copy has to ask a node of each list. The stages of a plan are a single step here;
collection.py has them. Each bug of BUGS is then planted in turn, and some seed must find it.

A disk is reset to a snapshot only while a member is reachable that has a later watermark.

Not in the model: clients, the creation of a cluster, clocks, keyspaces with one replica, and
KV_RESTORED. So a schedule that leaves no majority of the voters is not judged.

  identity.py [--full] [--seed N [--bug NAME]]      with --seed, it prints that schedule
"""
import argparse
import copy
import random
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

BUGS = {
    "reset": "a node does not ask for its watermark when it starts",
    "address": "a node at another address is taken for a copy, and cleared",
    "missed": "a collection does not wait for a missed member",
    "stale": "a copy keeps all its data",
    "fence": "a copy keeps the node id",
    "owners": "a copy asks any member for the generations, not a node of each list",
    "unheard": "a copy of a removed member trusts the generations that it has begun alone",
    "former": "a collection asks only the nodes of the list",
}
# The search for a bug begins at a seed that has found it. It tries the others only if that fails.
FOUND_BY = {"reset": 106, "address": 312, "missed": 215, "stale": 12, "fence": 38, "owners": 249,
            "unheard": 873, "former": 215}
KEYS = "xy"
LIST_LENGTH = 2
MACHINES_MAX = 8

Actor = tuple[int, int]  # session, birth
Dot = tuple[Actor, int]


class Broken(Exception):
    pass


class Document(NamedTuple):
    epoch: int = 0  # 0: no document
    members: frozenset[int] = frozenset()
    missed: frozenset[int] = frozenset()
    ballot: int = 0  # distinguishes proposals with the same contents


@dataclass
class Object:
    """A version vector and its siblings. The value None is a tombstone."""
    seen: dict[Actor, int] = field(default_factory=dict)
    siblings: dict[Dot, int | None] = field(default_factory=dict)

    def covers(self, dot: Dot) -> bool:
        return self.seen.get(dot[0], 0) >= dot[1]

    def merged(self, other: "Object") -> "Object":
        siblings = {dot: value for a, b in ((self, other), (other, self))
                    for dot, value in a.siblings.items() if dot in b.siblings or not b.covers(dot)}
        seen = {actor: max(self.seen.get(actor, 0), other.seen.get(actor, 0))
                for actor in (*self.seen, *other.seen)}
        return Object(seen, siblings)


@dataclass
class Disk:
    serial: int  # of the device, which only the judge knows
    node: int
    is_copy: bool = False  # its birth mark has changed
    former: int = 0  # the node that it was copied from
    copied_epoch: int = 0  # of the last document of that node
    was_member: bool = False  # under this node id
    document: Document = Document()
    accepted: dict[int, tuple[int, Document]] = field(default_factory=dict)  # by epoch
    store: dict[str, Object] = field(default_factory=dict)
    generations: dict[str, int] = field(default_factory=lambda: dict.fromkeys(KEYS, 0))

    lineage: list[int] = field(default_factory=list)  # the watermarks that it has sent
    watermarks: dict[int, int] = field(default_factory=dict)  # the last ones of other nodes

    def lacks(self, other: "Disk") -> bool:
        return other.watermarks.get(self.node, 0) not in (0, *self.lineage)

    def is_member(self) -> bool:
        return self.node in self.document.members


@dataclass(eq=False)
class Machine:
    disk: Disk
    up: bool = False
    side: int = 0  # of a network partition
    session: int = 0
    counter: int = 0


@dataclass
class Write:
    key: str
    dot: Dot
    value: int | None
    replaces: list[Dot]
    disks: set[int]  # that hold it
    acknowledged: bool = False


class World:
    def __init__(self, seed: int, bug: str = "", trace: bool = False) -> None:
        self.random, self.bug, self.trace = random.Random(seed), bug, trace
        self.bounded = seed % 2 == 1
        self.last = 0
        self.backups: list[tuple[Machine, Disk]] = []
        self.late: list[tuple[int, int, str, Object, Machine]] = []  # sender, generation, receiver
        self.gone: set[int] = set()  # disks that are lost, or were declared lost
        self.writes: dict[Dot, Write] = {}
        self.collected = dict.fromkeys(KEYS, 0)  # the generations that plans hand over
        self.collected_in = dict.fromkeys(KEYS, 0)  # the epochs of these generations
        self.may_hold: dict[int, set[str]] = {}  # by the reports; without one, any key
        self.reported_generation = 0
        self.machines = [Machine(self.new_disk()) for _ in range(self.random.choice((3, 4, 4, 5)))]
        self.newest = Document(1, frozenset(m.disk.node for m in self.machines))
        self.documents = {1: self.newest}
        for m in self.machines:
            m.disk.document, m.disk.was_member = self.newest, True
            self.start(m)

    def say(self, m: Machine, *what: object) -> None:
        if self.trace:
            print(f"machine {self.machines.index(m)} (node {m.disk.node}):", *what)

    def fresh(self) -> int:
        self.last += 1
        return self.last

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def new_disk(self) -> Disk:
        return Disk(self.fresh(), self.fresh())

    def reached(self, m: Machine) -> list[Machine]:
        """Returns the running machines that m reaches, m included."""
        return [o for o in self.machines if o.up and o.side == m.side]

    def listed(self, document: Document, key: str) -> list[int]:
        nodes = sorted(document.members, key=lambda n: (n * 7919 + ord(key) * 104729)**2 % 1009)
        return nodes[:LIST_LENGTH] if self.bounded else nodes

    def may_store(self, d: Disk, key: str) -> bool:
        return d.node in self.listed(d.document, key)

    # --- sessions and documents ------------------------------------------------------------------

    def rename(self, d: Disk) -> None:
        d.former = d.node if d.was_member else d.former
        d.node, d.was_member = self.fresh(), False

    def start(self, m: Machine) -> None:
        d = m.disk
        if m.up:
            return
        if self.bug == "address" and self.newest.epoch > 1 and self.chance(0.5):
            self.rename(d)
            d.store = {}
        if self.bug != "reset" and any(d.lacks(o.disk) for o in self.reached(m)):
            self.rename(d)
        if d.is_copy and self.bug != "fence":
            self.rename(d)
        d.is_copy = False
        m.up, m.session, m.counter = True, self.fresh(), 0
        self.say(m, "starts with generations", d.generations)

    def decide(self, m: Machine, members: frozenset[int], missed: frozenset[int]) -> None:
        """Proposes the next document to the members by Paxos, in one step. Messages may be lost."""
        old, ballot = m.disk.document, self.fresh()
        epoch = old.epoch + 1
        voters = [o.disk for o in self.reached(m) if o.disk.document == old and o.disk.is_member()]
        voters = [d for d in {d.node: d for d in voters}.values() if self.chance(0.9)]
        if 2 * len(voters) <= len(old.members):
            return
        earlier = [d.accepted[epoch] for d in voters if epoch in d.accepted]
        new = max(earlier)[1] if earlier else Document(epoch, members, missed, ballot)
        voters = [d for d in voters if self.chance(0.9)]
        for d in voters:
            d.accepted[epoch] = ballot, new
        if 2 * len(voters) <= len(old.members):
            return
        if self.documents.setdefault(epoch, new) != new:
            raise Broken(f"ring: {self.documents[epoch]} and {new}")
        self.say(m, "decides", new)
        self.newest = max(self.newest, new)
        for key in KEYS:
            for node in self.listed(new, key):
                self.may_hold.get(node, set()).add(key)
        self.adopt(m, new)

    def audit(self, m: Machine, document: Document) -> bool:
        """Deletes the stale partitions of a new node. Returns False if it lacks an answer."""
        d = m.disk
        admitting = [o.disk for o in self.reached(m) if o.disk.is_member() and o is not m and
                     d.node in o.disk.document.members]
        answers = {key: [o.generations[key] for o in admitting
                         if o.node in self.listed(document, key) or self.bug == "owners"]
                   for key in KEYS}
        for key in list(d.store):
            if d.node in self.listed(document, key):  # by the plan that has followed its admission
                answers[key] = [self.collected[key]]
            if not answers[key]:
                return False
        removed = d.former not in document.members | document.missed and self.bug != "unheard"
        for key in list(d.store):
            unseen = removed and self.collected_in[key] > d.copied_epoch
            if (unseen or min(answers[key]) > d.generations[key]) and self.bug != "stale":
                self.say(m, "clears", key)
                del d.store[key]
        return True

    def adopt(self, m: Machine, document: Document) -> None:
        d = m.disk
        if document.epoch <= d.document.epoch:
            return
        if d.node in document.members and not d.was_member and not self.audit(m, document):
            return
        d.document = document
        d.copied_epoch = document.epoch if d.is_member() else d.copied_epoch
        d.was_member = d.was_member or d.is_member()
        for key in KEYS:
            if self.may_store(d, key):
                d.generations[key] = max(d.generations[key], self.collected[key])

    def meet(self, p: Machine, q: Machine) -> bool:
        """Exchanges the documents. Returns True if the two may exchange data."""
        self.adopt(p, q.disk.document)
        self.adopt(q, p.disk.document)
        a, b = p.disk, q.disk
        if a is not b and a.is_member() and b.is_member():
            a.lineage.append(self.fresh())
            b.watermarks[a.node] = a.lineage[-1]
        return a.document == b.document and a.is_member() and b.is_member() and a.node != b.node

    def join(self, m: Machine) -> None:
        """A node that is no member asks to be admitted."""
        d = m.disk
        hosts = [o for o in self.reached(m) if o.disk.is_member()]
        if not hosts:
            return
        host = max(hosts, key=lambda o: o.disk.document.epoch)
        document = host.disk.document
        self.adopt(m, document)
        if d.node in document.members or d.document != document:
            return
        if d.was_member and d.node not in document.missed:  # it was declared lost
            self.rename(d)
        away = {d.former} & document.members - {o.disk.node for o in self.reached(m)}
        self.decide(host, document.members - away | {d.node}, document.missed | away)
        if self.chance(0.8):
            self.adopt(m, host.disk.document)

    def end_missed(self, m: Machine) -> None:
        for o in self.reached(m):
            document = m.disk.document
            if o.disk.document == document and o.disk.node in document.members & document.missed:
                self.decide(m, document.members, document.missed - {o.disk.node})

    # --- data ------------------------------------------------------------------------------------

    def receive(self, d: Disk, key: str, sent: Object, generation: int) -> bool:
        if not self.may_store(d, key) or generation < d.generations[key]:
            return False
        d.store[key] = d.store.get(key, Object()).merged(sent)
        return True

    def send(self, a: Disk, b: Disk, key: str) -> bool:
        """A sender whose object is refused learns the generation, and sends it again."""
        if key not in a.store or not self.may_store(b, key):
            return False
        a.generations[key] = max(a.generations[key], b.generations[key])
        return self.receive(b, key, a.store[key], a.generations[key])

    def write(self, m: Machine) -> None:
        d, key = m.disk, self.random.choice(KEYS)
        if not self.may_store(d, key):
            return
        old = d.store.get(key, Object())
        replaces = list(old.siblings) if self.chance(0.8) else []
        value = None if replaces and self.chance(0.6) else self.fresh()
        m.counter += 1
        actor = max((a for a in old.seen if a[0] == m.session), default=(m.session, m.counter))
        w = Write(key, (actor, m.counter), value, replaces, {d.serial})
        if self.writes.setdefault(w.dot, w) is not w:
            raise Broken(f"dot: {w.dot} names two writes")
        d.store[key] = Object(old.seen | {actor: m.counter},
                              ({} if replaces else old.siblings) | {w.dot: value})
        self.say(m, "writes", w)
        for q in self.reached(m):
            if not self.meet(m, q) or key not in d.store:
                continue
            if self.chance(0.2):
                self.late.append((d.node, d.generations[key], key, d.store[key], q))
            elif self.chance(0.8) and self.send(d, q.disk, key):
                w.disks.add(q.disk.serial)
        w.acknowledged = len(w.disks) >= self.random.choice((1, 2, 2))

    def deliver_late(self, _: Machine) -> None:
        if self.late:
            sender, generation, key, sent, q = self.late.pop(self.random.randrange(len(self.late)))
            if q.up and sender in q.disk.document.members:
                self.receive(q.disk, key, sent, generation)

    def synchronize(self, m: Machine) -> None:
        """Anti-entropy with all that m reaches. Orphaned data goes when its whole list has it."""
        d = m.disk
        peers = [q.disk for q in self.reached(m) if self.meet(m, q)]
        for key in KEYS:
            for other in peers:
                self.send(other, d, key)
            has = {other.node: other.serial for other in peers if self.send(d, other, key)}
            if d.document == self.newest and has and set(has) >= set(self.listed(d.document, key)):
                handed = d.store.pop(key)
                for w in self.writes.values():
                    if w.key == key and d.serial in w.disks and handed.covers(w.dot):
                        w.disks = w.disks - {d.serial} | set(has.values())
        if d.document == self.newest and d.is_member() and self.bounded:
            self.may_hold[d.node] = {k for k in KEYS if k in d.store or self.may_store(d, k)}
            self.reported_generation = max(self.reported_generation, *d.generations.values())

    def collect(self, m: Machine) -> None:
        for q in self.reached(m):
            self.synchronize(q)
        self.end_missed(m)
        for key in KEYS:
            self.collect_key(m, key)

    def collect_key(self, m: Machine, key: str) -> None:
        document = m.disk.document
        holders = document.members | (frozenset() if self.bug == "missed" else document.missed)
        asked = {node for node in holders if key in self.may_hold.get(node, KEYS)}
        if self.bug == "former":
            asked = set(self.listed(document, key))
        here = {q.disk.node: q.disk for q in self.reached(m) if q.disk.document == document}
        if document != self.newest or not asked or not asked <= set(here) - document.missed:
            return
        disks = [here[node] for node in sorted(asked)]
        generation = 1 + max(self.reported_generation, *(d.generations[key] for d in disks))
        for d in disks:
            d.generations[key] = generation
        self.collected[key], self.collected_in[key] = generation, document.epoch
        has = [d.store[key] for d in disks if key in d.store]
        if has and all(o == has[0] for o in has) and set(has[0].siblings.values()) == {None}:
            self.say(m, "collects", key, "in generation", generation, "with", sorted(asked))
            for d in disks:
                if self.chance(0.9):
                    d.store.pop(key, None)

    # --- faults and the operator -----------------------------------------------------------------

    def clone(self, d: Disk) -> Disk:
        clone = copy.deepcopy(d)
        clone.serial, clone.is_copy = self.fresh(), True
        return clone

    def stop(self, m: Machine) -> None:
        self.say(m, "stops")
        m.up = False

    def split_network(self, _: Machine) -> None:
        whole = self.chance(0.4)
        for o in self.machines:
            o.side = 0 if whole else self.random.choice((0, 0, 1))

    def copy_directory(self, m: Machine) -> None:
        if len(self.machines) < MACHINES_MAX:
            self.say(m, "is copied to machine", len(self.machines))
            self.machines.append(Machine(self.clone(m.disk), side=m.side))

    def back_up(self, m: Machine) -> None:
        self.backups.append((m, self.clone(m.disk)))

    def copy_and_delete(self, m: Machine) -> None:
        """Steps that chance would rarely put in this order."""
        self.copy_directory(m)
        self.write(m)
        self.write(m)
        self.collect(m)

    def vanish_in_collection(self, m: Machine) -> None:
        """A leader begins generations that no other node hears of, and is declared lost."""
        self.say(m, "begins a collection, and stops")
        for key in KEYS:
            m.disk.generations[key] += 1
        m.up = False
        for o in [o for o in self.machines if o.up and o.disk.is_member()][:1]:
            self.gone.add(m.disk.serial)
            document = o.disk.document
            self.decide(o, document.members - {m.disk.node}, document.missed - {m.disk.node})
            self.write(o)
            self.write(o)
            self.collect(o)

    def lose_disk(self, m: Machine) -> None:
        """The machine continues from one of its backups, or with an empty disk."""
        backups = [d for machine, d in self.backups if machine is m]
        self.say(m, "loses its disk")
        self.gone.add(m.disk.serial)
        m.up = False
        m.disk = self.clone(self.random.choice(backups)) if backups else self.new_disk()

    def reset_disk(self, m: Machine) -> None:
        """Takes a snapshot, which keeps the birth mark, and returns to it after some requests."""
        snapshot = self.clone(m.disk)
        snapshot.is_copy = False
        self.write(m)
        self.write(m)
        self.collect(m)
        if any(snapshot.lacks(o.disk) for o in self.reached(m)):
            self.say(m, "is reset to a snapshot")
            self.gone.add(m.disk.serial)
            m.up, m.disk = False, snapshot
            self.start(m)

    def replace_member(self, m: Machine) -> None:
        document = m.disk.document
        away = sorted(document.members - {o.disk.node for o in self.reached(m)})
        if away and len(document.members) > 3:
            node = self.random.choice(away)
            self.decide(m, document.members - {node}, document.missed | {node})

    def declare_lost(self, m: Machine) -> None:
        """The operator may err, and name a node that is only down."""
        document = m.disk.document
        there = {o.disk.node for o in self.machines if o.up or self.chance(0.8)}
        for node in sorted((document.members | document.missed) - there)[:1]:
            self.gone |= {o.disk.serial for o in self.machines if o.disk.node == node}
            self.decide(m, document.members - {node}, document.missed - {node})

    def play(self, steps: int) -> None:
        of_members: dict[Callable[[Machine], None], int] = {
            self.write: 50, self.synchronize: 6, self.collect: 16, self.replace_member: 3,
            self.declare_lost: 3, self.copy_and_delete: 2, self.vanish_in_collection: 1,
            self.reset_disk: 1}
        actions = of_members | {
            self.deliver_late: 5, self.stop: 6, self.start: 12, self.split_network: 6,
            self.copy_directory: 3, self.back_up: 3, self.lose_disk: 2}
        weights = [weight * self.random.choice((0.3, 1, 1, 3)) for weight in actions.values()]
        for action in self.random.choices(list(actions), weights, k=steps):
            m = self.random.choice(self.machines)
            if action not in of_members or (m.up and m.disk.is_member()):
                action(m)
            for o in self.machines:
                if o.up and not o.disk.is_member() and self.chance(0.3):
                    self.join(o)

    # --- the end ---------------------------------------------------------------------------------

    def heal(self) -> bool:
        """Returns False if some machine never becomes a member."""
        calm = 0
        for m in self.machines:
            m.side = 0
            self.start(m)
        for _ in range(20):
            for m in self.machines:
                if not m.disk.is_member():
                    self.join(m)
                self.synchronize(m)
                self.end_missed(m)
                self.declare_lost(m)
            while self.late:
                self.deliver_late(self.machines[0])
            settled = self.newest.members == {m.disk.node for m in self.machines} and all(
                m.disk.document == self.newest for m in self.machines)
            calm = calm + 1 if settled else 0
            if calm == 3:
                return True
        return False

    def judge(self) -> None:
        disks = [m.disk for m in self.machines]
        for key in KEYS:
            replicas = [d.store.get(key) for d in disks if self.may_store(d, key)]
            if any(o != replicas[0] for o in replicas):
                raise Broken(f"apart: the replicas of {key} differ")
        visible = {dot for d in disks for o in d.store.values() for dot in o.siblings}
        for w in self.writes.values():
            by = [x for x in self.writes.values() if w.dot in x.replaces]
            if w.value is None:
                continue
            if w.acknowledged and not by and w.dot not in visible and w.disks - self.gone:
                raise Broken(f"lost: {w}")
            if w.dot in visible and any(x.acknowledged and x.disks - self.gone for x in by):
                raise Broken(f"back: {w}")


def run(seed: int, bug: str = "", trace: bool = False) -> str:
    """Returns "held", "not judged", or the property that is broken."""
    world = World(seed, bug, trace)
    try:
        world.play(10 + world.random.randrange(140))
        if not world.heal():
            return "not judged"
        world.judge()
    except Broken as broken:
        return str(broken)
    return "held"


def main() -> int:
    parser = argparse.ArgumentParser(description="Plays schedules of copied and lost directories.")
    parser.add_argument("--full", action="store_true", help="more seeds")
    parser.add_argument("--seed", type=int, help="print the schedule of this seed")
    parser.add_argument("--bug", choices=BUGS, default="")
    options = parser.parse_args()
    if options.seed is not None:
        print(run(options.seed, options.bug, True))
        return 0
    outcomes = [run(seed) for seed in range(5000 if options.full else 100)]
    problems = [f"seed {seed}: {outcome}" for seed, outcome in enumerate(outcomes)
                if outcome not in ("held", "not judged")]
    if outcomes.count("held") < len(outcomes) // 2:
        problems.append("most schedules are not judged")
    for bug, text in BUGS.items():
        seeds = FOUND_BY.get(bug, 0), *range(3000)
        if all(run(seed, bug) in ("held", "not judged") for seed in seeds):
            problems.append(f"no seed finds the bug: {text}")
    print(*(f"identity: {problem}\n" for problem in problems), sep="", end="")
    print(f"identity: {'FAILED' if problems else 'ok'}: {outcomes.count('held')} schedules held, "
          f"{outcomes.count('not judged')} not judged, {len(BUGS)} bugs planted")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
