#!/usr/bin/env python3
"""Searches random schedules of the writes of an available keyspace (lib/cluster/coordinator/write)
for one that breaks a property of writes_history.py. There is one key, with n = 3 and r = w = 2.

1. The origin of a plain write asks the replicas for their version vectors and for a dot. The
   version's vector is the merge of the answers. A write with a context needs only a dot.
2. The first timely primary issues the dots of plain writes, all with one actor. A write with a
   context gets an actor whose dots the context all covers, or a new one.
3. The dot is issued after everything that the version replaces was seen, and after its generation
   has begun. If another answer has news, the origin asks for a second dot.
4. The origin sends the version to each primary, and to a fallback replica for each one that is
   away. If the version is outdated, the origin merges it with the object of a node that has a later
   generation and covers the dot, and sends the result with that generation. If there is no such
   node and every copy was refused, the write begins again.
5. Fallback replicas count only if each primary that lacks the write is away and has a hint.
6. A primary that was away is behind until the hints for it are delivered.
7. A read, and rule 1, are sure with r primaries of which one is not behind, or if fewer than w
   nodes have not answered. If all primaries that answer are behind, they are asked again after the
   fallback replicas.

Messages are lost, delayed, resent and duplicated. In scenarios with a collection, the network does
not duplicate an APPLY, because the origin could not tell that a refused copy was also stored. If w
nodes are silent, a get may be stale and a plain write may leave a sibling. The model has no
crashes, batches or last-write-wins keyspaces.

Each rule is then switched off in turn, and the search must find a schedule that needs it. So must
each way to finish a put in one round trip, which is why the library has none.

  writes.py [--full] [--show] [--only RULE]
"""
import argparse
import sys
from typing import NamedTuple

from writes_cluster import BEFORE, OLD, Cluster, Object, Scenario, Steps, Task
from writes_history import (ACKNOWLEDGED, APPEARS, LOST, RETURNS, SIBLING, STALE, UNORDERED, Broken,
                            Operation, check)
from writes_origin import Origin

KINDS = {"g": "get", "p": "put", "c": "put", "d": "delete", "x": "delete"}

SEQUENTIAL = Scenario("one writer", ("pgpgcgdg",), "second", loss=0.25, patient=0)
PLAIN = Scenario("plain puts", ("p", "p", "pp"), "second", slow=0.25, late=0.8, patient=0.8)
CONTEXTS = Scenario("contexts", ("gcgc", "gcgc", "..gc"), late=0)
MIXED = Scenario("puts and deletes", ("pgxg", "pdg", "gcp"), "second")
FROZEN = Scenario("a frozen primary", ("p", "p"), loss=0, slow=0, late=0, patient=0, frozen=True)
AWAY = Scenario("away primaries", ("pgggpg", "..ggg"), "delivered", (3, 4), 1, patient=0.1)
ONE_FALLBACK = Scenario("one fallback replica", ("pgpgdg", "pgcg"), "delivered", (3,), 2)
COLLECTION = Scenario("a collection", ("p", ".gxT"), "collected restarted adopted", loss=0.05,
                      slow=0.02, slow_copies=0.7, twice=0.6, patient=0.9)
OVERTAKEN = Scenario("a put that a collection overtakes", ("pg", "pdTg"), "collected", loss=0.03,
                     slow=0.2, late=0, patient=1)
RENEWED = Scenario("a delete in a new generation", (".d", "c", ".p", "..T"), "adopted", loss=0.05,
                   slow=0.25, slow_copies=0.9, late=0, patient=0.9)
HINTS = Scenario("a collection with hints", ("pgpg", ".gx.TdTg"), "collected delivered", (3,), 1)
RING = Scenario("a ring change", ("pggg", ".R"), "moved", loss=0.15, slow=0.05, slow_disk=0.8,
                patient=0.8)
BUSY_RING = Scenario("writers in a ring change", ("pgcgp", "pgdg", ".R"), "moved", slow_disk=0.1)
RING_AWAY = Scenario("a ring change with hints", ("pRggg",), "moved delivered", (4, 5), 1,
                     patient=0.1)
RING_COLLECTION = Scenario("a ring change and a collection", ("p", ".RgxT"), "moved collected",
                           loss=0, slow=0.03, slow_copies=0.3, slow_disk=0.05, stalls=0.8,
                           patient=1)
# A put in one round trip is safe if it ends as uncertain when the third primary has news.
DIRECT = Scenario("one round trip", ("ppp",), "news", loss=0.25, patient=0, direct=True)
DIRECT_DELETE = DIRECT._replace(name="one round trip and a delete", clients=("p", "gx"), slow=0.2,
                                loss=0.15, patient=0.5)
DIRECT_PLAIN = DIRECT._replace(name="one round trip and plain puts", clients=("p", "pp"),
                               loss=0.15, patient=0.5, late=0.8)
SCENARIOS = (SEQUENTIAL, PLAIN, CONTEXTS, MIXED, FROZEN, AWAY, ONE_FALLBACK, COLLECTION, OVERTAKEN,
             RENEWED, HINTS, RING, BUSY_RING, RING_AWAY, RING_COLLECTION, DIRECT, DIRECT_DELETE,
             DIRECT_PLAIN)


class Rule(NamedTuple):
    text: str
    scenario: Scenario  # the scenario that needs the rule
    violation: str


RULES = {
    "prepare": Rule("a plain write asks a majority for its vectors", SEQUENTIAL, SIBLING),
    "quorum": Rule("a get asks r primaries", SEQUENTIAL, STALE),
    "shared": Rule("the plain writes of an issuer share one actor", FROZEN, UNORDERED),
    "actor": Rule("a write with a context does not get that actor", CONTEXTS, LOST),
    "issued": Rule("a context must cover the issued dots of an actor, not only the stored ones",
                   CONTEXTS, LOST),
    "second": Rule("news in another answer needs a second dot", PLAIN, LOST),
    "lowered": Rule("the issuer's entry is lowered to below the dot", PLAIN, LOST),
    "uncertain": Rule("a write is not refused after a copy was sent", SEQUENTIAL, APPEARS),
    "away": Rule("fallback replicas count only if each primary without the write is away", AWAY,
                 STALE),
    "hinted": Rule("they count only if a hint for each of these primaries is stored", AWAY, STALE),
    "behind": Rule("a primary that was away says that it is behind", AWAY, STALE),
    "unanswered": Rule("a read goes on while w nodes have not answered", AWAY, STALE),
    "again": Rule("the primaries are asked again after the fallback replicas", AWAY, STALE),
    "floor": Rule("a replica refuses a generation below its floor", COLLECTION, RETURNS),
    "label": Rule("a higher floor in another answer needs a second dot", OVERTAKEN, RETURNS),
    "relabel": Rule("an outdated version gets no new generation", COLLECTION, RETURNS),
    "vector": Rule("the object that takes its place is merged with its vector", RENEWED, RETURNS),
    "refusals": Rule("a write begins again only if every copy was refused", COLLECTION, RETURNS),
    "once": Rule("the network does not duplicate an APPLY across a collection", COLLECTION,
                 RETURNS),
    "unconfirmed": Rule("a copy that was stored during a ring change does not count as refused",
                        RING_COLLECTION, RETURNS),
    "joint": Rule("a write needs w nodes of both lists", RING, STALE),
    "newest": Rule("a member's write follows its newest ring document", RING, STALE),
    "client": Rule("a replica refuses a client with an older document", RING, STALE),
    "storing": Rule("a replica does not acknowledge to a client if its document has changed", RING,
                    STALE),
    "donor": Rule("a new primary fetches from an old one only when that is not behind", RING_AWAY,
                  STALE),
    "keep": Rule("after a silent arbiter and news, a put does not keep its version", DIRECT,
                 SIBLING),
    "redo": Rule("after a silent arbiter and news, a put takes no new dot", DIRECT_DELETE, RETURNS),
    "extend": Rule("after a silent arbiter and news, a put does not extend its vector",
                   DIRECT_PLAIN, LOST),
    "contended": Rule("puts of a shared key take both phases", FROZEN._replace(direct=True),
                      UNORDERED),
}
SCHEDULES, FULL_SCHEDULES = 300, 10_000  # of each scenario
SCHEDULES_WITHOUT_RULE = 30_000  # the search ends at the first violation


def client(task: Task, script: str, slow_copies: float) -> Steps[None]:
    c = task.cluster
    stage, context = BEFORE, Object()
    seen: tuple[Operation, ...] = ()
    for letter in script:
        yield from task.pause(c.delay(0) * (6 if letter == "." else 1))
        if letter in "TR":
            yield from c.collect(task) if letter == "T" else c.change_ring(task)
        if letter not in KINDS:
            continue
        kind, plain = KINDS[letter], letter not in "cx"
        op = Operation(f"{kind} {len(c.history) + 1}", kind, plain, c.now,
                       seen=() if plain else seen)
        c.history.append(op)
        home = c.random.choice(OLD) if c.scenario.direct or c.chance(0.5) else None
        c.note("{} begins at {}{}", op.name, "a client" if home is None else home,
               "" if plain else ", with a context")
        origin = Origin(task, op, home, stage, None if plain else context.seen, slow_copies)
        op.outcome = yield from origin.get() if kind == "get" else origin.write()
        op.end, stage = c.now, origin.stage()
        c.note("{} is {}", op.name, op.outcome)
        if kind == "get" and op.outcome == ACKNOWLEDGED:
            c.note("{} returns {}", op.name, origin.result)
            context, seen = origin.result, op.seen
        elif op.outcome == ACKNOWLEDGED:
            c.met.add("acknowledged")


def run(scenario: Scenario, seed: int, off: str, traced: bool = False) -> tuple[Cluster, str]:
    """Runs one schedule. Returns the cluster, and the violated property or an empty string."""
    c = Cluster(scenario, seed, off, traced)
    c.plan_absences()
    for i, script in enumerate(scenario.clients):
        task = Task(c)
        task.start(client(task, script, 0 if i else scenario.slow_copies))
    c.run()
    final = Object()
    for node in c.nodes:
        final = final.merge(node.object)
    try:
        check(c.history, c.values(final.siblings), scenario.frozen)
    except Broken as broken:
        c.note("{}: {}", *broken.args)
        return c, broken.args[0]
    return c, ""


def show(title: str, scenario: Scenario, seed: int, off: str = "") -> None:
    trace = run(scenario, seed, off, True)[0].trace or []
    print(f"{title} ({scenario.name}, seed {seed})", *trace, sep="\n    ")


def holds(scenario: Scenario, schedules: int) -> bool:
    unmet = {"acknowledged", *scenario.needs.split()}
    for seed in range(schedules):
        cluster, violation = run(scenario, seed, "")
        unmet -= cluster.met
        if violation:
            show(f"writes: {violation}", scenario, seed)
            return False
    if unmet:
        print(f"writes: {scenario.name}: no schedule has the events {sorted(unmet)}")
    return not unmet


def is_needed(name: str, shown: bool) -> bool:
    rule = RULES[name]
    for seed in range(SCHEDULES_WITHOUT_RULE):
        if run(rule.scenario, seed, name)[1] == rule.violation:
            if shown:
                show(f"Without the rule: {rule.text}", rule.scenario, seed, name)
            return True
    print(f"writes: no schedule needs the rule: {rule.text}")
    return False


def main() -> int:
    parser = argparse.ArgumentParser(description="Searches the schedules of two-phase writes.")
    parser.add_argument("--full", action="store_true", help="more schedules")
    parser.add_argument("--show", action="store_true", help="print the schedules that break it")
    parser.add_argument("--only", choices=RULES, metavar="RULE", help="only switch this rule off")
    options = parser.parse_args()
    schedules = FULL_SCHEDULES if options.full else SCHEDULES
    scenarios, rules = ((), [options.only]) if options.only else (SCENARIOS, list(RULES))
    ok = all([holds(scenario, schedules) for scenario in scenarios]
             + [is_needed(name, options.show) for name in rules])
    print(f"writes: {'ok' if ok else 'FAILED'}: {schedules * len(scenarios)} schedules in "
          f"{len(scenarios)} scenarios, {len(rules)} rules switched off")
    return int(not ok)


if __name__ == "__main__":
    sys.exit(main())
