"""Random transactions must give the same answers, conflicts and data in both APIs.

A program is a generator. It yields calls, and gets their answers. SEED selects a single one.
"""

import asyncio
import os
import random
import unittest
from collections.abc import Generator
from typing import Any

import libkv
import libkv.aio
from fixtures import Case

Program = Generator[tuple[Any, ...], Any, None]

KEYS = [b"%d/%d" % (group, n) for group in range(2) for n in range(6)]
PROGRAMS = 150


def program(seed: int, store: libkv.Store, answers: list[object]) -> Program:
    """Mixes reads, writes and the steps of open scans with the writes of another client."""
    draw = random.Random(seed)
    scans = 0
    for n in range(draw.randrange(1, 25)):
        key, value = draw.choice(KEYS), b"%d" % n
        call = draw.choice(["get", "put", "delete", "add", "other", "items"] + ["next"] * 5)
        if call == "other":
            store.put(key, value)
        elif call == "items" or (call == "next" and scans == 0):
            bounds = draw.choice([{}, {"prefix": key[:2]}, {"start": key}, {"stop": key}])
            yield "items", {**bounds, "reverse": draw.random() < 0.5}
            scans += 1
        elif call == "next":
            answers.append((yield call, draw.randrange(scans)))
        elif call in ("get", "add"):
            answers.append((yield call, key))
        else:
            yield (call, key, value) if call == "put" else (call, key)


def run_blocking(calls: Program, transaction: Any) -> None:
    scans = []
    answer = None
    while True:
        try:
            call, *arguments = calls.send(answer)
        except StopIteration:
            return
        if call == "items":
            scans.append(transaction.items(**arguments[0]))
        elif call == "next":
            answer = next(scans[arguments[0]], None)
        else:
            answer = getattr(transaction, call)(*arguments)


async def run_in_loop(calls: Program, transaction: libkv.aio.Transaction) -> None:
    scans = []
    answer = None
    while True:
        try:
            call, *arguments = calls.send(answer)
        except StopIteration:
            return
        if call == "items":
            scans.append(transaction.items(**arguments[0]))
        elif call == "next":
            answer = await anext(scans[arguments[0]], None)
        else:
            answer = await getattr(transaction, call)(*arguments)


async def outcome(store: libkv.aio.Store, seed: int, in_loop: bool) -> list[object]:
    """Returns the answers to a program, whether it has conflicted, and the data after it."""
    answers: list[object] = []
    calls = program(seed, store.blocking, answers)

    async def work(transaction: libkv.aio.Transaction) -> None:
        await run_in_loop(calls, transaction)

    store.blocking.clear()
    store.blocking.update({key: b"100" for key in random.Random(seed).sample(KEYS, 8)})
    try:
        if in_loop:
            await store.transact(work, attempts=1)
        else:
            store.blocking.transact(lambda t: run_blocking(calls, t), attempts=1)
    except libkv.ConflictError:
        answers.append("conflict")
    return [*answers, dict(store.blocking.items())]


class AioModelTest(Case, unittest.IsolatedAsyncioTestCase):
    async def test_random_transactions_end_as_blocking_ones_do(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        first = int(os.environ.get("SEED") or random.randrange(1 << 32))
        async with await libkv.aio.open(None) as store:
            for seed in range(first, first + (1 if os.environ.get("SEED") else PROGRAMS)):
                expected = await outcome(store, seed, False)
                self.assertEqual(await outcome(store, seed, True), expected, f"SEED={seed}")
