// Programs that tests run in processes of their own: node programs.js NAME LOCATION [ADDRESS]
// With an address, the database is the only node of a cluster.
"use strict";

const assert = require("node:assert/strict");
const { randomBytes } = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs/promises");
const net = require("node:net");
const { Worker, parentPort } = require("node:worker_threads");

const [name, location, listen] = process.argv.slice(2);
const key = Buffer.alloc(32, "key");

// A worker loads the module itself, so that its end also tests the unloading.
function open(options) {
    const { KvLevel } = require("..");
    return new KvLevel(location, { memory: 16 * 2 ** 20, storeKey: key, sync: false,
        policy: listen && { n: 1 },
        cluster: listen && { listen, key, create: true, timeout: 30000 }, ...options });
}

/** Leaves objects open, and requests of each kind pending and waiting. Returns their promises. */
async function load(db, hasSnapshots = !listen) {
    await db.put("acknowledged", "yes");
    await db.iterator().next();
    db.keys();
    db.batch().put("never", "written");
    const snapshot = hasSnapshots ? db.snapshot() : undefined;
    const transaction = hasSnapshots ? db.transaction() : undefined;
    transaction?.put("never", "committed");
    await transaction?.keys().next();
    await db.watch({ key: "acknowledged" }).next();
    const value = "v".repeat(20000);
    return Array.from({ length: 150 }, (_, i) => [
        db.put(`put ${i}`, value, { sync: i % 50 === 0 }),
        db.batch([{ type: "put", key: `batch ${i}`, value }]),
        db.has("acknowledged", { snapshot }),
        db.values({ snapshot }).next(),
        i % 50 === 0 && db.watch({ prefix: "put" }).next(),
        i % 50 === 0 && transaction?.get("acknowledged"),
        i === 140 && db.clear({ gte: "batch", lt: "c", limit: 9 }),
    ]).flat();
}

function worker(program) {
    return new Worker(__filename, { argv: [program, ...process.argv.slice(3)] });
}

const programs = {
    async closesWithRequests() {
        const db = open();
        const requests = await load(db);
        await Promise.all([db.close(), ...requests]);
        await db.open();
        assert.equal(await db.has("put 149"), true);
        await db.close();
    },
    async forgetsEverything() {
        await Promise.all(await load(open()));
        global.gc?.();
    },
    async exitsWithRequests() {
        const db = open();
        await (await load(db))[0];
        process.on("exit", () => assert.equal(db.getSync("acknowledged"), "yes"));
        process.exit(0);
    },
    // A snapshot must not be freed before the gets that read it have ended. A watch never ends.
    async exitsWithSnapshotReads() {
        const db = open();
        await db.put("acknowledged", "yes");
        const snapshot = listen ? undefined : db.snapshot();
        const watch = db.watch({ key: "never" });
        await watch.next();
        watch.next();
        const gets = Array.from({ length: 3000 }, () => {
            db.put("key", "value");
            return db.get("key", { snapshot });
        });
        await gets[0];
        process.exit(0);
    },
    async throwsWithRequests() {
        await load(open());
        throw new Error("on purpose");
    },
    async exitsWhileOpening() {
        const db = open();
        await db.put("acknowledged", "yes");
        await db.close();
        db.open();
        setImmediate(() => process.exit(0));
    },
    async exitsWhileClosing() {
        const db = open();
        await db.put("acknowledged", "yes");
        db.close();
        setImmediate(() => process.exit(0));
    },
    // Each worker can open the store only if the one before it has closed it.
    async endsWorkers() {
        for (const program of ["forgetsEverything", "exitsWithRequests", "exitsWhileOpening",
            "exitsWhileClosing"]) {
            assert.deepEqual(await once(worker(program), "exit"), [0]);
        }
    },
    async terminatesWorkers() {
        for (const messages of [1, 2, 3, 40]) {
            const running = worker("worksForEver");
            let left = messages;
            running.on("message", () => --left === 0 && running.terminate());
            assert.deepEqual(await once(running, "exit"), [1]);
        }
    },
    async exitsBesideWorker() {
        let left = 3;
        worker("worksForEver").on("message", () => --left === 0 && process.exit(0));
    },
    async worksForEver() {
        const db = open();
        for (;;) {
            parentPort.postMessage("opening or loading");
            for (const request of await load(db)) {
                parentPort.postMessage("requests are pending");
                await request;
            }
        }
    },
    // The client has requests that only its node, in the same process, can answer.
    async exitsWithClient() {
        const { KvLevel } = require("..");
        const policy = { serializable: true };
        await open({ policy: { ...policy, n: 1 } }).open();
        const client = new KvLevel(null,
            { policy, cluster: { seeds: [listen], key, timeout: 30000 } });
        await (await load(client, true))[0];
        process.exit(0);
    },
    // The timeout is longer than the test waits, and there are more opens than libuv has threads.
    async exitsWhileAwaitingCluster() {
        const { KvLevel } = require("..");
        const seed = net.createServer().listen(0, "127.0.0.1");
        await once(seed, "listening");
        const cluster = { seeds: [`127.0.0.1:${seed.address().port}`], key, timeout: 3600000 };
        for (let i = 0; i < 6; i++) {
            new KvLevel(null, { memory: 16 * 2 ** 20, keyspace: "named", cluster });
            await once(seed, "connection");
        }
        await fs.stat(".");
        process.exit(0);
    },
    async terminatesWorkerAwaitingCluster() {
        const seed = net.createServer((socket) => socket.unref()).listen(0, "127.0.0.1");
        await once(seed, "listening");
        const running = new Worker(__filename,
            { argv: ["awaitsCluster", "", `127.0.0.1:${seed.address().port}`] });
        await once(seed, "connection");
        await running.terminate();
        seed.unref();
    },
    async awaitsCluster() {
        const { KvLevel } = require("..");
        const cluster = { seeds: [listen], key, timeout: 3600000 };
        await new KvLevel(null, { keyspace: "named", cluster }).open();
    },
    // A slow compression throttles the writes, and a client with a keyspace waits for its cluster.
    // The mock comes before the module is loaded, so a copy of a timer function would not help.
    async usesMockTimers() {
        const { mock } = require("node:test");
        // Node.js has mock timers from version 18.19 on.
        mock.timers ? mock.timers.enable() : Object.assign(require("node:timers"),
            { setTimeout() {}, setImmediate() {} });
        const { KvLevel } = require("..");
        const client = listen && new KvLevel(null,
            { keyspace: "named", cluster: { seeds: [listen], key, timeout: 30000 } });
        const db = open(listen ? {} : { memory: 2 ** 20, compression: 19 });
        for (let round = 0; round < (listen ? 1 : 100); round++) {
            await (client ?? db).batch(Array.from({ length: 20 }, (_, i) =>
                ({ type: "put", key: `${i}/${round}`, value: randomBytes(1000).toString("hex") })));
        }
        await db.put("acknowledged", "yes");
        await client?.close();
        await db.close();
    },
    // Prints the name of each kind of write, and then makes it 10 times.
    async writesInEachWay() {
        for (const [ofStore, sync] of [[undefined, undefined], [undefined, false],
            [false, undefined], [false, true]]) {
            const db = open({ sync: ofStore });
            await db.open();
            for (const [call, write] of Object.entries({
                put: () => db.put("key", "value", { sync }),
                touch: () => db.touch("key", 3600000, { sync }),
                putIf: () => db.putIf("key", "value", "present", { sync }),
                add: () => db.add("count", 1, { sync }),
                transact: () => db.transact((transaction) => transaction.add("count"), { sync }),
                del: () => db.del("key", { sync }),
                batch: () => db.batch([{ type: "put", key: "key", value: "value" }], { sync }),
                chained: () => db.batch().put("key", "value").write({ sync }),
                clear: () => db.clear({ sync }),
            })) {
                console.log(`begin ${call} ${ofStore} ${sync}`);
                for (let i = 0; i < 10; i++) {
                    await write();
                }
                console.log("end");
            }
            await db.close();
        }
    },
    async checks() {
        const db = open();
        assert.deepEqual(await db.getMany(["acknowledged", "never"]), ["yes", undefined]);
        await db.close();
    },
    async logs() {
        await open({ logLevel: "info" }).open();
    },
    async serves() {
        await open().open();
        process.stdin.resume();
    },
    // The data is four times the budget, so there are flushes, compactions and reads of tables.
    async usesTheDisk() {
        const db = open({ memory: 2 ** 20 });
        await db.open();
        const keys = Array.from({ length: 1000 }, (_, i) => String(i * 7919 % 1000));
        await Promise.all(keys.flatMap((k, i) => [
            db.put(k, randomBytes(2000).toString("hex"), { sync: i % 100 === 0 }),
            i % 200 === 1 && db.keys({ gte: k, snapshot: db.snapshot() }).next(),
            i % 200 === 101 && db.keys({ gte: k }).next(),
        ]));
        await db.close();
        await db.open();
        assert.equal((await db.getMany(keys)).filter(Boolean).length, keys.length);
        const iterator = db.iterator({ reverse: true });
        iterator.seek("5");
        await iterator.all();
        await db.transact(async (transaction) => {
            await transaction.put("sum", (await transaction.getMany(keys.slice(0, 99))).length);
            await transaction.keys({ gte: "7" }).all();
        });
        await db.watch({ prefix: "8" }).next();
        await db.clear({ limit: 100 });
        await db.clear();
        await db.close();
    },
};

programs[name]();
