// Random calls of one writer, which awaits few of them, give the results of a sorted map on which
// they run one by one. That holds for a standalone store, a node and a client, in each kind of
// keyspace. SEED is the first seed, and SEEDS their number.
"use strict";

const { isDeepStrictEqual } = require("node:util");
const test = require("tape");
const { KvLevel } = require("..");
const { newLocation, startCluster } = require("./support");

const FIRST_SEED = Number(process.env.SEED ?? 1);
const SEEDS = Number(process.env.SEEDS ?? 2);
const KEYS = ["", "\0", "\0\0", "\0a", ...Array.from({ length: 40 }, (_, i) => `k${i}`)].sort();
const HOUR = 3600 * 1000;
const DEFAULTS = { memory: undefined, sync: undefined }; // in place of those of support.js
const REFUSED = "LEVEL_NOT_SUPPORTED";

function generator(seed) {
    let state = Math.imul(seed, 0x9e3779b1) | 1;
    return (bound) => {
        state ^= state << 13;
        state ^= state >>> 17;
        state ^= state << 5;
        return (state >>> 0) % bound;
    };
}

/**
 * Returns functions that make one call each. They return its promise, the expected result, and
 * whether the writer must await it. `lacking` has the calls that kv(7) lists as not supported.
 */
function callsOn(db, lacking, draw) {
    const model = new Map();
    let version = 0;
    const key = () => KEYS[draw(KEYS.length)];
    const write = () => draw(4) === 0 ? { type: "del", key: key() }
        : { type: "put", key: key(), value: String(version++).padEnd(draw(8) ? 1 : 9000) };
    const apply = (...operations) => operations.forEach((op) => model.set(op.key, op.value));
    const range = () => ({ [draw(2) ? "gt" : "gte"]: key(), [draw(2) ? "lt" : "lte"]: key(),
        reverse: draw(2) === 0, limit: draw(2) ? -1 : draw(9) });
    const keysIn = ({ gt, gte, lt, lte, reverse, limit }) =>
        (reverse ? [...KEYS].reverse() : KEYS).filter((k) => model.get(k) !== undefined &&
            (k > gt || k >= gte) && (k < lt || k <= lte)).slice(0, limit < 0 ? Infinity : limit);
    const chain = (operations) => operations.reduce((batch, op) =>
        op.type === "put" ? batch.put(op.key, op.value) : batch.del(op.key), db.batch()).write();
    const frequent = [
        (op = write()) =>
            [op.type === "put" ? db.put(op.key, op.value) : db.del(op.key), apply(op)],
        (k = key()) => [db.get(k), model.get(k)],
        (k = key()) => [db.has(k), model.get(k) !== undefined],
        (keys = [key(), key(), key()]) => [db.getMany(keys), keys.map((k) => model.get(k))],
        (ops = [write(), write(), write()]) =>
            [draw(2) ? db.batch(ops) : chain(ops), lacking.batch ? REFUSED : apply(...ops)],
    ];
    const touch = (k = key()) =>
        [db.touch(k, HOUR), lacking.touch ? REFUSED : model.get(k) !== undefined];
    const clear = (options = range()) => {
        keysIn(options).forEach((k) => model.delete(k));
        return [db.clear(options)];
    };
    // An iterator of a cluster is no snapshot, so its further pages would see later writes.
    const scan = (options = range()) => [db.iterator(options).all(),
        keysIn(options).map((k) => [k, model.get(k)]), lacking.snapshot];
    const inSnapshot = (read) => () => {
        const snapshot = db.snapshot();
        const [promise, expected] = read(snapshot);
        return [promise.finally(() => snapshot.close()), expected];
    };
    const getSync = (k = key(), options = undefined) =>
        [(async () => db.getSync(k, options))(), model.get(k)];
    const submitted = [...Array(10).fill(frequent).flat(), touch, clear];
    const waiting = [...Array(10).fill(getSync), scan];
    if (!lacking.snapshot) {
        submitted.push(scan, inSnapshot((snapshot) => scan({ ...range(), snapshot })),
            inSnapshot((snapshot) => clear({ ...range(), snapshot })));
        waiting.push(inSnapshot((snapshot) => getSync(key(), { snapshot })));
    }
    return { submitted, all: [...submitted, ...waiting] };
}

async function check(t, db, lacking, seed, count) {
    const draw = generator(seed);
    const { submitted, all } = callsOn(db, lacking, draw);
    const started = [];
    await db.clear();
    for (let i = 0; i < count; i++) {
        // A backlog grows only while the writer waits for nothing.
        const calls = i % 400 < 250 ? submitted : all;
        const [promise, expected, mustAwait] = calls[draw(calls.length)]();
        const result = promise.catch((error) => error.code === REFUSED ? REFUSED : error);
        started.push([result, expected]);
        if (mustAwait || draw(200) === 0) {
            await (mustAwait ? result : started[draw(started.length)][0]);
        }
    }
    const results = await Promise.all(started.map(([promise]) => promise));
    const wrong = results.findIndex((result, i) => !isDeepStrictEqual(result, started[i][1]));
    t.same({ call: wrong, result: results[wrong] }, { call: -1, result: started[wrong]?.[1] },
        `SEED=${seed}: no call has a wrong result`);
}

async function checkSeeds(t, db, lacking, count) {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
        await check(t, db, lacking, seed, count);
    }
}

// With the small budget, most calls wait under backpressure.
for (const options of [{}, { keyspace: "named" }, { sync: false }, { memory: 2 ** 20 }]) {
    test(`calls keep their order in a standalone store ${JSON.stringify(options)}`, async (t) => {
        const db = new KvLevel(newLocation(), options);
        t.teardown(() => db.close());
        await checkSeeds(t, db, {}, 4000);
    });
}

for (const policy of [{}, { lastWriteWins: true }, { strong: true }]) {
    test(`calls keep their order in a cluster ${JSON.stringify(policy)}`, async (t) => {
        const cluster = await startCluster({ ...DEFAULTS, policy });
        const client = cluster.client(DEFAULTS);
        t.teardown(() => client.close().finally(cluster.close));
        const lacking = { snapshot: true, batch: policy.strong, touch: !policy.strong };
        for (const [role, db] of [["node", cluster.nodes[1]], ["client", client]]) {
            t.comment(`at a ${role}`);
            await checkSeeds(t, db, lacking, 800);
        }
    });
}
