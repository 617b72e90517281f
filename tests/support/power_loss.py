"""Simulates a power loss at each disk mutation of kvctl's procedures for encrypted stores.

    power_loss.py

It runs the kvctl of PATH under strace, in the working directory, and replays the system calls on a
model of the disk. In the model, data and names are durable only after a sync of their file or
directory. Before each mutation, and after each command, it writes out what a power loss could
leave, and has kvctl read that:

1. A store that exists opens with one of the key files on that disk, and has all its data.
2. Once a command has succeeded, its store exists, and opens with the new key.
3. Once a conversion or key change has succeeded, the store has no file from before it.
4. A key file that libkv creates is complete if it exists.
"""

import os
import random
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

MARK = "CONFIDENTIAL"
NEW_KEY = "keys/6.d/k"  # libkv creates this file
CALLS = ("openat,?open,?mkdir,mkdirat,?rmdir,?unlink,unlinkat,?rename,?renameat,renameat2,"
         "?link,linkat,write,pwrite64,pwritev2,fallocate,ftruncate,fsync,fdatasync")
HEX = r"((?:\\x[0-9a-f]{2})*)"


@dataclass(eq=False)
class Node:
    """A file or directory. A change sets some names, or writes bytes at an offset."""

    is_dir: bool
    changes: list["Change"] = field(default_factory=list)


@dataclass(eq=False)
class Change:
    names: dict[str, Node | None] = field(default_factory=dict)
    offset: int = 0
    data: bytes | None = b""  # None: the file is cut or extended to offset
    durable: bool = False


Survives = Callable[[Node, Change], bool]
Disk = dict[str, tuple[Node, bytes]]


def everything(node: Node, change: Change) -> bool:
    return True


def names_of(node: Node, survives: Survives) -> dict[str, Node]:
    names: dict[str, Node | None] = {}
    for change in node.changes:
        if change.durable or survives(node, change):
            names.update(change.names)
    return {name: child for name, child in names.items() if child}


def bytes_of(node: Node, survives: Survives) -> bytes:
    data = bytearray()
    for change in node.changes:
        if change.durable or survives(node, change):
            data.extend(bytes(max(change.offset - len(data), 0)))
            if change.data is None:
                del data[change.offset:]
            else:
                data[change.offset:change.offset + len(change.data)] = change.data
    return bytes(data)


def disk_of(directory: Node, survives: Survives, prefix: str = "") -> Disk:
    disk: Disk = {}
    for name, node in names_of(directory, survives).items():
        disk[prefix + name] = (node, b"" if node.is_dir else bytes_of(node, survives))
        if node.is_dir:
            disk.update(disk_of(node, survives, f"{prefix}{name}/"))
    return disk


def unhex(text: str) -> bytes:
    return bytes.fromhex(text.replace("\\x", ""))


class Model:
    def __init__(self, top: Path) -> None:
        self.top = top
        self.root = Node(True)
        self.nodes = [self.root]

    def find(self, path: Path) -> Node | None:
        path = Path(os.path.normpath(path))
        if not path.is_relative_to(self.top):
            return None
        node: Node | None = self.root
        for name in path.relative_to(self.top).parts:
            node = node and names_of(node, everything).get(name)
        return node

    def paths(self, arguments: str) -> list[Path]:
        """Returns the paths among the arguments. Each may follow a directory's descriptor."""
        return [self.top / unhex(at).decode() / unhex(name).decode()
                for at, name in re.findall(f'(?:<{HEX}>, )?"{HEX}"', arguments)]

    def set_names(self, names: dict[Path, Node | None]) -> bool:
        parents = {self.find(path.parent) for path in names}
        assert len(parents) == 1, "a rename between directories is not modelled"
        parent = parents.pop()
        if parent:
            parent.changes.append(Change({path.name: node for path, node in names.items()}))
        return parent is not None

    def change_name(self, call: str, arguments: str) -> bool:
        first, *others = self.paths(arguments)
        node = self.find(first)
        if call.startswith("rename"):
            return self.set_names({first: None, others[0]: node})
        if call.startswith("link"):
            return self.set_names({others[0]: node})
        if call.startswith(("unlink", "rmdir")):
            return self.set_names({first: None})
        if node or (call.startswith("open") and "O_CREAT" not in arguments):
            return False
        self.nodes.append(Node(call.startswith("mkdir")))
        return self.set_names({first: self.nodes[-1]})

    def file_of(self, arguments: str) -> Node | None:
        match = re.match(rf"\d+<{HEX}>", arguments)
        path = unhex(match[1]).decode() if match else ""
        return self.find(Path(path)) if path.startswith("/") else None

    def change_file(self, node: Node, call: str, arguments: str, result: int) -> None:
        data = b"".join(map(unhex, re.findall(f'"{HEX}"', arguments)))[:result]
        last = arguments.split(", ")
        size = len(bytes_of(node, everything))
        node.changes.append(
            Change(offset=size, data=data) if call == "write" else
            Change(offset=int(last[-1]), data=data) if call == "pwrite64" else
            Change(offset=int(last[-2]), data=data, durable="DSYNC" in last[-1])
            if call == "pwritev2" else
            Change(offset=int(last[-1]), data=None) if call == "ftruncate" else
            Change(offset=int(last[-2]) + int(last[-1])))

    def replay(self, trace: str) -> Iterator[None]:
        """Yields after each mutation. A sync covers the changes that had ended when it began."""
        begun: dict[str, tuple[str, Node | None, list[Change]]] = {}
        for line in trace.splitlines():
            thread, text = line.split(None, 1)
            if text.startswith("<..."):
                start, node, covered = begun.pop(thread)
                text = start + text.split("resumed>", 1)[1]
            else:
                node = self.file_of(text.partition("(")[2])
                covered = list(node.changes) if node else []
            if text.endswith(" <unfinished ...>"):
                begun[thread] = (text.removesuffix(" <unfinished ...>"), node, covered)
                continue
            match = re.match(r"(\w+)\((.*)\) += (\d+)", text)
            if not match:
                continue
            call, arguments, result = match.groups()
            if call.startswith(("open", "mkdir", "rmdir", "unlink", "rename", "link")):
                if self.change_name(call, arguments):
                    yield
            elif node and call.endswith("sync"):
                for change in covered:
                    change.durable = True
                yield
            elif node:
                self.change_file(node, call, arguments, int(result))
                yield

    def power_losses(self, rng: random.Random) -> Iterator[Disk]:
        """Yields the disk without unsynced changes, with those of names, with those of each
        directory alone, and with a random part of all."""
        pending = [(n, c) for n in self.nodes for c in n.changes if not c.durable]
        yield disk_of(self.root, lambda node, change: False)
        yield disk_of(self.root, lambda node, change: node.is_dir)
        for only in dict.fromkeys(node for node, _ in pending if node.is_dir):
            yield disk_of(self.root, lambda node, change: node is only)
        kept = {change for _, change in pending if rng.random() < 0.5}
        yield disk_of(self.root, lambda node, change: change in kept)


@dataclass
class Store:
    """What must hold for a store after a power loss."""

    keys: list[str | None]  # one of these files opens it; None: it is plain
    contents: list[str]  # kvctl scan prints one of these
    exists: bool = False
    gone: set[Node] = field(default_factory=set)


class Run:
    def __init__(self) -> None:
        self.work = Path("disk").resolve()
        self.work.mkdir()
        self.model = Model(self.work)
        self.rng = random.Random(os.environ.get("SEED", "1"))
        self.stores: dict[str, Store] = {}
        self.scans: dict[object, str | None] = {}

    def scan(self, files: dict[str, bytes], key: bytes | None) -> str | None:
        state = (frozenset(files.items()), key)
        if state not in self.scans:
            shutil.rmtree("after", ignore_errors=True)
            Path("after").mkdir()
            for name, data in files.items():
                Path("after", name).write_bytes(data)
            Path("after.key").write_bytes(key or b"")
            option = [] if key is None else ["--store-key-file", "after.key"]
            done = subprocess.run(["kvctl", "scan", "-d", "after", *option], capture_output=True)
            self.scans[state] = done.stdout.decode() if done.returncode == 0 else None
        return self.scans[state]

    def fault_of(self, disk: Disk, name: str, store: Store) -> str | None:
        own = {path[len(name) + 1:]: f for path, f in disk.items() if path.startswith(name + "/")}
        if "CURRENT" not in own:
            return "is lost" if store.exists else None
        for path, (node, data) in own.items():
            if node in store.gone or (None not in store.keys and MARK.encode() in data):
                return f"has the old or plain file {path}"
        files = {path: data for path, (_, data) in own.items() if path != "LOCK"}
        for key in store.keys:
            if key is None or key in disk:
                if self.scan(files, None if key is None else disk[key][1]) in store.contents:
                    return None
        return "does not open with all its data, by any key on the disk"

    def check(self, when: str) -> None:
        for disk in self.model.power_losses(self.rng):
            if NEW_KEY in disk and len(disk[NEW_KEY][1]) != 65:
                sys.exit(f"after a power loss {when}, {NEW_KEY} is incomplete")
            for name, store in self.stores.items():
                if fault := self.fault_of(disk, name, store):
                    sys.exit(f"after a power loss {when}, {name} {fault}")

    def run(self, line: str) -> None:
        subprocess.run(["strace", "-f", "-y", "-xx", "-s", "9999999", "-o", "../trace", "-e",
                        f"trace={CALLS}", "sh", "-c", line], cwd=self.work, check=True,
                       stdout=subprocess.DEVNULL,
                       env={**os.environ, "ASAN_OPTIONS": "detect_leaks=0"})  # it cannot be traced
        for n, _ in enumerate(self.model.replay(Path("trace").read_text())):
            self.check(f"at mutation {n} of '{line}'")
        modelled = {path: data for path, (_, data) in disk_of(self.model.root, everything).items()}
        real = {str(path.relative_to(self.work)): b"" if path.is_dir() else path.read_bytes()
                for path in self.work.rglob("*")}
        assert modelled == real, f"the model has missed a system call of '{line}'"

    def create(self, name: str, key: str | None, contents: list[str], line: str) -> None:
        self.stores[name] = Store([key], contents)
        self.run(line + (f" --store-key-file {key}" if key else ""))
        self.stores[name] = Store([key], contents[-1:], exists=True)
        self.check(f"after '{line}'")

    def encrypt(self, name: str, key: str, lines: list[str]) -> None:
        store = self.stores[name]
        old = {node for path, (node, _) in disk_of(self.model.root, everything).items()
               if path.startswith(name + "/") and path != name + "/LOCK"}
        store.keys.insert(0, key)
        for line in lines:
            self.run(f"{line} -d {name} --store-key-file {key}")
        store.keys, store.gone = [key], old
        self.check(f"after '{lines[-1]}'")


def main() -> None:
    r = Run()
    one, two = f"a\t{MARK}\n", f"a\t{MARK}\nb\t{MARK}\n"
    r.run("mkdir keys stores backups && kvctl keygen keys/1 && kvctl keygen >keys/2")
    # The directories that hold stores are not kvctl's to sync, but its key files are.
    r.run("sync . && for d in 3.d 4.d 5.d; do mkdir keys/$d; head -c 32 /dev/urandom >keys/$d/k; "
          "done")
    r.create("stores/new", "keys/3.d/k", ["", one], f"kvctl put -d stores/new a {MARK}")

    r.run("mkdir keys/6.d")
    r.create("stores/own", NEW_KEY, ["", one], f"kvctl put -d stores/own a {MARK}")

    r.create("stores/db", None, ["", one], f"kvctl put -d stores/db a {MARK}")
    r.stores["stores/db"].contents = [one, two]
    r.run(f"kvctl compact -d stores/db && kvctl put -d stores/db b {MARK}")
    r.stores["stores/db"].contents = [two]
    r.run("kvctl dump -d stores/db dump")
    r.create("stores/loaded", "keys/5.d/k", [two], "kvctl load -d stores/loaded dump")

    r.encrypt("stores/db", "keys/2", ["kvctl encrypt"])
    r.encrypt("stores/db", "keys/4.d/k", ["kvctl encrypt --old-store-key-file keys/2"])
    r.encrypt("stores/db", "keys/1",
              ["kvctl encrypt --no-compact --old-store-key-file keys/4.d/k", "kvctl compact"])

    r.create("backups/1", "keys/1", [two], "kvctl backup -d stores/db backups/1")
    r.run("mkdir keys/copy && head -c 256 keys/1 >keys/copy/1")
    r.create("stores/restored", "keys/copy/1", [two], "kvctl restore -d stores/restored backups/1")
    assert len(r.scans) > 30, f"only {len(r.scans)} different disks were read"


if __name__ == "__main__":
    main()
