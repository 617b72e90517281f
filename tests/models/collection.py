#!/usr/bin/env python3
"""Searches all schedules of tombstone collection in a ring with bounded preference lists
(lib/cluster/tombstones/holders.h) for one in which a deleted value returns.

There is one partition with one key. Its value was deleted, and the tombstone may replace the value
on any node at any time, so the model has only the value. A scenario is a sequence of ring
documents, which the voters publish in order, and which each node adopts when it likes.

The network is the worst possible one. Once a node has had the value at some generation, the value
with that generation may arrive at any node, at any later time, any number of times. That stands for
writes, hints, read repair by any node, and anti-entropy. A leader knows all
reports at once; one that knows fewer asks more members. A node that is offline takes no step.

The check of one member is a single step here. tests/unit/cluster/tombstones/gc_test.c has the
schedules within it.

Each rule is then switched off in turn, and the search must find a schedule that needs it.

  collection.py [--full] [--show]
"""
import argparse
import sys
from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

RULES = {
    "bounded": "a node stores the key only while a preference list names it",
    "unreported": "the leader also asks each member that has not reported",
    "durable": "a node reports only after its deletions are durable",
    "held": "a node does not report while it holds a version that is in no store yet",
    "outdated": "a report is void once a later list has named the node",
    "epoch": "a member confirms only for a leader with the same ring document",
    "wait": "a node that enters a list stores nothing before it has the generation",
    "donor": "a node hands over the generation only after it has adopted the plan",
    "turn": "a plan turns only after the handover",
    "above": "a new generation is higher than those of all reports",
    "owners": "a copied directory asks a node of the partition's list",
    "admitted": "that node answers only after it has adopted the document that admits the copy",
}

# What a node has of the value.
NONE, STORED, DROPPED, HELD = range(4)  # DROPPED: deleted, but a crash brings it back


class Document(NamedTuple):
    nodes: tuple[int, ...]  # the preference list; its first node leads the collection
    target: tuple[int, ...] = ()  # the list after the plan in progress
    turned: bool = False
    missed: int = -1  # a member that plans do not wait for
    admits: bool = False  # the copied directory is a member

    def names(self, node: int) -> bool:
        return node in self.nodes or node in self.target


class Scenario(NamedTuple):
    name: str
    members: int
    documents: tuple[Document, ...]
    starts: tuple[tuple[int, ...], ...]  # what each member has at first
    original: int = -1  # the member of which a backup is made; its copy is node `members`


class Node(NamedTuple):
    epoch: int  # index of its document; -1: a copy that has none yet
    generation: int
    value: int
    handed: bool = False  # the handover of the plan in progress is complete


class Round(NamedTuple):
    epoch: int
    generation: int
    waits_for: frozenset[int]


class State(NamedTuple):
    published: int
    nodes: tuple[Node, ...]
    in_transit: int  # the highest generation with which the value was sent
    reports: frozenset[tuple[int, int, int]] = frozenset()  # node, epoch, generation
    round: Round | None = None
    backup: Node | None = None
    collected: bool = False

    def change(self, i: int, node: Node) -> "State":
        sent = node.generation if node.value in (STORED, HELD) and node.epoch >= 0 else -1
        return self._replace(nodes=self.nodes[:i] + (node,) + self.nodes[i + 1:],
                             in_transit=max(self.in_transit, sent))


Steps = Iterator[tuple[str, State]]


class Protocol:
    def __init__(self, scenario: Scenario, generations: int, off: str = "") -> None:
        self.scenario, self.documents = scenario, scenario.documents
        self.generations, self.off = generations, off

    def starts(self) -> Iterator[State]:
        for values in self.scenario.starts:
            yield State(0, tuple(Node(0, 0, value) for value in values), 0)

    def is_broken(self, s: State) -> bool:
        """The tombstone is gone, and a node that reads go to has the value."""
        document = self.documents[s.published]
        readers = document.target if document.turned else document.nodes
        return s.collected and any(s.nodes[i].value == STORED for i in readers)

    def steps(self, s: State) -> Steps:
        yield from self.publish(s)
        yield from self.copy(s)
        for i, node in enumerate(s.nodes):
            if node.epoch < 0:
                continue
            yield from self.adopt(s, i)
            yield from self.store(s, i)
            yield from self.learn(s, i)
            yield from self.hand_over(s, i)
            yield from self.report(s, i)
            yield from self.lead(s, i)
            yield from self.confirm(s, i)

    # --- the ring --------------------------------------------------------------------------------

    def is_ready(self, s: State, i: int) -> bool:
        """Node i does not hold up the next stage of a plan."""
        document, node = self.documents[s.published], s.nodes[i]
        enters = i in document.target and i not in document.nodes
        if node.epoch != s.published:
            return False
        return document.turned or node.handed or not enters or self.off == "turn"

    def publish(self, s: State) -> Steps:
        if s.published + 1 == len(self.documents):
            return
        now, then = self.documents[s.published:s.published + 2]
        advances = bool(now.target) and (now.turned or then.turned)
        if then.admits and not now.admits and not s.backup:
            return
        if not advances or all(self.is_ready(s, i) for i in range(len(s.nodes)) if i != now.missed):
            yield f"the voters publish {then}", s._replace(published=s.published + 1)

    def adopt(self, s: State, i: int) -> Steps:
        node = s.nodes[i]
        for epoch in range(node.epoch + 1, s.published + 1):
            yield (f"{i} adopts epoch {epoch}",
                   s.change(i, node._replace(epoch=epoch, handed=False)))

    # --- the value -------------------------------------------------------------------------------

    def may_store(self, i: int, node: Node) -> bool:
        document = self.documents[node.epoch]
        if i in document.nodes:
            return True
        if i in document.target:
            return document.turned or node.handed or self.off == "wait"
        return self.off == "bounded"

    def store(self, s: State, i: int) -> Steps:
        node = s.nodes[i]
        if node.value == NONE and s.in_transit >= node.generation and self.may_store(i, node):
            yield f"{i} receives the value", s.change(i, node._replace(value=STORED))
        if node.value in (STORED, HELD):
            # Only a report depends on the durability of a deletion: a check syncs it.
            reports = not self.documents[node.epoch].names(i) and node.value == STORED
            yield f"{i} drops the value", s.change(
                i, node._replace(value=DROPPED if reports else NONE))
        if node.value == DROPPED:
            yield f"{i} syncs", s.change(i, node._replace(value=NONE))
            yield f"{i} crashes and has the value again", s.change(i, node._replace(value=STORED))

    def learn(self, s: State, i: int) -> Steps:
        """A node whose object was refused is told the generation."""
        node = s.nodes[i]
        if node.value not in (STORED, HELD):
            return
        for generation in {other.generation for other in s.nodes if other.epoch >= 0}:
            if generation > node.generation:
                yield (f"{i} is told generation {generation}",
                       s.change(i, node._replace(generation=generation)))

    def hand_over(self, s: State, i: int) -> Steps:
        node = s.nodes[i]
        document = self.documents[node.epoch]
        if i not in document.target or i in document.nodes or document.turned or node.handed:
            return
        for k in document.nodes:
            other = s.nodes[k]
            if k == document.missed or (other.epoch != node.epoch and self.off != "donor"):
                continue
            generation = max(node.generation, other.generation)
            yield (f"{k} hands generation {generation} over to {i}",
                   s.change(i, node._replace(generation=generation, handed=True)))

    # --- collection ------------------------------------------------------------------------------

    def report(self, s: State, i: int) -> Steps:
        node = s.nodes[i]
        overlooked = {"durable": DROPPED, "held": HELD}.get(self.off, NONE)
        document = self.documents[node.epoch]
        if s.collected or document.target or i in document.nodes:
            return
        if node.value in (NONE, overlooked) and i not in self.reported(s, node.epoch):
            yield (f"{i} reports that it has nothing",
                   s._replace(reports=s.reports | {(i, node.epoch, node.generation)}))

    def reported(self, s: State, epoch: int) -> dict[int, int]:
        """Returns the members that need not be asked, each with the generation of its report."""
        return {i: generation for i, then, generation in s.reports if then <= epoch and (
            self.off == "outdated" or not any(d.names(i) for d in self.documents[then:epoch + 1]))}

    def lead(self, s: State, i: int) -> Steps:
        node = s.nodes[i]
        document = self.documents[node.epoch]
        if s.collected or document.target or document.nodes[0] != i:
            return
        reported = self.reported(s, node.epoch)
        generation = 1 + max([node.generation, *(reported.values() if self.off != "above" else ())])
        if generation > self.generations:
            return
        asked = frozenset(k for k in range(self.scenario.members + document.admits) if
                          k in document.nodes or (k not in reported and self.off != "unreported"))
        yield (f"{i} begins generation {generation}, and asks {sorted(asked)}",
               s._replace(round=Round(node.epoch, generation, asked)))

    def confirm(self, s: State, i: int) -> Steps:
        node, now = s.nodes[i], s.round
        if not now or i not in now.waits_for or node.generation >= now.generation:
            return
        if node.epoch != now.epoch and self.off != "epoch":
            return
        has = node.value in (STORED, HELD)
        after = s.change(i, node._replace(generation=now.generation,
                                          value=node.value if has else NONE))
        if has:  # the key is not collected, but the other members still begin the generation
            left = now.waits_for - {i} | {-1}
            yield f"{i} has the value", after._replace(round=now._replace(waits_for=left))
        elif len(now.waits_for) > 1:
            yield f"{i} confirms", after._replace(round=now._replace(waits_for=now.waits_for - {i}))
        else:
            yield f"{i} confirms; the tombstone is removed", after._replace(round=None,
                                                                            collected=True)

    # --- a copied directory ----------------------------------------------------------------------

    def copy(self, s: State) -> Steps:
        original, i = self.scenario.original, self.scenario.members
        if original < 0 or len(s.nodes) > i:
            return
        if not s.backup and s.nodes[original].value == STORED:
            yield (f"a backup of {original} is made",
                   s._replace(backup=Node(-1, s.nodes[original].generation, STORED)))
        document = self.documents[s.published]
        if not s.backup or not document.admits:
            return
        for k in range(i) if self.off == "owners" else document.nodes:
            if not self.documents[s.nodes[k].epoch].admits and self.off != "admitted":
                continue
            keeps = s.nodes[k].generation <= s.backup.generation
            node = Node(s.published, s.backup.generation, STORED if keeps else NONE)
            yield (f"the copy asks {k}, and {'keeps' if keeps else 'deletes'} its data",
                   s._replace(nodes=s.nodes + (node,)).change(i, node))


def search(protocol: Protocol) -> tuple[int, int, list[str]]:
    """Returns the numbers of all states and of those after a collection, and a shortest schedule
    that breaks the protocol, if there is one."""
    came: dict[State, tuple[str, State] | None] = dict.fromkeys(protocol.starts())
    queue = deque(came)
    while queue:
        state = queue.popleft()
        for what, after in protocol.steps(state):
            if after in came:
                continue
            came[after] = what, state
            queue.append(after)
            if not protocol.is_broken(after):
                continue
            schedule = []
            while step := came[after]:
                schedule.append(step[0])
                after = step[1]
            has = [i for i, node in enumerate(after.nodes) if node.value != NONE]
            return len(came), 0, [f"{has} have the value"] + schedule[::-1]
    return len(came), sum(state.collected for state in came), []


def plan(old: tuple[int, ...], new: tuple[int, ...], missed: int = -1) -> tuple[Document, ...]:
    return Document(old, new, False, missed), Document(old, new, True, missed), Document(new)


def scenarios(size: int) -> list[Scenario]:
    """Returns the scenarios for preference lists of one or two nodes, in a ring with one more."""
    a, b = tuple(range(size)), tuple(range(1, size + 1))
    first, members = (Document(a),), size + 1
    everywhere = ((STORED,) * members, (STORED,) * size + (HELD,))
    listed = ((STORED,) * size + (NONE,),)
    moved = first + plan(a, b) + (Document(b, admits=True),)
    missed = [Scenario("a missed member", members, first + plan(a, b, 0), listed)]
    return [
        Scenario("no plan", members, first, everywhere),
        Scenario("a plan", members, first + plan(a, b), listed),
        Scenario("an aborted plan", members, first + (Document(a, b), Document(a)), listed),
        *(missed if size > 1 else []),
        Scenario("a copy", members, first + (Document(a, admits=True),), everywhere[:1], size),
        Scenario("a plan and back", members, first + plan(a, b) + plan(b, a), listed),
        Scenario("a plan and a copy", members, moved, listed, 0),
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description="Searches the schedules of tombstone collection.")
    parser.add_argument("--full", action="store_true", help="more nodes and generations")
    parser.add_argument("--show", action="store_true", help="print the schedules that break it")
    options = parser.parse_args()
    small = scenarios(1)
    runs = [(scenario, 1) for scenario in small[:-2]] + [(small[0], 2), (small[1], 2)]
    if options.full:
        runs = [(scenario, 2) for scenario in small + scenarios(2)[:-2]]
    total, failed = 0, False
    for scenario, generations in runs:
        states, collected, schedule = search(Protocol(scenario, generations))
        total += states
        if schedule or not collected:
            failed = True
            why = "the deleted value returns" if schedule else "nothing is ever collected"
            print(f"collection: {scenario.name}: {why}", *schedule, sep="\n    ")
    for rule, text in RULES.items():
        found = (search(Protocol(scenario, 1, rule))[2] for scenario in small)
        schedule = next(filter(None, found), [])
        if not schedule:
            failed = True
            print(f"collection: no schedule needs the rule: {text}")
        elif options.show:
            print(f"Without the rule: {text}", *schedule, sep="\n    ")
    print(f"collection: {'FAILED' if failed else 'ok'}: {total} states in {len(runs)} scenarios, "
          f"{len(RULES)} rules switched off")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
