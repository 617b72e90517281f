// Random calls that are not awaited give the results of a Map on which they run one by one.
// The budget is small, so most of them wait under backpressure. SEED and SEEDS choose the seeds.
"use strict";

const { isDeepStrictEqual } = require("node:util");
const test = require("tape");
const { KvLevel } = require("..");
const { newLocation, startCluster } = require("./support");

const FIRST_SEED = Number(process.env.SEED ?? 1);
const SEEDS = Number(process.env.SEEDS ?? 2);
const KEYS = ["", "\0", "\0\0", "\0a", ...Array.from({ length: 40 }, (_, i) => `k${i}`)].sort();

function generator(seed) {
    let state = Math.imul(seed, 0x9e3779b1) | 1;
    return (bound) => {
        state ^= state << 13;
        state ^= state >>> 17;
        state ^= state << 5;
        return (state >>> 0) % bound;
    };
}

/** Returns functions that make one call each, and return its promise and the expected result. */
function callsOn(db, model, draw) {
    let version = 0;
    const key = () => KEYS[draw(KEYS.length)];
    const write = () => {
        const operation = draw(4) === 0 ? { type: "del", key: key() }
            : { type: "put", key: key(), value: String(version++).padEnd(draw(8) ? 1 : 9000) };
        model.set(operation.key, operation.value);
        return operation;
    };
    const range = () => ({ [draw(2) ? "gt" : "gte"]: key(), [draw(2) ? "lt" : "lte"]: key(),
        reverse: draw(2) === 0, limit: draw(2) ? -1 : draw(9) });
    const keysIn = ({ gt, gte, lt, lte, reverse, limit }) =>
        (reverse ? [...KEYS].reverse() : KEYS).filter((k) => model.get(k) !== undefined &&
            (k > gt || k >= gte) && (k < lt || k <= lte)).slice(0, limit < 0 ? Infinity : limit);
    const frequent = [
        (op = write()) => [op.type === "put" ? db.put(op.key, op.value) : db.del(op.key)],
        (k = key()) => [db.get(k), model.get(k)],
        (k = key()) => [db.has(k), model.get(k) !== undefined],
        (keys = [key(), key(), key()]) => [db.getMany(keys), keys.map((k) => model.get(k))],
        () => [db.batch([write(), write(), write()])],
    ];
    const clear = (options = range()) => {
        keysIn(options).forEach((k) => model.delete(k));
        return [db.clear(options)];
    };
    const scan = (options = range(), snapshot = db.snapshot()) => [
        db.iterator({ ...options, snapshot }).all().finally(() => snapshot.close()),
        keysIn(options).map((k) => [k, model.get(k)]),
    ];
    const rare = db.supports.explicitSnapshots ? [clear, scan] : [clear];
    return [...Array(10).fill(frequent).flat(), ...rare];
}

async function check(t, db, seed, count) {
    const draw = generator(seed);
    const calls = callsOn(db, new Map(), draw);
    const started = [];
    await db.open();
    for (let i = 0; i < count; i++) {
        const [promise, expected] = calls[draw(calls.length)]();
        started.push([promise.catch((error) => error), expected]);
        if (draw(1000) === 0) {
            await started[draw(started.length)][0];
        }
    }
    const results = await Promise.all(started.map(([promise]) => promise));
    const wrong = results.findIndex((result, i) => !isDeepStrictEqual(result, started[i][1]));
    t.same({ call: wrong, result: results[wrong] }, { call: -1, result: started[wrong]?.[1] },
        `SEED=${seed}: no call has a wrong result`);
    await db.close();
}

test("the requests of a standalone store keep their order", async (t) => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
        await check(t, new KvLevel(newLocation(), { memory: 2 ** 20 }), seed, 10000);
    }
});

test("the requests of a client keep their order", async (t) => {
    const cluster = await startCluster();
    t.teardown(cluster.close);
    for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
        await check(t, cluster.client(), seed, 1500);
    }
});
