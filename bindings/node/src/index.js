// KvLevel: the private interface of abstract-level, which has checked and encoded all arguments.
// index.d.ts has the public one.
"use strict";

const { AbstractLevel } = require("abstract-level");
const fs = require("node:fs/promises");
const path = require("node:path");
const { Batch, ChainedBatch } = require("./batch");
const { clearEach } = require("./clear");
const { ADDITIONAL_METHODS, coordinating } = require("./coordination");
const { EntryIterator, KeyIterator, ValueIterator } = require("./iterator");
const { Keys, checkData } = require("./keys");
const { stores } = require("./levels");
const { Call, Form, addon, errorWith } = require("./native");
const {
    clusterSettings, conditionSettings, openSettings, splitOptions, tagOf, writeSettings,
} = require("./options");
const { Request } = require("./request");
const { Snapshot } = require("./snapshot");
const { Store } = require("./store");

/** @typedef {import("./types").CallOptions} CallOptions */
/** @typedef {import("./types").Data} Data */
/** @typedef {import("./types").RangeOptions} RangeOptions */

/** @param {CallOptions} options */
const formOf = (options) => options.valueEncoding === "utf8" ? Form.TEXT : Form.BUFFER;

class KvLevel extends coordinating(AbstractLevel) {
    #location;
    #options;
    #store;

    /** @param {string | null} location @param {import("..").DatabaseOptions} [options] */
    constructor(location, options) {
        const [own, others] = splitOptions(options);
        const cluster = clusterSettings(own.cluster);
        const isClient = cluster && !cluster.listen;
        if (isClient ? location !== null : typeof location !== "string" || location === "") {
            throw new TypeError("The first argument 'location' must be the path of a directory, " +
                "or null for a client, which has the option 'cluster' without 'listen'");
        }
        const tag = tagOf(own);
        super({
            encodings: { buffer: true, utf8: true },
            has: true,
            getSync: true,
            additionalMethods: ADDITIONAL_METHODS,
            createIfMissing: tag === undefined,
            errorIfExists: tag === undefined,
            implicitSnapshots: tag === undefined,
            explicitSnapshots: tag === undefined,
        }, others);
        this.#location = location;
        this.#options = own;
        this.#store = new Store(new Keys(tag), !!cluster);
        stores.set(this, this.#store);
    }

    get location() {
        return this.#location;
    }

    /** @param {import("..").DatabaseOptions} given */
    async _open(given) {
        if (given.cluster !== undefined) {
            throw new TypeError("Only the constructor takes the option 'cluster'");
        }
        const options = { ...this.#options, ...given };
        if (tagOf(options) !== tagOf(this.#options)) {
            throw new TypeError("Only the constructor takes the option 'policy.serializable'");
        }
        const settings = openSettings(this.#location, options);
        if (this.#location !== null && !settings.mustExist && !options.readOnly) {
            if (settings.mustCreate && !options.createIfMissing) {
                await fs.access(this.#location);
            }
            await fs.mkdir(path.dirname(this.#location), { recursive: true });
        }
        await this.#store.open(settings, settings.maxQueueBytes).catch((error) => {
            // Programs for LevelDB look for these words.
            if (error.kvCode === "KV_ENOENT" && settings.mustExist) {
                error.message = `The database does not exist: ${error.message}`;
            }
            throw error;
        });
    }

    _close() {
        return this.#store.close();
    }

    /** @param {Data} key @param {CallOptions} options */
    _get(key, options) {
        return this.#read(key, formOf(options), options);
    }

    /** @param {Data} key @param {CallOptions} options */
    _has(key, options) {
        return this.#read(key, Form.PRESENCE, options);
    }

    /** @param {Data[]} keys @param {CallOptions} options */
    _getMany(keys, options) {
        return this.#readMany(keys, formOf(options), options);
    }

    /** @param {Data[]} keys @param {CallOptions} options */
    _hasMany(keys, options) {
        return this.#readMany(keys, Form.PRESENCE, options);
    }

    /** @param {Data} key @param {CallOptions} options */
    _getSync(key, options) {
        const store = this.#store;
        const stored = store.keys.stored(key);
        const snapshot = Snapshot.of(store, options);
        store.assertMode();
        if (!snapshot) {
            store.handOverWrites(stored);
        }
        return addon.getSync(store.handle, formOf(options), stored, snapshot?.handle);
    }

    /** @param {Data} key @param {Data} value @param {CallOptions} options */
    _put(key, value, options) {
        return this.#write(Call.PUT, key, checkData(value), options);
    }

    /** @param {Data} key @param {CallOptions} options */
    _del(key, { sync, context, kvCondition, kvTransaction }) {
        return this.#write(Call.DELETE, key, undefined,
            { sync, context, kvCondition, kvTransaction });
    }

    /** @param {import("./types").Operation[]} operations @param {CallOptions} options */
    _batch(operations, options) {
        const { kvTransaction } = options;
        if (kvTransaction) {
            return Promise.all(operations.map(async ({ type, key, value, ttl, context }) =>
                type === "put" ? this._put(key, checkData(value), { ttl, context, kvTransaction })
                    : this._del(key, { context, kvTransaction })));
        }
        return this.#commit(options, (batch) => {
            for (const operation of operations) {
                batch.add(operation.type === "put", operation.key, operation.value, operation);
            }
        });
    }

    _chainedBatch() {
        return new ChainedBatch(this, this.#store);
    }

    /** @param {RangeOptions} options */
    async _clear(options) {
        const range = this.#store.keys.range(options);
        return options.limit >= 0 || options.snapshot ? clearEach(this.#store, range, options)
            : this.#commit({ sync: options.sync }, (batch) => batch.addRange(range));
    }

    /** @param {RangeOptions} options */
    _iterator(options) {
        return new EntryIterator(this, this.#store, options);
    }

    /** @param {RangeOptions} options */
    _keys(options) {
        return new KeyIterator(this, this.#store, options);
    }

    /** @param {RangeOptions} options */
    _values(options) {
        return new ValueIterator(this, this.#store, options);
    }

    /** @param {object} options */
    _snapshot(options) {
        if (!this.supports.explicitSnapshots) {
            throw errorWith("LEVEL_NOT_SUPPORTED", "Only a serializable cluster has snapshots");
        }
        return new Snapshot(this.#store, options);
    }

    /** @param {Data} key @param {number} form @param {CallOptions} options */
    #read(key, form, options) {
        if (options.snapshot) {
            return this.#readMany([key], form, options).then((results) => results[0]);
        }
        return this.#store.request(Call.GET, form, key, undefined, undefined,
            options.kvTransaction);
    }

    /** @param {Data[]} keys @param {number} form @param {CallOptions} options */
    async #readMany(keys, form, options) {
        const snapshot = Snapshot.of(this.#store, options);
        // has() and hasMany() of abstract-level release the snapshot before they have completed.
        snapshot?.ref();
        try {
            return await this.#getEach(form, keys, snapshot, options.kvTransaction);
        } finally {
            snapshot?.unref();
        }
    }

    /**
     * Settles only after all requests, because they use the snapshot.
     * @param {number} form @param {Data[]} keys at least one
     * @param {Snapshot | undefined} snapshot
     * @param {import("./scope").Scope | undefined} scope @returns {Promise<unknown[]>}
     */
    #getEach(form, keys, snapshot, scope) {
        const stored = keys.map((key) => this.#store.keys.stored(key));
        const results = new Array(keys.length);
        let left = keys.length;
        /** @type {unknown} */ let failure;
        return new Promise((resolve, reject) => stored.forEach((key, index) => {
            const end = (/** @type {unknown} */ result) => {
                results[index] = result;
                return --left === 0 && (failure ? reject(failure) : resolve(results));
            };
            const request = new Request(Call.GET, form, key, undefined, end, (error) => {
                failure ??= Object.assign(/** @type {Error} */ (error), { index });
                end(undefined);
            });
            request.view = snapshot;
            (scope ?? this.#store).submit(request);
        }));
    }

    /**
     * @param {number} call @param {Data} key @param {Data | undefined} value
     * @param {CallOptions} options
     */
    #write(call, key, value, options) {
        const store = this.#store;
        const { kvCondition: conditional, kvTransaction: scope } = options;
        if (!conditional) {
            return store.request(call, Form.NOTHING, key, value, writeSettings(options), scope);
        }
        const settings = conditionSettings(conditional.condition, options, store.keys.hasTag);
        return store.request(call, Form.CONTEXT, key, value, settings, scope).then((context) => {
            conditional.context = context;
        });
    }

    /** @param {CallOptions} options @param {(batch: Batch) => void} fill */
    async #commit(options, fill) {
        const batch = new Batch(this.#store);
        try {
            fill(batch);
            await batch.write(options);
        } finally {
            batch.free();
        }
    }
}

exports.KvLevel = KvLevel;
