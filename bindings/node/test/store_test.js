// What a standalone store adds to abstract-level: stored bytes, options and errors.
"use strict";

const { randomBytes } = require("node:crypto");
const fs = require("node:fs");
const path = require("node:path");
const test = require("tape");
const { KvLevel } = require("..");
const { MEMORY, eventually, failureOf, newLocation, run } = require("./support");

const HOUR = 3600 * 1000;
const open = (options, location = newLocation()) =>
    new KvLevel(location, { memory: MEMORY, ...options });
const causeOf = async (db) => (await failureOf(db.open())).cause;

test("kvctl sees the same bytes, and one more in a key of zeros", async (t) => {
    const keys = ["", "00", "0000", "0001", "61", "6100", "ff"];
    const db = open({ keyEncoding: "hex", valueEncoding: "hex" });
    await db.batch(keys.map((key) => ({ type: "put", key, value: `ee${key}` })));
    t.same(await db.keys().all(), keys);
    t.same(await db.keys({ gt: "", lte: "0000", reverse: true }).all(), ["0000", "00"]);
    t.is(await db.get("\0", { keyEncoding: "utf8" }), "ee00");
    await db.close();
    t.same((await run("kvctl", ["scan", "-d", db.location])).stdout.trim().split(/\s+/), String.raw`
        \x00 \xee  \x00\x00 \xee\x00  \x00\x00\x00 \xee\x00\x00  \x00\x01 \xee\x00\x01
        a \xeea  a\x00 \xeea\x00  \xff \xee\xff`.trim().split(/\s+/));
    await run("kvctl", ["put", "-d", db.location, "größe", "weiß"]);
    await db.open();
    t.is(await db.get("größe", { keyEncoding: "utf8", valueEncoding: "utf8" }), "weiß");
    await db.close();
});

test("reads from memory need no turn of the event loop, but let it turn", async (t) => {
    const db = open();
    await db.put("small", "v");
    await db.put("large", "v".repeat(400_000));
    const reads = [
        [1001, () => db.get("small"), "v"],
        [1001, () => db.get("missing"), undefined],
        [1001, () => db.has("large"), true],
        [501, () => db.getMany(["small", "missing"]).then(String), "v,"],
        [22, () => db.get("large").then((value) => value.length), 400_000],
    ];
    const countBeforeTurn = async (most, read, expected) => {
        await read(); // fills the cache
        await db.put("other", ""); // its turn allows new reads
        let [count, right, turned] = [0, 0, false];
        setImmediate(() => {
            turned = true;
        });
        // The step that answers a submitted read may come before the immediate of its turn.
        for (; !turned && count <= 2 * most; count++) {
            right += await read() === expected;
        }
        t.ok(turned && right === count, `${count} right answers of ${read}, and a turn`);
        return count;
    };
    for (const [most, read, expected] of reads) {
        // A flush or compaction may end at any time, and a read of its new table takes a turn.
        let count = 0;
        for (let attempt = 0; attempt < 10 && count < most; attempt++) {
            count = await countBeforeTurn(most, read, expected);
        }
        t.ok(count >= most, `${count} times ${read}`);
    }
    await db.close();
});

test("a loop over an iterator counts, seeks, fails and closes at each entry", async (t) => {
    const db = open({ valueEncoding: "json" });
    const keys = Array.from({ length: 100 }, (_, i) => String(100 + i));
    await db.batch(keys.map((key) => ({ type: "put", key, value: Number(key) })));
    const loop = async (iterator, each = () => {}) => {
        const items = [];
        try {
            for await (const item of iterator) {
                items.push(item);
                await each(iterator, items.length);
            }
        } catch (error) {
            items.push(error.code);
        }
        return [items, iterator.count];
    };
    t.same(await loop(db.iterator()), [keys.map((key) => [key, Number(key)]), 100]);
    t.same(await loop(db.iterator({ keys: false, lt: "102" })),
        [[[undefined, 100], [undefined, 101]], 2]);
    t.same(await loop(db.values(), (it, count) => count === 3 && it.seek("198")),
        [[100, 101, 102, 198, 199], 5]);
    t.same(await loop(db.keys(), (it, count) => count === 2 && void it.close()),
        [["100", "101", "LEVEL_ITERATOR_NOT_OPEN"], 2]);

    const iterator = db.keys();
    const steps = iterator[Symbol.asyncIterator]();
    await steps.next();
    t.same((await Promise.all([steps.next(), steps.return(), steps.next()])).map((s) => s.value),
        ["101", undefined, undefined]);
    t.is((await failureOf(iterator.next())).code, "LEVEL_ITERATOR_NOT_OPEN");

    await db.put("102", "{", { valueEncoding: "utf8" });
    t.same(await loop(db.values()), [[100, 101, "LEVEL_DECODE_ERROR"], 2]);
    await db.close();
});

test("strings of any length keep their last character", async (t) => {
    const db = open();
    const texts = Array.from({ length: 24 }, (_, i) => `${"x".repeat(1008 + i)}😀`);
    await Promise.all(texts.map((text) => db.put(text, text)));
    t.same(await db.getMany(texts), texts);
    t.same(await db.iterator().all(), texts.map((text) => [text, text]).reverse());
    await db.close();
});

test("values expire by the time to live of their write or policy", async (t) => {
    const db = open({ policy: { ttl: 1 } });
    await db.put("kept", "1", { ttl: Infinity });
    await db.batch([{ type: "put", key: "later", value: "1", ttl: HOUR }]);
    await db.batch().put("later still", "1", { ttl: 2 * HOUR }).put("a", "1").write();
    await db.put("b", "1", { ttl: 0.5 });
    await db.put("c", "1");
    await eventually(async () => !await db.has("c"));
    t.same(await db.keys().all(), ["kept", "later", "later still"]);
    for (const ttl of [0, -1, NaN, "1", null]) {
        t.is((await failureOf(db.put("a", "1", { ttl }))).name, "TypeError", `ttl ${ttl}`);
    }
    const longest = 1000 * 365 * 24 * HOUR;
    await db.put("a", "1", { ttl: longest });
    for (const ttl of [longest + 1, 2 ** 60, 2 ** 64, 1e300]) {
        t.is((await failureOf(db.put("a", "1", { ttl }))).code, "KV_EINVAL", `ttl ${ttl}`);
    }
    await db.close();
});

test("touch() renews or removes a time to live, and brings nothing back", async (t) => {
    const db = open();
    await Promise.all(["short", "long", "none"].map((key) => db.put(key, key, { ttl: HOUR })));
    t.is(await db.touch("long", 2 * HOUR), true);
    t.is(await db.touch("6e6f6e65", Infinity, { keyEncoding: "hex", sync: true }), true);
    t.is(await db.touch("short", 1), true);
    await eventually(async () => !await db.has("short"));
    t.is(await db.touch("short", HOUR), false);
    t.is((await failureOf(db.touch("long"))).name, "TypeError");
    t.same(await db.values().all(), ["long", "none"]);
    await db.close();
    t.is((await failureOf(db.touch("long", 1))).code, "LEVEL_DATABASE_NOT_OPEN");
    const hours = async (key) => {
        const { stdout } = await run("kvctl", ["get", "-d", db.location, "--json", key]);
        const time = JSON.parse(stdout).expires_ms;
        return time ? Math.round((time - Date.now()) / HOUR) : undefined;
    };
    t.same([await hours("long"), await hours("none")], [2, undefined]);
});

test("an encrypted store needs its key, which can be changed", async (t) => {
    const [first, second] = [randomBytes(32), randomBytes(32)];
    const db = open({ storeKey: first, compression: false });
    await db.put("name", "a plain secret");
    await db.close();
    t.notOk(fs.readdirSync(db.location).some((name) =>
        fs.readFileSync(path.join(db.location, name)).includes("plain secret")));
    t.is((await causeOf(open({}, db.location))).code, "KV_EKEY");
    await db.open({ storeKey: second, oldStoreKey: first });
    await db.close();
    t.is((await causeOf(db)).code, "KV_EKEY");
    await db.open({ storeKey: second });
    t.is(await db.get("name"), "a plain secret");
    await db.close();
});

test("a new store creates its key file, and a key change does not", async (t) => {
    const [first, second] = [`${newLocation()}.key`, `${newLocation()}.key`];
    const db = open({ storeKeyFile: first });
    await db.put("name", "a secret");
    await db.close();
    const both = { storeKeyFile: second, oldStoreKeyFile: first };
    t.is((await causeOf(open(both, db.location))).code, "KV_EKEY");
    const storeKey = randomBytes(32);
    fs.writeFileSync(second, storeKey);
    await db.open(both);
    await db.close();
    t.is((await causeOf(db)).code, "KV_EKEY");
    await db.open({ storeKeyFile: undefined, storeKey });
    t.is(await db.get("name"), "a secret");
    await db.close();
});

test("a plain store is encrypted only on request, and events are printed on request", async (t) => {
    const db = open();
    await db.put("key", "value");
    await db.close();
    const storeKey = randomBytes(32);
    t.is((await causeOf(open({ storeKey }, db.location))).code, "KV_EKEY");
    await db.open({ storeKey, encryptExisting: true });
    t.is(await db.get("key"), "value");
    await db.close();
    t.is((await causeOf(db)).code, "KV_EKEY");
    const { stderr } = await run(process.execPath,
        [path.join(__dirname, "programs.js"), "logs", newLocation()]);
    t.match(stderr, /^libkv: .*open/m);
});

test("keyspaces are separate, and missing parents of the location are made", async (t) => {
    const db = open({}, path.join(newLocation(), "a", "b"));
    await db.open({ keyspace: "other" });
    await db.put("key", "value");
    await db.close();
    await db.open();
    t.is(await db.get("key"), undefined);
    await db.clear();
    await db.close();
    t.is((await run("kvctl", ["get", "-d", db.location, "-k", "other", "key"])).stdout.trim(),
        "value");
    t.is((await causeOf(open({ keyspace: "other", policy: { ttl: 5 } }, db.location))).code,
        "KV_ECONFLICT");
    await db.open();
    await db.close();
});

test("errors have the codes of Level and of libkv, and the detail", async (t) => {
    const codes = ({ code, kvCode }) => [code, kvCode];
    const db = open();
    await db.put("key", "value");
    const locked = await causeOf(open({}, db.location));
    t.same(codes(locked), ["LEVEL_LOCKED", "KV_EOPEN"]);
    t.ok(locked.message.includes(db.location), locked.message);
    const long = "k".repeat(65536);
    t.same(codes(await failureOf(db.put(long, ""))), ["LEVEL_INVALID_KEY", "KV_ETOOBIG"]);
    t.throws(() => db.getSync(long), { code: "LEVEL_INVALID_KEY" });
    t.is((await failureOf(db.getMany(["key", long]))).index, 1);
    t.is((await failureOf(db.put("key", Buffer.alloc(MEMORY)))).code, "LEVEL_INVALID_VALUE");
    const deletes = ["key", long].map((key) => ({ type: "del", key }));
    t.is((await failureOf(db.batch(deletes))).code, "LEVEL_INVALID_KEY");
    await db.close();
    await db.open({ readOnly: true });
    t.same(codes(await failureOf(db.del("key"))), ["LEVEL_READONLY", "KV_EREADONLY"]);
    t.is(await db.get("key"), "value", "no refused write has changed the value");
    await db.close();
    fs.writeFileSync(path.join(db.location, "CURRENT"), "damaged");
    t.same(codes(await causeOf(db)), ["LEVEL_CORRUPTION", "KV_ECORRUPT"]);
});

test("wrong options and arguments are refused", async (t) => {
    t.throws(() => new KvLevel(), /location/);
    t.throws(() => new KvLevel("data", { cluster: {} }), /location/);
    t.throws(() => new KvLevel(null, { cluster: { seed: "a:1" } }), /cluster\.seed/);
    t.throws(() => new KvLevel(null, { cluster: { tag: "a}b" } }), /cluster\.tag/);
    for (const options of [{ memory: -1 }, { storeKey: "a passphrase of some length" },
        { storeKey: Buffer.alloc(0) }, { keyspace: "a\0b" }, { policy: { n: 256 } }]) {
        t.is((await causeOf(open(options))).name, "TypeError", JSON.stringify(options));
    }
    const readOnlyClient = open({ readOnly: true, cluster: {} }, null);
    t.match((await causeOf(readOnlyClient)).message, /readOnly.*client/);
    const [db, other] = [open(), open()];
    t.is((await failureOf(db.open({ cluster: {} }))).cause.name, "TypeError");
    await Promise.all([db.open(), other.open()]);
    const snapshot = other.snapshot();
    t.is((await failureOf(db.get("key", { snapshot }))).name, "TypeError");
    t.throws(() => db.iterator({ snapshot }), TypeError);
    const valueEncoding = { name: "wrong", format: "utf8", encode: () => 7, decode: String };
    t.is((await failureOf(db.put("key", "value", { valueEncoding }))).name, "TypeError");
    await Promise.all([db.close(), other.close()]);
});

test("requests past the limit of the queue are refused, and the others are copied", async (t) => {
    const db = open({ maxQueueBytes: 2 ** 20 });
    await db.open();
    const value = Buffer.alloc(50000);
    const outcomes = await Promise.allSettled(Array.from({ length: 200 }, (_, i) => {
        value.writeUInt32LE(i);
        return db.put("key", value, { valueEncoding: "buffer" });
    }));
    const accepted = outcomes.findIndex(({ status }) => status === "rejected");
    t.ok(accepted > 20 && accepted <= (MEMORY / 8 + 2 ** 20) / value.length + 1, `${accepted} fit`);
    t.ok(outcomes.slice(accepted).every(({ reason }) => reason?.code === "KV_EBUSY"));
    t.is((await db.get("key", { valueEncoding: "buffer" })).readUInt32LE(), accepted - 1);
    await db.close();
});

test("an iterator does not see later writes that have to wait", async (t) => {
    const db = open();
    await db.open();
    const write = (value) => Array.from({ length: 5000 }, (_, i) => db.put(`k${i}`, value));
    await Promise.all(write("old"));
    const iterator = db.values();
    const writes = write("new");
    t.same(await iterator.all(), Array(5000).fill("old"));
    await Promise.all(writes);
    await db.close();
});

test("the event loop's thread does not touch the files of a store", async (t) => {
    const [location, trace] = [newLocation(), newLocation()];
    // Without -f, strace follows only the main thread. LeakSanitizer cannot run under it.
    const { status, stderr } = await run("strace", ["-y", "-o", trace, "-E",
        "ASAN_OPTIONS=detect_leaks=0", "-e", "trace=%file,%desc", process.execPath,
        path.join(__dirname, "programs.js"), "usesTheDisk", location]);
    t.is(status, 0, stderr);
    const calls = fs.readFileSync(trace, "utf8").split("\n").slice(1);
    t.ok(calls.some((call) => call.startsWith("epoll_")), "the trace is that of the event loop");
    t.same(calls.filter((call) => call.includes(location) && !call.includes("RWF_NOWAIT")), []);
});

test("each write is synced, unless it or its database says otherwise", async (t) => {
    const trace = newLocation();
    const { status, stderr } = await run("strace", ["-f", "-s", "64", "-o", trace, "-E",
        "ASAN_OPTIONS=detect_leaks=0", "-e", "trace=write,fdatasync,fsync,pwritev2",
        process.execPath, path.join(__dirname, "programs.js"), "writesInEachWay", newLocation()]);
    t.is(status, 0, stderr);
    const parts = [...fs.readFileSync(trace, "utf8").matchAll(/"begin ([\w ]+)([^]*?)"end\\n"/g)];
    t.is(parts.length, 36);
    for (const [, what, calls] of parts) {
        const syncs = calls.match(/sync\(|RWF_DSYNC/g)?.length ?? 0;
        t.is(syncs >= 10, /(undefined undefined|true)$/.test(what), `${what}: ${syncs} syncs`);
    }
});

test("write() of a chained batch refuses the options that it cannot apply", async (t) => {
    const db = open();
    await db.open();
    for (const options of [{ ttl: HOUR }, { context: Buffer.from("context") }]) {
        const error = await failureOf(db.batch().put("a", "1").write(options));
        t.is(error.code, "LEVEL_NOT_SUPPORTED");
    }
    t.is(await db.has("a"), false);
    await db.close();
});

test("a snapshot has exactly the earlier writes, also if getSync() reads it first", async (t) => {
    const db = open({ memory: 2 ** 20 });
    await db.put("key", "old");
    // The second round has more writes than libkv takes at once.
    for (const count of [1, 500]) {
        const value = (i) => `${i} of ${count}`.padEnd(2000);
        const writes = Array.from({ length: count }, (_, i) =>
            db.put("key", value(i), { sync: i === 0 }));
        const snapshot = db.snapshot();
        const read = db.get("key", { snapshot });
        writes.push(db.put("key", "later"));
        t.is(db.getSync("other", { snapshot }), undefined);
        t.is(db.getSync("key", { snapshot })?.trim(), value(count - 1).trim());
        t.is((await read).trim(), value(count - 1).trim());
        await Promise.all(writes);
    }
    const cleared = db.clear({ limit: 1 });
    const snapshot = db.snapshot();
    t.is(db.getSync("key", { snapshot }), undefined);
    await cleared;
    await db.close();
});

test("a bound that is too long is an invalid key", async (t) => {
    const db = open();
    await db.open();
    for (const range of ["gt", "gte", "lt", "lte"].map((name) => ({ [name]: "k".repeat(65536) }))) {
        t.throws(() => db.keys(range), { code: "LEVEL_INVALID_KEY" });
        t.is((await failureOf(db.clear(range))).code, "LEVEL_INVALID_KEY");
        t.is((await failureOf(db.clear({ ...range, limit: 1 }))).code, "LEVEL_INVALID_KEY");
    }
    await db.close();
});

test("a store keeps table format 1 until it is upgraded", async (t) => {
    const db = open();
    for (const options of [{ tableFormat1: true }, {}, { tableFormat1: true },
        { upgradeTables: true }]) {
        await db.open(options);
        await db.put("key", "value");
        await db.close();
    }
    t.is((await failureOf(db.open({ tableFormat1: true }))).cause.code, "KV_EFORMAT");
    t.is((await causeOf(open({ tableFormat1: true, upgradeTables: true }))).code, "KV_EINVAL");
});
