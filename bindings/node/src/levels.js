// What the calls beside those of abstract-level need of a database or a sublevel: its store, its
// status, its prefix and its encodings. The errors are those of abstract-level.
"use strict";

const { checkData } = require("./keys");
const { errorWith } = require("./native");

/** @typedef {import("./types").Level} Level */

/** @type {WeakMap<object, import("./store").Store>} The store of each database. */
const stores = new WeakMap();

/** @param {Level} level @returns {Level} */
const rootOf = (level) => level.parent ? rootOf(level.parent) : level;

/** @param {Level} level */
const storeOf = (level) => /** @type {import("./store").Store} */ (stores.get(rootOf(level)));

/** A level that is being opened passes, because it defers calls. @param {Level} level */
function assertNotClosed(level) {
    if (level.status !== "open" && level.status !== "opening") {
        throw errorWith("LEVEL_DATABASE_NOT_OPEN", "Database is not open");
    }
}

/**
 * Makes a call at once if the level is open. Otherwise it keeps its place among the deferred ones.
 * @template T @param {Level} level @param {() => T | Promise<T>} call @returns {Promise<T>}
 */
async function whenOpen(level, call) {
    if (level.status === "opening") {
        return level.deferAsync(() => whenOpen(level, call));
    }
    assertNotClosed(level);
    assertNotClosed(rootOf(level));
    return call();
}

/**
 * Returns the key of the database for a key of a level.
 * @param {Level} level @param {unknown} key @param {{ keyEncoding?: any }} [options]
 * @returns {import("./types").Data}
 */
function encodeKey(level, key, options) {
    if (key === undefined || key === null) {
        throw errorWith("LEVEL_INVALID_KEY", "Key cannot be null or undefined");
    }
    const encoding = /** @type {any} */ (level.keyEncoding(options?.keyEncoding));
    const data = /** @type {any} */ (checkData(encoding.encode(key)));
    return level.prefixKey(data, encoding.format);
}

/** @param {any} encoding @param {Buffer} bytes @param {"key" | "value"} what */
function decode(encoding, bytes, what) {
    try {
        return encoding.decode(encoding.format === "utf8" ? bytes.toString() : bytes);
    } catch (cause) {
        throw errorWith("LEVEL_DECODE_ERROR", `Could not decode ${what}`, { cause });
    }
}

/** @param {unknown} encoding @param {import("./types").Version} version without siblings */
function decodeVersion(encoding, { values: [bytes], context, expires }) {
    return { value: bytes && decode(encoding, bytes, "value"), context,
        expires: expires || undefined };
}

/** @param {AbortSignal | undefined} signal */
function throwIfAborted(signal) {
    if (signal?.aborted) {
        throw errorWith("LEVEL_ABORTED", "Operation has been aborted",
            { name: "AbortError", cause: signal.reason });
    }
}

module.exports = {
    assertNotClosed, decode, decodeVersion, encodeKey, rootOf, storeOf, stores, throwIfAborted,
    whenOpen,
};
