// Measures KvLevel beside classic-level, and checks every answer. `make bench-node` runs this.
//
//   node bench.js [--rounds=5] [--keys=100000] [--dir=DIRECTORY]
//
// In each round, each engine has a new process and store, and they take turns at being first.
"use strict";

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { createHash } = require("node:crypto");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const { parseArgs } = require("node:util");

const MIB = 2 ** 20;
const IN_FLIGHT = 64;
const GROUP = 100; // keys of a batch or of getMany()
const SEEK = 10; // entries of a short scan

// Both have 64 MiB of memory, and their default compression. Neither syncs its writes.
const ENGINES = {
    libkv: (location) => new (require(".").KvLevel)(location, { sync: false }),
    classic: (location) => new (require("classic-level").ClassicLevel)(location,
        { cacheSize: 48 * MIB, writeBufferSize: 8 * MIB }),
};

const { values: options } = parseArgs({ options: {
    rounds: { type: "string", default: "5" },
    keys: { type: "string", default: "100000" },
    dir: { type: "string", default: os.tmpdir() },
    engine: { type: "string" },
} });

/** Calls a function for each item, with a number of calls pending at a time. */
function each(items, pending, call) {
    const left = items.values();
    return Promise.all(Array.from({ length: pending }, async () => {
        for (const item of left) {
            await call(item);
        }
    }));
}

function groups(items, size) {
    return Array.from({ length: Math.ceil(items.length / size) },
        (_, i) => items.slice(i * size, (i + 1) * size));
}

/** Returns each row as its name, the number of its entries or calls, and its work. */
function rowsOn(db, count) {
    const entries = Array.from({ length: count }, (_, i) => {
        const digest = createHash("sha512").update(String(i)).digest("base64");
        // V8 compares slices and concatenations of strings slowly, so these are flat copies.
        const [key, value] = [digest.slice(0, 16), digest.slice(16, 66).repeat(2)]
            .map((text) => Buffer.from(text).toString());
        return { type: "put", key, value };
    });
    const [a, b, c, d] = groups(entries, Math.ceil(count / 4));
    const sorted = [...entries].sort((x, y) => x.key < y.key ? -1 : 1);
    const sample = entries.filter((_, i) => i % 4 === 0);
    const starts = sample.filter(({ key }) => key < sorted.at(-SEEK).key).slice(0, count / 20);
    const put = ({ key, value }) => db.put(key, value);
    const get = async ({ key, value }) => assert.ok(await db.get(key) === value);
    const scan = async (read) => {
        const iterator = db.iterator();
        let at = 0;
        await read(iterator, ([key, value]) =>
            assert.ok(key === sorted[at].key && value === sorted[at++].value));
        assert.equal(at, count);
        await iterator.close();
    };
    return [
        ["put", a.length, () => each(a, 1, put)],
        [`put, ${IN_FLIGHT} pending`, b.length, () => each(b, IN_FLIGHT, put)],
        [`batch of ${GROUP}`, c.length, () => each(groups(c, GROUP), 1, (all) => db.batch(all))],
        [`chained batch of ${GROUP}`, d.length, () => each(groups(d, GROUP), 1, (group) =>
            group.reduce((batch, { key, value }) => batch.put(key, value), db.batch()).write())],
        // These two are not printed. They reopen the store, and fill the caches.
        [undefined, count, () => db.close().then(() => db.open())],
        [undefined, count, () => each(entries, IN_FLIGHT, get)],
        ["get", sample.length, () => each(sample, 1, get)],
        [`get, ${IN_FLIGHT} pending`, count, () => each(entries, IN_FLIGHT, get)],
        [`getMany of ${GROUP}`, count, () => each(groups(entries, GROUP), 1, async (group) =>
            (await db.getMany(group.map(({ key }) => key)))
                .forEach((value, i) => assert.ok(value === group[i].value)))],
        ["getSync", count, () => entries.forEach(({ key, value }) =>
            assert.ok(db.getSync(key) === value))],
        ["scan by `for await`", count, () => scan(async (iterator, check) => {
            for await (const entry of iterator) {
                check(entry);
            }
        })],
        ["scan by `nextv(1000)`", count, () => scan(async (iterator, check) => {
            for (let page; (page = await iterator.nextv(1000)).length > 0;) {
                page.forEach(check);
            }
        })],
        [`iterator of ${SEEK} entries`, starts.length, () => each(starts, 1, async ({ key }) => {
            const page = await db.iterator({ gte: key, limit: SEEK }).all();
            assert.ok(page.length === SEEK && page[0][0] === key);
        })],
    ];
}

/** Returns the elapsed time and the CPU time of each row, in microseconds. */
async function measure(engine) {
    const location = fs.mkdtempSync(path.join(options.dir, "kv-bench-"));
    const db = ENGINES[engine](location);
    const times = {};
    await db.open();
    for (const [name, count, work] of rowsOn(db, Number(options.keys))) {
        const [began, usage] = [performance.now(), process.cpuUsage()];
        await work();
        const { user, system } = process.cpuUsage(usage);
        if (name) {
            const elapsed = (performance.now() - began) * 1000 / count;
            times[name] = { elapsed, cpu: (user + system) / count };
        }
    }
    await db.close();
    fs.rmSync(location, { recursive: true });
    return times;
}

function compare() {
    const names = Object.keys(ENGINES);
    const rounds = Array.from({ length: Number(options.rounds) }, (_, round) => Object.fromEntries(
        (round % 2 ? [...names].reverse() : names).map((engine) => [engine, JSON.parse(execFileSync(
            process.execPath, [__filename, ...process.argv.slice(2), `--engine=${engine}`]))])));
    const sorted = (figure) => rounds.map(figure).sort((x, y) => x - y).map((x) => x.toFixed(2));
    const median = (figure) => sorted(figure)[rounds.length >> 1];
    const print = (...cells) => console.log(`| ${cells.join(" | ")} |`);
    print("work", "libkv, µs", "classic-level, µs", "ratio", "range of the ratio", "ratio of CPU");
    console.log("|---|--:|--:|--:|--:|--:|");
    for (const row of Object.keys(rounds[0].libkv)) {
        const ratio = (kind) => ({ libkv, classic }) => libkv[row][kind] / classic[row][kind];
        const range = sorted(ratio("elapsed"));
        print(row, ...names.map((engine) => median((round) => round[engine][row].elapsed)),
            median(ratio("elapsed")), `${range[0]} to ${range.at(-1)}`, median(ratio("cpu")));
    }
}

if (options.engine) {
    measure(options.engine).then((times) => console.log(JSON.stringify(times)));
} else {
    compare();
}
