// Only tsc reads this file. It checks that the declarations accept correct calls, and refuse others.

import { AbstractLevel } from "abstract-level";
import { KvError, KvLevel, KvSublevel } from "..";

export async function use(): Promise<AbstractLevel<string | Buffer | Uint8Array, string, number>> {
    const db = new KvLevel<string, number>("data", { valueEncoding: "json", policy: { ttl: 1 } });
    await db.put("a", 1, { ttl: 1000, sync: true });
    await db.batch([{ type: "put", key: "b", value: 2, ttl: Infinity }], { sync: true });
    await db.batch().put("c", 3, { ttl: 5 }).del("a").write({ sync: true });
    await db.touch("b", 1000, { sync: true });
    await db.sublevel("part").put("key", "value");
    const value: number | undefined = await db.get("a").catch(async (error: KvError) => {
        await db.del("a", { context: error.context });
        return error.siblings?.length;
    });
    // @ts-expect-error: the values are numbers.
    await db.put("a", String(value));
    // @ts-expect-error: a time to live is a number.
    await db.put("a", 1, { ttl: "1h" });
    // @ts-expect-error: the option is called seeds.
    new KvLevel(null, { cluster: { seed: "localhost:7000" } });
    new KvLevel("node", { cluster: { listen: "localhost:7000" }, policy: { serializable: true } });
    return db;
}

export async function coordinate(db: KvLevel<string, number>, signal: AbortSignal) {
    const names: KvSublevel<typeof db> = db.sublevel("names");
    const flags = names.sublevel<number, boolean>("flags", { valueEncoding: "json" });
    const lock = await names.putIf("lock", "me", "absent", { ttl: 1000 });
    // @ts-expect-error: the lock may not have been taken.
    await names.delIf("lock", lock);
    const { value = 0, context } = await db.read("n");
    await db.putIf("n", value + await db.add("m") + Number(await db.add("m", 1n) + 1n), context);
    await db.batch([{ type: "put", sublevel: names, key: "k", value: 1 }]);
    const count: number = await db.transact(async (transaction) => {
        await transaction.of(flags).put(1, true, { ttl: 5 });
        // @ts-expect-error: the values of this sublevel are booleans.
        await transaction.of(flags).put(1, "yes");
        // @ts-expect-error: transact() commits.
        await transaction.commit();
        return (await transaction.values({ limit: 1 }).all())[0] ?? 0;
    }, { attempts: 3, signal });
    await using explicit = names.transaction();
    await explicit.put("count", String(count));
    await explicit.commit({ sync: false });
    for await (const event of flags.watch({ signal })) {
        if (event.type === "put") {
            return [event.key, event.value] satisfies [number, boolean];
        }
        // @ts-expect-error: only some events have a key.
        event.key;
    }
    return flags.prefix;
}
