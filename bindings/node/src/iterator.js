// Iterators. A cursor fetches pages, and decodes each entry when it is read. The three classes of
// abstract-level differ only in the part they return.
"use strict";

const { AbstractIterator, AbstractKeyIterator, AbstractValueIterator } = require("abstract-level");
const { inRange, readData, successor } = require("./keys");
const { Call, Form, addon, errorWith } = require("./native");
const { PageReader } = require("./page");
const { Request, Turn } = require("./request");
const { Snapshot } = require("./snapshot");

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
    #closing = false;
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
        const scope = options.kvTransaction;
        const opening = new Promise((resolve) => (scope ?? store).inTurn(new Turn(() => {
            try {
                this.#handle = addon.iterator(store.handle, range, (scope ?? snapshot)?.handle);
            } catch (error) {
                this.#openError = error;
                scope?.noteFailure(error);
            }
            resolve(undefined);
        }, scope ? {} : { range })));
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

    /**
     * Returns the next item of the page, decoded. Returns undefined instead of fetching or failing.
     * @param {(item: any) => unknown} decode
     */
    nextInPage(decode) {
        if (!this.#page.hasEntry || this.#failure || this.#closing) {
            return undefined;
        }
        try {
            const item = decode(this.#read());
            if (item !== undefined) {
                return item;
            }
        } catch {
            // next() meets the error again, and reports it.
        }
        this.#page.retreat();
        return undefined;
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
        this.#closing = true;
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
        const { reverse, limit, kvTransaction: scope } = this.#options;
        const target = this.#target;
        if (target && scope) {
            await scope.whenIdle(() => addon.seek(handle, target));
        } else if (target) {
            addon.seek(handle, target);
        }
        this.#target = undefined;
        // In a transaction, an entry that is fetched ahead would count as read, and would not show
        // a later write.
        const size = Math.min(scope ? wanted : Math.max(wanted, this.#pageSize),
            limit > 0 ? limit : PAGE_MAX);
        this.#pageSize = Math.min(4 * size, PAGE_MAX);
        this.#page.load(await new Promise((resolve, reject) =>
            (scope ?? this.#store).submit(new Request(reverse ? Call.PREV : Call.NEXT,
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

/**
 * Returns the function that decodes an item as abstract-level would. Returns undefined if that has
 * to see each item, because it checks a limit, a signal or a snapshot.
 * @param {any} options @param {"entry" | "key" | "value"} part
 * @returns {((item: any) => unknown) | undefined}
 */
function decoderOf(options, part) {
    const { keyEncoding, valueEncoding } = /** @type {any} */ (AbstractIterator);
    const [keys, values] = [options[keyEncoding], options[valueEncoding]];
    if (options.limit >= 0 || options.signal || options.snapshot) {
        return undefined;
    }
    if (part !== "entry") {
        return (item) => (part === "key" ? keys : values).decode(item);
    }
    return (entry) => {
        entry[0] = entry[0] === undefined ? undefined : keys.decode(entry[0]);
        entry[1] = entry[1] === undefined ? undefined : values.decode(entry[1]);
        return entry;
    };
}

/**
 * @param {new (db: any, options: any) => object} Base @param {"entry" | "key" | "value"} part
 */
function iteratorClass(Base, part) {
    return class extends Base {
        #cursor;
        #options;
        #bypassed = 0; // items that the base class has not counted

        /** @param {object} db @param {Store} store @param {RangeOptions} options */
        constructor(db, store, options) {
            // The base class attaches the iterator to the database, so what can fail comes first.
            const cursor = new Cursor(store, options, part);
            super(db, options);
            this.#cursor = cursor;
            this.#options = options;
        }

        get count() {
            // @ts-expect-error: the type of Base does not have its members.
            return super.count + this.#bypassed;
        }

        // The generator of the base class takes four promises for each item. While it is idle, the
        // items of the present page bypass it. It still fetches, fails and closes.
        [Symbol.asyncIterator]() {
            // @ts-expect-error: the type of Base does not have its members.
            const generator = super[Symbol.asyncIterator]();
            const decode = decoderOf(this.#options, part);
            let [calls, isIdle] = [0, false];
            /** @param {Function} method @returns {(value: unknown) => Promise<unknown>} */
            const tracked = (method) => async (value) => {
                const call = ++calls;
                isIdle = false;
                const step = await method.call(generator, value);
                isIdle = call === calls && !step.done;
                return step;
            };
            const next = tracked(generator.next);
            return !decode ? generator : Object.assign(generator, {
                next: () => {
                    const value = isIdle ? this.#cursor.nextInPage(decode) : undefined;
                    if (value === undefined) {
                        return next(undefined);
                    }
                    this.#bypassed++;
                    return Promise.resolve({ value, done: false });
                },
                return: tracked(generator.return),
                throw: tracked(generator.throw),
            });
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
