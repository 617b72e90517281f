"""The answers to requests."""

from dataclasses import dataclass

from . import _abi
from .errors import ENOTFOUND, ESIBLINGS, SiblingsError, check


@dataclass(frozen=True)
class Result:
    """What a request has read or written."""

    values: tuple[bytes, ...]  # of a read: none, one, or the siblings of concurrent writes
    context: bytes  # the version of the key; a later write can name it

    @property
    def value(self) -> bytes | None:
        """The only value, or None. Raises SiblingsError if there are several."""
        if len(self.values) > 1:
            raise SiblingsError(f"the key has {len(self.values)} siblings", ESIBLINGS)
        return self.values[0] if self.values else None


@dataclass(frozen=True)
class CompactReport:
    """The progress of a compaction, in bytes of tables."""

    bytes_read: int  # of the tables that were replaced
    bytes_written: int  # of those that took their place; the difference was freed
    bytes_left: int  # of the tables that are still to be rewritten


def report_of(report: _abi.CompactReport) -> CompactReport:
    """Copies a report."""
    return CompactReport(report.bytes_read, report.bytes_written, report.bytes_left)


def result_of(call: int, code: int, result: _abi.Result) -> Result:
    """Copies the result of the call that has just ended on this thread, or raises its error."""
    if call != _abi.GET or code not in (ENOTFOUND, ESIBLINGS):
        check(code)
    values = tuple(result.values[i].bytes.copy() for i in range(result.count))
    return Result(values, result.context.copy())
