"""The network and the replicas of writes.py, with hints, tombstone collection and a ring change.

Each event gets a random delay, which only orders the events. No node reads a clock, and a timeout
may come before or after any answer.

There is one key. Each dot is one bit, and a version vector is the set of the dots that it covers.
"""
import heapq
import random
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, TypeVar

from writes_history import Operation

T = TypeVar("T")
Steps = Generator[None, None, T]  # a coroutine that yields to wait for an event

R = W = 2
OLD, TARGET = (0, 1, 2), (1, 2, 3)  # the primaries before and after the ring change
BEFORE, BEGUN, TURNED, AFTER = range(4)  # the stages of the ring change
UP, SILENT, FULL = "is up", "is silent", "refuses writes"
# The answers to an APPLY. Only after STORED and UNCONFIRMED does the replica have the version.
STORED, UNCONFIRMED = "stored", "stored, but the ring has changed"
NO_SPACE, OUTDATED, OLD_RING = "no space", "outdated", "old ring document"


class Scenario(NamedTuple):
    name: str
    # The script of each client. p: plain put, d: plain delete, g: get, c and x: put and delete with
    # the context of the last get, T: tombstone collection, R: ring change, ".": pause.
    clients: tuple[str, ...]
    needs: str = ""  # events that some schedule must have, separated by spaces
    fallbacks: tuple[int, ...] = ()
    absences: int = 0  # the most periods in which some primaries are away
    loss: float = 0.1  # the probability that a message is lost
    slow: float = 0.1  # the probability that a message is delayed past whole operations
    slow_copies: float = 0.0  # the same for the first client's copies, if it is higher
    slow_disk: float = 0.0  # the same for storing a version
    twice: float = 0.1  # the probability that a request is duplicated
    stalls: float = 0.0  # the probability that an origin stalls after it has sent its copies
    late: float = 0.3  # the probability that an origin regards some primaries as late
    patient: float = 0.5  # the probability that an operation waits for delayed messages
    direct: bool = False  # plain puts at primaries try one round trip
    frozen: bool = False  # the first primary is silent throughout, and there is no other fault

    def has(self, letter: str) -> bool:
        return any(letter in script for script in self.clients)


class Object(NamedTuple):
    seen: int = 0
    siblings: int = 0

    def merge(self, other: "Object") -> "Object":
        """The rule of lib/cluster/vclock/merge.c."""
        return Object(self.seen | other.seen,
                      self.siblings & (other.siblings | ~other.seen) | other.siblings & ~self.seen)


class Dot(NamedTuple):
    bit: int
    actor: int
    covers: int  # this dot and the earlier ones of its actor


class Answer(NamedTuple):
    object: Object
    dot: Dot | None
    behind: bool
    full: bool
    floor: int
    generation: int


@dataclass
class Node:
    actors: list[int]  # the first one is that of plain writes
    object: Object = Object()
    state: str = UP
    floor: int = 0
    generation: int = 0
    stage: int = BEFORE
    hints: set[int] = field(default_factory=set)
    # The running writes that regard this node as away, and the copies in flight with a hint for it.
    owed: int = 0


class Task:
    """Runs a coroutine."""

    def __init__(self, cluster: "Cluster") -> None:
        self.cluster = cluster
        self.steps: Steps[None] | None = None

    def start(self, steps: Steps[None]) -> None:
        self.steps = steps
        self.cluster.later(0, self.wake)

    def wake(self) -> None:
        if self.steps:
            next(self.steps, None)

    def wait(self, ready: Callable[[], object], patience: float) -> Steps[bool]:
        """Returns False after a timeout."""
        expired: list[bool] = []

        def expire() -> None:
            if not expired:
                expired.append(True)
                self.wake()

        self.cluster.later(patience, expire)
        while not ready() and not expired:
            yield
        expired.append(True)
        return bool(ready())

    def pause(self, length: float) -> Steps[bool]:
        return self.wait(lambda: False, length)


class Cluster:
    LONG = 40  # the longest delay; a timely message takes up to 1

    def __init__(self, scenario: Scenario, seed: int, off: str, traced: bool) -> None:
        self.scenario, self.off, self.random = scenario, off, random.Random(seed)
        self.trace: list[str] | None = [] if traced else None
        self.events: list[tuple[float, int, Callable[[], None]]] = []
        self.now, self.count = 0.0, 0
        size = max((*(TARGET if scenario.has("R") else OLD), *scenario.fallbacks)) + 1
        self.nodes = [Node([i]) for i in range(size)]
        self.issued = [0] * size  # the dots of each actor
        self.writes: dict[int, Operation] = {}  # by the bit of their dot
        self.dots = 0
        self.history: list[Operation] = []
        self.met: set[str] = set()
        self.duplicates = not scenario.direct and (not scenario.has("T") or off == "once")

    # --- the network -----------------------------------------------------------------------------

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def delay(self, slow: float) -> float:
        return self.random.random() * (self.LONG if self.chance(slow) else 1)

    def later(self, delay: float, event: Callable[[], None]) -> None:
        self.count += 1
        heapq.heappush(self.events, (self.now + delay, self.count, event))

    def run(self) -> None:
        while self.events:
            self.now, _, event = heapq.heappop(self.events)
            event()

    def call(self, i: int, serve: Callable[[Callable[[T], None]], None],
             done: Callable[[T], None], duplicates: bool = True, hint: int | None = None,
             slow: float = 0) -> None:
        """Sends a request to node i. Both it and its answer may be lost or delayed."""
        s, slow = self.scenario, max(slow, self.scenario.slow)

        def reply(answer: T) -> None:
            if not self.chance(s.loss):
                self.later(self.delay(slow), partial(done, answer))

        def arrive() -> None:
            if hint is not None:
                self.nodes[hint].owed -= 1
            if self.nodes[i].state != SILENT:
                serve(reply)

        for copy in range(2 if duplicates and self.chance(s.twice) else 1):
            if not self.chance(s.loss):
                if hint is not None:
                    self.nodes[hint].owed += 1
                self.later(self.delay(0.5 if copy and slow else slow), arrive)

    def note(self, text: str, *values: object) -> None:
        if self.trace is not None:
            self.trace.append(text.format(*(self.describe(v) if isinstance(v, Object) else v
                                            for v in values)))

    def describe(self, o: Object) -> str:
        def names(dots: int) -> str:
            return ", ".join(op.name for bit, op in self.writes.items() if bit & dots)

        replaced = names(o.seen & ~o.siblings)
        return f"[{names(o.siblings)}{' over ' + replaced if replaced else ''}]"

    def values(self, siblings: int) -> tuple[Operation, ...]:
        return tuple(op for bit, op in self.writes.items() if bit & siblings and op.kind == "put")

    # --- a replica -------------------------------------------------------------------------------

    def is_behind(self, i: int) -> bool:
        """Rule 6. The model assumes that a node notices each of its absences."""
        node = self.nodes[i]
        return self.off != "behind" and (node.state == FULL or node.owed > 0
                                         or any(i in other.hints for other in self.nodes))

    def issue(self, i: int, context: int | None) -> Dot:
        """Rule 2."""
        node, actor = self.nodes[i], i
        if context is not None and self.off != "actor":
            known = node.object.seen if self.off == "issued" else -1
            usable = [a for a in node.actors[1:]
                      if self.issued[a] & context and not self.issued[a] & known & ~context]
            actor = usable[-1] if usable else len(self.issued)
        elif context is None and self.off == "shared":
            actor = len(self.issued)
        if actor == len(self.issued):
            self.issued.append(0)
            node.actors.append(actor)
        bit, self.dots = 1 << self.dots, self.dots + 1
        self.issued[actor] |= bit
        return Dot(bit, actor, self.issued[actor])

    def answer(self, i: int, dot: Dot | None = None) -> Answer:
        node = self.nodes[i]
        return Answer(node.object, dot, self.is_behind(i), node.state == FULL, node.floor,
                      node.generation)

    def refuses_client(self, i: int, stage: int | None) -> bool:
        return stage is not None and stage < self.nodes[i].stage and self.off != "client"

    def apply(self, i: int, version: Object, label: int, stage: int | None, hint: int | None,
              reply: Callable[[str], None]) -> None:
        """Handles an APPLY. `stage` is the document of a client, or None for a member."""
        node, then = self.nodes[i], self.nodes[i].stage

        def finish(result: str) -> None:
            self.note("{} gets {} of generation {}{}: {}", i, version, label,
                      "" if hint is None else f" with a hint for {hint}", result)
            reply(result)

        def store() -> None:
            if label < node.floor and self.off != "floor":
                return finish(OUTDATED)
            node.object = node.object.merge(version)
            if hint is not None and hint not in node.hints:
                node.hints.add(hint)
                task = Task(self)
                task.start(self.deliver(task, i, hint))
            changed = stage is not None and node.stage != then and self.off != "storing"
            finish(UNCONFIRMED if changed else STORED)

        if self.refuses_client(i, stage):
            finish(OLD_RING)
        elif node.state == FULL:
            finish(NO_SPACE)
        elif self.scenario.slow_disk:
            self.later(self.delay(self.scenario.slow_disk), store)
        else:
            store()

    def deliver(self, task: Task, i: int, owner: int) -> Steps[None]:
        """Delivers a hint. The fallback replica drops its object with the last hint."""
        node = self.nodes[i]

        def done(sent: Object, result: str) -> None:
            if result == OUTDATED:
                node.generation = node.floor = max(node.floor, self.nodes[owner].floor)
            if result == STORED and node.object == sent and owner in node.hints:
                self.note("{} has delivered its hint for {}", i, owner)
                self.met.add("delivered")
                node.hints.remove(owner)
                node.object = node.object if node.hints else Object()

        for _ in range(8):
            yield from task.pause(self.delay(0.7) / 2)
            if owner not in node.hints:
                return
            self.call(owner, partial(self.apply, owner, node.object, node.generation, None, None),
                      partial(done, node.object))

    def set_state(self, i: int, state: str) -> None:
        self.note("{} {}", i, state)
        self.nodes[i].state = state

    def plan_absences(self) -> None:
        if self.scenario.frozen:
            self.set_state(0, SILENT)
        start = 0.0
        for _ in range(self.scenario.absences):
            end = start + self.random.uniform(5, 20)
            for i in self.random.sample(OLD, self.random.choice((1, 2, 2, 3))):
                self.later(start, partial(self.set_state, i, self.random.choice((SILENT, FULL))))
                self.later(end + self.delay(0.1), partial(self.set_state, i, UP))
            start = end + self.delay(0.7)

    # --- tombstone collection (lib/cluster/tombstones/gc.h) --------------------------------------

    def collect(self, task: Task) -> Steps[None]:
        """Removes a deleted key, or prunes the actors that have no sibling. The leader resends its
        requests, so they are only delayed."""
        leader = self.nodes[TARGET[0] if self.nodes[0].stage == AFTER else OLD[0]]
        found, generation, rest = leader.object, leader.floor + 1, Object()
        if self.values(found.siblings):
            kept = sum(dots for dots in self.issued if dots & found.siblings)
            rest = Object(found.seen & kept, found.siblings)
        votes: list[bool] = []

        def begin(i: int) -> None:
            node = self.nodes[i]
            first, node.floor = node.floor < generation, max(node.floor, generation)
            self.note("{} raises its floor to {}", i, node.floor)
            self.later(self.delay(0), partial(check, node, first))

        def check(node: Node, first: bool) -> None:
            node.generation = max(node.generation, generation)
            votes.append(first and node.object in (found, Object()))
            task.wake()

        def remove(i: int) -> None:
            if self.nodes[i].object == found:
                self.note("{} collects {}", i, found)
                self.met.add("collected")
                self.nodes[i].object = rest

        for i in range(len(self.nodes)):
            self.later(self.delay(self.scenario.slow / 2), partial(begin, i))
        yield from task.wait(lambda: len(votes) == len(self.nodes), 2 * self.LONG)
        if all(votes) and rest != found:
            for i in range(len(self.nodes)):
                self.later(self.delay(self.scenario.slow), partial(remove, i))

    # --- the ring change (lib/cluster/coordinator/read/read.h) -----------------------------------

    def change_ring(self, task: Task) -> Steps[None]:
        """Replaces primary 0 by node 3. A stage begins when all members have the previous one."""
        for stage in (BEGUN, TURNED, AFTER):
            for i in self.random.sample(range(len(self.nodes)), len(self.nodes)):
                yield from task.pause(self.delay(0.03) / 2)
                self.note("{} adopts stage {}", i, stage)
                self.nodes[i].stage = stage
            for i in OLD if stage == BEGUN else ():
                for _ in range(20):
                    if not self.is_behind(i) or self.off == "donor":
                        break
                    yield from task.pause(5)
                else:
                    return
                self.note("3 fetches {} from {}", self.nodes[i].object, i)
                self.nodes[3].object = self.nodes[3].object.merge(self.nodes[i].object)
        self.met.add("moved")
        self.later(self.delay(0.5), self.hand_over)

    def hand_over(self) -> None:
        """The former primary gives its orphaned data to a primary."""
        former, heir = self.nodes[0], self.nodes[TARGET[0]]
        self.note("0 hands {} over to {}", former.object, TARGET[0])
        heir.object, former.object = heir.object.merge(former.object), Object()
