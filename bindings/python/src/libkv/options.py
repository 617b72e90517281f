"""The options of stores, keyspaces and writes. Times are in seconds, and sizes in bytes."""

import enum
from collections.abc import Sequence

from ._core import milliseconds, to_bytes
from ._records import dataclass, field
from ._types import Buffer, Fields, Merge, PathName, c_string_or_none

COMPRESS_NONE = -1
COMPRESS_FAST = -2

# Values of r and w, besides numbers of replicas.
QUORUM = 254
ALL = 255

_TTL_NONE = 2**64 - 1
_PLACED = 2  # kv_options.layout
_STRONG, _SERIALIZABLE = 1, 2  # kv_policy.mode

# The fields of Options that are bits of kv_options.flags.
_FLAGS = {
    "must_exist": 0,
    "must_create": 1,
    "trusted_network": 3,
    "read_only": 4,
    "restored": 5,
    "client": 6,
    "salvage": 7,
    "use_umask": 8,
    "new_cluster": 9,
    "log_requests": 10,
    "map_files": 11,
    "frozen": 12,
    "rejoin": 13,
    "encrypt_existing": 14,
    "table_format_1": 15,
    "upgrade_tables": 16,
}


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
    """The policy of a keyspace, as kv_policy. All fields except ttl are for clusters.

    n 0: the recorded one. A new keyspace then has as many replicas as the default keyspace.
    serializable: the cluster has the calls of a standalone store. Set it in Options.policy of every
    node. All keyspaces inherit it.
    """

    ttl: float | None = None
    n: int = 0
    r: int = 0
    w: int = 0
    strong: bool = False
    last_write_wins: bool = False
    serializable: bool = False


@dataclass(frozen=True, kw_only=True)
class Tls:
    """Certificates, as kv_tls. Each is a PEM file, which may change meanwhile, or PEM text."""

    ca_file: PathName | None = None
    certificate_file: PathName | None = None
    key_file: PathName | None = field(default=None, repr=False)  # may hold the key by mistake
    ca: Buffer = b""
    certificate: Buffer = b""
    key: Buffer = field(default=b"", repr=False)


@dataclass(frozen=True, kw_only=True)
class Options:
    """The options of a store, as kv_options. Zero selects the default of the library."""

    memory: int = 0
    durability: Durability = Durability.DEFAULT
    must_exist: bool = False
    must_create: bool = False
    read_only: bool = False
    frozen: bool = False  # read one moment of a store that another process may be writing
    salvage: bool = False  # open the readable part of a damaged store
    use_umask: bool = False
    map_files: bool = False  # faster, but some disk errors become SIGBUS: see kv_open(3)
    workers: int = 0
    disk: int = 0
    write_rate: int = 0
    log_limit: int = 0
    compression: int = 0  # a zstd level, COMPRESS_FAST or COMPRESS_NONE
    policy: Policy | None = None
    # Encrypts the files. For a new store, a missing key file is created.
    store_key_file: PathName | None = field(default=None, repr=False)
    old_store_key_file: PathName | None = field(default=None, repr=False)  # a key to replace
    # In place of these files, for keys that are kept elsewhere: 16 to 256 random bytes.
    store_key: Buffer | None = field(default=None, repr=False)
    old_store_key: Buffer | None = field(default=None, repr=False)
    encrypt_existing: bool = False  # convert a plain store; set it only once
    table_format_1: bool = False  # create a store that releases before 0.5.0 can open
    upgrade_tables: bool = False  # convert a store to table format 2; this cannot be undone
    # For a node or a client of a cluster:
    placed: bool = False  # the layout of a node, even without listen
    listen: str | None = None
    advertise: str | None = None
    seeds: Sequence[str] = ()
    zone: str | None = None
    weight: int = 0
    cluster_key: Buffer = field(default=b"", repr=False)
    cluster_key_file: PathName | None = field(default=None, repr=False)  # instead of cluster_key
    tls: Tls | None = None  # instead of cluster_key or cluster_key_file
    trusted_network: bool = False
    create_cluster: bool = False
    client: bool = False
    restored: bool = False
    new_cluster: bool = False
    timeout: float | None = None
    transfer_rate: int = 0
    checkpoint_dir: PathName | None = None
    log_requests: bool = False
    merge: Merge | None = None  # makes one value of a key and its siblings, for every read
    rejoin: bool = False


def policy_fields(policy: Policy | None) -> Fields | None:
    """Returns the kv_policy of a policy."""
    if policy is None:
        return None
    if policy.strong and policy.serializable:
        raise ValueError("a policy is either strong or serializable")
    return {
        "ttl_ms": milliseconds(policy.ttl),
        "n": policy.n,
        "r": policy.r,
        "w": policy.w,
        "mode": _SERIALIZABLE if policy.serializable else bool(policy.strong),
        "conflict": bool(policy.last_write_wins),
    }


def policy_of(*, ttl_ms: int, n: int, r: int, w: int, mode: int, conflict: int) -> Policy:
    """Returns the policy of a kv_policy."""
    ttl = None if ttl_ms in (0, _TTL_NONE) else ttl_ms / 1000
    if ttl and milliseconds(ttl) != ttl_ms:  # the division has rounded up
        ttl = (ttl_ms - 0.01) / 1000
    return Policy(
        ttl=ttl,
        n=n,
        r=r,
        w=w,
        strong=mode == _STRONG,
        last_write_wins=bool(conflict),
        serializable=mode == _SERIALIZABLE,
    )


def tls_fields(tls: Tls | None) -> Fields | None:
    """Returns the kv_tls of certificates."""
    if tls is None:
        return None
    return {
        "ca_file": c_string_or_none(tls.ca_file),
        "certificate_file": c_string_or_none(tls.certificate_file),
        "key_file": c_string_or_none(tls.key_file),
        "ca": to_bytes(tls.ca) or None,
        "certificate": to_bytes(tls.certificate) or None,
        "key": to_bytes(tls.key) or None,
    }


def options_fields(options: Options) -> Fields:
    """Returns the kv_options of options, without its policy, certificates, seeds and functions."""
    return {
        "flags": sum(1 << bit for name, bit in _FLAGS.items() if getattr(options, name)),
        "memory": options.memory,
        "durability": options.durability,
        "workers": options.workers,
        "layout": _PLACED if options.placed else 0,
        "start": bool(options.create_cluster),
        "compression": options.compression,
        "disk": options.disk,
        "write_rate": options.write_rate,
        "listen": c_string_or_none(options.listen),
        "advertise": c_string_or_none(options.advertise),
        "zone": c_string_or_none(options.zone),
        "weight": options.weight,
        "cluster_key": to_bytes(options.cluster_key or b"") or None,
        "timeout_ms": milliseconds(options.timeout),
        "log_limit": options.log_limit,
        "transfer_rate": options.transfer_rate,
        "cluster_key_file": c_string_or_none(options.cluster_key_file),
        "checkpoint_dir": c_string_or_none(options.checkpoint_dir),
        # The library refuses an empty key, so that an empty key file does not give a plain store.
        "store_key": None if options.store_key is None else to_bytes(options.store_key),
        "old_store_key": None if options.old_store_key is None else to_bytes(options.old_store_key),
        "store_key_file": c_string_or_none(options.store_key_file),
        "old_store_key_file": c_string_or_none(options.old_store_key_file),
    }
