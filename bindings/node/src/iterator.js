// Iterators. A cursor fetches pages, whose layout native/requests.c describes, and decodes each
// entry when it is read. The three classes of abstract-level differ only in the part they return.
"use strict";

const { AbstractIterator, AbstractKeyIterator, AbstractValueIterator } = require("abstract-level");
const { inRange, readData, successor } = require("./keys");
const { Call, Form, addon, errorWith } = require("./native");
const { Snapshot } = require("./snapshot");
const { Request } = require("./store");

/** @typedef {import("./store").Store} Store */
/** @typedef {import("./types").Data} Data */
/** @typedef {import("./types").RangeOptions} RangeOptions */

const FIRST_PAGE = 16; // entries; later pages are larger, up to libkv's limit of bytes
const PAGE_MAX = 4096;
const NEXTV_BYTES = 2 ** 20; // nextv() fetches no further page once it has this many bytes
const ENTRY_HEAD = 8;
const HAS_SIBLINGS = 0xffffffff;
const EMPTY_PAGE = Buffer.from([0]);
const LAST_PAGE = Buffer.from([1]);

class Cursor {
    /** @type {import("./types").Handle | undefined} */ #handle;
    /** @type {Buffer | undefined} where to seek before the next page */ #target;
    /** @type {Buffer} */ #page = EMPTY_PAGE;
    /** @type {unknown} the error after the entries that nextv() has returned */ #failure;
    #at = 0;
    #pageSize = FIRST_PAGE;
    #store;
    #options;
    #part;
    #range;
    #snapshot;
    #forClear;

    /**
     * @param {Store} store @param {RangeOptions} options
     * @param {"entry" | "key" | "value"} part
     * @param {import("./types").Range} [cleared] the range of the clear that uses the cursor
     */
    constructor(store, options, part, cleared) {
        this.#store = store;
        this.#options = options;
        this.#part = part;
        this.#forClear = cleared !== undefined;
        this.#range = cleared ?? store.keys.range(options);
        this.#snapshot = Snapshot.of(store, options);
        if (!this.#snapshot) {
            this.#handle = addon.iterator(store.handle, this.#range, undefined);
        }
    }

    get #hasEntry() {
        return this.#at < this.#page.length - 1;
    }

    get #wantsValues() {
        return this.#part === "entry" ? this.#options.values : this.#part === "value";
    }

    /** Returns undefined at the end, and a promise only if it has to fetch a page. */
    next() {
        return this.#hasEntry && !this.#failure
            ? this.#read() : this.nextv(1).then((items) => items[0]);
    }

    /** Returns nothing only at the end. @param {number} size */
    async nextv(size) {
        if (this.#failure) {
            const error = this.#failure;
            this.#failure = undefined;
            throw error;
        }
        const items = [];
        try {
            for (let bytes = 0; items.length < size;) {
                if (this.#hasEntry) {
                    items.push(this.#read());
                } else if (this.#page.at(-1) === 0 && bytes < NEXTV_BYTES) {
                    await this.#fetch(size - items.length);
                    bytes += this.#page.length;
                } else {
                    break;
                }
            }
        } catch (error) {
            if (items.length === 0) {
                throw error;
            }
            this.#failure = error;
        }
        return items;
    }

    /** @param {Data} key */
    seek(key) {
        const target = this.#store.keys.storedBytes(key);
        this.#target = this.#options.reverse ? successor(target) : Buffer.from(target);
        this.#page = inRange(this.#range, target) ? EMPTY_PAGE : LAST_PAGE;
        this.#at = 0;
        this.#pageSize = FIRST_PAGE;
        this.#failure = undefined;
    }

    close() {
        this.#store.free(this.#handle);
        this.#handle = undefined;
        this.#page = LAST_PAGE;
    }

    /** @param {number} wanted */
    async #fetch(wanted) {
        if (!this.#handle) {
            await this.#snapshot?.taken;
            this.#handle = addon.iterator(this.#store.handle, this.#range, this.#snapshot?.handle);
        }
        const handle = this.#handle;
        if (this.#target) {
            addon.seek(handle, this.#target);
            this.#target = undefined;
        }
        const { reverse, limit } = this.#options;
        const size = Math.min(Math.max(wanted, this.#pageSize), limit > 0 ? limit : PAGE_MAX);
        this.#pageSize = Math.min(4 * size, PAGE_MAX);
        this.#page = await new Promise((resolve, reject) => {
            const request = new Request(reverse ? Call.PREV : Call.NEXT,
                this.#wantsValues ? Form.ENTRIES : Form.KEYS, handle, size, resolve, reject);
            request.keys = [];
            this.#store.submit(request, this.#forClear);
        }) ?? LAST_PAGE;
        this.#at = 0;
    }

    #read() {
        const page = this.#page;
        const { keyEncoding, valueEncoding, keys } = this.#options;
        const valueLength = page.readUInt32LE(this.#at + 4);
        const keyStart = this.#at + ENTRY_HEAD;
        const keyEnd = keyStart + page.readUInt32LE(this.#at);
        this.#at = keyEnd + (valueLength === HAS_SIBLINGS ? 0 : valueLength);
        if (valueLength === HAS_SIBLINGS && this.#wantsValues) {
            const key = this.#store.keys.read(page, keyStart, keyEnd, false);
            throw errorWith("KV_ESIBLINGS", "A key has siblings: get() returns them in its error",
                { kvCode: "KV_ESIBLINGS", key });
        }
        const value = this.#wantsValues
            ? readData(page, keyEnd, this.#at, valueEncoding === "utf8") : undefined;
        if (this.#part === "value") {
            return value;
        }
        const key = this.#part === "key" || keys
            ? this.#store.keys.read(page, keyStart, keyEnd, keyEncoding === "utf8") : undefined;
        return this.#part === "key" ? key : [key, value];
    }
}

/** @param {new (db: any, options: any) => object} Base @param {"entry" | "key" | "value"} part */
function iteratorClass(Base, part) {
    return class extends Base {
        #cursor;

        /** @param {object} db @param {Store} store @param {RangeOptions} options */
        constructor(db, store, options) {
            // The base class attaches the iterator to the database, so what can fail comes first.
            const cursor = new Cursor(store, options, part);
            super(db, options);
            this.#cursor = cursor;
        }

        _next() {
            return this.#cursor.next();
        }

        /** @param {number} size */
        _nextv(size) {
            return this.#cursor.nextv(size);
        }

        /** @param {Data} key */
        _seek(key) {
            this.#cursor.seek(key);
        }

        async _close() {
            this.#cursor.close();
        }
    };
}

module.exports = {
    Cursor,
    EntryIterator: iteratorClass(AbstractIterator, "entry"),
    KeyIterator: iteratorClass(AbstractKeyIterator, "key"),
    ValueIterator: iteratorClass(AbstractValueIterator, "value"),
};
