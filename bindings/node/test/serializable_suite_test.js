// The test suite of abstract-level. Each database is a node of a serializable cluster of three.
"use strict";

const suite = require("abstract-level/test");
const { randomBytes } = require("node:crypto");
const test = require("tape");
const { KvLevel } = require("..");
const { MEMORY, freeAddresses, lacking, newLocation } = require("./support");

const CLUSTERS_MAX = 40; // at one time
const addresses = [];
const members = new Set();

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
        members.add(this);
    }

    async _open(options) {
        await super._open(options);
        this.#peers ??= [1, 2].map((i) => new KvLevel(newLocation(), this.#optionsOf(i)));
        await Promise.all(this.#peers.map((peer) => peer.open()));
    }

    /** close() would run the listeners and hooks that its test has left. */
    async end() {
        members.delete(this);
        await this.open({ passive: true }).catch(() => undefined);
        await this._close();
        await Promise.all((this.#peers ?? []).map((peer) => peer.close()));
        addresses.push(...this.#seeds);
    }
}

// The suite leaves many databases open. Only that of a setup is used after the end of its test.
function endingMembers(parent) {
    let shared = new Set();
    return (name, body) => parent.test(name, (t) => {
        t.teardown(async () => {
            shared = new Set([...members].filter((db) =>
                /setup/i.test(name) || shared.has(db) && db.status !== "closed"));
            await Promise.all([...members].filter((db) => !shared.has(db)).map((db) => db.end()));
        });
        return body(t);
    });
}

test("a serializable cluster passes the whole suite", async (t) => {
    addresses.push(...await freeAddresses(3 * CLUSTERS_MAX));
    t.same(lacking(new Member()), [], "nothing is declared unsupported");
    suite({ test: endingMembers(t), factory: (options) => new Member(options) });
    t.test("all nodes close", () => Promise.all([...members].map((db) => db.end())));
});
