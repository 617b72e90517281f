"""The history of one schedule of writes.py, and the properties that it must have.

The properties use only what clients can observe: the order in which operations begin and end,
their outcomes, and the values that they have seen. They use no dot and no version vector.
"""
from dataclasses import dataclass

ACKNOWLEDGED, REFUSED, UNCERTAIN = "acknowledged", "refused", "uncertain"
NEVER = float("inf")

# The properties, each named by its violation.
LOST = "an acknowledged write is lost"
STALE = "a get is stale"
SIBLING = "a replaced value is a sibling"
RETURNS = "a deleted value returns"
APPEARS = "a refused write appears"
UNORDERED = "plain puts with one timely primary leave siblings"


class Broken(Exception):
    """The arguments are the property and the details."""


@dataclass(eq=False)
class Operation:
    name: str
    kind: str  # "get", "put" or "delete"
    plain: bool  # the write has no context
    start: float
    end: float = NEVER
    outcome: str = UNCERTAIN
    # The result of a get, the values of a write's context, or those that a plain delete has found.
    seen: tuple["Operation", ...] = ()
    # At least w nodes were silent. They may have acknowledged a write, so no design is sure.
    excused: bool = False

    def precedes(self, other: "Operation") -> bool:
        return self.outcome == ACKNOWLEDGED and self.end < other.start

    def may_replace(self, put: "Operation") -> bool:
        """A plain write may also replace a concurrent put that it has not seen."""
        return self.end > put.start if self.plain else put in self.seen

    def must_replace(self, put: "Operation") -> bool:
        return put in self.seen or (self.plain and not self.excused and put.precedes(self))


def check_read(read: Operation, writes: list[Operation], missing: str) -> None:
    """Checks the result of a get. `missing` is the property that the lack of a put violates."""
    for put in read.seen:
        if put.outcome == REFUSED:
            raise Broken(APPEARS, f"{read.name} has {put.name}")
    if read.excused:
        return
    # A put may be absent if a chain of replacements leads from it to a value or to a delete.
    begun = [w for w in writes if w.start < read.end and w.outcome != REFUSED]
    explained = [w for w in begun if w.kind == "delete" or w in read.seen]
    for write in explained:  # the list grows
        explained += [w for w in begun if w not in explained and write.may_replace(w)]
    for write in begun:
        if not write.precedes(read):
            continue
        if write not in explained:
            raise Broken(missing, f"{read.name} lacks {write.name}")
        for put in read.seen:
            if write.must_replace(put):
                raise Broken(RETURNS if write.kind == "delete" else SIBLING,
                             f"{read.name} has {put.name}, which {write.name} has replaced")


def check(history: list[Operation], final: tuple[Operation, ...], ordered: bool) -> None:
    """Checks a history. `final` has the values that remain when all stores are merged."""
    writes = [op for op in history if op.kind != "get"]
    gets = [op for op in history if op.kind == "get" and op.outcome == ACKNOWLEDGED]
    check_read(Operation("the final state", "get", True, NEVER, seen=final), writes, LOST)
    for get in gets:
        check_read(get, writes, STALE)
        for put in final:
            if put.precedes(get) and put not in get.seen and not get.excused:
                raise Broken(RETURNS, f"{get.name} lacks {put.name}, but the final state has it")
    if ordered and len(final) > 1:
        raise Broken(UNORDERED, " and ".join(put.name for put in final))
