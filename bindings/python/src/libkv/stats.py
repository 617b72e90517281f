"""The statistics of a store. kv_stats(3) says what each figure means."""

import enum
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from . import _core
from ._records import dataclass


class Latency:
    """A histogram of times, as kv_latency. Its figures are in seconds, and 0 without a count."""

    def __init__(self, struct: bytes) -> None:
        self._struct = struct
        count, sum_ns, max_ns, *buckets = memoryview(struct).cast("Q")
        self.count: int = count
        self.sum: float = sum_ns / 1e9
        self.mean: float = self.sum / count if count else 0.0
        self.max: float = max_ns / 1e9
        self.buckets: tuple[int, ...] = tuple(buckets)

    def __repr__(self) -> str:
        return f"Latency(count={self.count}, mean={self.mean:g}, max={self.max:g})"

    def percentile(self, percent: float) -> float:
        """Returns a percentile: 50 is the median, and 100 the maximum."""
        return _core.percentile(self._struct, percent) / 1e9


class FigureKind(enum.IntEnum):
    """How a figure changes."""

    COUNTER = 1  # starts at 0 when the store is opened, and grows
    GAUGE = 2
    HISTOGRAM = 3


@dataclass(frozen=True)
class Figure:
    """One figure with its description, as kv_stat."""

    name: str
    level: int | None  # of table_files and table_bytes
    kind: FigureKind
    unit: str  # of a number: "bytes", "ns", "ms", "id" or ""
    help: str
    value: int | Latency


class Statistics(Mapping[str, Any]):
    """The fields of kv_statistics, as items and as attributes: stats["puts"] or stats.puts.

    A value is a number, a Latency, or a tuple with a number for each level. `figures` has them with
    their descriptions, for an exporter of metrics.
    """

    def __init__(self, figures: Iterable[tuple[str, int, int, str, str, int | bytes]]) -> None:
        self.figures = tuple(
            Figure(
                name,
                None if level < 0 else level,
                FigureKind(kind),
                unit,
                text,
                Latency(value) if isinstance(value, bytes) else value,
            )
            for name, level, kind, unit, text, value in figures
        )
        self._values: dict[str, Any] = {}
        for figure in self.figures:
            if figure.level is None:
                self._values[figure.name] = figure.value
            else:
                self._values[figure.name] = (*self._values.get(figure.name, ()), figure.value)

    def __getitem__(self, name: str) -> Any:
        return self._values[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or name not in self._values:
            raise AttributeError(f"the statistics have no figure {name!r}")
        return self._values[name]

    def __repr__(self) -> str:
        return f"Statistics({self._values})"
