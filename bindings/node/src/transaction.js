// Transactions as a program sees them. Each call is that of a database or a sublevel, with the
// scope of the transaction as an option. So abstract-level encodes it, and runs its hooks.
"use strict";

const { rootOf, storeOf, throwIfAborted } = require("./levels");
const { transactSettings, writeSettings } = require("./options");
const { Scope } = require("./scope");

const DEFAULT_ATTEMPTS = 1000;
const LOSSES_MAX = 3; // attempts that lose their member; each may have waited for a timeout

class Transaction {
    #scope;
    #level;
    #isManaged;

    /**
     * @param {Scope} scope @param {any} level
     * @param {boolean} isManaged whether transact() ends the transaction
     */
    constructor(scope, level, isManaged) {
        this.#scope = scope;
        this.#level = level;
        this.#isManaged = isManaged;
    }

    /** @param {import("./types").Level} level */
    of(level) {
        if (typeof level !== "object" || level === null || rootOf(level) !== this.#scope.root) {
            throw new TypeError("The argument must be this database or one of its sublevels");
        }
        return new Transaction(this.#scope, level, this.#isManaged);
    }

    /** @param {unknown} key @param {object} [options] */
    get(key, options) {
        return this.#read("get", key, options);
    }

    /** @param {unknown} key @param {object} [options] */
    has(key, options) {
        return this.#read("has", key, options);
    }

    /** @param {unknown[]} keys @param {object} [options] */
    getMany(keys, options) {
        return this.#read("getMany", keys, options);
    }

    /** @param {unknown[]} keys @param {object} [options] */
    hasMany(keys, options) {
        return this.#read("hasMany", keys, options);
    }

    /** @param {unknown} key @param {unknown} value @param {object} [options] */
    put(key, value, options) {
        return this.#write("put", [key, value], options);
    }

    /** @param {unknown} key @param {object} [options] */
    del(key, options) {
        return this.#write("del", [key], options);
    }

    /** @param {object[]} operations @param {object} [options] */
    batch(operations, options) {
        return this.#write("batch", [operations], options);
    }

    /** @param {unknown} key @param {number | bigint} [delta] @param {object} [options] */
    add(key, delta, options) {
        return this.#write("add", [key, delta], options);
    }

    /** @param {unknown} key @param {number} ttl @param {object} [options] */
    touch(key, ttl, options) {
        return this.#write("touch", [key, ttl], options);
    }

    /** @param {object} [options] */
    iterator(options) {
        return this.#scope.adopt(() => this.#level.iterator(this.#within(options)));
    }

    /** @param {object} [options] */
    keys(options) {
        return this.#scope.adopt(() => this.#level.keys(this.#within(options)));
    }

    /** @param {object} [options] */
    values(options) {
        return this.#scope.adopt(() => this.#level.values(this.#within(options)));
    }

    /** @param {import("..").SyncOptions} [options] */
    async commit(options) {
        this.#assertNotManaged();
        await this.#scope.commit(writeSettings({ sync: options?.sync }));
    }

    async close() {
        this.#assertNotManaged();
        await this.#scope.close();
    }

    [Symbol.asyncDispose]() {
        return this.close();
    }

    #assertNotManaged() {
        if (this.#isManaged) {
            throw new TypeError("transact() ends its transaction: return to commit, or throw");
        }
    }

    /** @param {object | undefined} options */
    #within(options) {
        return { ...options, kvTransaction: this.#scope };
    }

    /** @param {string} method @param {unknown} subject @param {object | undefined} options */
    #read(method, subject, options) {
        return this.#scope.run(false, () => this.#level[method](subject, this.#within(options)));
    }

    /** @param {string} method @param {unknown[]} args @param {object | undefined} options */
    #write(method, args, options) {
        return this.#scope.run(true, () => this.#level[method](...args, this.#within(options)));
    }
}

/**
 * Runs a function in a transaction of an open level, and repeats it while libkv asks for that.
 * @param {import("./types").Level} level @param {unknown} work @param {unknown} options
 */
async function transact(level, work, options) {
    if (typeof work !== "function") {
        throw new TypeError("The first argument must be a function");
    }
    const { attempts = DEFAULT_ATTEMPTS, signal, sync } = transactSettings(options);
    for (let attempt = 1, losses = 0; ; attempt++) {
        throwIfAborted(signal);
        const scope = new Scope(rootOf(level));
        const leave = await storeOf(level).admission.enter(attempt);
        try {
            throwIfAborted(signal);
            scope.assertOpen();
            const result = await work(new Transaction(scope, level, true));
            throwIfAborted(signal);
            await scope.commit(writeSettings({ sync }), leave);
            return result;
        } catch (error) {
            // An error of the function is passed on, unless a refused call may have caused it.
            losses += Number(scope.isLost);
            if (!scope.mustRepeat || attempt >= attempts || losses >= LOSSES_MAX) {
                throw error;
            }
        } finally {
            leave();
            await scope.close();
        }
    }
}

module.exports = { Transaction, transact };
