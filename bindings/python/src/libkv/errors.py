"""The exceptions for the error codes of kv.h."""

from ._abi import lib

ENOTFOUND = -1
ESIBLINGS = -21


class Error(Exception):
    """A call has failed. The message is kv_error_detail(), and `code` is the KV_E… code."""

    def __init__(self, message: str, code: int = 0) -> None:
        super().__init__(message)
        self.code = code


class BusyError(Error):
    """Too many requests are in progress. Nothing was written."""


class ConflictError(Error):
    """The condition or context of a write, or a policy, does not match. Nothing was written."""


class SiblingsError(Error):
    """Concurrent writes have left several values. read() returns all of them."""


class UncertainError(Error):
    """The write may or may not take effect."""


class UnavailableError(Error):
    """Too few replicas have answered. Nothing was written."""


_CLASSES = {
    -16: BusyError,
    -18: ConflictError,
    ESIBLINGS: SiblingsError,
    -22: UncertainError,
    -23: UnavailableError,
}


def error_of(code: int) -> Error:
    """Returns the exception for the call that has just failed on this thread."""
    detail: bytes = lib.kv_error_detail() or lib.kv_strerror(code)
    return _CLASSES.get(code, Error)(detail.decode(errors="replace"), code)


def check(code: int) -> None:
    """Raises the exception for a code that is not KV_OK."""
    if code != 0:
        raise error_of(code)
