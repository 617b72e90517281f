// What the binding adds to libkv's transactions and conditions: repeats, sublevels, hooks, events,
// and the end of a transaction.
"use strict";

const test = require("tape");
const { KvLevel } = require("..");
const { MEMORY, failureOf, newLocation } = require("./support");

const times = (count, call) => Promise.all(Array.from({ length: count }, (_, i) => call(i)));

function open(t, options) {
    const db = new KvLevel(newLocation(), { memory: MEMORY, sync: false, ...options });
    t.teardown(() => db.close());
    return db;
}

test("a transaction spans sublevels, each with its encodings", async (t) => {
    const db = open(t);
    const users = db.sublevel("users", { valueEncoding: "json" });
    const raw = users.sublevel("raw", { keyEncoding: "view", valueEncoding: "hex" });
    await users.transact(async (transaction) => {
        await transaction.put("ada", { gold: 1 });
        await transaction.of(raw).put(Uint8Array.of(255), "00ff");
        await transaction.of(db).batch([{ type: "put", key: "bob", value: [], sublevel: users }]);
        t.is(await transaction.of(db).get("!users!ada"), "{\"gold\":1}");
        t.same(await transaction.of(raw).iterator().all(), [[Buffer.of(255), "00ff"]]);
        t.throws(() => transaction.of(open(t)), /this database/);
    });
    t.same(await users.getMany(["ada", "bob"]), [{ gold: 1 }, []]);
    t.is((await raw.read("ff", { keyEncoding: "hex" })).value, "00ff");
    t.is(await raw.touch(Uint8Array.of(255), 1000), true);
});

test("hooks run in a transaction, and events follow only what was written", async (t) => {
    const db = open(t);
    const [users, index] = [db.sublevel("users"), db.sublevel("index")];
    const events = [];
    for (const level of [db, users]) {
        level.on("write", (operations) => events.push(...operations));
    }
    await users.putIf("eve", "0", "present");
    await users.putIf("eve", "0", "absent");
    users.hooks.prewrite.add(({ key, value }, batch) =>
        batch.add({ type: "put", sublevel: index, key: value, value: key }));
    t.match((await failureOf(users.putIf("bob", "0", "absent"))).message, /prewrite hook/);
    let attempts = 0;
    await users.transact(async (transaction) => {
        await transaction.of(db).get("contended");
        await transaction.put("ada", `${++attempts}`);
        if (attempts === 1) {
            await db.add("contended");
        }
    });
    t.same(await index.iterator().all(), [["2", "ada"]]);
    t.same(events.map(({ key, value }) => `${key}=${value}`),
        ["!users!eve=0", "eve=0", "!users!ada=2", "!index!2=ada", "ada=2"]);
    t.same(events.flatMap(Object.keys).filter((name) => name.startsWith("kv")), []);
});

test("an error, a failed write, a signal and a close each drop the transaction", async (t) => {
    const db = open(t);
    await db.put("text", "no number");
    const dropped = (work, options) => failureOf(db.transact(async (transaction) => {
        await transaction.put("written", "yes");
        await work(transaction);
    }, options));
    const own = Object.assign(new Error("own"), { kvCode: "KV_ECONFLICT" });
    t.is(await dropped(() => Promise.reject(own)), own);
    t.is((await dropped((tx) => tx.add("text").catch(() => 0))).code, "KV_ERANGE");
    t.is((await dropped((tx) => void tx.put("a", null))).code, "LEVEL_INVALID_VALUE");
    const writes = ["k".repeat(70000), "b"].map((key) => ({ type: "put", key, value: "" }));
    t.is((await dropped((tx) => void tx.batch(writes))).code, "LEVEL_INVALID_KEY");
    t.match((await dropped((tx) => tx.commit())).message, /transact\(\) ends/);
    t.match((await dropped((tx) => tx.get("a", { snapshot: db.snapshot() }))).message, /no other/);
    const controller = new AbortController();
    t.is((await dropped(() => controller.abort(), { signal: controller.signal })).name,
        "AbortError");
    const closed = await dropped((tx) => Promise.all([tx.keys().next(), tx.get("a"), db.close()]));
    t.is(closed.code, "LEVEL_DATABASE_NOT_OPEN");
    await db.open();
    const explicit = db.transaction();
    const iterator = explicit.keys();
    explicit.put("written", "yes");
    await db.close();
    await db.open();
    t.is((await failureOf(explicit.commit())).code, "LEVEL_TRANSACTION_NOT_OPEN");
    t.is((await failureOf(iterator.next())).code, "LEVEL_ITERATOR_NOT_OPEN");
    t.same(await db.keys().all(), ["text"]);
});

test("transact() stops after its attempts, and needs no timer of JavaScript", async (t) => {
    const db = open(t);
    const { mock } = require("node:test");
    let attempts = 0;
    mock.timers.enable();
    const error = await failureOf(db.transact(async (transaction) => {
        attempts++;
        await transaction.add("key");
        await db.transact((inner) => inner.add("key"));
    }, { attempts: 8 }));
    mock.timers.reset();
    t.same([error.code, attempts, await db.get("key")], ["KV_ECONFLICT", 8, "8"]);
});

test("many transactions on one key take a few attempts each", async (t) => {
    const db = open(t);
    let attempts = 0;
    await times(300, () => db.transact(async (transaction) => {
        attempts++;
        await transaction.put("count", Number(await transaction.get("count") ?? 0) + 1);
    }));
    t.is(await db.get("count"), "300");
    t.ok(attempts <= 300 * 12, `${attempts} attempts`);
});

test("transactions that lack memory together are repeated", async (t) => {
    const db = open(t, { memory: 2 ** 20 });
    const value = "v".repeat(30000);
    let attempts = 0;
    await times(12, (i) => db.transact(async (transaction) => {
        attempts++;
        for (const part of "abc") {
            await transaction.put(`${i}${part}`, value);
        }
    }));
    t.is((await db.keys().all()).length, 36);
    t.ok(attempts > 12);
});

test("a transaction sees no part of a clear() that deletes key by key", async (t) => {
    const db = open(t);
    await db.batch(Array.from({ length: 1500 }, (_, i) => ({ type: "put", key: i, value: "" })));
    const cleared = db.clear({ lt: "a", limit: 2000 });
    t.same(await db.transact((transaction) => transaction.hasMany(["z", 999])), [false, false]);
    await cleared;
});

test("a counter has 64 bits, and an expiry only from its first addition", async (t) => {
    const db = open(t);
    t.is(await db.add("n", 2n ** 62n, { ttl: 3600000 }), 2n ** 62n);
    const { expires } = await db.read("n");
    const unsafe = await failureOf(db.add("n", 1, { ttl: 7200000 }));
    t.same([unsafe.code, unsafe.sum], ["ERR_OUT_OF_RANGE", 2n ** 62n + 1n]);
    t.is((await failureOf(db.add("n", 2n ** 62n))).code, "KV_ERANGE");
    const after = await db.read("n");
    t.same([after.value, after.expires], [`${unsafe.sum}`, expires]);
    t.ok(expires > Date.now());
});

test("bad arguments are refused, and write nothing", async (t) => {
    const db = open(t);
    const { context } = await db.read("other");
    for (const [call, message] of [
        ...[undefined, null, "", "always", Buffer.alloc(0)].flatMap((condition) => [
            [() => db.putIf("k", "v", condition), /condition must/],
            [() => db.delIf("k", condition), /condition must/],
            [() => db.touchIf("k", 1, condition), /condition must/],
        ]),
        ...[0.5, "1", null, 2 ** 53, 2n ** 63n].map((delta) => [() => db.add("k", delta), /delta/]),
        [() => db.putIf("k", "v", "absent", { context }), /as the condition/],
        [() => db.putIf("k", "v", Buffer.from("no context")), /KV_EINVAL/],
        [() => db.touchIf("k", undefined, context), /'ttl'/],
        [() => db.read(null), /Key cannot/],
        [() => db.transact(), /function/],
        [() => db.transact(() => 0, { attempts: 0 }), /'attempts'/],
        [() => db.transact(() => 0, { signal: {} }), /AbortSignal/],
    ]) {
        t.match((await failureOf(call())).message, message);
    }
    t.same(await db.keys().all(), []);
    await db.close();
    for (const call of ["read", "add", "transact", "transaction", "watch"]) {
        t.is((await failureOf(Promise.try(() => db[call]("k")))).code, "LEVEL_DATABASE_NOT_OPEN");
    }
});
