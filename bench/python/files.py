"""Compares kvctl import and export with the sqlite3 shell, for `make bench-import`.

    files.py KVCTL ROWS PAIRS

Both programs import the same file into a new store, or into a table with a primary key, and export
it in the order of the keys. They run PAIRS times, and take turns at being first. Each row shows
the medians of the processor times, and the median and the range of kvctl's time divided by that of
sqlite3. A file has ROWS records.
"""

import csv
import json
import random
import resource
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from pairs import compare

COLUMNS = "id", "name", "email", "city", "note"
CITIES = "Paris", "Zürich", "Portland, Oregon", "Oslo", "Nairobi"
# The name, the file, the number of its columns, and whether its keys are in order.
CASES = (("2 columns, sorted", "in.csv", 2, True), ("2 columns, shuffled", "in.csv", 2, False),
         ("5 columns, sorted", "in.csv", 5, True), ("5 columns, shuffled", "in.csv", 5, False),
         ("JSON Lines, shuffled", "in.jsonl", 5, False))


def write_input(path: Path, count: int, columns: int, in_order: bool) -> None:
    numbers = range(count) if in_order else random.Random(1).sample(range(count), count)
    rows = ((f"user{n:08}", f"Customer number {n * 7919}", f"person{n}@example.org",
             CITIES[n % len(CITIES)], f"has ordered {n % 97} items")[:columns] for n in numbers)
    with path.open("w", encoding="utf-8", newline="") as out:
        if path.suffix == ".csv":
            csv.writer(out).writerows([COLUMNS[:columns], *rows])
        else:
            out.writelines(json.dumps(dict(zip(COLUMNS, row))) + "\n" for row in rows)


def sqlite_commands(path: Path, columns: int) -> list[list[str]]:
    """Returns the import and the export."""
    if path.suffix == ".csv":
        load = [f"CREATE TABLE t(id TEXT PRIMARY KEY, {', '.join(COLUMNS[1:columns])})",
                f".import --csv --skip 1 {path.name} t"]
    else:
        load = ["CREATE TABLE t(id TEXT PRIMARY KEY, value)", "CREATE TEMP TABLE lines(line)",
                ".mode tabs", f".import {path.name} lines",
                "INSERT INTO t SELECT json_extract(line, '$.id'), line FROM lines"]
    save = [".mode csv" if path.suffix == ".csv" else ".mode json", ".headers on", ".once out",
            "SELECT * FROM t ORDER BY id"]
    return [["sqlite3", "-bail", "db", *steps] for steps in (load, save)]


def processor_ms(command: list[str], folder: str) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode != 0:
        sys.exit(f"files: {' '.join(command)} has failed: {done.stderr}")
    return 1000 * (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)


def round_trip(commands: list[list[str]], path: Path, count: int) -> list[float]:
    """Returns the time of each command, and checks that all records have come back."""
    with TemporaryDirectory() as folder:
        Path(folder, path.name).symlink_to(path)
        times = [processor_ms(command, folder) for command in commands]
        if Path(folder, "out").read_bytes().count(b"Customer") != count:
            sys.exit(f"files: the export of {commands[0][0]} does not have {count} records")
    return times


def main() -> None:
    if len(sys.argv) != 4 or not all(x.isdigit() and int(x) > 0 for x in sys.argv[2:]):
        sys.exit(__doc__)
    if not shutil.which("sqlite3"):
        sys.exit("files: no sqlite3: make deps-bench installs it")
    kvctl = str(Path(sys.argv[1]).resolve())
    count, pairs = map(int, sys.argv[2:])
    print(f"{f'CPU ms for {count:,} rows':34}{'kvctl':>10}{'sqlite3':>10}{'ratio':>7}")
    for name, file, columns, in_order in CASES:
        runs: tuple[list[list[float]], list[list[float]]] = [], []
        with TemporaryDirectory() as folder:
            path = Path(folder, file)
            write_input(path, count, columns, in_order)
            sides = ([[kvctl, "import", "-d", "db", file],
                      [kvctl, "export", "-d", "db", "-f", path.suffix[1:], "out"]],
                     sqlite_commands(path, columns))
            for pair in range(pairs):
                for side in pair % 2, 1 - pair % 2:
                    runs[side].append(round_trip(sides[side], path, count))
        for i, step in enumerate(("import", "export")):
            print(f"{f'{step}, {name}':34}" + compare([(a[i], b[i]) for a, b in zip(*runs)]))


if __name__ == "__main__":
    main()
