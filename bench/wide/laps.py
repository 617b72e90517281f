"""Runs a worker of the wide benchmark, and times its laps. wide.py explains both terms."""

import ctypes
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

MISSING = 77  # the exit status of a worker whose system is not installed
IDLE_LOOKS = 4  # processes are idle if so many looks in a row find all their threads asleep
LOOK_S = 0.004
BUSY_MAX_S = 120


class Cost(NamedTuple):
    """The microseconds of one operation."""

    cpu: float
    elapsed: float


def statuses(folder: str) -> dict[int, list[str]]:
    """Returns the state, the parent and further fields of each process or thread in a folder."""
    found = {}
    for entry in Path(folder).glob("[0-9]*"):
        with suppress(OSError):  # it may have ended
            found[int(entry.name)] = (entry / "stat").read_text().rpartition(")")[2].split()
    return found


def cpu_s(pid: int) -> float:
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        sys.exit(f"wide: process {pid} has ended in the middle of a group")
    return time.clock_gettime(clock.value)


def cpu_s_when_idle(worker: int) -> float:
    """Waits for the background work of a worker and its servers. Returns their CPU time so far."""
    pids = [worker, *(pid for pid, x in statuses("/proc").items() if x[1] == str(worker))]
    until, looks = time.monotonic() + BUSY_MAX_S, 0
    while looks < IDLE_LOOKS:
        if time.monotonic() > until:
            sys.exit("wide: the background work does not end")
        time.sleep(LOOK_S)
        busy = any(x[0] in "RD" for pid in pids for x in statuses(f"/proc/{pid}/task").values())
        looks = 0 if busy else looks + 1
    return sum(map(cpu_s, pids))


def run(command: list[str]) -> dict[str, Cost]:
    """Returns the rows of a worker. There are none if its system is not installed."""
    rows = {}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        assert worker.stdin and worker.stdout
        try:
            used, began = 0.0, time.monotonic()
            for line in worker.stdout:
                elapsed = time.monotonic() - began
                name, count = line.decode().split("\t")
                before, used = used, cpu_s_when_idle(worker.pid)
                if name and int(count) > 0:
                    rows[name] = Cost(*(1e6 * x / int(count) for x in (used - before, elapsed)))
                began = time.monotonic()
                worker.stdin.write(b"\n")
                worker.stdin.flush()
            worker.wait()
        finally:
            worker.kill()
    if worker.returncode not in (0, MISSING):
        sys.exit(f"wide: {' '.join(command)} has failed with status {worker.returncode}")
    return rows
