"""Adds points to the score of a player from many tasks at once. No addition is lost."""

import asyncio

import libkv
import libkv.aio


async def add(scores: libkv.aio.Keyspace, player: bytes, points: int) -> None:
    """Reads the score, and writes the new one unless another task has written it meanwhile."""
    while True:
        read = await scores.read(player)
        score = b"%d" % (int(read.value or 0) + points)
        try:
            await scores.put(player, score, context=read.context, require_context=True)
            return
        except libkv.ConflictError:
            continue


async def main() -> None:
    """Prints 210."""
    async with await libkv.aio.open(None) as store:
        scores = await store.space("scores")
        await asyncio.gather(*(add(scores, b"player 1", points) for points in range(1, 21)))
        print(int(await scores.get(b"player 1") or 0))


if __name__ == "__main__":
    asyncio.run(main())
