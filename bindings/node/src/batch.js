// Batches. libkv copies each write when it is added.
"use strict";

const { AbstractChainedBatch } = require("abstract-level");
const { checkData } = require("./keys");
const { Call, Form, addon, errorWith } = require("./native");
const { ttlOf, writeSettings } = require("./options");
const { Request } = require("./request");

/** @typedef {import("./types").CallOptions} CallOptions */
/** @typedef {import("./types").Data} Data */

/** @param {CallOptions} options */
function refuseContext({ context, kvCondition }) {
    if (kvCondition) {
        throw errorWith("LEVEL_NOT_SUPPORTED", "A prewrite hook makes a batch of each write, " +
            "and a batch cannot have a condition: use a transaction");
    }
    if (context !== undefined) {
        throw errorWith("LEVEL_NOT_SUPPORTED", "A write in a batch cannot have a context");
    }
}

class Batch {
    #store;
    #handle;
    #bytes = 0;

    /** @param {import("./store").Store} store */
    constructor(store) {
        this.#store = store;
        this.#handle = addon.batch(store.handle);
    }

    /**
     * @param {boolean} isPut @param {Data} key @param {unknown} value
     * @param {CallOptions} options
     */
    add(isPut, key, value, options) {
        refuseContext(options);
        const stored = this.#store.keys.stored(key);
        const data = isPut ? checkData(value) : undefined;
        addon.batchAdd(this.#handle, stored, isPut, data, isPut ? ttlOf(options.ttl) : 0);
        this.#bytes += stored.length + (data?.length ?? 0);
    }

    /** In a cluster, it must be the only write. @param {import("./types").Range} range */
    addRange(range) {
        addon.batchClear(this.#handle, range);
    }

    /** @param {CallOptions} options @returns {Promise<void>} */
    write({ sync, overwrite }) {
        return new Promise((resolve, reject) => {
            const request = new Request(Call.BATCH, Form.NOTHING, this.#handle, undefined, resolve,
                reject);
            request.settings = writeSettings({ sync, overwrite });
            request.bytes = this.#bytes;
            this.#store.submit(request);
        });
    }

    /** Call this once, and not before the write has completed. */
    free() {
        this.#store.free(this.#handle);
    }
}

/** @extends {AbstractChainedBatch<unknown, Data, Data>} */
class ChainedBatch extends AbstractChainedBatch {
    #store;
    /** @type {Batch | undefined} */ #batch;

    /** @param {object} db @param {import("./store").Store} store */
    constructor(db, store) {
        super(db);
        this.#store = store;
    }

    /** @param {Data} key @param {Data} value @param {CallOptions} options */
    _put(key, value, options) {
        (this.#batch ??= new Batch(this.#store)).add(true, key, value, options);
    }

    /** @param {Data} key @param {CallOptions} options */
    _del(key, options) {
        (this.#batch ??= new Batch(this.#store)).add(false, key, undefined, options);
    }

    _clear() {
        this.#batch?.free();
        this.#batch = undefined;
    }

    /** @param {CallOptions} options */
    async _write(options) {
        // libkv has copied the writes already, each with its own time to live.
        if (options.ttl !== undefined) {
            throw errorWith("LEVEL_NOT_SUPPORTED",
                "A chained batch takes the option 'ttl' in each put(), not in write()");
        }
        refuseContext(options);
        await this.#batch?.write(options);
    }

    async _close() {
        this._clear();
    }
}

exports.Batch = Batch;
exports.ChainedBatch = ChainedBatch;
