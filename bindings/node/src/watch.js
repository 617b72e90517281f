// A watch as an async iterator. It begins at the first next(), and asks libkv for one event in each
// next(). So a slow program builds up no queue: libkv reports the latest state instead.
"use strict";

const { addAbortListener } = require("node:events");
const {
    assertNotClosed, decode, decodeVersion, encodeKey, storeOf, throwIfAborted, whenOpen,
} = require("./levels");
const { Call, EventKind, Form } = require("./native");
const { watchSettings } = require("./options");

/** @typedef {import("..").WatchEvent<unknown, unknown>} WatchEvent */

// After other errors of a request, libkv keeps trying.
const FINAL_ERRORS = ["KV_ENOENT", "KV_ETOOBIG", "KV_ECANCELED", "KV_EINVAL"];

class Watch {
    /** @type {import("./types").Handle | undefined} */ #handle;
    /** @type {Disposable | undefined} */ #abortListener;
    /** @type {((nothing: undefined) => void) | undefined} ends the present wait */ #interrupt;
    #stopped = false;
    #events = this.#follow();
    #level;
    #store;
    #settings;
    #key; // the watched key or prefix of the database
    #isPrefix;
    #levelPrefixLength;
    #keyEncoding;
    #valueEncoding;

    /**
     * @param {import("./types").Level} level
     * @param {import("..").WatchOptions<unknown, unknown>} [options]
     */
    constructor(level, options = {}) {
        assertNotClosed(level);
        this.#settings = watchSettings(options);
        this.#isPrefix = !("key" in options);
        if (!this.#isPrefix && options.prefix !== undefined) {
            throw new TypeError("A watch has either the option 'key' or 'prefix'");
        }
        const whole = level.prefixKey("", "utf8");
        this.#key = Buffer.from(this.#isPrefix && options.prefix === undefined ? whole
            : encodeKey(level, this.#isPrefix ? options.prefix : options.key, options));
        this.#levelPrefixLength = Buffer.byteLength(whole);
        this.#keyEncoding = level.keyEncoding(/** @type {any} */ (options.keyEncoding));
        this.#valueEncoding = level.valueEncoding(/** @type {any} */ (options.valueEncoding));
        this.#level = level;
        this.#store = storeOf(level);
    }

    [Symbol.asyncIterator]() {
        return this;
    }

    next() {
        return this.#events.next();
    }

    /** Unlike that of a generator, it also ends a next() that waits. */
    return() {
        this.#stop();
        return this.#events.return();
    }

    async close() {
        await this.return();
    }

    [Symbol.asyncDispose]() {
        return this.close();
    }

    /** @returns {AsyncGenerator<WatchEvent, void>} */
    async *#follow() {
        const { signal } = this.#settings;
        try {
            throwIfAborted(signal);
            this.#abortListener = signal && addAbortListener(signal, () => this.#stop());
            await this.#wait((resolve, reject) =>
                whenOpen(this.#level, () => this.#open()).then(resolve, reject));
            while (this.#handle) {
                const event = await this.#nextEvent(this.#handle);
                if (event && !this.#stopped) {
                    yield event;
                }
            }
            throwIfAborted(signal);
        } finally {
            this.#stop();
        }
    }

    async #open() {
        if (this.#stopped) {
            return;
        }
        const store = this.#store;
        this.#level.attachResource(this);
        // A request waits for the cluster without a thread, so that the open then rarely has to.
        if (store.inCluster) {
            await store.request(Call.GET, Form.PRESENCE, this.#key, undefined, undefined,
                undefined);
        }
        const isPrefix = this.#isPrefix;
        const key = store.keys[isPrefix ? "storedPrefix" : "storedBytes"](this.#key);
        await store.openWatch({ ...this.#settings, key, isPrefix }, () => !this.#stopped,
            (handle) => this.#handle = handle);
    }

    /**
     * Returns undefined as soon as the watch is stopped.
     * @template T
     * @param {(resolve: (result: T) => void, reject: (error: unknown) => void) => void} begin
     * @returns {Promise<T | undefined>}
     */
    #wait(begin) {
        return new Promise((resolve, reject) => {
            this.#interrupt = resolve;
            return this.#stopped ? resolve(undefined) : begin(resolve, reject);
        });
    }

    /** @param {import("./types").Handle} handle @returns {Promise<WatchEvent | undefined>} */
    async #nextEvent(handle) {
        /** @type {import("./types").Event | import("..").KvError | undefined} */
        const outcome = await this.#wait((end) => this.#store.awaitEvent(handle, end));
        if (outcome && "kvCode" in outcome) {
            if (FINAL_ERRORS.includes(outcome.kvCode)) {
                throw outcome;
            }
            return { type: "stale", error: outcome };
        }
        return outcome && this.#decode(outcome);
    }

    /**
     * Returns undefined for a key outside the prefix.
     * @param {import("./types").Event} event @returns {WatchEvent | undefined}
     */
    #decode(event) {
        if (event.kind === EventKind.CURRENT || event.kind === EventKind.MISSED) {
            return { type: event.kind === EventKind.CURRENT ? "current" : "missed" };
        }
        const bytes =
            /** @type {Buffer} */ (this.#store.keys.read(event.key, 0, event.key.length, false));
        if (bytes.length < this.#key.length) {
            return undefined;
        }
        const key = decode(this.#keyEncoding, bytes.subarray(this.#levelPrefixLength), "key");
        if (event.kind === EventKind.GONE) {
            return { type: "del", key };
        }
        return event.values.length > 1
            ? { type: "siblings", key, siblings: event.values, context: event.context }
            : { type: "put", key, ...decodeVersion(this.#valueEncoding, event) };
    }

    #stop() {
        this.#stopped = true;
        this.#interrupt?.(undefined);
        this.#abortListener?.[Symbol.dispose]();
        this.#store.free(this.#handle);
        this.#handle = undefined;
        this.#level.detachResource(this);
    }
}

exports.Watch = Watch;
