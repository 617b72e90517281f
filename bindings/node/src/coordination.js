// The calls that a database and its sublevels have beside those of abstract-level. index.d.ts
// describes them.
//
// A conditional put or delete goes through put() or del(), with its condition as an option. So
// abstract-level encodes it, and emits its event.
"use strict";

const { AbstractSublevel } = require("abstract-level");
const { decodeVersion, encodeKey, rootOf, storeOf, whenOpen } = require("./levels");
const { Call, Form, errorWith } = require("./native");
const { conditionSettings, writeSettings } = require("./options");
const { Scope } = require("./scope");
const { Transaction, transact } = require("./transaction");
const { Watch } = require("./watch");

/** @typedef {import("./types").CallOptions} CallOptions */
/** @typedef {import("./types").Level} Level */

/** Returns undefined if the condition of a write does not hold. @param {any} error */
function unlessConflict(error) {
    // libkv names the flag by which the binding has it refuse a context.
    if (error?.kvCode === "KV_ENOTSUP") {
        error.message = error.message.replace("KV_RETURN_CURRENT", "A condition");
    }
    if (error?.kvCode !== "KV_ECONFLICT") {
        throw error;
    }
    return undefined;
}

/**
 * @param {Level} level @param {{ call: number, form: number, key: unknown, delta?: bigint }} what
 * @param {import("./types").WriteSettings | undefined} settings @param {CallOptions} [options]
 */
function request(level, { call, form, key, delta }, settings, options) {
    return storeOf(level).request(call, form, encodeKey(level, key, options), delta, settings,
        options?.kvTransaction);
}

/**
 * Returns the new context, or undefined.
 * @param {(options: object) => Promise<void>} write @param {unknown} condition
 * @param {CallOptions | undefined} options
 */
async function writeIf(write, condition, options) {
    /** @type {NonNullable<CallOptions["kvCondition"]>} */ const kvCondition = { condition };
    await write({ ...options, kvCondition }).catch(unlessConflict);
    return kvCondition.context;
}

/** A missing ttl must be refused, because the default would remove the expiry. */
const touchOptions = (/** @type {unknown} */ ttl, /** @type {CallOptions | undefined} */ options) =>
    ({ sync: options?.sync, ttl: ttl ?? NaN });

/** @param {unknown} delta */
function checkDelta(delta) {
    if (typeof delta === "bigint" ? BigInt.asIntN(64, delta) !== delta
        : !Number.isSafeInteger(delta)) {
        throw new TypeError("The delta must be a safe integer, or a bigint of 64 bits with a sign");
    }
    return BigInt(/** @type {number | bigint} */ (delta));
}

/** @param {bigint} sum */
function asNumber(sum) {
    if (!Number.isSafeInteger(Number(sum))) {
        throw errorWith("ERR_OUT_OF_RANGE", `The addition has succeeded, but its sum ${sum} is ` +
            "no safe integer: give the delta as a bigint", { sum });
    }
    return Number(sum);
}

/** @type {ThisType<Level> & Record<string, (...args: any[]) => unknown>} */
const METHODS = {
    read(key, options) {
        return whenOpen(this, async () => {
            const encoding = this.valueEncoding(options?.valueEncoding);
            return decodeVersion(encoding, await request(this,
                { call: Call.GET, form: Form.VERSION, key }, undefined, options));
        });
    },

    putIf(key, value, condition, options) {
        return writeIf((all) => this.put(key, value, all), condition, options);
    },

    async delIf(key, condition, options) {
        return await writeIf((all) => this.del(key, all), condition, options) !== undefined;
    },

    touch(key, ttl, options) {
        return whenOpen(this, () => request(this, { call: Call.TOUCH, form: Form.PRESENCE, key },
            writeSettings(touchOptions(ttl, options)), options));
    },

    touchIf(key, ttl, condition, options) {
        return whenOpen(this, () => request(this, { call: Call.TOUCH, form: Form.CONTEXT, key },
            conditionSettings(condition, touchOptions(ttl, options), storeOf(this).keys.hasTag),
            options).catch(unlessConflict));
    },

    add(key, delta = 1, options = undefined) {
        return whenOpen(this, async () => {
            const sum = await request(this,
                { call: Call.ADD, form: Form.SUM, key, delta: checkDelta(delta) },
                writeSettings({ sync: options?.sync, ttl: options?.ttl }), options);
            return typeof delta === "bigint" ? sum : asNumber(sum);
        });
    },

    transaction() {
        return new Transaction(new Scope(rootOf(this)), this, false);
    },

    transact(work, options) {
        return whenOpen(this, () => transact(this, work, options));
    },

    watch(options) {
        return new Watch(this, options);
    },
};

const ADDITIONAL_METHODS = Object.fromEntries(Object.keys(METHODS).map((name) => [name, true]));

/**
 * Returns a subclass with the methods.
 * @param {any} Base @returns {new (...args: any[]) => Level}
 */
function coordinating(Base) {
    class Coordinating extends Base {
        /** @param {string | string[]} name @param {{ manifest?: object }} options */
        _sublevel(name, options) {
            const manifest = { additionalMethods: ADDITIONAL_METHODS, ...options.manifest };
            return new KvSublevel(this, name, { ...options, manifest });
        }

        /**
         * Listeners learn of the writes of a transaction after its commit, and never see the
         * options of the binding.
         * @param {string | symbol} name @param {any[]} args
         */
        emit(name, ...args) {
            /** @type {Scope | undefined} */ let scope;
            if (name === "write" && Array.isArray(args[0])) {
                args[0].forEach((/** @type {CallOptions} */ operation) => {
                    scope ??= operation.kvTransaction;
                    delete operation.kvTransaction;
                    delete operation.kvCondition;
                });
            }
            scope?.afterCommit(() => super.emit(name, ...args));
            return scope !== undefined || super.emit(name, ...args);
        }
    }
    for (const [name, value] of Object.entries(METHODS)) {
        Object.defineProperty(Coordinating.prototype, name,
            { value, configurable: true, writable: true });
    }
    return /** @type {any} */ (Coordinating);
}

class KvSublevel extends coordinating(AbstractSublevel) {}

module.exports = { ADDITIONAL_METHODS, coordinating };
