"""The answers to requests, and the reports of maintenance."""

from typing import cast

from ._core import to_bytes
from ._records import dataclass
from ._types import Merge
from .errors import ESIBLINGS, SiblingsError
from .options import Durability


def only_value(values: tuple[bytes, ...]) -> bytes | None:
    """Returns the only value, or None. Raises SiblingsError if there are several."""
    if len(values) > 1:
        raise SiblingsError(f"the key has {len(values)} siblings", ESIBLINGS)
    return values[0] if values else None


@dataclass(frozen=True)
class Result:
    """What a request has read or written: values and context. Only these are compared.

    A read also has `expires`. A write has `durability`, `acks`, `primaries` and `fallbacks`.
    """

    values: tuple[bytes, ...]  # of a read: none, one, or the siblings of concurrent writes
    context: bytes  # the version of the key; a later write can name it

    # These are no fields of the dataclass, so astuple() stays a pair.
    # When each value expires, as time.time(); None: never.
    expires = cast(tuple[float | None, ...], ())
    # Of a write: the durability reached, and in a cluster the replicas that have the write.
    durability = Durability.DEFAULT
    acks = primaries = fallbacks = 0

    @property
    def value(self) -> bytes | None:
        """The only value, or None. Raises SiblingsError if there are several."""
        return only_value(self.values)


def merged(merge: Merge | None, key: bytes, result: Result) -> Result:
    """Merges the siblings of a result, if possible. The value expires with the last sibling."""
    if merge is None or len(result.values) < 2:
        return result
    ends = [end for end in result.expires if end is not None]
    expires = max(ends) if len(ends) == len(result.values) else None
    try:
        one = Result((to_bytes(merge(key, result.values)),), result.context)
    except (StopIteration, StopAsyncIteration) as error:  # either would end the caller's loop
        raise RuntimeError(f"the merge function raised {type(error).__name__}") from error
    object.__setattr__(one, "expires", (expires,))
    return one


@dataclass(frozen=True)
class Entry:
    """A key that a cursor has reached."""

    key: bytes
    value: bytes
    expires: float | None  # as time.time()
    has_siblings: bool  # the value is one of several, each of which is an entry


def merged_entry(merge: Merge, siblings: list[Entry]) -> Entry:
    """Merges the entries of one key, as merged() does for a read."""
    result = Result(tuple(entry.value for entry in siblings), b"")
    object.__setattr__(result, "expires", tuple(entry.expires for entry in siblings))
    one = merged(merge, siblings[0].key, result)
    return Entry(siblings[0].key, one.values[0], one.expires[0], False)


@dataclass(frozen=True)
class CompactReport:
    """The progress of a compaction, in bytes of tables."""

    bytes_read: int  # of the tables that were replaced
    bytes_written: int  # of the new tables; the difference was freed
    bytes_left: int  # of the tables that are still to be read


@dataclass(frozen=True)
class SizeEstimate:
    """The number of keys in a range, and the space that they take after compression."""

    keys: int
    bytes: int


@dataclass(frozen=True)
class VerifyReport:
    """The result of a verification, as kv_verify_report."""

    tables: int
    damaged_tables: int
    blocks: int  # these three count undamaged data
    bytes: int
    entries: int
    problems: int


@dataclass(frozen=True)
class DumpReport:
    """The progress of a dump or a load."""

    spaces: int  # including the default one
    entries: int
    bytes: int
    kept: int = 0  # load_missing(): keys that the store already had
    differing: int = 0  # of these, keys with another value in the dump
