"""The exceptions for the error codes of kv.h."""

import enum
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .result import Result


class Code(enum.IntEnum):
    """The values of Error.code: the KV_E… codes of kv.h. Later versions may add some."""

    OK = 0
    ENOTFOUND = -1
    EINVAL = -2
    ETOOBIG = -3
    ENOMEM = -4
    ENOSPC = -5
    EIO = -6
    ECORRUPT = -7
    EFORMAT = -8
    ENOENT = -9
    EEXIST = -10
    ENOTDIR = -11
    EACCES = -12
    EINUSE = -13
    EOPEN = -14
    EMFILE = -15
    EBUSY = -16
    EFORK = -17
    ECONFLICT = -18
    ENOTSUP = -19
    ELAYOUT = -20
    ESIBLINGS = -21
    EUNCERTAIN = -22
    EUNAVAILABLE = -23
    ECANCELED = -24
    EDEADLK = -25
    EREADONLY = -26
    ERANGE = -27
    EKEY = -28


ENOTFOUND = -1
ESIBLINGS = -21


class Error(Exception):
    """A call has failed. The message is kv_error_detail(), and `code` is the KV_E… code."""

    result: "Result | None" = None  # of a request with a conflict, siblings or an uncertain end
    report: Any = None  # of a compaction, verification, repair, dump or load: how far it got

    def __init__(self, message: str, code: int = 0) -> None:
        super().__init__(message)
        self.code = code


class AccessError(Error):
    """The operating system, or the role of this client, denies the call."""


class BusyError(Error):
    """Too many requests are in progress, or an object is in use. Nothing was written."""


class ConflictError(Error):
    """A condition, context, policy or read of a transaction does not hold. Nothing was written."""


class CorruptError(Error):
    """Stored data, or a dump, is damaged. None of it was returned."""


class ForkError(Error):
    """The store was opened by the parent of this process."""


class FullError(Error):
    """The disk, or the memory of an in-memory store, is full. Deletes still work."""


class InUseError(Error):
    """The directory is open already, or the address is taken."""


class InvalidError(Error):
    """The library refuses an argument or an option. The message names it."""


class NotFoundError(Error):
    """A path, store, keyspace or member does not exist. A missing key is no error."""


class NotSupportedError(Error):
    """This kind of store or keyspace does not have the call."""


class RangeError(Error):
    """The value of a counter is no number, or the sum does not fit. Nothing was written."""


class ReadOnlyError(Error):
    """The store was opened with read_only or frozen. Nothing was written."""


class SiblingsError(Error):
    """Concurrent writes have left several values. read() returns all of them."""


class StoreKeyError(Error):
    """The store's key is wrong or missing, or the store is not encrypted. Nothing was changed."""


class TooBigError(Error):
    """A key, value, batch, transaction or watch exceeds its limit."""


class UncertainError(Error):
    """The write may or may not take effect."""


class UnavailableError(Error):
    """Too few replicas have answered. Nothing was written."""


# The class for each code. That of OK is for all others.
CLASSES: dict[int, type[Error]] = {
    Code.OK: Error,
    Code.EACCES: AccessError,
    Code.EBUSY: BusyError,
    Code.ECONFLICT: ConflictError,
    Code.ECORRUPT: CorruptError,
    Code.EFORK: ForkError,
    Code.EINUSE: InUseError,
    Code.EINVAL: InvalidError,
    Code.EKEY: StoreKeyError,
    Code.ENOENT: NotFoundError,
    Code.ENOSPC: FullError,
    Code.ENOTSUP: NotSupportedError,
    Code.EOPEN: InUseError,
    Code.ERANGE: RangeError,
    Code.EREADONLY: ReadOnlyError,
    Code.ESIBLINGS: SiblingsError,
    Code.ETOOBIG: TooBigError,
    Code.EUNAVAILABLE: UnavailableError,
    Code.EUNCERTAIN: UncertainError,
}
