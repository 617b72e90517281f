// Explicit snapshots of a standalone store.
"use strict";

const { AbstractSnapshot } = require("abstract-level");
const { addon } = require("./native");
const { Turn } = require("./request");

/** @typedef {import("./store").Store} Store */

class Snapshot extends AbstractSnapshot {
    #store;
    /** @type {import("./types").Handle | undefined} */ #handle;
    /** @type {unknown} */ #error;
    #taken;

    /** @param {Store} store @param {object} options */
    constructor(store, options) {
        // @ts-expect-error: the types of abstract-level lack this constructor.
        super(options);
        this.#store = store;
        // kv_snapshot() would block until the pending writes have completed.
        this.#taken = new Promise((resolve) =>
            store.inTurn(new Turn(() => resolve(this.#take()), { afterWrites: true })));
    }

    /**
     * Returns the snapshot of a call. That of another store would be a pointer to foreign memory.
     * @param {Store} store @param {import("./types").CallOptions} options
     */
    static of(store, { snapshot, kvTransaction }) {
        if (snapshot === undefined || snapshot === null) {
            return undefined;
        }
        if (kvTransaction) {
            throw new TypeError("A transaction reads its own snapshot, and takes no other");
        }
        if (!(snapshot instanceof Snapshot) || snapshot.#store !== store) {
            throw new TypeError("The snapshot is not one of this database");
        }
        return snapshot;
    }

    /** Blocks until the snapshot is taken. All calls but getSync() have a later turn. */
    get handle() {
        this.#store.blockUntil(() => Boolean(this.#handle || this.#error));
        if (!this.#handle) {
            throw this.#error;
        }
        return this.#handle;
    }

    #take() {
        try {
            this.#handle = addon.snapshot(this.#store.handle);
        } catch (error) {
            this.#error = error;
        }
    }

    async _close() {
        await this.#taken;
        this.#store.free(this.#handle);
        this.#handle = undefined;
        this.#error = new Error("Snapshot is not open");
    }
}

exports.Snapshot = Snapshot;
