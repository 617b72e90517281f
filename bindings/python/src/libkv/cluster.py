"""The cluster of a store: its members, its health, changes of its ring, and work on other nodes.

The reports have the fields of the structs in kv.h. kv_operations(7) explains the steps. Each call
waits up to its timeout, or that of Options, and then raises UnavailableError.
"""

import enum
from collections.abc import Iterable
from typing import Any

from ._core import Handle
from ._records import dataclass
from ._types import Fields, c_string
from .options import Policy, policy_fields
from .result import CompactReport, VerifyReport
from .stats import Statistics

_FALLBACK = 2  # kv_replica.role


class MemberState(enum.IntEnum):
    """The state of a member, as this node sees it."""

    ALIVE = 1
    SUSPECT = 2
    DEAD = 3
    UNKNOWN = 4
    LOST = 5


class Problem(enum.IntFlag):
    """What is wrong with a cluster, as KV_HEALTH_…."""

    UNREACHABLE = 1 << 0
    NO_MAJORITY = 1 << 1
    REPLICAS = 1 << 2
    DISK = 1 << 3
    DAMAGE = 1 << 4
    LINKS = 1 << 5
    CLOCK = 1 << 6
    UNKNOWN = 1 << 7
    CERTIFICATE = 1 << 8
    HANDSHAKE = 1 << 9
    HINTS = 1 << 10
    REQUESTS = 1 << 11
    FORK = 1 << 12
    STARTING = 1 << 13


_NO_PROBLEM = Problem(0)


@dataclass(frozen=True, kw_only=True)
class Member:
    """A member of the cluster."""

    node: int  # its id
    address: str
    zone: str
    weight: int
    partitions: int
    state: MemberState
    voter: bool
    hints: int  # writes that this node keeps for it
    # Its own report, which only health() asks for:
    answered: bool
    version: str
    disk_bytes: int
    disk_left: int
    refuses_writes: bool
    certificate_ends: int  # as time.time(); 0: it has none
    problems: Problem = _NO_PROBLEM  # those that health() finds at this member
    encrypted: bool = False
    commits_behind: int = 0  # those that its copy lacks, in a serializable cluster


def _member(*, state: int, voter: int, answered: int, refuses_writes: int, **rest: Any) -> Member:
    return Member(
        state=MemberState(state),
        voter=bool(voter),
        answered=bool(answered),
        refuses_writes=bool(refuses_writes),
        problems=Problem(rest.pop("problems")),
        encrypted=bool(rest.pop("encrypted")),
        **rest,
    )


@dataclass(frozen=True, kw_only=True)
class Health:
    """The state of a cluster. It is healthy if there are no problems."""

    problems: Problem
    why: str  # one line for a person
    members: tuple[Member, ...]
    answered: int
    hints: int
    tolerated_failures: int = 0  # further members that may stop; -1: some requests fail now


@dataclass(frozen=True, kw_only=True)
class Replica:
    """A node that may store a key, and its version of it."""

    node: int
    address: str
    fallback: bool
    state: MemberState
    answer: int  # a Code; the next four fields are set only with OK
    values: int
    version: int  # equal for replicas that have the same version
    bytes: int
    written_ms: int
    hints: int
    expired: bool = False  # `values` is 0 because the key has expired


def replica_of(*, role: int, state: int, expired: int, **rest: Any) -> Replica:
    """Returns the replica of a kv_replica."""
    return Replica(
        fallback=role == _FALLBACK, state=MemberState(state), expired=bool(expired), **rest
    )


@dataclass(frozen=True, kw_only=True)
class RepairReport:
    """The result of a repair."""

    nodes: int
    nodes_compared: int
    keys_compared: int
    keys_different: int
    keys_received: int
    keys_sent: int
    keys_failed: int
    root: int


@dataclass(frozen=True)
class SetWeight:
    """Changes a member's share of the data. With 0 it stays a member without data."""

    node: int
    weight: int


@dataclass(frozen=True)
class SetZone:
    """Changes a member's zone."""

    node: int
    zone: str


@dataclass(frozen=True)
class Remove:
    """Removes a member."""

    node: int


@dataclass(frozen=True)
class Replace:
    """Removes a member, and gives its place to a member that has no data yet."""

    node: int
    newcomer: int


@dataclass(frozen=True)
class Lose:
    """Stands for Cluster.lose() in Cluster.redundancy()."""

    node: int


@dataclass(frozen=True)
class SetPolicy:
    """Changes n, r, w and ttl of a keyspace. Use dataclasses.replace() on Keyspace.policy()."""

    space: str  # empty: the default keyspace
    policy: Policy  # the whole new one


Change = SetWeight | SetZone | Remove | Replace | SetPolicy


def _change_fields(change: Change | Lose) -> Fields:
    if isinstance(change, SetWeight):
        return {"what": 1, "node": change.node, "weight": change.weight}
    if isinstance(change, SetZone):
        return {"what": 2, "node": change.node, "zone": c_string(change.zone)}
    if isinstance(change, Remove):
        return {"what": 3, "node": change.node}
    if isinstance(change, Replace):
        return {"what": 4, "node": change.node, "newcomer": change.newcomer}
    if isinstance(change, Lose):
        return {"what": 5, "node": change.node}
    if isinstance(change, SetPolicy):
        policy = policy_fields(change.policy)
        if policy is None:
            raise TypeError("expected a Policy, not None")
        return {"what": 6, "space": c_string(change.space), **policy}
    raise TypeError(f"expected a change of the ring, not {type(change).__name__}")


@dataclass(frozen=True, kw_only=True)
class Move:
    """Data that moves between two nodes."""

    source: int  # 0: none, the data gets a further replica
    target: int
    partitions: int
    bytes: int


def _move(**fields: int) -> Move:
    return Move(source=fields.pop("from"), target=fields.pop("to"), **fields)


@dataclass(frozen=True, kw_only=True)
class Plan:
    """Changes of the ring, and their estimated effect."""

    changes: tuple[Change, ...]
    moves: tuple[Move, ...]
    id: int
    epoch: int
    partitions: int
    bytes: int
    seconds: int
    full_node: int = 0  # the member whose disk lacks most space for the plan; 0: none
    missing_bytes: int = 0


@dataclass(frozen=True, kw_only=True)
class Redundancy:
    """The replicas that are left of a keyspace. Keys are spread evenly over the partitions."""

    name: str  # empty: the default keyspace
    n: int
    replicas: int  # the fewest replicas that any key has
    replicas_running: int  # the fewest replicas that any key has on members that answer
    partitions: int
    partitions_lost: int  # with keys that have no replica
    partitions_silent: int  # with replicas only on members that do not answer
    last_loss_ms: int  # when keys last lost all replicas, since 1970; 0: no loss is known
    last_loss_partitions: int


class Stage(enum.IntEnum):
    """How far a change of the ring is."""

    SETTLED = 1
    WAITING = 2
    MOVING = 3
    TURNED = 4


@dataclass(frozen=True, kw_only=True)
class RingStatus:
    """The progress of a change of the ring."""

    stage: Stage
    epoch: int
    plan: int
    bytes: int
    bytes_moved: int
    partitions: int
    partitions_moved: int
    waiting: int
    waits_for: int
    why: str
    ring_partitions: int
    splits: int


def _ring_status(*, stage: int, **rest: Any) -> RingStatus:
    return RingStatus(stage=Stage(stage), **rest)


class Node:
    """A member that makes calls for this store. Allow a timeout that fits its data."""

    def __init__(self, handle: Handle, node: int) -> None:
        self._handle = handle
        self.id = node

    def stats(self, *, timeout: float | None = None) -> Statistics:
        """Returns its Store.stats()."""
        return Statistics(self._handle.stats(self.id, timeout))

    def repair(self, *, timeout: float | None = None) -> RepairReport:
        """Runs Cluster.repair() there."""
        return self._handle.repair(RepairReport, timeout, self.id)

    def verify(self, *, timeout: float | None = None) -> VerifyReport:
        """Runs Store.verify() there."""
        return self._handle.verify(VerifyReport, self.id, timeout)

    def compact(self, *, timeout: float | None = None) -> CompactReport:
        """Runs Store.compact() there."""
        return self._handle.node_compact(CompactReport, self.id, timeout)

    def checkpoint(self, name: str, *, timeout: float | None = None) -> None:
        """Makes a backup in the directory with this name in its Options.checkpoint_dir."""
        self._handle.node_checkpoint(self.id, c_string(name), timeout)


class Cluster:
    """Store.cluster. In a store that works alone, its calls raise NotSupportedError."""

    def __init__(self, handle: Handle) -> None:
        self._handle = handle

    def wait(self, *, timeout: float | None = None) -> None:
        """Waits until the store knows its cluster. Requests do that by themselves."""
        self._handle.wait_cluster(timeout)

    def members(self) -> list[Member]:
        """Returns the members in the order of their ids. Empty: it knows no cluster yet."""
        return self._handle.members(_member)

    def health(self, *, timeout: float | None = None) -> Health:
        """Asks all members for their state."""
        fields, members = self._handle.health(dict[str, Any], _member, timeout)
        fields.update(problems=Problem(fields["problems"]), members=tuple(members))
        return Health(**fields)

    def repair(self, *, timeout: float | None = None) -> RepairReport:
        """Compares this node's data with the other replicas now, and repairs both sides."""
        return self._handle.repair(RepairReport, timeout)

    def node(self, node: int) -> Node:
        """Returns the member with this id, for calls on it."""
        return Node(self._handle, node)

    def plan(self, changes: Iterable[Change], *, timeout: float | None = None) -> Plan:
        """Returns the effect of up to 64 changes, without changing anything."""
        wanted = tuple(changes)
        structs = tuple(map(_change_fields, wanted))
        fields, moves = self._handle.plan(dict[str, Any], _move, structs, timeout)
        return Plan(changes=wanted, moves=tuple(moves), **fields)

    def redundancy(
        self, changes: Iterable[Change | Lose] = (), *, timeout: float | None = None
    ) -> list[Redundancy]:
        """Returns the replicas that each keyspace would have after changes, without making them."""
        return self._handle.redundancy(Redundancy, tuple(map(_change_fields, changes)), timeout)

    def commit(self, plan: Plan, *, timeout: float | None = None) -> None:
        """Makes the cluster carry out a plan. ConflictError: the ring has changed; plan again."""
        structs = tuple(map(_change_fields, plan.changes))
        self._handle.commit_plan(dict(vars(plan)), structs, timeout)

    def abort(self, plan: Plan | int, *, timeout: float | None = None) -> None:
        """Aborts a plan, or the one with this id. BusyError: the new owners are in use already."""
        self._handle.abort_plan(plan.id if isinstance(plan, Plan) else plan, timeout)

    def progress(self, *, timeout: float | None = None) -> RingStatus:
        """Asks all members how far the change of the ring is."""
        return self._handle.ring_progress(_ring_status, timeout)

    def lose(self, node: int, *, timeout: float | None = None) -> None:
        """Declares a member gone for good, with all its data. It can return only as a new node."""
        self._handle.lose(node, timeout)

    def leave(self, *, timeout: float | None = None) -> None:
        """Removes this node, and waits until others have its data. Close the store afterwards."""
        self._handle.leave(timeout)
