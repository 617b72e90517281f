"""Compares two builds of kv_bench, for `make bench-release`.

    pairs.py PAIRS NEW OLD [options of kv_bench]
    pairs.py PAIRS NEW OLD --wide [options of wide.py]      for two builds of kv_wide

Both programs run PAIRS times, and take turns at being first. Each row shows the median of the
pairs' ratios, NEW divided by OLD, and their range. So a ratio below 1 means that NEW is faster.
"""

import subprocess
import sys
from pathlib import Path
from statistics import median

WIDE = [sys.executable, "-B", str(Path(__file__).parent / "../wide/wide.py")]

# For each row, the elapsed time and the processor time: µs for an operation, or s for a GB.
Times = dict[str, tuple[float, float]]


def parse(output: str) -> Times:
    """Reads the first table that kv_bench --tsv prints."""
    head, *lines = (x.split("\t") for x in output.splitlines() if "\t" in x)
    times = {}
    for row in (dict(zip(head, x)) for x in lines if len(x) == len(head)):
        if "cpu_s_per_gb" in row:
            name = "{work}, {data_mb} MB".format_map(row)
            times[name] = float(row["s_per_gb"]), float(row["cpu_s_per_gb"])
        elif float(row["ops_per_s"]) > 0:
            name = ("{work}" if "work" in row else
                    "{engine}: {group} {row}:{threads}" if "group" in row else
                    "{system}: {figure} {durability}, {value_bytes} B, {in_flight} in flight")
            times[name.format_map(row)] = 1e6 / float(row["ops_per_s"]), float(row["cpu_us_per_op"])
    return times


def run(command: list[str]) -> Times:
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"pairs: {' '.join(command)} has failed with status {done.returncode}")
    return parse(done.stdout)


def compare(pairs: list[tuple[float, float]]) -> str:
    ratios = [new / old for new, old in pairs if old > 0]
    if not ratios:
        return f"{'-':>42}"
    new, old = (median(side) for side in zip(*pairs))
    return f"{new:10.2f}{old:10.2f}{median(ratios):7.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def main() -> None:
    if len(sys.argv) < 4 or not sys.argv[1].isdigit() or int(sys.argv[1]) == 0:
        sys.exit(__doc__)
    count, programs, options = int(sys.argv[1]), sys.argv[2:4], sys.argv[4:]
    if any(x.startswith(("--growth", "--join")) for x in options):
        sys.exit("pairs: only the rows of one store, --cluster and --moving can be compared")
    moving = "--moving" in options
    launcher = WIDE if "--wide" in options else []
    options = [x for x in options if x != "--wide"]
    options = ["--tsv", *([] if moving else ["--systems=libkv"]), *options]
    runs: tuple[list[Times], list[Times]] = [], []
    for pair in range(count):
        print(f"pair {pair + 1} of {count}", file=sys.stderr)
        for side in pair % 2, 1 - pair % 2:
            runs[side].append(run([*launcher, programs[side], *options]))
    columns = f"{'new':>10}{'old':>10}{'ratio':>7}"
    print(f"{'':56}{'elapsed time':>27}{'CPU time':>42}")
    print(f"{'s for each GB' if moving else 'µs for each operation':56}{columns}{columns:>42}")
    for name in runs[0][0]:
        both = [(new[name], old[name]) for new, old in zip(*runs) if name in new and name in old]
        print(f"{name:56}" + "".join(compare([(a[i], b[i]) for a, b in both]) for i in (0, 1)))


if __name__ == "__main__":
    main()
