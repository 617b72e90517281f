"""The stores of the wide benchmark in Python, with the settings that they have in C."""

import asyncio
import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, closing, contextmanager
from importlib import import_module  # for the peers, which the type checker may not find
from itertools import islice
from typing import NamedTuple

import libkv
import libkv.aio

MEMORY = 64 << 20  # libkv's default
OPTIONS = libkv.Options(durability=libkv.Durability.OS)
SCHEMA = f"""PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;
    PRAGMA cache_size = -{MEMORY >> 10}; CREATE TABLE t (k BLOB PRIMARY KEY, v BLOB)"""
PUT = "INSERT INTO t VALUES (?, ?) ON CONFLICT (k) DO UPDATE SET v = excluded.v"
GET = "SELECT v FROM t WHERE k = ?"
SCAN = "SELECT k, v FROM t WHERE k >= ? ORDER BY k LIMIT ?"

Entry = tuple[bytes, bytes]


class Calls(NamedTuple):
    put: Callable[[bytes, bytes], object]
    get: Callable[[bytes], bytes | None]
    delete: Callable[[bytes], object]
    batch: Callable[[list[Entry]], object]
    scan: Callable[[bytes, int], Iterable[Entry]]  # from a key, at most so many entries
    # These are None if the store has nothing better than get().
    contains: Callable[[bytes], bool] | None = None
    get_many: Callable[[list[bytes]], list[bytes | None]] | None = None

    def get_all(self, keys: list[bytes]) -> list[bytes | None]:
        return self.get_many(keys) if self.get_many else list(map(self.get, keys))


class AsyncCalls(NamedTuple):
    put: Callable[[bytes, bytes], Awaitable[object]]
    get: Callable[[bytes], Awaitable[bytes | None]]
    batch: Callable[[list[Entry]], Awaitable[object]]
    scan: Callable[[bytes, int], Awaitable[list[Entry]]]


@contextmanager
def open_libkv(path: str, _large_values: bool) -> Iterator[Calls]:
    def batch(entries: list[Entry]) -> None:
        with db.batch() as writes:
            for key, value in entries:
                writes.put(key, value)

    with libkv.Store(path, OPTIONS) as db:
        yield Calls(db.put, db.get, db.delete, batch, lambda key, n: islice(db.items(start=key), n),
                    db.__contains__, db.get_many)


@contextmanager
def open_leveldb(path: str, _large_values: bool) -> Iterator[Calls]:
    def batch(entries: list[Entry]) -> None:
        with db.write_batch() as writes:
            for key, value in entries:
                writes.put(key, value)

    with closing(import_module("plyvel").DB(
            path, create_if_missing=True, lru_cache_size=MEMORY * 3 // 4,
            write_buffer_size=MEMORY // 8, bloom_filter_bits=10)) as db:
        yield Calls(db.put, db.get, db.delete, batch,
                    lambda key, n: islice(db.iterator(start=key), n))


@contextmanager
def open_lmdb(path: str, _large_values: bool) -> Iterator[Calls]:
    def put(key: bytes, value: bytes) -> None:
        with db.begin(write=True) as txn:
            txn.put(key, value)

    def get(key: bytes) -> bytes | None:
        with db.begin() as txn:
            value: bytes | None = txn.get(key)
        return value

    def delete(key: bytes) -> None:
        with db.begin(write=True) as txn:
            txn.delete(key)

    def batch(entries: list[Entry]) -> None:
        with db.begin(write=True) as txn:
            txn.cursor().putmulti(entries)

    def scan(key: bytes, count: int) -> Iterable[Entry]:
        cursor = db.begin().cursor()  # the transaction ends with its last reference
        return islice(cursor, count if cursor.set_range(key) else 0)

    def contains(key: bytes) -> bool:
        with db.begin(buffers=True) as txn:
            return txn.get(key) is not None

    def get_many(keys: list[bytes]) -> list[bytes | None]:
        with db.begin() as txn:
            return list(map(txn.get, keys))

    with import_module("lmdb").open(path, map_size=4 << 30, sync=False, writemap=True) as db:
        yield Calls(put, get, delete, batch, scan, contains, get_many)


@contextmanager
def open_sqlite(path: str, large_values: bool) -> Iterator[Calls]:
    def get(key: bytes) -> bytes | None:
        row: tuple[bytes] | None = db.execute(GET, (key,)).fetchone()
        return row[0] if row else None

    def batch(entries: list[Entry]) -> None:
        db.execute("BEGIN")
        db.executemany(PUT, entries)
        db.commit()

    with closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.executescript(SCHEMA if large_values else f"{SCHEMA} WITHOUT ROWID")
        yield Calls(lambda *entry: db.execute(PUT, entry), get,
                    lambda *key: db.execute("DELETE FROM t WHERE k = ?", key), batch,
                    lambda *bounds: db.execute(SCAN, bounds),
                    lambda *key: bool(db.execute("SELECT 1 FROM t WHERE k = ?", key).fetchone()))


BLOCKING = {"libkv": open_libkv, "leveldb": open_leveldb, "lmdb": open_lmdb, "sqlite": open_sqlite}


@asynccontextmanager
async def open_libkv_aio(path: str) -> AsyncIterator[AsyncCalls]:
    async def batch(entries: list[Entry]) -> None:
        async with db.batch() as writes:
            for key, value in entries:
                writes.put(key, value)

    async def scan(key: bytes, count: int) -> list[Entry]:
        entries = []
        async for entry in db.items(start=key):
            entries.append(entry)
            if len(entries) == count:
                break
        return entries

    async with await libkv.aio.open(path, OPTIONS) as db:
        yield AsyncCalls(db.put, db.get, batch, scan)


@asynccontextmanager
async def open_aiosqlite(path: str) -> AsyncIterator[AsyncCalls]:
    async def get(key: bytes) -> bytes | None:
        rows: list[tuple[bytes]] = await db.execute_fetchall(GET, (key,))
        return rows[0][0] if rows else None

    async def batch(entries: list[Entry]) -> None:
        await db.execute("BEGIN")
        await db.executemany(PUT, entries)
        await db.commit()

    async with import_module("aiosqlite").connect(path, isolation_level=None) as db:
        await db.executescript(f"{SCHEMA} WITHOUT ROWID")
        yield AsyncCalls(lambda *entry: db.execute(PUT, entry), get, batch,
                         lambda *bounds: db.execute_fetchall(SCAN, bounds))


@asynccontextmanager
async def open_async(system: str, path: str) -> AsyncIterator[AsyncCalls]:
    """A store without calls for asyncio runs in the loop's executor, since a disk may block it."""
    if opener := {"libkv": open_libkv_aio, "sqlite": open_aiosqlite}.get(system):
        async with opener(path) as calls:
            yield calls
        return
    run = asyncio.get_running_loop().run_in_executor
    with BLOCKING[system](path, False) as db:
        yield AsyncCalls(lambda key, value: run(None, db.put, key, value),
                         lambda key: run(None, db.get, key),
                         lambda entries: run(None, db.batch, entries),
                         lambda key, count: run(None, lambda: list(db.scan(key, count))))
