// The worker of the wide benchmark for Node.js. bench/wide/wide.py explains its command line.
"use strict";

const assert = require("node:assert/strict");
const fs = require("node:fs");

const MIB = 2 ** 20;
const MISSING = 77; // as in laps.py
const VALUE_STARTS = 3_000_017; // as in worker.py
const PENDING = 64;
// The number of keys, the length of their values, and how often each is read.
const GROUPS = { "small": [20_000, 100, 2], "4KB": [4000, 4000, 4], "1MB": [24, 1_000_000, 8] };

async function openLevel(db) {
    await db.open();
    return {
        put: (key, value) => db.put(key, value),
        del: (key) => db.del(key),
        get: (key) => db.get(key),
        getSync: (key) => db.getSync(key),
        has: (key) => db.has(key),
        getMany: (keys) => db.getMany(keys),
        batch: (entries) => db.batch(entries),
        range: (gte, limit) => db.iterator({ gte, limit }).all(),
        async loop(visit) {
            for await (const [key, value] of db.iterator()) {
                visit(key, value);
            }
        },
        close: () => db.close(),
    };
}

function openLmdb(path) {
    const db = require("lmdb").open({ path, encoding: "string", noSync: true });
    return {
        put: (key, value) => db.put(key, value),
        del: (key) => db.remove(key),
        get: (key) => db.get(key),
        has: (key) => db.doesExist(key),
        batch: (entries) => db.batch(() => entries.forEach(({ key, value }) => db.put(key, value))),
        range: (start, limit) => Array.from(db.getRange({ start, limit }), (e) => [e.key, e.value]),
        loop: (visit) => db.getRange().forEach(({ key, value }) => visit(key, value)),
        close: () => db.close(),
    };
}

function openSqlite(path, hasLargeValues) {
    const db = new (require("node:sqlite").DatabaseSync)(path, { returnArrays: true });
    db.exec(`PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;
        PRAGMA cache_size = -65536;
        CREATE TABLE t (k TEXT PRIMARY KEY, v TEXT) ${hasLargeValues ? "" : "WITHOUT ROWID"}`);
    const [put, del, get, has, range] = [
        "INSERT INTO t VALUES (?, ?) ON CONFLICT (k) DO UPDATE SET v = excluded.v",
        "DELETE FROM t WHERE k = ?",
        "SELECT v FROM t WHERE k = ?",
        "SELECT 1 FROM t WHERE k = ?",
        "SELECT k, v FROM t WHERE k >= ? ORDER BY k LIMIT ?",
    ].map((sql) => db.prepare(sql));
    return {
        put: (key, value) => put.run(key, value),
        del: (key) => del.run(key),
        get: (key) => get.get(key)?.[0],
        has: (key) => has.get(key) !== undefined,
        batch(entries) {
            db.exec("BEGIN");
            entries.forEach(({ key, value }) => put.run(key, value));
            db.exec("COMMIT");
        },
        range: (key, limit) => range.all(key, limit),
        loop: (visit) => range.iterate("", -1).forEach(([key, value]) => visit(key, value)),
        close: () => db.close(),
    };
}

// The settings are those of the rows in C. A store that reads synchronously has only get().
const SYSTEMS = {
    libkv: (path) => openLevel(new (require(".").KvLevel)(path, { sync: false })),
    leveldb: (path) => openLevel(new (require("classic-level").ClassicLevel)(path,
        { cacheSize: 48 * MIB, writeBufferSize: 8 * MIB })),
    lmdb: openLmdb,
    sqlite: openSqlite,
};

function lap(row, count) {
    fs.writeSync(1, `${row}\t${count}\n`);
    fs.readSync(0, Buffer.alloc(1));
}

/** Runs a row: calls a function for each item, with a number of calls pending at a time. */
async function each(row, items, call, { pending = 1, count = items.length } = {}) {
    const left = items.values();
    await Promise.all(Array.from({ length: pending }, async () => {
        for (const item of left) {
            await call(item);
        }
    }));
    lap(row, count);
}

function shuffled(items) {
    return items.map((item, i) => [Math.imul(i * i + i, 0x9e3779b1), item])
        .sort(([x], [y]) => x - y).map(([, item]) => item);
}

async function basicRows(db, entries, reads) {
    const first = entries.map(({ key }, i) => ({ key, value: entries.at(-1 - i).value }));
    const again = Array(reads).fill(entries).flat();
    const get = async ({ key, value }) => assert.ok(await db.get(key) === value);
    const getSync = db.getSync ?? db.get;
    lap("", 0);
    await each("put", first, ({ key, value }) => db.put(key, value));
    await each(`overwrite, ${PENDING} pending`, entries, ({ key, value }) => db.put(key, value),
        { pending: PENDING });
    await each("", entries, get, { pending: PENDING });
    await each("get", again, get);
    await each("test for a key", again, async ({ key }) => assert.ok(await db.has(key)));
    if (entries[0].value.length < 1000) {
        await each(`get, ${PENDING} pending`, again, get, { pending: PENDING });
        again.forEach(({ key, value }) => assert.ok(getSync(key) === value));
        lap("synchronous get", again.length);
    }
}

async function smallRows(db, entries, ordered) {
    const count = entries.length;
    const groups = Object.values(Object.groupBy(entries, (_, i) => Math.floor(i / 100)));
    const getMany = db.getMany ?? ((keys) => keys.map(db.get));
    const check = (at, key, value) =>
        assert.ok(key === ordered[at].key && value === ordered[at].value);
    const range = async (at, limit) => {
        const found = await db.range(ordered[at].key, limit);
        assert.equal(found.length, Math.min(limit, count - at));
        found.forEach(([key, value], i) => check(at + i, key, value));
    };
    const starts = shuffled([...ordered.keys()]).slice(0, count / 5 + 1);
    const scans = Array(5).fill(0);
    lap("", 0);
    await each("get of 100 keys, each", groups, async (group) =>
        (await getMany(group.map(({ key }) => key)))
            .forEach((value, i) => assert.ok(value === group[i].value)), { count });
    await each("scan of 10", starts, (at) => range(at, 10));
    await each("full scan as an array, each", scans, (at) => range(at, count),
        { count: scans.length * count });
    await each("full scan by a loop, each", scans, async (at) => {
        await db.loop((key, value) => check(at++, key, value));
        assert.equal(at, count);
    }, { count: scans.length * count });
    await each(`delete, ${PENDING} pending`, entries, ({ key }) => db.del(key),
        { pending: PENDING });
    await each("", ["0"], async (key) => assert.equal((await db.range(key, 1)).length, 0));
    await each("batch of 100, each", groups, db.batch, { count });
    await range(0, count);
}

async function main() {
    const [system, group, folder, records, scale] = process.argv.slice(3);
    const [count, length, reads] = GROUPS[group];
    const text = fs.readFileSync(records);
    // V8 compares slices and concatenations of strings slowly, so these are flat copies.
    const ordered = Array.from({ length: Math.max(2, count * Number(scale)) }, (_, n) => {
        const at = n * (length + 1) % VALUE_STARTS;
        const key = Buffer.from(n.toString(16).padStart(16, "0")).toString();
        return { type: "put", key, value: text.toString("utf8", at, at + length) };
    });
    const entries = shuffled(ordered);
    const db = await SYSTEMS[system](`${folder}/store`, group !== "small");
    await basicRows(db, entries, reads);
    if (group === "small") {
        await smallRows(db, entries, ordered);
    }
    await db.close();
}

main().catch((error) => {
    console.error(error.code === "MODULE_NOT_FOUND" ? error.message.split("\n")[0] : error);
    process.exit(error.code === "MODULE_NOT_FOUND" ? MISSING : 1);
});
