// Iterators. A cursor fetches pages, and decodes each entry when it is read. The three classes of
// abstract-level differ only in the part they return.
"use strict";

const { AbstractIterator, AbstractKeyIterator, AbstractValueIterator } = require("abstract-level");
const { inRange, readData, successor } = require("./keys");
const { Call, Form, addon, errorWith } = require("./native");
const { PageReader } = require("./page");
const { Snapshot } = require("./snapshot");
const { Request, Turn } = require("./store");

/** @typedef {import("./store").Store} Store */
/** @typedef {import("./types").Data} Data */
/** @typedef {import("./types").RangeOptions} RangeOptions */

const FIRST_PAGE = 16; // entries; later pages are larger, up to libkv's limit of bytes
const PAGE_MAX = 4096;
const NEXTV_BYTES = 2 ** 20; // nextv() fetches no further page once it has this many bytes

class Cursor {
    /** @type {import("./types").Handle | undefined} */ #handle;
    /** @type {Buffer | undefined} where to seek before the next page */ #target;
    /** @type {unknown} the error after the entries that nextv() has returned */ #failure;
    /** @type {Promise<void> | undefined} the turn, if the cursor has to wait for it */ #opening;
    /** @type {unknown} */ #openError;
    #page = new PageReader();
    #pageSize = FIRST_PAGE;
    #store;
    #options;
    #part;
    #range;

    /**
     * @param {Store} store @param {RangeOptions} options
     * @param {"entry" | "key" | "value"} part
     */
    constructor(store, options, part) {
        this.#store = store;
        this.#options = options;
        this.#part = part;
        const range = this.#range = store.keys.range(options);
        const snapshot = Snapshot.of(store, options);
        const opening = new Promise((resolve) => store.inTurn(new Turn(() => {
            try {
                this.#handle = addon.iterator(store.handle, range, snapshot?.handle);
            } catch (error) {
                this.#openError = error;
            }
            resolve(undefined);
        }, { range })));
        // Level reports a closed snapshot at the first read.
        if (this.#openError && !snapshot) {
            throw this.#openError;
        }
        this.#opening = this.#handle ? undefined : opening;
    }

    get #wantsValues() {
        return this.#part === "entry" ? this.#options.values : this.#part === "value";
    }

    /** Returns undefined at the end, and a promise only if it has to fetch a page. */
    next() {
        return this.#page.hasEntry && !this.#failure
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
                if (this.#page.hasEntry) {
                    items.push(this.#read());
                } else if (!this.#page.isLast && bytes < NEXTV_BYTES) {
                    await this.#fetch(size - items.length);
                    bytes += this.#page.bytes.length;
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
        this.#page.reset(!inRange(this.#range, target));
        this.#pageSize = FIRST_PAGE;
        this.#failure = undefined;
    }

    async close() {
        await this.#opening;
        this.#store.free(this.#handle);
        this.#handle = undefined;
        this.#page.reset(true);
    }

    /** @param {number} wanted */
    async #fetch(wanted) {
        if (!this.#handle) {
            await this.#opening;
        }
        const handle = this.#handle;
        if (!handle) {
            throw this.#openError;
        }
        if (this.#target) {
            addon.seek(handle, this.#target);
            this.#target = undefined;
        }
        const { reverse, limit } = this.#options;
        const size = Math.min(Math.max(wanted, this.#pageSize), limit > 0 ? limit : PAGE_MAX);
        this.#pageSize = Math.min(4 * size, PAGE_MAX);
        this.#page.load(await new Promise((resolve, reject) =>
            this.#store.submit(new Request(reverse ? Call.PREV : Call.NEXT,
                this.#wantsValues ? Form.ENTRIES : Form.KEYS, handle, size, resolve, reject))));
    }

    #read() {
        this.#page.advance();
        const { bytes: page, keyStart, keyEnd, valueEnd, hasSiblings } = this.#page;
        const { keyEncoding, valueEncoding, keys } = this.#options;
        if (hasSiblings && this.#wantsValues) {
            const key = this.#store.keys.read(page, keyStart, keyEnd, false);
            throw errorWith("KV_ESIBLINGS", "A key has siblings: get() returns them in its error",
                { kvCode: "KV_ESIBLINGS", key });
        }
        const value = this.#wantsValues
            ? readData(page, keyEnd, valueEnd, valueEncoding === "utf8") : undefined;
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

        _close() {
            return this.#cursor.close();
        }
    };
}

module.exports = {
    EntryIterator: iteratorClass(AbstractIterator, "entry"),
    KeyIterator: iteratorClass(AbstractKeyIterator, "key"),
    ValueIterator: iteratorClass(AbstractValueIterator, "value"),
};
