"""The wide benchmark: the CPU time of each feature of libkv, through each interface, beside peers.

A group is some rows that share a store. Each system runs each group in a new process, a worker:

    WORKER INTERFACE SYSTEM GROUP DIRECTORY RECORDS SCALE

RECORDS is a file of JSON Lines, from which all workers cut their values. A worker checks every
answer. It divides its work into laps, and after each one prints the name of the row, a tab and the
number of operations. A lap without a name is no row. The worker then waits for a line, while this
program waits for its background work and reads the CPU time of the worker and its children.
At the end of its input a worker does not wait, so it can run alone under a profiler. The option
--records keeps the file for that:

    kv_wide c libkv small EMPTY_DIRECTORY RECORDS 1 </dev/null
"""

import argparse
import json
import random
import re
import signal
import sys
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import commands
import laps
from laps import Cost
from table import NAMES, Row, print_results

HERE = Path(__file__).resolve().parent
RECORDS_BYTES = 4_100_000
STORES = "libkv lmdb leveldb rocksdb sqlite"
BINDINGS = "libkv lmdb leveldb sqlite"
# The systems and the groups of each interface.
INTERFACES = {
    "c": (STORES, "small large batches 4KB 1MB memory synced counters transactions ranges queue "
          "tiny loaded"),
    "cpp": (STORES, "basic"),
    "cluster": ("libkv redis", "one three three-synced serializable serializable-synced"),
    "python": (BINDINGS, "small 4KB 1MB start"),
    "asyncio": (BINDINGS, "small"),
    "node": (BINDINGS, "small 4KB 1MB start"),
    "kvctl": ("libkv sqlite", "commands"),
}
PYTHON_WORKER = [sys.executable, "-B", str(HERE / "worker.py")]
# The other interfaces have kv_wide.
WORKERS = {"python": PYTHON_WORKER, "asyncio": PYTHON_WORKER,
           "node": ["node", str(HERE.parents[1] / "bindings/node/bench.js")]}


def write_records(path: Path) -> None:
    draw = random.Random(1)
    names = ["".join(draw.choice("bdghklmnprstv") + draw.choice("aeiou") for _ in range(3))
             for _ in range(2000)]
    with path.open("w", encoding="ascii") as out:
        while out.tell() < RECORDS_BYTES:
            print(json.dumps({
                "id": draw.randrange(10**8), "user": draw.choice(names),
                "city": draw.choice(names[:50]), "state": draw.choice(("new", "paid", "sent")),
                "total": draw.randrange(10**5) / 100, "token": draw.randbytes(8).hex(),
            }, separators=(",", ":")), file=out)


def run(interface: str, system: str, group: str, records: Path,
        options: argparse.Namespace) -> dict[str, Cost]:
    with TemporaryDirectory(dir=records.parent) as folder:
        if interface == "kvctl":
            return commands.kvctl_rows(system, Path(folder), records, options.scale)
        if group == "start":
            return commands.start_rows(interface, system, Path(folder), options.scale)
        worker = WORKERS.get(interface, [options.program])
        return laps.run([*worker, interface, system, group, folder, str(records),
                         str(options.scale)])


def measure(interface: str, group: str, records: Path,
            options: argparse.Namespace) -> dict[str, dict[str, Cost]]:
    """Returns the median cost of each row of a group, by system."""
    systems = [x for x in INTERFACES[interface][0].split() if x in options.systems.split(",")]
    costs: dict[str, dict[str, list[Cost]]] = {}
    for number in range(options.rounds):
        for system in reversed(systems) if number % 2 else systems:
            for work, cost in run(interface, system, group, records, options).items():
                costs.setdefault(work, {}).setdefault(system, []).append(cost)
    left_out = [x for x in systems if not any(x in row for row in costs.values())]
    if "libkv" in left_out:
        sys.exit(f"wide: {interface}/{group} cannot load libkv, which make bench-wide builds")
    print(f"{interface}/{group}", *(f"(without {x})" for x in left_out), file=sys.stderr)
    return {work: {system: Cost(median(x.cpu for x in rounds), median(x.elapsed for x in rounds))
                   for system, rounds in row.items()}
            for work, row in costs.items()}


def main() -> None:
    groups = [f"{name}/{x}" for name, (_, some) in INTERFACES.items() for x in some.split()]
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0],
                                     epilog=f"Groups: {' '.join(groups)}")
    parser.add_argument("program", help="the path of kv_wide")
    parser.add_argument("--only", default="", metavar="REGEX",
                        help="the groups whose name begins with a match, such as 'c/|node/small'")
    parser.add_argument("--systems", default=",".join(NAMES), help="default: %(default)s")
    parser.add_argument("--scale", type=float, default=1, help="factor of keys and operations")
    parser.add_argument("--rounds", type=int, default=1, help="print the median of so many runs")
    parser.add_argument("--records", type=Path, metavar="FILE", help="keep a copy of the records")
    parser.add_argument("--tsv", action="store_true",
                        help="for pairs.py: print libkv's times, only for c, cpp and cluster")
    options = parser.parse_args()
    if options.tsv:  # the others would not use the library of the given program
        groups = [x for x in groups if x.startswith(("c/", "cpp/", "cluster/"))]
    chosen = [x.split("/") for x in groups if re.match(options.only, x)]
    if not chosen:
        parser.error(f"--only matches none of these groups: {' '.join(groups)}")
    if not {"libkv"} <= set(options.systems.split(",")) <= set(NAMES):
        parser.error(f"--systems must have libkv, and may have any of {', '.join(NAMES)}")
    if not (options.scale > 0 and options.rounds > 0):
        parser.error("--scale and --rounds must be positive")

    signal.signal(signal.SIGTERM, signal.default_int_handler)  # which removes the stores
    with TemporaryDirectory(prefix="kv_wide-") as folder:
        records = Path(folder, "records.jsonl")
        write_records(records)
        if options.records:
            options.records.write_bytes(records.read_bytes())
        results = [(interface, group, work, costs) for interface, group in chosen
                   for work, costs in measure(interface, group, records, options).items()]
    if options.tsv:
        print("work\tops_per_s\tcpu_us_per_op")
        for interface, group, work, costs in results:
            cpu, elapsed = costs["libkv"]
            print(f"{interface}/{group}: {work}\t{1e6 / elapsed}\t{cpu}")
    else:
        print_results([Row(interface, group, work, {x: cost.cpu for x, cost in costs.items()})
                       for interface, group, work, costs in results])


if __name__ == "__main__":
    main()
