// What the binding adds to libkv's watches: keys, encodings, and each way in which a watch ends.
"use strict";

const { getEventListeners } = require("node:events");
const test = require("tape");
const { KvLevel } = require("..");
const {
    MEMORY, failureOf, freeAddresses, newLocation, startCluster, untilCurrent, whenAvailable,
} = require("./support");

function open(t, options) {
    const db = new KvLevel(newLocation(), { memory: MEMORY, sync: false, ...options });
    t.teardown(() => db.close());
    return db;
}

const keysOf = async (watch) => (await untilCurrent(watch)).map(({ key }) => key).sort();

test("a watch has the keys of its database, also the empty one and those of zeros", async (t) => {
    const db = open(t, { keyEncoding: "hex" });
    const keys = ["", "00", "0000", "0001", "01"];
    await db.batch(keys.map((key) => ({ type: "put", key, value: "" })));
    t.same(await keysOf(db.watch()), keys);
    t.same(await keysOf(db.watch({ prefix: "00" })), ["00", "0000", "0001"]);
    t.same(await keysOf(db.watch({ key: "" })), [""]);
    t.same(await keysOf(db.watch({ key: "\0", keyEncoding: "utf8" })), ["\0"]);
});

test("calls of next() are answered in order, and a slow program gets the last state", async (t) => {
    const db = open(t);
    const watch = db.watch({ key: "n" });
    await db.put("n", "0");
    t.same((await Promise.all([watch.next(), watch.next()])).map(({ value }) => value.type),
        ["put", "current"]);
    await Promise.all(Array.from({ length: 100 }, () => db.add("n")));
    t.same((await untilCurrent(watch)).map(({ value }) => value), ["100"]);
});

test("a watch of changes reports that it has missed a range delete", async (t) => {
    const db = open(t);
    await db.batch(Array.from({ length: 3000 }, (_, key) => ({ type: "put", key, value: "" })));
    t.is((await failureOf(untilCurrent(db.watch({ memory: 4096 })))).code, "KV_ETOOBIG");
    const watch = db.watch({ changesOnly: true, memory: 4096 });
    t.same(await untilCurrent(watch), []);
    await db.clear();
    t.same(await untilCurrent(watch), [{ type: "missed" }]);
});

test("a watch that has ended keeps neither memory nor a listener", async (t) => {
    const db = open(t, { memory: 2 ** 20 });
    const { signal } = new AbortController();
    await db.put("key", "no JSON");
    // A quarter of this budget is too little for as many open watches.
    for (let i = 0; i < 400; i++) {
        for await (const { type } of db.watch({ signal })) {
            if (type === "put") {
                break;
            }
        }
    }
    const undecodable = db.watch({ signal, valueEncoding: "json" });
    t.is((await failureOf(undecodable.next())).code, "LEVEL_DECODE_ERROR");
    t.is((await undecodable.next()).done, true);
    t.same(getEventListeners(signal, "abort"), []);
    t.is((await failureOf(db.watch({ signal: AbortSignal.abort() }).next())).name, "AbortError");
});

test("bad options of a watch are refused", async (t) => {
    const db = open(t);
    t.throws(() => db.watch({ key: "a", prefix: "b" }), /either/);
    t.throws(() => db.watch({ key: undefined }), { code: "LEVEL_INVALID_KEY" });
    t.throws(() => db.watch("key"), /must be an object/);
    t.throws(() => db.watch({ changesOnly: 1 }), /'changesOnly'/);
    t.is((await failureOf(db.watch({ key: "k".repeat(65536) }).next())).code, "LEVEL_INVALID_KEY");
});

test("a watch that waits for a majority blocks nothing, and can be aborted", async (t) => {
    const cluster = await startCluster({ policy: { serializable: true } });
    const [db, ...others] = cluster.nodes;
    t.teardown(cluster.close);
    // Their requests are more than the binding lets a cluster have of other kinds.
    const idle = Array.from({ length: 260 }, (_, key) => db.watch({ key }));
    await Promise.all(idle.map(untilCurrent));
    const ends = idle.map((watch) => watch.next());
    await db.put("key", "value");
    await Promise.all(others.map((node) => node.close()));
    const controller = new AbortController();
    const aborted = failureOf(db.watch({ signal: controller.signal }).next());
    const late = keysOf(db.watch());
    await new Promise(setImmediate);
    controller.abort();
    t.is((await aborted).name, "AbortError");
    await Promise.all(others.map((node) => node.open()));
    t.same(await late, ["key"]);
    await db.close();
    t.ok((await Promise.all(ends)).every(({ done }) => done));
});

test("a watch is stale while its node cannot read, and then catches up", async (t) => {
    const [first, second] = await freeAddresses(2);
    const [db, other] = [{ listen: first, create: true, timeout: 300 },
        { listen: second, seeds: [first], timeout: 30000 }].map((cluster) => open(t, {
        policy: { serializable: true, n: 2 }, cluster: { ...cluster, key: Buffer.alloc(32, "key") },
    }));
    await whenAvailable(() => db.open());
    await other.put("old", "");
    let watch;
    await whenAvailable(() => untilCurrent(watch = db.watch({ key: "new" })));
    await other.close();
    const { type, error } = (await watch.next()).value;
    t.same([type, error.code], ["stale", "LEVEL_CONNECTION_LOST"]);
    await other.open();
    await other.put("new", "");
    while ((await watch.next()).value.key !== "new") {
        // It may catch up before the put.
    }
});
