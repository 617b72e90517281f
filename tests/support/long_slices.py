"""Gives the calling process, and those that it starts later, long time slices.

Programs that only compute then take turns on a processor less often, and keep their caches. A
program with the usual slices still interrupts them when it wakes. Linux before 6.12 ignores the
length (sched_setattr(2)). A failure only costs time, so it is ignored.
"""

import ctypes
import os
import platform
import struct

SCHED_SETATTR = {"x86_64": 314, "aarch64": 274}  # the C library may lack a function for it
SLICE_NS = 30_000_000


def main() -> None:
    """Changes the slices of the parent process, and keeps its priority."""
    number = SCHED_SETATTR.get(platform.machine())
    if number is None or struct.calcsize("P") != 8:
        return
    parent = os.getppid()
    niceness = os.getpriority(os.PRIO_PROCESS, parent)
    attributes = struct.pack("IIQiIQQQ", 48, os.SCHED_BATCH, 0, niceness, 0, SLICE_NS, 0, 0)
    ctypes.CDLL(None).syscall(ctypes.c_long(number), ctypes.c_long(parent), attributes, 0)


if __name__ == "__main__":
    main()
