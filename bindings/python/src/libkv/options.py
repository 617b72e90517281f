"""The options of stores, keyspaces and writes. Times are in seconds, and sizes in bytes."""

import ctypes
import enum
import math
import os
from collections.abc import Sequence
from dataclasses import dataclass

from . import _abi

COMPRESS_NONE = -1
COMPRESS_FAST = -2


class Durability(enum.IntEnum):
    """The failures that an acknowledged write survives."""

    DEFAULT = 0  # of a store: DISK; of a write: that of the store
    MEMORY = 1  # none, until flush() or close()
    OS = 2  # a crash of the process
    DISK = 3  # power loss


class Condition(enum.IntEnum):
    """The state of its key that a write requires."""

    ALWAYS = 0
    IF_ABSENT = 1
    IF_PRESENT = 2


@dataclass(frozen=True, kw_only=True)
class Policy:
    """The policy of a keyspace, as kv_policy. All fields except ttl are for clusters."""

    ttl: float | None = None
    n: int = 0
    r: int = 0
    w: int = 0
    strong: bool = False
    last_write_wins: bool = False


@dataclass(frozen=True, kw_only=True)
class Options:
    """The options of a store, as kv_options. Zero selects the default of the library."""

    memory: int = 0
    durability: Durability = Durability.DEFAULT
    must_exist: bool = False
    read_only: bool = False
    map_files: bool = False  # faster, but some disk errors become SIGBUS: see kv_open(3)
    disk: int = 0
    log_limit: int = 0
    compression: int = 0  # a zstd level, COMPRESS_FAST or COMPRESS_NONE
    policy: Policy | None = None
    # For a node of a cluster:
    listen: str | None = None
    advertise: str | None = None
    seeds: Sequence[str] = ()
    zone: str | None = None
    cluster_key: bytes = b""
    trusted_network: bool = False
    create_cluster: bool = False
    client: bool = False
    timeout: float | None = None
    transfer_rate: int = 0
    cluster_key_file: str | os.PathLike[str] | None = None  # instead of cluster_key


def milliseconds(seconds: float | None) -> int:
    """Converts a time. It rounds up, because the library takes 0 for its default."""
    if seconds is not None and seconds <= 0:
        raise ValueError(f"a time must be positive: {seconds}")
    return 0 if seconds is None else math.ceil(seconds * 1000)


def policy_struct(policy: Policy) -> _abi.Policy:
    """Returns the kv_policy of a policy."""
    return _abi.Policy(
        ttl_ms=milliseconds(policy.ttl),
        n=policy.n,
        r=policy.r,
        w=policy.w,
        mode=policy.strong,
        conflict=policy.last_write_wins,
    )


def options_struct(options: Options, flags: int) -> _abi.Options:
    """Returns the kv_options of options, with further flags."""
    if isinstance(options.seeds, str):
        raise TypeError("seeds must be a sequence of addresses, not one address")
    seeds = [_abi.string_of(seed) for seed in options.seeds]
    flags |= options.must_exist | options.trusted_network << 3
    flags |= options.read_only << 4 | options.client << 6 | options.map_files << 11
    return _abi.Options(
        flags=flags,
        memory=options.memory,
        durability=options.durability,
        start=options.create_cluster,
        policy=ctypes.pointer(policy_struct(options.policy)) if options.policy else None,
        disk=options.disk,
        log_limit=options.log_limit,
        compression=options.compression,
        transfer_rate=options.transfer_rate,
        listen=_abi.string_of(options.listen),
        advertise=_abi.string_of(options.advertise),
        seeds=(ctypes.c_char_p * len(seeds))(*seeds) if seeds else None,
        seed_count=len(seeds),
        zone=_abi.string_of(options.zone),
        cluster_key=_abi.slice_of(options.cluster_key) if options.cluster_key else _abi.Slice(),
        cluster_key_file=_abi.string_of(options.cluster_key_file),
        timeout_ms=milliseconds(options.timeout),
    )


def write_struct(
    context: bytes,
    condition: Condition,
    durability: Durability,
    ttl: float | None = None,
    overwrite: bool = False,
) -> _abi.Op:
    """Returns the kv_op of a put or delete."""
    return _abi.Op(
        flags=_abi.OVERWRITE if overwrite else 0,
        context=_abi.slice_of(context),
        condition=condition,
        durability=durability,
        ttl_ms=milliseconds(ttl),
    )
