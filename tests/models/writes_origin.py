"""The origin of a get or a write in writes.py. The docstring of that file has the rules."""
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial, reduce

from writes_cluster import (AFTER, BEFORE, NO_SPACE, OLD, OLD_RING, OUTDATED, R, STORED, TARGET,
                            TURNED, UNCONFIRMED, UP, W, Answer, Dot, Object, Steps, Task)
from writes_history import ACKNOWLEDGED, REFUSED, UNCERTAIN, Operation

Answers = dict[int, Answer]
AGAIN = "begins again"


def merged(answers: Iterable[Answer]) -> Object:
    return reduce(Object.merge, (a.object for a in answers), Object())


def ignore(result: str) -> None:
    """Drops the answer to a read repair."""


@dataclass
class Copies:
    """The second phase of a write."""
    dot: Dot
    version: Object
    label: int
    stored: set[int] = field(default_factory=set)  # primaries and fallback replicas
    away: set[int] = field(default_factory=set)
    hinted: set[int] = field(default_factory=set)  # the primaries whose hint is stored
    receivers: set[int] = field(default_factory=set)
    sent: int = 0  # the number of copies
    refused: set[int] = field(default_factory=set)  # the copies that were refused, by their number
    outdated: bool = False
    ended: bool = False


class Origin:
    """Runs one operation at a member, or at a client if `home` is None."""

    def __init__(self, task: Task, op: Operation, home: int | None, stage: int,
                 context: int | None, slow_copies: float) -> None:
        self.task, self.op, self.home, self.context = task, op, home, context
        self.cluster = c = task.cluster
        self.off, self.fallbacks = c.off, c.scenario.fallbacks
        self.known_stage = stage if home is None else c.nodes[home].stage
        self.patience = 2 * c.LONG if c.chance(c.scenario.patient) else 2.5
        self.slow_copies = slow_copies
        self.result = Object()

    def stage(self) -> int:
        if self.home is None or self.off == "newest":
            return self.known_stage
        return self.cluster.nodes[self.home].stage

    def client_stage(self) -> int | None:
        return self.known_stage if self.home is None else None

    def primaries(self) -> tuple[int, ...]:
        return OLD if self.stage() < TURNED else TARGET

    def write_lists(self) -> tuple[tuple[int, ...], ...]:
        joint = self.stage() not in (BEFORE, AFTER) and self.off != "joint"
        return (OLD, TARGET) if joint else (self.primaries(),)

    def wait(self, ready: Callable[[], object]) -> Steps[bool]:
        return self.task.wait(ready, self.patience)

    # --- questions to replicas -------------------------------------------------------------------

    def ask(self, nodes: Iterable[int], answers: Answers, dots: bool) -> None:
        """Sends a PREPARE or a READ to each node that has no entry in `answers`."""
        c, stage = self.cluster, self.client_stage()

        def serve(i: int, reply: Callable[[Answer | int], None]) -> None:
            if c.refuses_client(i, stage):
                return reply(c.nodes[i].stage)
            a = c.answer(i, c.issue(i, self.context) if dots else None)
            c.note("{} answers {}: {}, floor {}{}", i, self.op.name, a.object, a.floor,
                   ", behind" if a.behind else "")
            reply(a)

        def done(i: int, answer: Answer | int) -> None:
            if isinstance(answer, Answer):
                answers.setdefault(i, answer)
            else:
                self.known_stage = max(self.known_stage, answer)
            self.task.wake()

        for i in nodes:
            if i not in answers:
                c.call(i, partial(serve, i), partial(done, i))

    def gather(self, nodes: Iterable[int], answers: Answers, dots: bool,
               enough: Callable[[], object] = lambda: False) -> Steps[None]:
        """Asks the nodes until all have answered, the answers suffice, or the rest is silent."""
        stage = self.client_stage()

        def ready() -> bool:
            return bool(enough()) or all(i in answers for i in nodes) or (
                stage != self.client_stage())

        for _ in range(2):
            if not ready():
                self.ask(nodes, answers, dots)
                yield from self.wait(ready)

    def survey(self, dots: bool, issuer: int = -1) -> Steps[tuple[Answers, bool]]:
        """Rules 1 and 7. Returns the answers, and whether a get or a plain delete may use them."""
        stage, primaries = self.client_stage(), self.primaries()
        answers: Answers = {}

        def current() -> bool:
            return any(i in answers and not answers[i].behind for i in self.primaries())

        def sure() -> bool:
            wanted = 1 if self.off == ("prepare" if dots else "quorum") else R
            return sum(i in answers for i in self.primaries()) >= wanted and current()

        def silent() -> set[int]:
            return {*self.primaries(), *self.fallbacks} - answers.keys()

        yield from self.gather(primaries, answers, dots,
                               lambda: sure() and (issuer < 0 or issuer in answers))
        if not sure():
            most = W + 1 if self.off == "unanswered" else W
            yield from self.gather(self.primaries() + self.fallbacks, answers, dots,
                                   lambda: sure() or len(silent()) < most)
        unheard = set() if sure() or len(silent()) == W and self.off == "unanswered" else silent()
        if not current() and answers.keys() & set(self.fallbacks) and self.off != "again":
            again: Answers = {}
            yield from self.gather(self.primaries(), again, dots)
            unheard |= set(self.primaries()) - again.keys()
            answers = answers | again
        if stage != self.client_stage():
            return (yield from self.survey(dots))
        self.op.excused = len(unheard) >= W
        return dict(answers), (current() or all(i in answers for i in self.primaries()) or any(
            i in answers and answers[i].object.seen for i in self.fallbacks))

    def get(self) -> Steps[str]:
        """Merges answers of different generations only as read.h, 5 allows."""
        c, known = self.cluster, 0
        for _ in range(3):
            answers, usable = yield from self.survey(False)
            if not usable:
                break
            generations = {a.generation for a in answers.values()}
            if len(generations) > 1 and max(generations) > known:
                known = max(generations)
                continue
            self.result = merged(answers.values())
            self.op.seen = c.values(self.result.siblings)
            for i in self.primaries() if c.chance(0.2) else ():  # read repair
                c.call(i, partial(c.apply, i, self.result, min(generations), self.client_stage(),
                                  None), ignore)
            return ACKNOWLEDGED
        return REFUSED

    # --- the first phase -------------------------------------------------------------------------

    def make(self, dot: Dot | None, vector: int, label: int) -> Copies:
        assert dot
        c = self.cluster
        if self.context is None and self.off != "lowered":
            vector &= ~c.issued[dot.actor]
        c.writes[dot.bit] = self.op
        copies = Copies(dot, Object(vector | dot.covers, dot.bit), label)
        c.note("{} has the version {}: dot {} of actor {}, generation {}", self.op.name,
               copies.version, dot.bit.bit_length(), dot.actor, label)
        return copies

    def take_dot(self, order: list[int]) -> Steps[Answer | None]:
        """Sends a new request, so no answer to an earlier one counts."""
        for i in order:
            answers: Answers = {}
            yield from self.gather((i,), answers, True)
            if answers:
                return answers[i]
        return None

    def prepare(self) -> Steps[Copies | None]:
        """Rules 1 to 3. Returns None if the write is refused."""
        c, order = self.cluster, list(self.primaries())
        if c.chance(c.scenario.late):
            c.random.shuffle(order)
        if self.context is not None:
            only = yield from self.take_dot(order)
            return self.make(only.dot, self.context, only.floor) if only else None
        answers, usable = yield from self.survey(True, order[0])
        if len(answers) < W and self.off != "prepare" or not answers:
            return None
        if self.op.kind == "delete" and not usable:
            return None
        if sum(a.full for a in answers.values()) > len(OLD + self.fallbacks) - W:
            return None
        order = [i for i in order if i in answers] or list(answers)
        issuer, found = answers[order[0]], merged(answers.values())
        assert issuer.dot
        dot: Dot | None = issuer.dot
        label = max(a.floor for a in answers.values())
        news = found.seen & ~issuer.object.seen & ~c.issued[issuer.dot.actor]
        if news and self.off != "second" or label > issuer.floor and self.off != "label":
            second = yield from self.take_dot(order)
            if not second:
                return None
            c.met.add("second")
            dot = second.dot
        copies = self.make(dot, found.seen, label)
        if self.op.kind == "delete":
            self.op.seen = c.values(found.siblings & copies.version.seen)
        return copies

    # --- the second phase ------------------------------------------------------------------------

    def lacking(self, w: Copies) -> set[int]:
        return {i for nodes in self.write_lists() for i in nodes} - w.stored

    def is_acknowledged(self, w: Copies) -> bool:
        """Rule 5."""
        excused = w.away if self.off == "hinted" else w.hinted
        counts = self.lacking(w) <= excused or self.off == "away"
        return all(len(w.stored.intersection(nodes + self.fallbacks if counts else nodes)) >= W
                   for nodes in self.write_lists())

    def regard_as_away(self, w: Copies, i: int) -> None:
        if self.fallbacks and i not in self.fallbacks and i not in w.away and not w.ended:
            w.away.add(i)
            self.cluster.nodes[i].owed += 1

    def send(self, w: Copies, i: int, hint: int | None = None) -> None:
        c, label, number = self.cluster, w.label, w.sent

        def done(result: str) -> None:
            if result == STORED:
                w.stored.add(i)
                w.hinted.update(() if hint is None else (hint,))
            elif result != UNCONFIRMED or self.off == "unconfirmed":
                w.refused.add(number)
            if result == NO_SPACE:
                self.regard_as_away(w, i)
            elif result in (OLD_RING, UNCONFIRMED):
                self.known_stage = max(self.known_stage, c.nodes[i].stage)
            elif result == OUTDATED and label == w.label:
                w.outdated = True
            self.task.wake()

        w.sent += 1
        w.receivers.add(i)
        c.call(i, partial(c.apply, i, w.version, label, self.client_stage(), hint), done,
               c.duplicates, hint, self.slow_copies)

    def renew(self, w: Copies) -> Steps[bool]:
        """Handles a refusal as outdated. Returns True if the write must begin again."""
        c = self.cluster
        if self.off == "relabel":
            w.label, w.outdated = max(node.floor for node in c.nodes), False
            return False
        answers: Answers = {}
        yield from self.gather(sorted(w.receivers), answers, False)
        for i, a in answers.items():
            if a.generation > w.label and a.object.seen & w.dot.bit:
                w.version = a.object if self.off == "vector" else a.object.merge(w.version)
                w.label, w.outdated = a.generation, False
                c.note("{} goes on with {} from {}", self.op.name, w.version, i)
                c.met.add("adopted")
                return False
        refused = len(w.refused) == w.sent and not w.stored
        return (refused or self.off == "refusals") and all(
            i in answers and answers[i].floor > w.label and not answers[i].object.seen & w.dot.bit
            for i in w.receivers)

    def replicate(self, w: Copies) -> Steps[str]:
        """Rule 4."""
        c = self.cluster
        for attempt in range(4):
            before = len(w.away), self.stage()
            for i in sorted(self.lacking(w)):
                self.send(w, i)
            for k, i in enumerate(sorted(w.away - w.hinted - w.stored)):
                self.send(w, self.fallbacks[(k + attempt) % len(self.fallbacks)], i)
            if attempt == 0 and c.chance(c.scenario.stalls):
                yield from self.task.pause(c.delay(1))
            timely = yield from self.wait(lambda: self.is_acknowledged(w) or w.outdated
                                          or before != (len(w.away), self.stage()))
            if w.outdated and not self.is_acknowledged(w) and (yield from self.renew(w)):
                return AGAIN
            if self.is_acknowledged(w):
                return ACKNOWLEDGED
            for i in sorted(self.lacking(w)):
                if not timely and c.nodes[i].state != UP:
                    self.regard_as_away(w, i)
        return REFUSED if self.off == "uncertain" else UNCERTAIN

    def write(self) -> Steps[str]:
        c, outcome = self.cluster, AGAIN
        direct = c.scenario.direct and self.op.plain and self.op.kind == "put"
        while outcome == AGAIN:
            w = (yield from self.try_direct()) if direct else None
            if w and w.ended:
                return UNCERTAIN
            w = w or (yield from self.prepare())
            if not w:
                return REFUSED
            outcome = yield from self.replicate(w)
            w.ended = True
            for i in w.away:
                c.nodes[i].owed -= 1
            if outcome == AGAIN:
                c.note("{} begins again", self.op.name)
                c.met.add("restarted")
        return outcome

    # --- a put in one round trip, which the library does not have --------------------------------

    def try_direct(self) -> Steps[Copies | None]:
        """A primary takes vector and dot from itself, and sends the version to an arbiter first.
        Returns None if the put needs both phases, and an ended write if it is uncertain."""
        c, home = self.cluster, self.home
        if home is None or c.nodes[home].state != UP:
            return None
        arbiter, third = (i for i in OLD if i != home)
        w = self.make(c.issue(home, None), c.nodes[home].object.seen, 0)
        version = w.version
        verdicts: list[bool] = []

        def judge(reply: Callable[[bool], None]) -> None:
            if c.nodes[arbiter].object.seen & ~version.seen:
                return reply(False)
            c.apply(arbiter, version, 0, None, None, lambda _: reply(True))

        def done(verdict: bool) -> None:
            verdicts.append(verdict)
            self.task.wake()

        c.call(arbiter, judge, done, False)
        if (yield from self.wait(lambda: verdicts)):
            return w if verdicts[0] else None
        answers: Answers = {}
        yield from self.gather((third,), answers, False)
        news = merged(answers.values()).seen & ~version.seen
        if not answers or not news:
            w.ended = not answers
            return w
        c.note("the arbiter of {} is silent, and {} has news", self.op.name, third)
        c.met.add("news")
        if self.off == "extend":
            return self.make(w.dot, version.seen | news, 0)
        w.ended = self.off != "keep"
        return None if self.off == "redo" else w
