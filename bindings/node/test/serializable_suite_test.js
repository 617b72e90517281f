// The test suite of abstract-level on serializable clusters: through a node of three, and through
// the clients of a single node.
"use strict";

const suite = require("abstract-level/test");
const { randomBytes } = require("node:crypto");
const test = require("tape");
const { KvLevel } = require("..");
const { MEMORY, freeAddresses, lacking, newLocation } = require("./support");

const CLUSTERS_MAX = 40; // at one time
const addresses = [];
const databases = new Set();

/** close() would run the listeners and hooks that the test of a database has left. */
async function closeQuietly(db) {
    databases.delete(db);
    await db.open({ passive: true }).catch(() => undefined);
    await db._close();
}

/** A node that starts two further ones when it has been opened for the first time. */
class Member extends KvLevel {
    #seeds;
    #optionsOf;
    #peers;

    constructor(options) {
        const seeds = addresses.splice(0, 3);
        const key = randomBytes(32);
        const optionsOf = (i) => ({
            memory: MEMORY,
            policy: { serializable: true },
            cluster: {
                key, listen: seeds[i], create: i === 0, seeds: seeds.slice(0, i), timeout: 60000,
            },
        });
        super(newLocation(), { ...optionsOf(0), ...options });
        this.#seeds = seeds;
        this.#optionsOf = optionsOf;
        databases.add(this);
    }

    async _open(options) {
        await super._open(options);
        this.#peers ??= [1, 2].map((i) => new KvLevel(newLocation(), this.#optionsOf(i)));
        await Promise.all(this.#peers.map((peer) => peer.open()));
    }

    async end() {
        await closeQuietly(this);
        await Promise.all((this.#peers ?? []).map((peer) => peer.close()));
        addresses.push(...this.#seeds);
    }
}

/** A client with a keyspace of its own. */
class Client extends KvLevel {
    static #keyspaces = 0;

    constructor(cluster, options) {
        super(null, { memory: MEMORY, policy: { serializable: true }, cluster,
            keyspace: `suite ${Client.#keyspaces++}`, ...options });
        databases.add(this);
    }

    end() {
        return closeQuietly(this);
    }
}

// The suite leaves many databases open. Only that of a setup is used after the end of its test.
function endingDatabases(parent) {
    let shared = new Set();
    return (name, body) => parent.test(name, (t) => {
        t.teardown(async () => {
            shared = new Set([...databases].filter((db) =>
                /setup/i.test(name) || shared.has(db) && db.status !== "closed"));
            await Promise.all([...databases].filter((db) => !shared.has(db)).map((db) => db.end()));
        });
        return body(t);
    });
}

test("a serializable cluster passes the whole suite", async (t) => {
    addresses.push(...await freeAddresses(3 * CLUSTERS_MAX));
    t.same(lacking(new Member()), [], "nothing is declared unsupported");
    suite({ test: endingDatabases(t), factory: (options) => new Member(options) });
    t.test("all nodes close", () => Promise.all([...databases].map((db) => db.end())));
});

test("a client of a serializable cluster passes the whole suite", async (t) => {
    const [listen] = await freeAddresses(1);
    const access = { seeds: [listen], key: randomBytes(32), timeout: 60000 };
    const node = new KvLevel(newLocation(), { memory: MEMORY, sync: false,
        policy: { serializable: true, n: 1 }, cluster: { ...access, listen, create: true } });
    await node.open();
    t.same(lacking(new Client(access)), [], "nothing is declared unsupported");
    suite({ test: endingDatabases(t), factory: (options) => new Client(access, options) });
    t.test("all close", async () => {
        await Promise.all([...databases].map((db) => db.end()));
        await node.close();
    });
});
