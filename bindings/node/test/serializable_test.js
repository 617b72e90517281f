// What only a serializable cluster has: one database on several nodes, with the standalone calls.
"use strict";

const test = require("tape");
const { KvLevel } = require("..");
const {
    failureOf, newLocation, run, startCluster, untilCurrent, whenAvailable,
} = require("./support");

const policy = { serializable: true };

test("all nodes have one database, which survives the loss of one", async (t) => {
    const cluster = await startCluster({ policy });
    const [first, second, third] = cluster.nodes;
    t.teardown(cluster.close);
    await first.batch().put("", "0").put("{a}", "1").put("{b}", "2").write();
    const before = second.snapshot();
    // snapshot() cannot wait for the majority, so only its first read excludes other nodes' writes.
    t.is(await second.get("{a}", { snapshot: before }), "1");
    await third.clear({ gt: "{a}" });
    t.is(await second.get("{b}", { snapshot: before }), "2");
    t.same(await Promise.all(["{a}", "{b}"].map((key) => second.touch(key, 3600000))),
        [true, false]);
    await before.close();
    await first.close();
    t.same(await whenAvailable(() => third.keys({ reverse: true }).all()), ["{a}", ""]);
});

test("a keyspace takes the mode for its cluster, and the time to live for itself", async (t) => {
    const cluster = await startCluster({ keyspace: "s", policy: { ...policy, ttl: 3600000 } });
    t.teardown(cluster.close);
    await cluster.nodes[1].put("key", "value");
    t.is(await cluster.nodes[2].get("key"), "value");
    await cluster.close();
    t.match((await run("kvctl", ["policy", "--all", "-d", cluster.nodes[2].location])).stdout,
        /^\(default\)\t.* serializable\ns\t.* serializable ttl=3600000ms\n$/);
});

test("without a majority, snapshots are read, and other reads do not block", async (t) => {
    const cluster = await startCluster({ policy });
    const [db, ...others] = cluster.nodes;
    t.teardown(cluster.close);
    await db.put("key", "value");
    const before = db.snapshot();
    await db.get("key", { snapshot: before });
    await Promise.all(others.map((node) => node.close()));
    t.is(await db.get("key", { snapshot: before }), "value");
    const [snapshot, iterator] = [db.snapshot(), db.iterator()];
    const reads = [db.get("key"), db.get("key", { snapshot }), iterator.all()];
    await Promise.all(others.map((node) => node.open()));
    t.same(await Promise.all(reads), ["value", "value", [["key", "value"]]]);
});

test("clients go on when their members fail, and one without the policy is refused", async (t) => {
    const cluster = await startCluster({ policy });
    const [db, tagged] = [cluster.client({ policy }), cluster.client()];
    t.teardown(() => Promise.all([db.close(), tagged.close(), cluster.close()]));
    await cluster.nodes[0].put("count", "0");
    t.match((await failureOf(tagged.get("count"))).message, /serializable: true/);
    t.match((await failureOf(tagged.put("count", "9"))).message, /serializable: true/);
    const watch = db.watch();
    t.same((await untilCurrent(watch)).map(({ key }) => key), ["count"]);
    // Each node is restarted during a transaction, so one of them is the client's member.
    let attempts = 0;
    for (const node of cluster.nodes) {
        let restarted;
        await db.transact(async (transaction) => {
            attempts++;
            const count = Number(await transaction.get("count"));
            await (restarted ??= node.close().then(() => node.open()));
            await transaction.has("another key");
            await transaction.put("count", count + 1);
        });
    }
    t.ok(attempts > 3, "a transaction was repeated");
    while ((await watch.next()).value.value !== "3") {
        // It may be stale, and skip counts.
    }
    t.same(await cluster.nodes[0].iterator().all(), [["count", "3"]]);
});

test("a client without the policy writes nothing, and each first call fails", async (t) => {
    const cluster = await startCluster({ policy });
    t.teardown(cluster.close);
    await cluster.nodes[0].put("key", "value");
    const calls = {
        put: (db) => db.put("key", "other"),
        del: (db) => db.del("key"),
        batch: (db) => db.batch().put("a", "1").put("b", "2").write(),
        add: (db) => db.add("count"),
        clear: (db) => db.clear(),
        clearSome: (db) => db.clear({ limit: 1 }),
        get: (db) => db.get("key"),
        getSync: async (db) => db.getSync("key"),
        keys: (db) => db.keys().all(),
        watch: (db) => db.watch().next(),
    };
    // Each kind of call is the first of one client, and the others follow without a pause.
    for (const [name, first] of Object.entries(calls)) {
        const db = cluster.client();
        await db.open();
        const errors = await Promise.all([first, ...Object.values(calls)]
            .map((call) => failureOf(call(db))));
        await db.close();
        t.same(errors.filter(({ code, message }) =>
            code !== "KV_EINVAL" || !/serializable: true }' to the constructor$/.test(message)),
        [], name);
    }
    t.same(await cluster.nodes[0].iterator().all(), [["key", "value"]]);
});

test("a client without the policy writes nothing to a cluster that starts late", async (t) => {
    const cluster = await startCluster({ policy });
    await cluster.close();
    const db = cluster.client();
    t.teardown(() => Promise.all([db.close(), cluster.close()]));
    await db.open();
    const failure = failureOf(db.put("key", "value"));
    await Promise.all(cluster.nodes.map((node) => node.open()));
    t.match((await failure).message, /serializable: true/);
    t.same(await whenAvailable(() => cluster.nodes[0].keys().all()), []);
});

test("options that contradict the mode are refused", async (t) => {
    const cluster = { listen: "127.0.0.1:1" };
    t.throws(() => new KvLevel(newLocation(), { cluster: { ...cluster, tag: "t" }, policy }),
        /cluster\.tag/);
    const causeOf = async (own, given) =>
        (await failureOf(new KvLevel(newLocation(), own).open(given))).cause.message;
    t.match(await causeOf({ cluster }, { policy }), /Only the constructor/);
    t.match(await causeOf({ policy: { ...policy, strong: true } }), /either/);
});
