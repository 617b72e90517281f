"""Runs the pipelines of man/kv_migration.md, unchanged, against the real databases.

    python3 tests/support/migration.py KVCTL

Each section "From ..." needs a check here. A check fills a database, runs the section's sh block,
and compares all keys, values and expiry times. It also requires that kvctl import names the files
of that database. `make deps-migration` installs the tools. Servers listen only on loopback or in
the temporary directory.
"""

import json
import os
import random
import re
import sqlite3
import subprocess
import sys
import tempfile
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from urllib.request import urlopen

import plyvel  # type: ignore
import redis
from tutorial import free_address

PAGE = Path("man/kv_migration.md")
LIMIT_S = 120
EXPIRES_MS = 4102444800000  # the start of 2100
SHARD_SLOTS = [(0, 4095), (4096, 12287), (12288, 16383)]  # each has some keys of DATA
DATA = {
    b"\x00": b"",
    b"\x00\x01": random.Random(1).randbytes(100_000),
    bytes(range(256)): bytes(reversed(range(256))),
    b"key": b"value",
    b"007": b"0x41",
    b' a : "b" ==> c,\t\r\n': b" '=1+1 \r\n",
    "Zoë".encode(): b"\xff\xfe",
}


def sh(commands: str, text: str = "") -> str:
    done = subprocess.run(["timeout", str(LIMIT_S), "bash", "-euo", "pipefail", "-c", commands],
                          input=text, text=True, capture_output=True)
    if done.returncode != 0:
        sys.exit(f"{commands}\nends with status {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


@contextmanager
def server(command: str, is_ready: str) -> Iterator[None]:
    with open("log", "w") as log, subprocess.Popen(command.split(), stdout=log, stderr=log) as run:
        try:
            sh(f"until {is_ready}; do sleep 0.1; done")
            yield
        except BaseException:
            print(Path("log").read_text(), file=sys.stderr)
            raise
        finally:
            run.kill()


def field(record: dict[str, str], name: str) -> bytes:
    return record[name].encode() if name in record else b64decode(record[name + "_base64"])


def check_data(expiring: bytes | None = None) -> None:
    """Compares the store with DATA, and removes it."""
    records = [json.loads(line) for line in sh("kvctl export -d data -j; rm -r data").splitlines()]
    assert {field(r, "key"): field(r, "value") for r in records} == DATA
    for record in records:
        if field(record, "key") == expiring:
            assert abs(record["expires_ms"] - EXPIRES_MS) < LIMIT_S * 1000
        else:
            assert record["expires_ms"] is None


def check_named(kind: str, *patterns: str) -> None:
    for pattern in patterns:
        message = sh(f'set -- {pattern}; ! kvctl import -d refused "$1" 2>&1')
        assert kind in message and "kv_migration(7)" in message, message


def from_leveldb(pipeline: str) -> None:
    with closing(plyvel.DB("old", create_if_missing=True)) as db:
        for key, value in {**DATA, b"deleted": b"x" * 1000, b"key": b"older"}.items():
            db.put(key, value)
        db.compact_range()
    for _ in range(2):  # each next open flushes the log to a table of level 0, and these overlap
        with closing(plyvel.DB("old")) as db:
            db.put(b"key", b"old")
    with closing(plyvel.DB("old")) as db:
        db.delete(b"deleted")  # these two writes are only in the log
        db.put(b"key", DATA[b"key"])
    before = sh("cksum old/*")
    sh(pipeline)
    check_data()
    assert sh("cksum old/*") == before
    check_named("LevelDB", "old", "old/*.ldb")


def from_damaged_leveldb(pipeline: str) -> None:
    for pattern in "*.log", "*.ldb":
        with closing(plyvel.DB("old", create_if_missing=True)) as db:
            db.put(b"first", bytes(5000))  # fills a block, so only the last one is damaged
            db.put(b"second", b"original")
        if pattern == "*.ldb":
            plyvel.DB("old", compression=None).close()
        (file,) = Path("old").glob(pattern)
        file.write_bytes(file.read_bytes().replace(b"original", b"modified"))
        assert "checksum mismatch" in sh(f"! ({pipeline}) 2>&1")
        sh("rm -r ./*")


def from_rocksdb(pipeline: str) -> None:
    sh("ldb --db=old --create_if_missing --hex load --compact",
       "".join(f"0x{key.hex()} ==> 0x{value.hex()}\n" for key, value in DATA.items()))
    sh(pipeline)
    check_data()
    check_named("RocksDB", "old", "old/*.sst")


def from_lmdb(pipeline: str) -> None:
    lines = "".join(f" {key.hex()}\n {value.hex()}\n" for key, value in DATA.items())
    sh("mkdir old; mdb_load old", f"VERSION=3\nformat=bytevalue\nHEADER=END\n{lines}DATA=END\n")
    # The first attempt ends inside the key "key". It must leave nothing that the second one keeps.
    sh("mdb_dump old | sed '/^ 6b6579$/,$d' >part; printf ' 6b65' >>part")
    sh(f"mdb_dump() {{ cat part; }}; {pipeline}")
    sh(pipeline)
    check_data()
    check_named("LMDB", "old", "old/data.mdb")


def from_sqlite(pipeline: str) -> None:
    remarks = [None, "", ' a, "b"\r\nc ', "Zoë\0b", 1700000000.123456, 2**63 - 1]
    with closing(sqlite3.connect("old")) as db, db:
        db.execute("PRAGMA encoding = 'UTF-16'")
        db.executescript("CREATE TABLE items(k, v); CREATE TABLE scores(player, level, remark)")
        db.executemany("INSERT INTO items VALUES(?, ?)", [*DATA.items(), *enumerate(remarks)])
        db.executemany("INSERT INTO scores VALUES('ada', ?, ?)", enumerate(remarks))
    sh(pipeline)
    for level, remark in enumerate(remarks):
        row = json.loads(sh(f"kvctl get -d data -k scores ada:{level}"))
        assert row == {"player": "ada", "level": level, "remark": remark}
        item = json.loads(sh(f"kvctl get -d data -j {level}; kvctl delete -d data {level}"))
        assert field(item, "value") == str(remark or "").encode()
    check_data()
    check_named("SQLite", "old")


def from_etcd(pipeline: str) -> None:
    with ExitStack() as stack:
        url, peer = (f"http://{free_address(stack)}" for _ in range(2))
        os.environ["ETCDCTL_ENDPOINTS"] = url
        stack.enter_context(server(
            f"etcd --data-dir old --listen-client-urls {url} --advertise-client-urls {url} "
            f"--listen-peer-urls {peer} --initial-advertise-peer-urls {peer} "
            f"--initial-cluster default={peer}", "etcdctl endpoint health"))
        for key, value in DATA.items():  # an argument of etcdctl cannot have a NUL
            put = {"key": b64encode(key).decode(), "value": b64encode(value).decode()}
            urlopen(url + "/v3/kv/put", json.dumps(put).encode(), LIMIT_S).close()
        sh(f"etcdctl put holder me --lease {sh('etcdctl lease grant 3600').split()[1]}")
        sh(pipeline)
    check_data()
    check_named("etcd", "old", "old/member/snap/db")


def from_redis(pipeline: str) -> None:
    os.environ["REDIS_URL"] = f"unix://{Path.cwd()}/socket"
    with server("redis-server --port 0 --unixsocket socket --appendonly yes",
                "redis-cli -s socket ping"):
        db = redis.from_url(os.environ["REDIS_URL"])
        for key, value in DATA.items():
            db.set(key, value)
        db.pexpireat(b"007", EXPIRES_MS)
        db.rpush("list", "is left out")
        db.save()
        sh(pipeline)
    check_data(expiring=b"007")
    check_named("Redis", "dump.rdb", "appendonlydir/*.incr.aof")


def start_shard(stack: ExitStack, first_slot: int, last_slot: int) -> tuple[str, str]:
    """Returns the ports of the server and of its cluster bus."""
    port, bus = (free_address(stack).split(":")[1] for _ in range(2))
    stack.enter_context(server(
        f"redis-server --bind 127.0.0.1 --port {port} --cluster-enabled yes --cluster-port {bus} "
        f"--cluster-config-file nodes{port} --cluster-require-full-coverage no",
        f"redis-cli -p {port} ping"))
    sh(f"redis-cli -p {port} cluster addslotsrange {first_slot} {last_slot}")
    return port, bus


def from_redis_cluster(pipeline: str) -> None:
    def check_refused(reason: str) -> None:
        assert reason in sh(f"! ({pipeline}) 2>&1") and not Path("data").exists()

    with ExitStack() as stack:
        shards = [start_shard(stack, *slots) for slots in SHARD_SLOTS]
        first, bus = shards[0]
        os.environ["REDIS_URL"] = f"redis://127.0.0.1:{first}"
        sh(f"until redis-cli -p {first} set b x | grep OK; do sleep 0.1; done")  # b is in its slots
        check_refused("slots are not covered")
        for port, _ in shards[1:]:
            sh(f"redis-cli -p {port} cluster meet 127.0.0.1 {first} {bus}")
        for port, _ in shards:
            sh(f"until redis-cli -p {port} cluster info | tr -d '\\r\\n' | "
               "grep 'state:ok.*slots_ok:16384'; do sleep 0.1; done")
        db: redis.RedisCluster[bytes] = redis.RedisCluster("127.0.0.1", int(first))
        sh(f"redis-cli -p {first} del b")
        for key, value in DATA.items():
            db.set(key, value)
        db.pexpireat(b"007", EXPIRES_MS)
        assert all(int(sh(f"redis-cli -p {port} dbsize")) > 0 for port, _ in shards)
        sh(pipeline)
        check_data(expiring=b"007")
        sh(f"redis-cli -p {shards[-1][0]} shutdown nosave")
        check_refused("ConnectionError")


def from_libkv(pipeline: str) -> None:
    sh("kvctl keygen key; kvctl put -d old motd hello; kvctl add -d old -k gold ada 100")
    with ExitStack() as stack:
        address = free_address(stack)
        os.environ.update(KVCTL_SEEDS=address, KVCTL_KEY_FILE="key")
        with server(f"kvctl serve -d node -l {address} --key-file key --create --replicas 1",
                    "kvctl status"):
            sh(pipeline)
            assert sh("kvctl add -k gold ada 5; kvctl get motd") == "105\nhello"


CHECKS = {
    "LevelDB": [from_leveldb, from_damaged_leveldb],
    "RocksDB": [from_rocksdb],
    "LMDB": [from_lmdb],
    "SQLite": [from_sqlite],
    "etcd": [from_etcd],
    "Redis": [from_redis, from_redis_cluster],
    "a standalone store into a cluster": [from_libkv],
}


def main(kvctl: Path) -> None:
    text = PAGE.read_text()
    pipelines = dict(re.findall(r"^### From ([^\n]*)\n.*?^```sh\n(.*?)^```$", text, re.M | re.S))
    if pipelines.keys() != CHECKS.keys() or text.count("```sh") != len(CHECKS):
        sys.exit(f"{PAGE}: each sh block needs its own section, and a check in {__file__}")
    # The caller's variables must not lead a tool to another server.
    for name in list(os.environ):
        if re.match("KVCTL_|ETCD|REDIS|.*_PROXY$", name.upper()):
            del os.environ[name]
    os.environ["PATH"] = f"{kvctl.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    for title, checks in CHECKS.items():
        for check in checks:
            with tempfile.TemporaryDirectory() as work:
                os.chdir(work)
                check(pipelines[title])
            print(f"migration: {check.__name__} ok")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve())
