// Conditions, counters, transactions and watches: the same tests on a standalone store, and on two
// instances of each kind that a serializable cluster has.
"use strict";

const test = require("tape");
const { KvLevel } = require("..");
const { MEMORY, failureOf, newLocation, startCluster, untilCurrent } = require("./support");

const HOUR = 3600 * 1000;
const json = { valueEncoding: "json" };
const times = (count, call) => Promise.all(Array.from({ length: count }, (_, i) => call(i)));

// Each case gets two sublevels of the same name, one of each instance.
const cases = {
    async "conditions decide a write"(t, a, b) {
        const missing = await b.read("k");
        t.same([missing.value, missing.expires], [undefined, undefined]);
        t.is(await a.putIf("k", 0, "present"), undefined);
        t.is(await a.delIf("k", "present"), false);
        const first = await a.putIf("k", { n: 1 }, missing.context, { ttl: HOUR });
        const read = await b.read("k");
        t.same([read.value, read.context], [{ n: 1 }, first]);
        t.is(Math.round((read.expires - Date.now()) / HOUR), 1);
        t.is(await b.putIf("k", 0, "absent"), undefined);
        t.is(await b.putIf("k", 0, missing.context), undefined);
        const second = await b.putIf("k", 2, first);
        t.is(await a.delIf("k", first), false);
        t.is((await failureOf(a.put("k", 0, { context: first }))).code, "KV_ECONFLICT");
        t.same(await a.read("k"), { value: 2, context: second, expires: undefined });
        t.is(await a.delIf("k", second), true);
        t.is(await b.has("k"), false);
    },

    async "a lock has one holder, who alone renews and releases it"(t, a, b) {
        const tries = await times(10, (i) => [a, b][i % 2].putIf("l", i, "absent", { ttl: HOUR }));
        const [taken, ...others] = tries.filter(Boolean);
        t.same(others, []);
        await using watch = b.watch({ key: "l" });
        t.same((await untilCurrent(watch)).map(({ value }) => value), [tries.indexOf(taken)]);
        const renewed = await a.touchIf("l", 2 * HOUR, taken);
        t.is(await a.touchIf("l", HOUR, taken), undefined);
        const last = await a.touchIf("l", 1, renewed);
        while ((await watch.next()).value.type !== "del") {
            // The lease runs out.
        }
        t.is(await a.touchIf("l", HOUR, last), undefined);
        const next = await b.putIf("l", "next", "absent", { ttl: HOUR });
        t.is(await a.delIf("l", last), false);
        t.is(await b.delIf("l", next), true);
    },

    async "additions and swaps lose no update"(t, a, b) {
        const sums = await times(40, (i) => [a, b][i % 2].add("tickets"));
        t.same(sums.sort((x, y) => x - y), Array.from(sums.keys(), (i) => i + 1));
        t.is(await b.add("tickets", -50), -10);
        t.is(await a.get("tickets"), -10);
        await Promise.all([a, b].map(async (db) => {
            for (let swaps = 0; swaps < 5;) {
                const { value = 0, context } = await db.read("swapped");
                swaps += await db.putIf("swapped", value + 1, context) ? 1 : 0;
            }
        }));
        t.is(await a.get("swapped"), 10);
    },

    async "transactions keep a total, and a watch sees only whole ones"(t, a, b) {
        const names = ["w", "x", "y", "z"];
        const total = (values) => values.reduce((sum, value) => sum + value);
        await a.batch(names.map((key) => ({ type: "put", key, value: 100 })));
        const following = (async (copy = new Map(), totals = new Set()) => {
            for await (const { type, key, value } of b.watch()) {
                if (type === "put") {
                    copy.set(key, value);
                } else if (type === "current" && totals.add(total(names.map((n) => copy.get(n)))) &&
                    copy.get("moves") === 30) {
                    return [...totals];
                }
            }
        })();
        const moves = await times(30, (i) => [a, b][i % 2].transact(async (transaction) => {
            const [from, to] = [names[i % 4], names[(i + 1 + i % 3) % 4]];
            const balances = await transaction.getMany([from, to]);
            await transaction.put(from, balances[0] - i);
            await transaction.put(to, balances[1] + i);
            return transaction.add("moves");
        }));
        t.is(new Set(moves).size, 30);
        t.is(total(await a.getMany(names)), 400);
        t.same(await following, [400]);
    },

    async "a transaction is isolated, and conflicts with a key in a scanned range"(t, a, b) {
        await a.batch([..."ace"].map((key) => ({ type: "put", key, value: key })));
        await using transaction = a.transaction();
        t.same(await transaction.keys().all(), ["a", "c", "e"]);
        await transaction.put("mine", 1);
        await b.put("b", "b");
        t.same(await transaction.hasMany(["b", "mine"]), [false, true]);
        t.is(await a.has("mine"), false);
        t.is((await failureOf(transaction.commit())).code, "KV_ECONFLICT");
        t.is((await failureOf(transaction.get("a"))).code, "LEVEL_TRANSACTION_NOT_OPEN");
        t.is(await b.has("mine"), false);
    },

    async "an iterator shows the writes of its transaction, and reads no further"(t, a, b) {
        await a.batch([..."acegi"].map((key) => ({ type: "put", key, value: key })));
        const seen = await a.transact(async (transaction) => {
            transaction.del("a");
            const iterator = transaction.iterator();
            const entries = [await iterator.next()];
            transaction.put("d", 4);
            entries.push(await iterator.next());
            transaction.touch("c", HOUR);
            iterator.seek("g");
            entries.push(await iterator.next());
            entries.push(await transaction.values({ lt: "e", reverse: true }).all());
            await b.put("i", "changed");
            return entries;
        }, { attempts: 1 });
        t.same(seen, [["c", "c"], ["d", 4], ["g", "g"], [4, "c"]]);
        t.same(await b.keys().all(), [..."cdegi"]);
    },

    async "a watch lists its keys, follows them, and is ended by a signal or a close"(t, a, b) {
        await a.batch(["in/1", "out"].map((key) => ({ type: "put", key, value: [key] })));
        const controller = new AbortController();
        const watches = [b.watch({ prefix: "in/", signal: controller.signal }),
            b.watch({ key: "in/", changesOnly: true }), b.watch({ key: "in/2" })];
        const { context } = await a.read("in/1");
        t.same(await untilCurrent(watches[0]),
            [{ type: "put", key: "in/1", value: ["in/1"], context, expires: undefined }]);
        t.same(await Promise.all(watches.slice(1).map(untilCurrent)), [[], []]);
        await a.batch([{ type: "del", key: "in/1" }, { type: "put", key: "in/", value: 7 },
            { type: "del", key: "out" }]);
        const changes = async (watch) =>
            (await untilCurrent(watch)).map(({ type, key }) => `${type} ${key}`).sort();
        t.same(await changes(watches[0]), ["del in/1", "put in/"]);
        t.same(await changes(watches[1]), ["put in/"]);
        const [aborted, ...ended] = watches.map((watch) => watch.next());
        const failure = failureOf(aborted);
        await a.get("out");
        controller.abort("enough");
        await watches[1].close();
        await b.close();
        const { name, code, cause } = await failure;
        t.same([name, code, cause], ["AbortError", "LEVEL_ABORTED", "enough"]);
        t.same((await Promise.all(ended)).map(({ done }) => done), [true, true]);
    },
};

function runCases(parent, one, two) {
    Object.entries(cases).forEach(([name, body], i) => parent.test(name, (t) =>
        body(t, ...[one, two].map((db) => db.sublevel(["case", `${i}`], json)))));
}

test("a standalone store", async (t) => {
    const db = new KvLevel(newLocation(), { memory: MEMORY });
    t.teardown(() => db.close());
    runCases(t, db, db);
});

test("a serializable cluster", async (t) => {
    const policy = { serializable: true };
    const cluster = await startCluster({ policy });
    const clients = [1, 2].map(() => cluster.client({ keyspace: "clients", policy }));
    t.teardown(() => Promise.all([...clients, cluster].map((each) => each.close())));
    t.test("two members", async (st) => runCases(st, cluster.nodes[0], cluster.nodes[1]));
    t.test("two clients", async (st) => runCases(st, ...clients));
});
