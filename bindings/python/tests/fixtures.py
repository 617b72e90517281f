"""What the tests share: directories, child programs and clusters on loopback addresses."""

import faulthandler
import logging
import os
import socket
import subprocess
import sys
import tempfile
import textwrap
import unittest
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from libkv import Durability, Options, Policy, Store

LIMIT_S = 300  # of one test; only a hang takes so long

# Only a store that was closed or saved keeps its writes with these options.
UNLOGGED = Options(durability=Durability.MEMORY, memory=4 << 20, workers=1)

HEAD = """import os, signal, sys, threading, libkv
unlogged = libkv.Options(durability=libkv.Durability.MEMORY)
"""

logging.getLogger("asyncio").setLevel(logging.ERROR)  # a busy machine is no finding


def free_addresses(count):
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for one in sockets:
            one.bind(("127.0.0.1", 0))
        return [f"127.0.0.1:{one.getsockname()[1]}" for one in sockets]


def child_environment(**more):
    """Lets a child import what this process can, in any directory."""
    paths = os.pathsep.join(os.path.abspath(path) for path in sys.path)
    return {**os.environ, "PYTHONPATH": paths, **more}


class Case(unittest.TestCase):
    """A test with a directory, `top`. A hang ends the process, and prints where it is."""

    def setUp(self):
        faulthandler.dump_traceback_later(LIMIT_S, exit=True)
        self.addCleanup(faulthandler.cancel_dump_traceback_later)
        in_memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None  # syncs are free there
        directory = tempfile.TemporaryDirectory(dir=in_memory)
        self.addCleanup(directory.cleanup)
        self.top = Path(directory.name)

    def open(self, name="store", options=Options()):
        store = Store(self.top / name, options)
        self.addCleanup(store.close)
        return store

    def stored(self, name="store"):
        """Returns the contents of a store, which must not be open."""
        with Store(self.top / name, Options(read_only=True, memory=4 << 20)) as store:
            return dict(store)

    def cluster(self, *each, **shared):
        """Returns a node for each dict of options. All of them have a replica of each key."""
        self.addresses = free_addresses(len(each))
        shared = {"policy": Policy(n=len(each)), "timeout": 60, **shared}
        if "tls" not in shared:
            shared["cluster_key"] = b"k" * 32
        base = Options(seeds=self.addresses[:1], **shared)
        return [
            self.open(str(i), replace(base, listen=self.addresses[i], create_cluster=i == 0, **own))
            for i, own in enumerate(each)
        ]

    def serializable_node(self):
        """Opens the only node of a serializable cluster. Returns the options of its clients."""
        self.cluster({}, policy=Policy(n=1, serializable=True))
        return Options(client=True, seeds=self.addresses, cluster_key=b"k" * 32, timeout=60)

    def program(self, text, status=0, head=HEAD):
        """Runs a program in `top`, and returns its output. It must print no error."""
        (self.top / "program.py").write_text(head + textwrap.dedent(text))
        ran = subprocess.run(
            [sys.executable, "-X", "dev", "-W", "ignore::DeprecationWarning", "program.py"],
            cwd=self.top,
            env=child_environment(),
            capture_output=True,
            text=True,
            timeout=LIMIT_S / 2,
        )
        self.assertEqual((ran.returncode, ran.stderr), (status, ""))
        return ran.stdout


def make_siblings(store, key):
    """Gives a key of a placed store the siblings b"1" and b"2"."""
    base = store.put(key, b"0").context
    store.put(key, b"1", context=base)
    store.put(key, b"2", context=base)
