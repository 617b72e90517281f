"""Prints the results of the wide benchmark as Markdown, whose columns are aligned for a terminal.

A ratio is a peer's CPU time divided by libkv's, so libkv is faster above 1.
"""

from collections.abc import Iterable
from statistics import geometric_mean
from typing import NamedTuple

NAMES = {"libkv": "libkv", "lmdb": "LMDB", "leveldb": "LevelDB", "rocksdb": "RocksDB",
         "sqlite": "SQLite", "redis": "Redis"}


class Row(NamedTuple):
    interface: str
    group: str
    work: str
    times: dict[str, float]  # CPU microseconds of one operation, by system

    def ratio(self, peers: Iterable[str] = NAMES) -> float:
        """Returns the ratio against the best of these peers, or 0 if none has run this row."""
        theirs = [self.times[x] for x in peers if x != "libkv" and x in self.times]
        return min(theirs, default=0) / self.times["libkv"]


def figure(x: float) -> str:
    return "" if x == 0 else f"{x:,.{0 if x >= 100 else 1 if x >= 10 else 2 if x >= 0.1 else 3}f}"


def print_table(lines: list[list[str]], texts: int) -> None:
    """The first line is the head. The first `texts` columns are text, the others figures."""
    widths = [max(map(len, column)) for column in zip(*lines)]
    rule = ["-" * (n - 1) + ("-" if i < texts else ":") for i, n in enumerate(widths)]
    for line in lines[0], rule, *lines[1:]:
        cells = (x.ljust(n) if i < texts else x.rjust(n)
                 for i, (x, n) in enumerate(zip(line, widths)))
        print(f"| {' | '.join(cells)} |")


def print_results(rows: list[Row]) -> None:
    """Prints the rows, the worst first, and then their geometric means."""
    systems = [x for x in NAMES if any(x in row.times for row in rows)]
    not_lmdb = [x for x in NAMES if x != "lmdb"]
    print_table([["group", "work, CPU µs", *map(NAMES.__getitem__, systems), "ratio", "no LMDB"],
                 *([f"{row.interface}/{row.group}", row.work,
                    *(figure(row.times.get(x, 0)) for x in systems),
                    figure(row.ratio()), figure(row.ratio(not_lmdb))]
                   for row in sorted(rows, key=Row.ratio))], 2)

    means = {f"against {NAMES[x]}": [row.ratio([x]) for row in rows] for x in systems}
    means["against the best peer of each row"] = [row.ratio() for row in rows]
    means["against the best peer other than LMDB"] = [row.ratio(not_lmdb) for row in rows]
    for row in rows:
        means.setdefault(f"{row.interface}, against the best peer", []).append(row.ratio())
    lines = [[name, str(len(ratios)), figure(geometric_mean(ratios)), figure(min(ratios))]
             for name, every in means.items() if (ratios := [x for x in every if x > 0])]
    if lines:
        print()
        print_table([["peer's CPU time, divided by libkv's", "rows", "geometric mean", "worst row"],
                     *lines], 1)
