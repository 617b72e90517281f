"""libkv for Python: a key-value store in this process, alone or as a node of a cluster.

    with libkv.Store("data") as store:
        store.put(b"hello", b"world")
        print(store.get(b"hello"))

libkv.aio has the calls for asyncio. kv.h and `man kv` describe what each call guarantees.
"""

from .errors import (
    BusyError,
    ConflictError,
    Error,
    SiblingsError,
    UnavailableError,
    UncertainError,
)
from .options import COMPRESS_FAST, COMPRESS_NONE, Condition, Durability, Options, Policy
from .result import CompactReport, Result
from .store import Batch, Keyspace, Store

__all__ = [
    "COMPRESS_FAST",
    "COMPRESS_NONE",
    "Batch",
    "BusyError",
    "CompactReport",
    "Condition",
    "ConflictError",
    "Durability",
    "Error",
    "Keyspace",
    "Options",
    "Policy",
    "Result",
    "SiblingsError",
    "Store",
    "UnavailableError",
    "UncertainError",
]
