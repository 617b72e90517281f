// Only tsc reads this file. It checks that the declarations accept correct calls, and refuse others.

import { AbstractLevel } from "abstract-level";
import { KvError, KvLevel } from "..";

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
