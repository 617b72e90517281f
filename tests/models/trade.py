#!/usr/bin/env python3
"""Searches all schedules of two trades and a reader (examples/recipes/trade.c).

A key is a linearizable register with gold and at most one note. A host is a generator of calls. A
state has the keys, the replies that each host has had, and the uncertain puts that may still take
effect. All interleavings are visited, so a host may also stop for good at any point. In each state:

  value    the gold that the keys stand for is that of the committed trades
  answer   a host's answer "done" or "not done" is true, and stays true
  read     a get returns the gold that the key stood for when it was read
  stuck    if all hosts stop, a new one completes any trade at its first or second attempt

Each bug is then switched on in turn, and the search must find a state that breaks a rule.

  trade.py [--full]
"""
import argparse
import sys
from collections.abc import Generator, Iterator
from contextlib import suppress
from functools import cache
from itertools import permutations
from typing import NamedTuple

BUGS = {
    "nofence": "an offer is withdrawn without a put of A",
    "forget": "a commit note is dropped before its offer was applied",
    "anynote": "a commit note counts whatever its id",
    "anykey": "a commit note counts whatever key it names",
    "reread": "the commit takes its context from a new get",
    "giveup": "an uncertain commit counts as failed",
    "assume": "an uncertain offer counts as stored",
    "blind": "an offer is applied by a put without a context",
    "raw": "a reader ignores an offer",
    "order": "a trade reads A before B",
}
KEYS = range(3)
# The first trade of a scene has the keys 0 and 1. These are the keys of the second.
SCENES = [(0, 1), (1, 0), (1, 2), (0, 2), (2, 1)]
READS_MAX = 2


class Note(NamedTuple):
    kind: str = ""  # "offer" or "commit"
    id: int = 0
    other: int = 0
    gold: int = 0  # of an offer


class Value(NamedTuple):
    version: int = 0
    gold: int = 0
    note: Note = Note()


class Call(NamedTuple):
    verb: str  # "get", "put"; or a claim that the search checks: "saw", "done", "not done"
    key: int = 0
    version: int | None = None  # the context of a put
    gold: int = 0
    note: Note = Note()
    commits: int = 0  # the amount of the trade that this put decides


class Program(NamedTuple):
    a: int
    b: int
    amount: int  # a power of two that names the trade; 0: the host only reads a
    bug: str


class Store(NamedTuple):
    values: tuple[Value, ...]
    committed: int  # the sum of the amounts


Reply = Value | str  # of a put: "ok", "conflict" or "uncertain"
Replies = tuple[Reply, ...]


class Step(NamedTuple):
    call: Call | None  # None: the host has ended
    saw: Call | None = None  # what it has concluded from the last reply
    answer: str = ""


class State(NamedTuple):
    store: Store
    hosts: tuple[Replies | str, ...]  # of a host that has ended, only the answer
    late: frozenset[Call]
    uncertain_left: int


class Stop(Exception):
    """The host gives up after an error. Its next call would begin from the start."""


def get(key: int) -> Generator[Call, Reply, Value]:
    value = yield Call("get", key)
    assert isinstance(value, Value)
    return value


def put(key: int, version: int, gold: int, note: Note = Note()) -> Generator[Call, Reply, None]:
    if (yield Call("put", key, version, gold, note)) != "ok":
        raise Stop


def is_decided(key: int, own: Note, other: Note, bug: str = "") -> bool:
    return ({own.kind, other.kind} == {"offer", "commit"}
            and (other.other == key or bug == "anykey")
            and (other.id == own.id or bug == "anynote"))


def settle(key: int, bug: str) -> Generator[Call, Reply, Value]:
    """Returns a version of the key whose note no trade needs any more."""
    for _ in range(READS_MAX):
        own = yield from get(key)
        note = own.note
        if note.kind != "offer" or bug == "raw":
            yield Call("saw", key, gold=own.gold)
            if note.kind == "commit" and bug != "forget":
                b = yield from get(note.other)
                if is_decided(key, note, b.note, bug):
                    yield from put(note.other, b.version, b.note.gold)
            return own
        a = yield from get(note.other)
        decided = is_decided(key, note, a.note, bug)
        if not decided and bug != "nofence":
            yield from put(note.other, *a)
        yield from put(key, own.version, note.gold if decided else own.gold)
    raise Stop


def trade(p: Program) -> Generator[Call, Reply, None]:
    read = {}
    for key in (p.a, p.b) if p.bug == "order" else (p.b, p.a):
        read[key] = yield from settle(key, p.bug)
    a, b = read[p.a], read[p.b]
    offer = Note("offer", b.version, p.a, b.gold + p.amount)
    reply = yield Call("put", p.b, b.version, b.gold, offer)
    if reply == "conflict" or (reply == "uncertain" and p.bug != "assume"):
        raise Stop
    if p.bug == "reread":
        a = yield from settle(p.a, p.bug)
    commit = Note("commit", b.version, p.b)
    reply = yield Call("put", p.a, a.version, a.gold - p.amount, commit, p.amount)
    if reply == "ok":
        yield Call("done")
        yield Call("put", p.b, None if p.bug == "blind" else b.version + 1, offer.gold)
    elif reply == "conflict" or p.bug == "giveup":
        raise Stop
    else:
        with suppress(Stop):
            b = yield from settle(p.b, p.bug)
            # The gold is the receipt, because the amounts are 1 and 4.
            has_arrived = b.gold % 2 == 1 if p.amount == 1 else b.gold >= 3
            yield Call("done" if has_arrived else "not done")


def host(p: Program) -> Generator[Call, Reply, None]:
    try:
        yield from trade(p) if p.amount else settle(p.a, p.bug)
    except Stop:
        yield Call("not done")


@cache
def step_after(program: Program, replies: Replies) -> Step:
    calls, rest = host(program), list(replies)
    call, saw, answer = next(calls), None, ""
    with suppress(StopIteration):
        while rest or call.verb not in ("get", "put"):
            reply: Reply = ""
            if call.verb in ("get", "put"):
                saw, reply = None, rest.pop(0)
            elif call.verb == "saw":
                saw = call
            else:
                answer = call.verb
            call = calls.send(reply)
        return Step(call, saw, answer)
    return Step(None, saw, answer)


@cache
def execute(store: Store, call: Call) -> tuple[Store, Reply]:
    values = list(store.values)
    old = values[call.key]
    if call.verb == "get":
        return store, old
    if call.version not in (None, old.version):
        return store, "conflict"
    values[call.key] = Value(old.version + 1, call.gold, call.note)
    return Store(tuple(values), store.committed | call.commits), "ok"


def stands_for(store: Store, key: int) -> int:
    _, gold, note = store.values[key]
    decided = note.kind == "offer" and is_decided(key, note, store.values[note.other].note)
    return note.gold if decided else gold


def completes_alone(store: Store, program: Program) -> bool:
    for _ in range(2):
        replies: Replies = ()
        while call := step_after(program, replies).call:
            store, reply = execute(store, call)
            replies += (reply,)
        if step_after(program, replies).answer == "done":
            return True
    return False


class Broken(Exception):
    """A state breaks the rule of this name."""


@cache
def check_store(store: Store, programs: tuple[Program, ...]) -> None:
    for key in KEYS:
        gold = sum(((key == p.b) - (key == p.a)) * (p.amount & store.committed) for p in programs)
        if stands_for(store, key) != gold:
            raise Broken("value")
    for a, b in permutations(KEYS, 2):
        if not completes_alone(store, Program(a, b, 16, programs[0].bug)):
            raise Broken("stuck")


def outcomes(state: State, call: Call) -> Iterator[tuple[State, Reply]]:
    store, hosts, late, left = state
    after, reply = execute(store, call)
    yield State(after, hosts, late, left), reply
    if call.verb == "put" and left > 0:
        yield State(store, hosts, late | {call}, left - 1), "uncertain"


def successors(state: State, programs: tuple[Program, ...]) -> Iterator[State]:
    for call in state.late:
        yield state._replace(store=execute(state.store, call)[0], late=state.late - {call})
    for i, (program, past) in enumerate(zip(programs, state.hosts)):
        now = Step(None, None, past) if isinstance(past, str) else step_after(program, past)
        if now.answer and (now.answer == "done") != bool(program.amount & state.store.committed):
            raise Broken("answer")
        if isinstance(past, str) or not now.call:
            continue
        for after, reply in outcomes(state, now.call):
            then = step_after(program, past + (reply,))
            if then.saw and then.saw.gold != stands_for(state.store, then.saw.key):
                raise Broken("read")
            last_answer = then.answer if program.amount else ""
            own: Replies | str = past + (reply,) if then.call else last_answer
            yield after._replace(hosts=state.hosts[:i] + (own,) + state.hosts[i + 1:])


def search(uncertain_puts: int, bug: str = "") -> int:
    """Returns the number of states in all scenes, or raises Broken."""
    total = 0
    for a, b in SCENES:
        for read in sorted({0, 1, a, b}):
            programs = (Program(0, 1, 1, bug), Program(a, b, 4, bug), Program(read, read, 0, bug))
            start = State(Store((Value(),) * len(KEYS), 0), ((),) * 3, frozenset(), uncertain_puts)
            seen, todo = {start}, [start]
            while todo:
                state = todo.pop()
                check_store(state.store, programs)
                for after in successors(state, programs):
                    if after not in seen:
                        seen.add(after)
                        todo.append(after)
            total += len(seen)
    return total


def main() -> int:
    parser = argparse.ArgumentParser(description="Searches the schedules of the trade.")
    parser.add_argument("--full", action="store_true", help="two uncertain puts instead of one")
    try:
        states = search(2 if parser.parse_args().full else 1)
    except Broken as rule:
        print(f"trade: FAILED: a schedule breaks the rule '{rule}'")
        return 1
    for bug, text in BUGS.items():
        with suppress(Broken):
            search(1, bug)
            print(f"trade: FAILED: no schedule shows the bug: {text}")
            return 1
    print(f"trade: ok: {states} states, {len(BUGS)} bugs found")
    return 0


if __name__ == "__main__":
    sys.exit(main())
