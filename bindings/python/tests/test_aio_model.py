"""Random programs must give the same answers, conflicts and data in both APIs.

Many tasks run a program through libkv.aio, and some of them are canceled. The history lists their
calls in the order in which they began. The blocking API then makes these calls in that order, in a
second store. The program must also end, and must not use the default executor.

The program of a single writer mixes blocking calls with tasks that it does not await. It must get
the answers of a sorted map, at a standalone store, a node and a client, in each kind of keyspace.

A canceled write may or may not take effect. So each write of a task that may be canceled has a
witness: a key that no other call writes. The data at the end tell whether the write counts.

SEED is the first seed, and SEEDS their number. A seed determines the program, but not how its tasks
interleave. For a long run on fresh seeds: SEED=$RANDOM$RANDOM SEEDS=5000.
"""

import asyncio
import contextlib
import faulthandler
import itertools
import os
import random
import unittest
from collections.abc import Awaitable, Iterator
from dataclasses import dataclass, field
from typing import Any
from unittest import mock

import libkv
import libkv.aio
from fixtures import LIMIT_S, Case, free_addresses
from libkv import Condition, Durability, Policy

TAG = b"{t}"  # in a cluster, only the keys of one hash tag have an order and share a batch
KEYS = [TAG + b"%d/%d" % (group, n) for group in range(2) for n in range(6)]
LARGE = 20_000  # bytes of a value; four fill a page
CALLS = ["get", "put", "put", "delete", "add", "next", "next", "next"]
UNKNOWN = "unknown"  # the answer to a canceled call


@dataclass
class Call:
    """An entry of the history."""

    name: str
    space: int = 0
    arguments: tuple[Any, ...] = ()
    options: dict[str, Any] = field(default_factory=dict)
    attempt: int | None = None  # the attempt of a transaction that it is part of
    witness: bytes | None = None  # a key of the first keyspace
    blocks: bool = False  # the thread of the loop makes it through the blocking API
    answer: object = UNKNOWN

    def __str__(self) -> str:
        arguments = [repr(argument)[:60] for argument in self.arguments]
        name = f"blocking {self.name}" if self.blocks else self.name
        return f"{name} {arguments} {self.options} space {self.space} attempt {self.attempt}"


def comparable(answer: object) -> object:
    """Leaves out contexts and messages, which differ between stores."""
    if isinstance(answer, Exception):
        return type(answer)
    return answer.values if isinstance(answer, libkv.Result) else answer


class Program:
    """Draws calls, makes them through libkv.aio, and records them."""

    def __init__(self, seed: int, spaces: list[libkv.aio.Keyspace]) -> None:
        self.seed = seed
        self.spaces = spaces
        self.blocking = Replay([space.blocking for space in spaces])
        self.large = seed % 3 == 0
        self.history: list[Call] = []
        self.scans: dict[int, Any] = {}
        self.numbers = itertools.count()
        self.ballast: list[libkv.Transaction] = []

    def take_memory(self, spare: int) -> None:
        """Leaves the transactions memory for `spare` large values. Each refusal frees another."""
        with contextlib.suppress(libkv.BusyError):
            while True:
                self.ballast.append(self.spaces[0].blocking.transaction())
                self.ballast[-1].put(b"ballast", bytes(LARGE))
        del self.ballast[:spare]

    def value(self, draw: random.Random) -> bytes:
        return b"%d" % draw.randrange(1000) + b"." * (LARGE if self.large else 0)

    def witness(self) -> bytes:
        """Returns a new key that scans see, but no range delete covers."""
        return TAG + b"1/witness%d" % next(self.numbers)

    def draw_call(self, draw: random.Random, name: str, scans: list[Call]) -> Call:
        """Draws the arguments of a call. scans: the first steps of those that may continue."""
        call, key = Call(name, draw.randrange(2)), draw.choice(KEYS)
        if name == "next" and scans and draw.random() < 0.7:
            first = scans.pop(draw.randrange(len(scans)))
            return Call(name, first.space, first.arguments, first.options)
        if name in ("next", "list"):
            bounds = draw.choice([{}, {"prefix": key[:-1]}, {"start": key}, {"stop": key}])
            call.arguments = (next(self.numbers),)
            call.options = {**bounds, "reverse": draw.random() < 0.5}
        elif name == "get_many":
            call.arguments = (draw.choices(KEYS, k=draw.randrange(8)),)
        elif name == "batch":
            keys = draw.sample(KEYS, draw.randrange(4))
            call.arguments = ([(k, draw.choice([None, self.value(draw)])) for k in keys],)
            call.options = draw.choice([{}, {}, {}, {"prefix": TAG + b"0/"}])
        else:
            call.arguments = (key, self.value(draw)) if name == "put" else (key,)
            if name != "get" and draw.random() < 0.2:
                call.options = {"condition": draw.choice(list(Condition))}
        return call

    def begin(self, call: Call, keys: Any) -> Awaitable[object]:
        async def listed() -> object:
            return [pair async for pair in keys.items(**call.options)]

        async def write_batch() -> object:
            async with keys.batch() as batch:
                fill(batch, call, self.spaces[0])
            return None

        if call.name == "next":
            scan = self.scans.setdefault(call.arguments[0], keys.items(**call.options))
            return anext(scan, None)
        if call.name in ("list", "batch"):
            return listed() if call.name == "list" else write_batch()
        return getattr(keys, call.name)(*call.arguments, **call.options)

    async def make(self, call: Call, keys: Any) -> None:
        self.history.append(call)
        try:
            answer = self.blocking.make(call) if call.blocks else await self.begin(call, keys)
            call.answer = comparable(answer)
        except (libkv.Error, ValueError) as error:  # a function may also ignore a BusyError
            call.answer = comparable(error)

    async def transact(self, draw: random.Random) -> None:
        seed, witness = draw.random(), self.witness()
        attempts = draw.choice([1, 2, 1000, 1000])
        commits: list[Call] = []

        async def function(transaction: libkv.aio.Transaction) -> None:
            again, attempt, scans = random.Random(seed), next(self.numbers), []
            parts = [transaction, transaction.of(self.spaces[1])]
            first = len(self.history)
            for _ in range(again.randrange(1, 8)):
                names = again.choices(CALLS, k=again.choice([1, 1, 3]))
                calls = [self.draw_call(again, name, scans) for name in names]
                for call in calls:
                    call.attempt = attempt
                await asyncio.gather(*(self.make(call, parts[call.space]) for call in calls))
                scans += [call for call in calls if call.name == "next"]
            await self.make(Call("put", 0, (witness, b""), attempt=attempt), transaction)
            if not any(c.answer is libkv.BusyError and c.attempt == attempt
                       for c in self.history[first:]):
                for earlier in commits:
                    earlier.answer, earlier.witness = libkv.ConflictError, None
                commits.append(Call("commit", attempt=attempt, witness=witness))
                self.history.append(commits[-1])
            else:  # the transaction must not commit without the write that was refused
                self.history.append(Call("abort", attempt=attempt))
                del self.ballast[:1]

        durability = draw.choice([Durability.DEFAULT, Durability.OS])
        try:
            await self.spaces[0].transact(function, attempts=attempts, durability=durability)
            commits[-1].answer = ()
        except libkv.ConflictError:
            commits[-1].answer = libkv.ConflictError
            assert len(commits) == attempts, f"gave up after {len(commits)} of {attempts} attempts"

    async def task(self, draw: random.Random, may_be_canceled: bool) -> None:
        scans: list[Call] = []
        for _ in range(draw.randrange(1, 6)):
            if draw.random() < 0.5:
                await self.transact(draw)
                continue
            names = draw.choices([*CALLS, "list", "get_many", "batch"], k=draw.choice([1, 2, 6]))
            calls = [self.draw_call(draw, name, scans) for name in names]
            for call in calls:
                if may_be_canceled and call.name in ("put", "delete", "add", "batch"):
                    call.witness = self.witness()
                    if call.name != "batch":
                        call.name, call.space, call.options = "add", 0, {}
                        call.arguments = (call.witness,)
            await asyncio.gather(*(self.make(call, self.spaces[call.space]) for call in calls))
            scans += [call for call in calls if call.name == "next"]

    async def run(self) -> None:
        draw = random.Random(self.seed)
        if self.large:
            self.take_memory(draw.randrange(10))
        victims = [draw.random() < 0.3 for _ in range(draw.choice([1, 2, 5, 20, 60]))]
        tasks = [asyncio.create_task(self.task(random.Random(draw.random()), v)) for v in victims]
        for task in itertools.compress(tasks, victims):
            for _ in range(draw.randrange(12)):
                await (asyncio.sleep(0) if draw.random() < 0.7 else self.spaces[0].get(b"other"))
            task.cancel()
        _, stuck = await asyncio.wait(tasks, timeout=LIMIT_S / 2)
        assert not stuck, f"{len(stuck)} tasks make no progress"
        for task, victim in zip(tasks, victims):
            if not (victim and task.cancelled()):
                task.result()
        self.ballast.clear()
        for scan in self.scans.values():
            await scan.aclose()

    async def run_single_writer(self, placed: bool) -> None:
        """Tasks begin in the order of their creation, so that is the order of the calls."""
        draw, tasks = random.Random(self.seed), []
        for _ in range(3):
            # Without reads of one state and blocking calls, more than 128 requests are pending.
            plain = draw.choice([0, 0, 200])
            for number in range(plain + 60):
                names = ["get", "put", "put", "delete", "add", "touch", "batch"]
                names += ["list", "get_many"] if number >= plain else []
                call = self.draw_call(draw, draw.choice(names), [])
                call.blocks = number >= plain and draw.random() < 0.3
                if placed and call.name == "list":
                    call.options = {"prefix": TAG, **call.options}
                if placed and call.name == "batch":  # a range delete must be the only write
                    writes = call.arguments[0] or [(KEYS[0], None)]
                    call.arguments = ([] if call.options else writes,)
                tasks.append(asyncio.create_task(self.make(call, self.spaces[call.space])))
                if placed and call.name == "list":  # its further pages would see later writes
                    await tasks[-1]
                elif number >= plain and draw.random() < 0.1:
                    await draw.choice(tasks)
        await asyncio.gather(*tasks)


class SortedMap:
    """The answers that a single writer must get. It refuses what kv(7) lists as not supported."""

    def __init__(self, placed: bool, policy: Policy | None) -> None:
        self.data: dict[bytes, bytes] = {}
        strong = policy is not None and policy.strong
        self.has_conditions = strong or not placed  # and additions and touches
        self.has_batches = not strong

    def require(self, key: bytes, condition: Condition, reads: bool = False) -> None:
        if (reads or condition) and not self.has_conditions:
            raise libkv.NotSupportedError("")
        if condition == (Condition.IF_ABSENT if key in self.data else Condition.IF_PRESENT):
            raise libkv.ConflictError("")

    def get(self, key: bytes) -> bytes | None:
        return self.data.get(key)

    def get_many(self, keys: list[bytes]) -> list[bytes | None]:
        return list(map(self.data.get, keys))

    def items(self, prefix=b"", start=b"", stop=b"\xff", reverse=False) -> list[Any]:
        pairs = sorted(self.data.items(), reverse=reverse)
        return [(k, v) for k, v in pairs if k.startswith(prefix) and start <= k < stop]

    def put(self, key: bytes, value: bytes, condition=Condition.ALWAYS) -> object:
        self.require(key, condition)
        self.data[key] = value
        return ()

    def delete(self, key: bytes, condition=Condition.ALWAYS) -> object:
        self.require(key, condition)
        self.data.pop(key, None)
        return ()

    def add(self, key: bytes, condition=Condition.ALWAYS) -> int:
        self.require(key, condition, reads=True)
        if not self.data.get(key, b"0").isdigit():
            raise libkv.RangeError("")
        self.data[key] = b"%d" % (int(self.data.get(key, b"0")) + 1)
        return int(self.data[key])

    def touch(self, key: bytes, condition=Condition.ALWAYS) -> object:
        self.require(key, condition, reads=True)
        return () if key in self.data else None

    @contextlib.contextmanager
    def batch(self) -> Iterator[libkv.Batch]:
        batch = libkv.Batch()
        yield batch
        for key, value, _ in batch.writes:
            if isinstance(key, tuple):
                for each, _ in self.items(prefix=key[0]):
                    self.delete(each)
            elif self.has_batches:
                self.delete(key) if value is None else self.put(key, value)
            else:
                raise libkv.NotSupportedError("")


def fill(batch: libkv.Batch, call: Call, first: Any) -> None:
    if call.options:
        batch.delete_range(**call.options)
    for key, value in call.arguments[0]:
        batch.delete(key) if value is None else batch.put(key, value)
    if call.witness:
        batch.of(first).put(call.witness, b"")


class Replay:
    """Makes the calls of a history through the blocking API, or on sorted maps."""

    def __init__(self, spaces: list[Any]) -> None:
        self.spaces = spaces
        self.attempts: dict[int, libkv.Transaction] = {}
        self.scans: dict[int, Iterator[object]] = {}

    def make(self, call: Call) -> object:
        keys: Any = self.spaces[call.space]
        if call.attempt is not None:
            if call.attempt not in self.attempts:
                self.attempts[call.attempt] = keys.transaction()
            if call.name in ("commit", "abort"):
                return getattr(self.attempts.pop(call.attempt), call.name)()
            keys = self.attempts[call.attempt].of(keys)
        if call.name == "next":
            return next(self.scans.setdefault(call.arguments[0], keys.items(**call.options)), None)
        if call.name == "list":
            return list(keys.items(**call.options))
        if call.name == "batch":
            with keys.batch() as batch:
                fill(batch, call, self.spaces[0])
            return None
        return getattr(keys, call.name)(*call.arguments, **call.options)

    def check(self, history: list[Call], data: dict[bytes, bytes]) -> None:
        """data: the first keyspace after the program."""
        broken: set[int | None] = set()  # attempts of which a call was refused or canceled
        for number, call in enumerate(history):
            if call.attempt is not None and call.name not in ("commit", "abort"):
                if call.answer in (libkv.BusyError, UNKNOWN):
                    broken.add(call.attempt)
                if call.attempt in broken:
                    continue
            if call.answer is UNKNOWN and call.name != "abort" and call.witness not in data:
                continue
            try:
                answer = comparable(self.make(call))
            except libkv.Error as error:
                answer = comparable(error)
            if answer != call.answer and call.answer is not UNKNOWN:
                raise AssertionError(
                    f"call {number}, {call}: asyncio has {call.answer!r:.300}, "
                    f"the replay {answer!r:.300}"
                )


def seeds(count: int) -> range:
    first = int(os.environ.get("SEED") or 1)
    return range(first, first + int(os.environ.get("SEEDS") or count))


@contextlib.contextmanager
def running(seed: int) -> Iterator[None]:
    """Limits the time of one program, and names its seed if it fails."""
    faulthandler.dump_traceback_later(LIMIT_S, exit=True)
    try:
        yield
    except Exception as error:
        raise AssertionError(f"SEED={seed} SEEDS=1") from error


def wait_for_members(cluster: libkv.Cluster, count: int) -> None:
    """Returns when the cluster is healthy, and so many members have a part of the ring."""
    cluster.wait()
    while True:  # each call asks all members
        health = cluster.health()
        if not health.problems and sum(m.partitions > 0 for m in health.members) == count:
            return


class AioModelTest(Case, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)

    async def compare(self, seed: int, spaces: list[Any], twins: list[libkv.Keyspace]) -> None:
        draw = random.Random(seed)
        for space, twin in zip(spaces, twins):
            pairs = {key: b"100" for key in draw.sample(KEYS, 8)}
            for keys in space.blocking, twin:
                keys.clear()
                keys.update(pairs)
        if draw.random() < 0.2:
            spaces[0].blocking.flush()
        program = Program(seed, spaces)
        with mock.patch("asyncio.to_thread", side_effect=AssertionError("default executor")):
            await program.run()
            data = [{key: value async for key, value in space.items()} for space in spaces]
        Replay(twins).check(program.history, data[0])
        self.assertTrue(data == [dict(twin.items()) for twin in twins], "the data differ")

    async def test_random_programs_end_as_blocking_ones_do(self) -> None:
        twin = self.open("twin", libkv.Options(memory=256 << 20, durability=Durability.MEMORY))
        async with await libkv.aio.open(self.top / "store", libkv.Options(memory=4 << 20)) as store:
            spaces, twins = [store, await store.space("other")], [twin, twin.space("other")]
            for seed in seeds(24):
                with running(seed):
                    await self.compare(seed, spaces, twins)

    async def open_aio(self, name: str | None, **options: Any) -> libkv.aio.Store:
        store = await libkv.aio.open(name and self.top / name, libkv.Options(**options))
        self.addAsyncCleanup(store.close)
        return store

    async def compare_with_maps(
        self, store: libkv.aio.Store, placed: bool, policy: Policy | None, count: int
    ) -> None:
        """Runs programs in the default keyspace, and in one that has the policy."""
        spaces = [store, await store.space("strong" if policy and policy.strong else "ap", policy)]
        for seed in seeds(count):
            with running(seed):
                for space in spaces:
                    await asyncio.gather(*map(space.delete, KEYS))
                program = Program(seed, spaces)
                await program.run_single_writer(placed)
                maps = [SortedMap(placed, None), SortedMap(placed, policy)]
                Replay(maps).check(program.history, {})
                for space, expected in zip(spaces, maps):
                    self.assertTrue(space.blocking == expected.data, "the data differ")

    async def test_a_standalone_store_answers_a_single_writer_as_a_map(self) -> None:
        for name in "store", None:
            with self.subTest(directory=name):
                await self.compare_with_maps(await self.open_aio(name), False, None, 6)

    async def test_a_serializable_cluster_answers_a_single_writer_as_a_map(self) -> None:
        addresses = free_addresses(3)
        policy = Policy(serializable=True)
        shared = {"seeds": addresses[:1], "cluster_key": b"k" * 32, "policy": policy, "timeout": 60}
        nodes = [
            await self.open_aio(str(i), listen=address, create_cluster=i == 0, **shared)
            for i, address in enumerate(addresses)
        ]
        client = await self.open_aio(None, client=True, **shared)
        for role, store in ("node", nodes[1]), ("client", client):
            with self.subTest(role=role):
                await self.compare_with_maps(store, False, None, 4)

    async def test_a_cluster_answers_a_single_writer_as_a_map(self) -> None:
        addresses = free_addresses(3)
        access = {"seeds": addresses[:1], "cluster_key": b"k" * 32}
        nodes = [
            await self.open_aio(str(i), listen=address, create_cluster=i == 0, **access)
            for i, address in enumerate(addresses)
        ]
        client = await self.open_aio(None, client=True, **access)
        await asyncio.to_thread(wait_for_members, client.blocking.cluster, 3)
        for role, store in ("node", nodes[1]), ("client", client):
            for policy in Policy(last_write_wins=True), Policy(strong=True):
                with self.subTest(role=role, policy=policy):
                    await self.compare_with_maps(store, True, policy, 2)
