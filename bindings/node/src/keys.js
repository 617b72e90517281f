// Maps the keys of a database to stored keys, and keeps their order.
//
// If the database has a hash tag, each key gets that as its prefix. Otherwise a key stays as it is,
// but libkv has no empty key. So each key that has only zero bytes, or none, gets one more.
"use strict";

const { isUint8Array } = require("node:util").types;

/** @typedef {import("./types").Data} Data */

const ZERO = Buffer.alloc(1);

/** Returns the first key after a stored key. @param {Buffer} key */
const successor = (key) => Buffer.concat([key, ZERO]);

/** @param {Buffer} bytes @param {number} start @param {number} end */
function onlyZeros(bytes, start, end) {
    while (start < end && bytes[start] === 0) {
        start++;
    }
    return start === end;
}

/** A custom encoding may return anything, which the native module would take as no bytes. */
function checkData(/** @type {unknown} */ data) {
    if (typeof data !== "string" && !isUint8Array(data)) {
        throw new TypeError("An encoding must return a string, a Buffer or a Uint8Array");
    }
    return /** @type {Data} */ (data);
}

class Keys {
    #text;
    #prefix;

    /** @param {string | undefined} tag */
    constructor(tag) {
        this.#text = tag === undefined ? "" : `{${tag}}`;
        this.#prefix = Buffer.from(this.#text);
    }

    get hasTag() {
        return this.#text !== "";
    }

    /** @param {Data} key @returns {Data} */
    stored(key) {
        if (typeof key === "string" && (this.#text !== "" || key.charCodeAt(0) > 0)) {
            return this.#text + key;
        }
        return this.storedBytes(key);
    }

    /** @param {Data} key @returns {Buffer} */
    storedBytes(key) {
        const bytes = key instanceof Buffer ? key : Buffer.from(checkData(key));
        if (this.#text !== "") {
            return Buffer.concat([this.#prefix, bytes]);
        }
        return onlyZeros(bytes, 0, bytes.length) ? successor(bytes) : bytes;
    }

    /**
     * Returns the start of the stored keys for a prefix. If that has only zero bytes, the stored
     * key of the next shorter one begins with it, too.
     * @param {Buffer} prefix
     */
    storedPrefix(prefix) {
        return Buffer.concat([this.#prefix, prefix]);
    }

    /**
     * Returns the key of the database for the stored key in a part of a page.
     * @param {Buffer} page @param {number} start @param {number} end @param {boolean} asText
     */
    read(page, start, end, asText) {
        const added = this.#text === "" && onlyZeros(page, start, end) ? 1 : 0;
        return readData(page, start + this.#prefix.length, end - added, asText);
    }

    /**
     * The bounds are copies, because the program may reuse its buffers.
     * @param {import("./types").RangeOptions} options @returns {import("./types").Range}
     */
    range({ gt, gte, lt, lte }) {
        const at = (/** @type {Data} */ key) => Buffer.from(this.storedBytes(key));
        const after = (/** @type {Data} */ key) => successor(this.storedBytes(key));
        return {
            from: gte !== undefined ? at(gte) : gt !== undefined ? after(gt) : undefined,
            to: lte !== undefined ? after(lte) : lt !== undefined ? at(lt) : undefined,
            prefix: this.#prefix,
        };
    }
}

/**
 * Returns a copy, because a view would keep the whole page in memory.
 * @param {Buffer} page @param {number} start @param {number} end @param {boolean} asText
 * @returns {Data}
 */
function readData(page, start, end, asText) {
    return asText ? page.toString("utf8", start, end) : Buffer.from(page.subarray(start, end));
}

/** @param {import("./types").Range} range @param {Buffer} key a stored key */
function inRange({ from, to }, key) {
    return !(from && key.compare(from) < 0) && !(to && key.compare(to) >= 0);
}

/** @param {import("./types").Range} a @param {import("./types").Range} b */
function overlap(a, b) {
    return !(a.to && b.from && a.to.compare(b.from) <= 0) &&
        !(b.to && a.from && b.to.compare(a.from) <= 0);
}

exports.Keys = Keys;
exports.checkData = checkData;
exports.inRange = inRange;
exports.overlap = overlap;
exports.readData = readData;
exports.successor = successor;
