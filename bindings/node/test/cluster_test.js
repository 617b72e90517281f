// What a cluster adds to abstract-level: hash tags, lost nodes, siblings and uncertain writes.
"use strict";

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const path = require("node:path");
const test = require("tape");
const { KvLevel } = require("..");
const {
    failureOf, freeAddresses, newLocation, run, startCluster, untilCurrent, whenAvailable,
} = require("./support");

test("a database is one hash tag, and survives the loss of a node", async (t) => {
    const cluster = await startCluster({ storeKey: Buffer.alloc(32, "key") });
    const [shop, other] = [cluster.client({ cluster: { tag: "shop" } }), cluster.client()];
    t.teardown(() => Promise.all([shop.close(), other.close(), cluster.close()]));
    await cluster.nodes[0].put("key", "of the nodes");
    await shop.open();
    await shop.batch().put("", "0").put("{a}", "1").write();
    t.is((await cluster.kvctl("get", "{level}key")).stdout.trim(), "of the nodes");
    t.is((await cluster.kvctl("get", "{shop}{a}")).stdout.trim(), "1");
    await other.clear();
    t.is(await cluster.nodes[0].has("k".repeat(65528)), false);
    t.is((await failureOf(cluster.nodes[0].has("k".repeat(65529)))).code, "LEVEL_INVALID_KEY");
    t.is((await failureOf(other.clear({ gte: "k".repeat(65535) }))).code, "LEVEL_INVALID_KEY");
    t.throws(() => other.snapshot(), { code: "LEVEL_NOT_SUPPORTED" });
    const { context } = await shop.read("");
    const refused = [shop.touch("", 1), shop.add("n"), shop.putIf("n", "", "absent"),
        shop.putIf("", "", context), shop.delIf("", context), shop.transact(() => 0)];
    for (const { code } of await Promise.all(refused.map(failureOf))) {
        t.is(code, "LEVEL_NOT_SUPPORTED");
    }
    t.match((await failureOf(shop.touchIf("", 1, context))).message, /not supported.*KV_STRONG/);
    t.match((await failureOf(refused[3])).message, /^A condition is not supported/);
    t.same((await untilCurrent(shop.watch())).map(({ key }) => key).sort(), ["", "{a}"]);
    await cluster.nodes[0].close();
    t.is(await whenAvailable(() => cluster.nodes[1].get("key")), "of the nodes");
    t.same(await whenAvailable(() => shop.iterator().all()), [["", "0"], ["{a}", "1"]]);
});

test("a strong keyspace has all calls but batches and transactions", async (t) => {
    const cluster = await startCluster();
    const db = cluster.client({ keyspace: "strong", policy: { strong: true } });
    t.teardown(() => Promise.all([db.close(), cluster.close()]));
    await Promise.all(["a", "b", "c"].map((key) => db.put(key, key)));
    t.is((await failureOf(db.batch([{ type: "del", key: "a" }]))).code, "LEVEL_NOT_SUPPORTED");
    await db.clear({ gt: "b" });
    t.same(await Promise.all([db.touch("a", 3600000), db.touch("c", 3600000)]), [true, false]);
    t.same(await db.values({ reverse: true }).all(), ["b", "a"]);
    const taken = await db.putIf("lock", "1", "absent", { ttl: 3600000 });
    const renewed = await db.touchIf("lock", 3600000, taken);
    t.is(await db.putIf("lock", "2", "absent"), undefined);
    t.same([await db.delIf("lock", taken), await db.delIf("lock", renewed)], [false, true]);
    const watch = db.watch({ key: "n", changesOnly: true });
    await untilCurrent(watch);
    t.is(await db.add("n", 5), 5);
    for await (const { type, value } of watch) {
        if (type === "put") {
            t.is(value, "5");
            break;
        }
    }
    t.throws(() => db.transaction(), { code: "LEVEL_NOT_SUPPORTED" });
});

test("a put without a context replaces a value that its database has not read", async (t) => {
    const cluster = await startCluster({ policy: { w: "all" } });
    const [first, second] = cluster.nodes;
    t.teardown(cluster.close);
    await first.put("count", "0");
    const counts = await Promise.all([first.get("count"), second.get("count")]);
    await first.put("count", `${counts[0]} + first`);
    await second.put("count", `${counts[1]} + second`);
    t.is(await first.get("count"), "0 + second");
});

test("siblings are errors that have all values, until a write resolves them", async (t) => {
    const cluster = await startCluster({ policy: { w: 1, r: "all" } });
    const [db] = cluster.nodes;
    t.teardown(cluster.close);
    await db.batch(["a", "z"].map((key) => ({ type: "put", key, value: key })));
    await cluster.close();
    for (const [i, node] of cluster.nodes.slice(0, 2).entries()) {
        await node.open();
        for (const key of ["k", "l", "m"]) {
            await whenAvailable(() => node.put(key, `node ${i}`));
        }
        await node.close();
    }
    await Promise.all(cluster.nodes.map((node) => node.open()));
    await cluster.healthy();
    const error = await failureOf(db.get("k"));
    t.is(error.code, "KV_ESIBLINGS");
    t.same(error.siblings.map(String).sort(), ["node 0", "node 1"]);
    t.throws(() => db.getSync("k"), { code: "KV_ESIBLINGS" });
    t.is((await failureOf(db.getMany(["a", "k"]))).index, 1);
    t.is(await db.has("k"), true);
    t.is((await failureOf(db.read("k"))).siblings.length, 2);
    const [event] = await untilCurrent(db.watch({ key: "k" }));
    t.same([event.type, event.siblings.map(String).sort()], ["siblings", ["node 0", "node 1"]]);
    t.same(await db.keys().all(), ["a", "k", "l", "m", "z"]);
    t.same(await db.keys({ reverse: true, limit: 3 }).all(), ["z", "m", "l"]);
    // The limit is also the size of a page, which so ends between the siblings of a key.
    t.same(await db.keys({ gte: "k", limit: 3 }).all(), ["k", "l", "m"]);
    const iterator = db.iterator();
    t.same(await iterator.nextv(9), [["a", "a"]]);
    for (const key of ["k", "l", "m"]) {
        t.is(String((await failureOf(iterator.next())).key), key);
    }
    t.same(await iterator.all(), [["z", "z"]]);
    t.is((await failureOf(db.values().all())).code, "KV_ESIBLINGS");
    await db.put("k", "merged", { context: error.context });
    await db.put("l", "replaced", { overwrite: true });
    await db.put("n", "last");
    await db.clear({ gte: "m", limit: 2 });
    t.is(await db.has("n"), false);
    await cluster.healthy();
    t.same(await db.getMany(["k", "l", "m"]), ["merged", "replaced", undefined]);
});

test("a write to a node that hangs is uncertain, and one without a cluster is not", async (t) => {
    const [listen] = await freeAddresses(1);
    const cluster = { seeds: [listen], key: Buffer.alloc(32, "key"), timeout: 400 };
    const db = new KvLevel(null, { cluster });
    t.teardown(() => db.close());
    const refused = await failureOf(db.put("key", "0"));
    t.same([refused.code, refused.kvCode], ["LEVEL_CONNECTION_LOST", "KV_EUNAVAILABLE"]);
    const node = spawn(process.execPath,
        [path.join(__dirname, "programs.js"), "serves", newLocation(), listen],
        { stdio: ["pipe", "inherit", "inherit"] });
    t.teardown(() => node.kill("SIGKILL") && once(node, "exit"));
    const putUntilFailure = async (_, i) => {
        let failure;
        while (!failure) {
            failure = await db.put(`key${i}`, "2").catch((thrown) => thrown);
        }
        return failure;
    };
    // Only a write in its second phase is uncertain, so each round stops the node a little later.
    let error;
    for (let round = 1; !error; round++) {
        node.kill("SIGCONT");
        await whenAvailable(() => db.put("key", "1"));
        const failures = Promise.all(Array.from({ length: 16 }, putUntilFailure));
        for (let i = 0; i < round; i++) {
            await whenAvailable(() => db.get("key"));
        }
        node.kill("SIGSTOP");
        error = (await failures).find((failure) => failure.code === "KV_EUNCERTAIN");
    }
    t.same([error.code, error.acks], ["KV_EUNCERTAIN", 0]);
});

test("a node and a client with certificates record the policy of a keyspace", async (t) => {
    const [caFile, caKey, certificateFile, privateKeyFile] = Array.from({ length: 4 }, newLocation);
    const certify = (name, out, key, ...more) => run("openssl", ["req", "-x509", "-newkey", "ec",
        "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", `/CN=${name}`, "-out", out,
        "-keyout", key, ...more]);
    await certify("authority", caFile, caKey);
    await certify("node", certificateFile, privateKeyFile, "-CA", caFile, "-CAkey", caKey,
        "-addext", "basicConstraints=CA:false");
    const [listen] = await freeAddresses(1);
    const cluster = { seeds: [listen], caFile, certificateFile, privateKeyFile, timeout: 30000 };
    const node = new KvLevel(newLocation(), { policy: { n: 1, lastWriteWins: true },
        cluster: { ...cluster, listen, advertise: listen, zone: "north", create: true } });
    await node.open();
    const client = new KvLevel(null, { cluster });
    t.teardown(() => Promise.all([client.close(), node.close()]));
    await client.put("key", "value");
    t.is(await node.get("key"), "value");
    const kvctl = async (command) => (await run("kvctl", [command, "--seeds", listen,
        "--tls-ca", caFile, "--tls-cert", certificateFile, "--tls-key", privateKeyFile])).stdout;
    t.match(await kvctl("status"), /north/);
    t.match(await kvctl("policy"), /last.write.wins/);
});

test("the calls of a client before its first contact fail, or keep their order", async (t) => {
    const [listen] = await freeAddresses(1);
    const cluster = { seeds: [listen], key: Buffer.alloc(32, "key"), timeout: 30000 };
    const [db, hasty, closed] = [30000, 200, 200].map((timeout) =>
        new KvLevel(null, { cluster: { ...cluster, timeout } }));
    await Promise.all([db, hasty, closed].map((client) => client.open()));
    const calls = Promise.all([db.put("key", "1"), db.get("key"), db.del("key"), db.has("key"),
        db.put("key", "2")]);
    const failures = [hasty, closed].flatMap((client) => [client.put("lost", ""), client.get("a"),
        client.clear({ limit: 1 }), client.del("key")]).map(failureOf);
    t.throws(() => hasty.getSync("key"), { kvCode: "KV_EUNAVAILABLE" });
    await closed.close();
    t.same(new Set((await Promise.all(failures)).map(({ kvCode }) => kvCode)),
        new Set(["KV_EUNAVAILABLE"]));
    // A strong keyspace has no batches, which must not keep a client from learning the mode.
    const node = new KvLevel(newLocation(),
        { policy: { n: 1, strong: true }, cluster: { ...cluster, listen, create: true } });
    const late = new KvLevel(null, { cluster });
    t.teardown(() => Promise.all([db, hasty, late, node].map((each) => each.close())));
    t.same(await calls, [undefined, "1", undefined, false, undefined]);
    await whenAvailable(() => hasty.put("retried", ""));
    await late.open();
    const put = late.put("key", "3");
    t.is(late.getSync("key"), "3");
    await put;
    t.same(await node.keys().all(), ["key", "retried"]);
});

test("a first write does not wait for a read that lacks replicas", async (t) => {
    const cluster = await startCluster({ policy: { w: 1, r: "all" } });
    const db = cluster.client();
    t.teardown(() => Promise.all([db.close(), cluster.close()]));
    await cluster.nodes[2].close();
    const read = failureOf(db.get("other"));
    await db.put("key", "value", { overwrite: true });
    t.is((await read).kvCode, "KV_EUNAVAILABLE");
});

test("an open that waits for the cluster fails after the timeout", async (t) => {
    const cluster = { seeds: await freeAddresses(1), key: Buffer.alloc(32, "key"), timeout: 100 };
    const { cause } = await failureOf(new KvLevel(null, { keyspace: "named", cluster }).open());
    t.is(cause.code, "LEVEL_CONNECTION_LOST");
    t.match(cause.message, /knows no cluster/);
});

test("a client or a new node does not open with another policy than its cluster's", async (t) => {
    const [seed, listen] = await freeAddresses(2);
    const cluster = { seeds: [seed], key: Buffer.alloc(32, "key"), timeout: 30000 };
    const policy = { n: 1 };
    const first = new KvLevel(newLocation(),
        { policy, cluster: { ...cluster, listen: seed, create: true } });
    t.teardown(() => first.close());
    await first.open();
    for (const [location, more] of [[null, {}], [newLocation(), { listen }]]) {
        const db = new KvLevel(location, { cluster: { ...cluster, ...more } });
        const others = [[{ strong: true }, /mode \(stored/], [{ ttl: 20 }, /ttl_ms/]];
        for (const [other, field] of others) {
            const { cause } = await failureOf(db.open({ policy: { ...policy, ...other } }));
            t.is(cause?.code, "KV_ECONFLICT");
            t.match(String(cause?.message), field);
        }
        await db.open({ policy });
        await db.close();
    }
});
