"""The worker of the wide benchmark for Python and asyncio. wide.py explains its command line."""

import asyncio
import gc
import random
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TypeVar

from laps import MISSING
from stores import BLOCKING, Calls, Entry, open_async

VALUE_STARTS = 3_000_017  # a prime; the file of records has room for a value of 1 MB behind each
TASKS = 64
# The number of keys, the length of their values, and how often each is read.
GROUPS = {"small": (40_000, 100, 3), "4KB": (4000, 4000, 10), "1MB": (24, 1_000_000, 10)}

T = TypeVar("T")


def lap(row: str, count: int) -> None:
    print(row, count, sep="\t", flush=True)
    sys.stdin.readline()


def require(is_right: bool) -> None:
    if not is_right:
        raise ValueError("a store has returned other entries than it was given")


def new_entries(text: bytes, count: int, length: int) -> list[Entry]:
    """Returns them in key order."""
    starts = (n * (length + 1) % VALUE_STARTS for n in range(count))
    return [(b"%016x" % (2 * n), text[at:at + length]) for n, at in enumerate(starts)]


def shuffled(entries: list[Entry]) -> list[Entry]:
    return random.Random(1).sample(entries, len(entries))


def groups_of_100(entries: list[Entry]) -> list[list[Entry]]:
    return [entries[i:i + 100] for i in range(0, len(entries), 100)]


def scan_starts(entries: list[Entry], count: int) -> list[int]:
    return random.Random(2).choices(range(len(entries)), k=count)


def blocking_rows(db: Calls, ordered: list[Entry], reads: int, is_small: bool) -> None:
    put, get, entries = db.put, db.get, shuffled(ordered)
    keys, values = [key for key, _ in entries], [value for _, value in entries]
    contains = db.contains or (lambda key: get(key) is not None)
    lap("", 0)
    for key, value in zip(keys, reversed(values)):
        put(key, value)
    lap("put", len(keys))
    for key, value in entries:
        put(key, value)
    lap("overwrite", len(keys))
    for row, count in ("", 1), ("get", reads):
        for _ in range(count):
            require(all(get(key) == value for key, value in entries))
        lap(row, count * len(keys))
    require(all(map(contains, keys * reads)))
    lap("test for a key", reads * len(keys))
    if is_small:
        small_rows(db, ordered, entries)


def small_rows(db: Calls, ordered: list[Entry], entries: list[Entry]) -> None:
    groups, starts = groups_of_100(entries), scan_starts(entries, len(entries) // 4 + 1)
    columns = [([key for key, _ in group], [value for _, value in group]) for group in groups]
    missing = [key[:-1] + b"x" for key, _ in entries] * 3
    lap("", 0)
    require(not any(map(db.get, missing)))
    lap("get of a missing key", len(missing))
    require(all(db.get_all(keys) == values for keys, values in columns * 3))
    lap("get of 100 keys, each", 3 * len(entries))
    require(all(list(db.scan(ordered[i][0], 10)) == ordered[i:i + 10] for i in starts))
    lap("scan of 10", len(starts))
    for _ in range(5):
        require(list(db.scan(b"0", len(ordered) + 1)) == ordered)
    lap("full scan, each", 5 * len(ordered))
    for key, _ in entries:
        db.delete(key)
    lap("delete", len(entries))
    require(not list(db.scan(b"0", 1)))
    lap("", 0)
    for group in groups:
        db.batch(group)
    lap("batch of 100, each", len(entries))
    require(list(db.scan(b"0", len(ordered) + 1)) == ordered)


async def each(row: str, items: list[T], tasks: int, call: Callable[[T], Awaitable[object]],
               operations: int = 0) -> None:
    async def work() -> None:
        for item in left:
            await call(item)

    left = iter(items)
    await asyncio.gather(*(work() for _ in range(tasks)))
    lap(row, operations or len(items))


async def asyncio_rows(system: str, path: str, ordered: list[Entry]) -> None:
    async def get(entry: Entry) -> None:
        require(await db.get(entry[0]) == entry[1])

    async def scan(i: int, count: int = 10) -> None:
        require(await db.scan(ordered[i][0], count) == ordered[i:i + count])

    entries = shuffled(ordered)
    few, starts = entries[:len(entries) // 8 + 1], scan_starts(entries, len(entries) // 20 + 1)
    async with open_async(system, path) as db:
        lap("", 0)
        await each("batch of 100, each", groups_of_100(entries), 1, db.batch, len(entries))
        await each("put", few, 1, lambda entry: db.put(*entry))
        await each(f"put, {TASKS} tasks", few, TASKS, lambda entry: db.put(*entry))
        await each("", few, TASKS, get)
        await each("get", few, 1, get)
        await each(f"get, {TASKS} tasks", few, TASKS, get)
        await each("scan of 10", starts, 1, scan)
        await each("full scan, each", [0] * 3, 1, lambda i: scan(i, len(ordered)), 3 * len(ordered))


def main() -> None:
    interface, system, group, folder, records, scale = sys.argv[1:]
    count, length, reads = GROUPS[group]
    ordered = new_entries(Path(records).read_bytes(), max(2, int(count * float(scale))), length)
    gc.freeze()  # a collection would walk the entries at the cost of whichever row is running
    try:
        if interface == "asyncio":
            asyncio.run(asyncio_rows(system, f"{folder}/store", ordered))
        else:
            with BLOCKING[system](f"{folder}/store", group != "small") as db:
                blocking_rows(db, ordered, reads, group == "small")
    except ModuleNotFoundError:
        sys.exit(MISSING)


if __name__ == "__main__":
    main()
