"""Compares the processor time of the Python binding with that of plyvel, the binding of LevelDB.

    make bench-python ARGS='--rounds=5 --compress'

Both engines get the same keys and values from the same loops, in one process. In each round each
engine runs all rows in new directories, and they take turns at being first. Only one store is open
at a time, so the time of the process, with all its threads, belongs to that store.

Writes survive a crash of the process, and are not synced. libkv has its default budget. LevelDB
gets 3/4 of it as block cache, write buffers of 1/8, and a Bloom filter, as in kv_bench.
Before it times reads, the benchmark checks every answer. That also fills the caches.
"""

import argparse
import gc
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple

import libkv
import plyvel  # type: ignore[import]

MEMORY = 64 << 20
IN_MEMTABLE = 20_000  # entries that stay in memtables, except for the first few of libkv
IN_FILES = 80_000  # entries that fill several memtables, and fit into the cache
SCANS = 3  # one scan is too short to be timed well

Entries = list[tuple[bytes, bytes]]


class Calls(NamedTuple):
    """The methods of an open store."""

    put: Callable[[bytes, bytes], object]
    get: Callable[[bytes], object]
    scan: Callable[[], Iterable[object]]
    compact: Callable[[], object]  # writes the memtables to files, and merges all files


Engine = Callable[[str, bool], AbstractContextManager[Calls]]


@contextmanager
def open_libkv(path: str, compress: bool) -> Iterator[Calls]:
    """Opens a store of libkv."""
    options = libkv.Options(
        memory=MEMORY,
        durability=libkv.Durability.OS,
        compression=0 if compress else libkv.COMPRESS_NONE,
    )
    with libkv.Store(path, options) as store:
        yield Calls(store.put, store.get, store.items, store.compact)


@contextmanager
def open_plyvel(path: str, compress: bool) -> Iterator[Calls]:
    """Opens a store of LevelDB."""
    db = plyvel.DB(
        path,
        create_if_missing=True,
        lru_cache_size=MEMORY * 3 // 4,
        write_buffer_size=MEMORY // 8,
        bloom_filter_bits=10,
        compression="snappy" if compress else None,
    )
    try:
        # Without bounds, plyvel passes two empty keys to LevelDB, and that merges nothing.
        yield Calls(db.put, db.get, db.iterator, lambda: db.compact_range(start=b"0", stop=b"g"))
    finally:
        db.close()


def new_entries(count: int) -> Entries:
    """Returns keys of 16 bytes in random order, with values of 100 that compress to a half."""
    draw = random.Random(count)
    return [(draw.randbytes(8).hex().encode(), draw.randbytes(50) * 2) for _ in range(count)]


def measure(calls: Calls, entries: Entries, in_files: bool) -> dict[str, float]:
    """Returns the processor time of each row for one entry, in microseconds."""
    put, get, scan, compact = calls
    keys = [key for key, _ in entries]
    random.Random(0).shuffle(keys)

    began = time.process_time()
    for key, value in entries:
        put(key, value)
    if in_files:
        compact()
    put_s = time.process_time() - began

    if list(scan()) != sorted(entries) or any(get(key) != value for key, value in entries):
        sys.exit("a store has returned other entries than it was given")

    began = time.process_time()
    for key in keys:
        get(key)
    get_s = time.process_time() - began

    began = time.process_time()
    for _ in range(SCANS):
        for _entry in scan():
            pass
    scan_s = (time.process_time() - began) / SCANS

    seconds = {"put": put_s, "get": get_s, "scan": scan_s}
    return {work: total * 1e6 / len(entries) for work, total in seconds.items()}


def compare(data: str, count: int, rounds: int, compress: bool) -> None:
    """Prints the rows of one amount of data."""
    entries = new_entries(count)
    times: dict[Engine, list[dict[str, float]]] = {open_libkv: [], open_plyvel: []}
    for number in range(rounds):
        for engine in reversed(times) if number % 2 else times:
            with tempfile.TemporaryDirectory() as path, engine(path, compress) as calls:
                times[engine].append(measure(calls, entries, count > IN_MEMTABLE))
    for work in "put", "get", "scan":
        ours, theirs = ([row[work] for row in rows] for rows in times.values())
        ratios = [a / b for a, b in zip(ours, theirs)]
        medians = " | ".join(f"{statistics.median(x):.2f}" for x in (ours, theirs, ratios))
        print(f"| {data} | {work} | {medians} | {min(ratios):.2f} to {max(ratios):.2f} |")


def main() -> None:
    """Prints a table in Markdown."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=5, help="default: 5")
    parser.add_argument("--compress", action="store_true", help="by zstd and snappy")
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    gc.disable()  # a collection would walk the entries at the cost of whichever row is running
    print(f"Python {sys.version.split()[0]}, plyvel {plyvel.__version__}\n")
    print("| data | work | libkv, µs | plyvel, µs | ratio | range of the ratio |")
    print("|---|---|--:|--:|--:|--:|")
    compare("memtable", IN_MEMTABLE, arguments.rounds, arguments.compress)
    compare("files", IN_FILES, arguments.rounds, arguments.compress)


if __name__ == "__main__":
    main()
