"""The rows of the wide benchmark that time whole processes: kvctl, and the start of a program.

All of them use default options, so their writes are synced.
"""

import csv
import json
import random
import resource
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from laps import Cost

# For each interface and system: the module, and programs that put a key and that print its value.
PROGRAMS = {
    "python": {
        "libkv": ("libkv", "db = libkv.Store('db')", "db.put(b'k', b'paid')", "db.get(b'k')"),
        "leveldb": ("plyvel", "db = plyvel.DB('db', create_if_missing=True)",
                    "db.put(b'k', b'paid')", "db.get(b'k')"),
        "lmdb": ("lmdb", "db = lmdb.open('db')",
                 "t = db.begin(write=True); t.put(b'k', b'paid'); t.commit()",
                 "db.begin().get(b'k')"),
        "sqlite": ("sqlite3", "db = sqlite3.connect('db')",
                   "db.execute(\"CREATE TABLE t AS SELECT 'k' k, 'paid' v\")",
                   "db.execute(\"SELECT v FROM t WHERE k = 'k'\").fetchone()"),
    },
    "node": {
        "libkv": ("libkv", "new m.KvLevel('db')", "db.put('k', 'paid')", "db.get('k')"),
        "leveldb": ("classic-level", "new m.ClassicLevel('db')", "db.put('k', 'paid')",
                    "db.get('k')"),
        "lmdb": ("lmdb", "m.open('db')", "db.put('k', 'paid')", "db.get('k')"),
        "sqlite": ("node:sqlite", "new m.DatabaseSync('db')",
                   "db.exec(`CREATE TABLE t AS SELECT 'k' k, 'paid' v`)",
                   "db.prepare(`SELECT v FROM t WHERE k = 'k'`).get()"),
    },
}


class Step(NamedTuple):
    """A row of kvctl. Each user's name has the text `user-`, which the output has `users` times."""

    row: str
    kvctl: str
    sqlite: list[str]
    users: int = 0
    records: int = 1  # the time is divided by this
    runs: int = 1
    stdin: str = "/dev/null"


def timed(command: list[str], folder: Path, runs: int = 1, text: bytes = b"user-", count: int = 0,
          stdin: str = "/dev/null") -> Cost:
    """Returns the cost of one run, and checks that it prints a text so many times."""
    before, elapsed = resource.getrusage(resource.RUSAGE_CHILDREN), 0.0
    for _ in range(runs):
        with (folder / stdin).open("rb") as source, (folder / "out").open("wb") as out:
            began = time.monotonic()
            done = subprocess.run(command, cwd=folder, stdin=source, stdout=out,
                                  stderr=subprocess.PIPE, text=True, check=False)
            elapsed += time.monotonic() - began
        if done.returncode != 0 or (folder / "out").read_bytes().count(text) != count:
            sys.exit(f"wide: {' '.join(command)} has failed, or its output is wrong: {done.stderr}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return Cost(1e6 * cpu / runs, 1e6 * elapsed / runs)


def start_rows(interface: str, system: str, folder: Path, scale: float) -> dict[str, Cost]:
    module, opening, put, get = PROGRAMS[interface][system]
    if interface == "python":
        run, load = [sys.executable, "-c"], f"import {module}"
        put, get = (f"{load}; {opening}; {x}; db.close()" for x in (put, f"print({get})"))
    else:
        run, load = ["node", "-e"], f"const m = require('{module}')"
        put, get = (f"{load}, db = {opening}; (async () => {{ {x}; await db.close(); }})()"
                    for x in (f"await {put}", f"console.log(await {get})"))
    if subprocess.run([*run, load], capture_output=True, check=False).returncode != 0:
        return {}
    timed([*run, put], folder)
    runs = max(1, int(8 * scale))
    return {"start, open, get, close": timed([*run, get], folder, runs, b"paid", 1)}


def write_inputs(folder: Path, records: Path, count: int) -> None:
    some = [json.loads(line) for line in records.read_text("ascii").splitlines()]
    rows = [some[n % len(some)] | {"id": f"{n:08}", "user": f"user-{some[n % len(some)]['user']}"}
            for n in range(count)]
    with (folder / "sorted.csv").open("w", encoding="ascii", newline="") as out:
        csv.writer(out).writerows([("id", "value"), *((x["id"], x["user"]) for x in rows)])
    random.Random(1).shuffle(rows)
    with (folder / "in.csv").open("w", encoding="ascii", newline="") as out:
        csv.writer(out).writerows([rows[0].keys(), *(x.values() for x in rows)])
    for name, lines in (("in.jsonl", map(json.dumps, rows)),
                        ("libkv.gets", (f"get {x['id']}" for x in rows)),
                        ("sqlite.gets", (f"SELECT value FROM t WHERE id = '{x['id']}';"
                                         for x in rows))):
        (folder / name).write_text("".join(f"{x}\n" for x in lines), "ascii")


def kvctl_steps(system: str, count: int) -> list[Step]:
    table, every = "CREATE TABLE t(id TEXT PRIMARY KEY, value)", "SELECT * FROM t ORDER BY id"
    get = "SELECT value FROM t WHERE id = '00000001'"
    return [
        Step("import of 2 sorted columns, each", "import -d a sorted.csv",
             ["a", table, ".import --csv --skip 1 sorted.csv t"], 0, count),
        Step("export of 2 columns, each", "export -d a -f csv -",
             ["-csv", "a", every], count, count),
        Step("import of 6 columns, each", "import -d b in.csv",
             ["b", table.replace("value", "user, city, state, total, token"),
              ".import --csv --skip 1 in.csv t"], 0, count),
        Step("export of 6 columns, each", "export -d b -f csv -",
             ["-csv", "b", every], count, count),
        Step("import of JSON Lines, each", "import -d c in.jsonl",
             ["c", table, "CREATE TEMP TABLE lines(line)", ".mode tabs", ".import in.jsonl lines",
              "INSERT INTO t SELECT json_extract(line, '$.id'), line FROM lines"], 0, count),
        Step("get after an import", "get -d c 00000001", ["c", get], 1, runs=10),
        Step("scan, each", "scan -d c", ["-tabs", "c", every], count, count),
        Step("scan as JSON, each", "scan -d c --json", ["-json", "c", every], count, count),
        Step("get in a shell", "shell -d c", ["c"], count, count, stdin=f"{system}.gets"),
        Step("dump, each", "dump -d c c.dump", ["c", ".once c.dump", ".dump"], 0, count),
        Step("load, each", "load -d d c.dump", ["d", ".read c.dump"], 0, count),
        Step("", "scan -d d", ["d", every], count),
        Step("", "put -d e 00000001 user-a", ["e", table]),
        Step("put in a small store", "put -d e 00000001 user-b",
             ["e", "REPLACE INTO t VALUES ('00000001', 'user-b')"], runs=20),
        Step("get in a small store", "get -d e 00000001", ["e", get], 1, runs=20),
    ]


def kvctl_rows(system: str, folder: Path, records: Path, scale: float) -> dict[str, Cost]:
    if not shutil.which("kvctl" if system == "libkv" else "sqlite3"):
        return {}
    count = max(2, int(100_000 * scale))
    write_inputs(folder, records, count)
    rows = {}
    for step in kvctl_steps(system, count):
        command = (["kvctl", *step.kvctl.split()] if system == "libkv" else
                   ["sqlite3", "-bail", *step.sqlite])
        cost = timed(command, folder, step.runs, count=step.users, stdin=step.stdin)
        if step.row:
            rows[step.row] = Cost(*(x / step.records for x in cost))
    return rows
