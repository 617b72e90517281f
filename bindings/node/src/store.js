// An open store: submits requests in the order of their calls, and delivers their outcomes.
//
// A standalone store runs requests in the order of their submission. A cluster does not, so there
// a request waits while an earlier one on the same key is pending, unless both only read. No
// request overtakes one that waits, be it for that reason or under backpressure.
"use strict";

const { inRange } = require("./keys");
const { Call, addon, errorWith } = require("./native");

/** @typedef {import("./types").Data} Data */
/** @typedef {import("./types").Handle} Handle */
/** @typedef {Request | Barrier} Item */

// More requests would only wait in the cluster's queues, where their timeouts run.
const CLUSTER_PENDING_MAX = 256;
const WAITING_OVERHEAD = 256; // about the bytes of a request and its promises
const WRITING = -1;

/** @param {Data} key */
const identify = (key) => Buffer.from(key).toString("latin1");

class Request {
    /** @type {import("./types").WriteSettings | undefined} */ settings = undefined;
    /** @type {{ handle: Handle } | undefined} */ snapshot = undefined;
    /** @type {Data[] | undefined} the keys of a batch; undefined: any key */ keys = undefined;
    /** @type {string[] | undefined} the keys that it holds in a cluster */ held = undefined;
    /** @type {Item | undefined} */ next = undefined;
    bytes = 0;

    /**
     * @param {number} call @param {number} form @param {Data | Handle} subject
     * @param {Data | number | undefined} argument
     * @param {(result: any) => void} resolve @param {(error: unknown) => void} reject
     */
    constructor(call, form, subject, argument, resolve, reject) {
        this.call = call;
        this.form = form;
        this.subject = subject;
        this.argument = argument;
        this.resolve = resolve;
        this.reject = reject;
    }

    touched() {
        const { subject } = this;
        return typeof subject === "string" || subject instanceof Buffer ? [subject] : this.keys;
    }

    /** Copies the buffers, which the program may reuse, and counts the bytes. */
    keep() {
        for (const field of /** @type {const} */ (["subject", "argument"])) {
            const data = this[field];
            if (typeof data === "string" || ArrayBuffer.isView(data)) {
                this[field] = typeof data === "string" ? data : Buffer.from(data);
                this.bytes += Buffer.byteLength(data);
            }
        }
        this.bytes += WAITING_OVERHEAD;
    }
}

/** A function that runs when all earlier writes have completed. */
class Barrier {
    /** @type {Item | undefined} */ next = undefined;
    bytes = 0;

    /** @param {() => void} run @param {boolean} afterReads */
    constructor(run, afterReads) {
        this.run = run;
        this.afterReads = afterReads;
    }
}

/** The requests and barriers that wait for their turn, first in, first out. */
class Queue {
    /** @type {Item | undefined} */ first = undefined;
    /** @type {Item | undefined} */ #last = undefined;
    bytes = 0;

    /** @param {Item} item */
    push(item) {
        if (this.first && this.#last) {
            this.#last.next = item;
        } else {
            this.first = item;
        }
        this.#last = item;
        this.bytes += item.bytes;
    }

    /** Removes items until the function refuses one. @param {(item: Item) => boolean} start */
    drain(start) {
        for (let item; (item = this.first) && start(item); item.next = undefined) {
            this.first = item.next;
            this.bytes -= item.bytes;
        }
        this.#last = this.first && this.#last;
    }
}

class Store {
    /** @type {Handle | undefined} */ #handle;
    #waiting = new Queue();
    #clearing = new Queue(); // the requests of the running clear, which overtake the others
    /** @type {import("./types").Range | undefined} */ #cleared;
    /** @type {(Request | undefined)[]} by id */ #pending = [];
    /** @type {number[]} */ #freeIds = [];
    /** @type {Map<string, number>} the pending gets of a key, or WRITING */ #held = new Map();
    #writes = 0;
    /** @type {(() => void) | undefined} */ #onIdle;
    #maxQueueBytes = 0;

    /** @param {import("./keys").Keys} keys @param {boolean} inCluster */
    constructor(keys, inCluster) {
        this.keys = keys;
        this.inCluster = inCluster;
    }

    get handle() {
        if (!this.#handle) {
            throw errorWith("LEVEL_DATABASE_NOT_OPEN", "Database is not open");
        }
        return this.#handle;
    }

    /** @param {object} options for the native module @param {number} maxQueueBytes */
    async open(options, maxQueueBytes) {
        this.#maxQueueBytes = maxQueueBytes;
        this.#handle = await addon.open({ ...options, onReady: () => this.#step() });
        this.#step();
    }

    /** Completes all requests first. The store is closed even after an error. */
    async close() {
        await new Promise((resolve) => {
            this.#onIdle = () => resolve(undefined);
            this.#advance();
        });
        const handle = this.#handle;
        this.#handle = this.#onIdle = undefined;
        await (handle && addon.close(handle));
    }

    /** A store that is being closed frees its objects itself. @param {Handle | undefined} object */
    free(object) {
        if (object && this.#handle) {
            addon.free(object);
        }
    }

    /** Ends with exactly one call of resolve or reject. @param {Request} request */
    submit(request, forClear = false) {
        const queue = forClear ? this.#clearing : this.#waiting;
        if (!queue.first && this.#start(request, forClear)) {
            return;
        }
        request.keep();
        if (!forClear && queue.first && queue.bytes + request.bytes > this.#maxQueueBytes) {
            request.reject(errorWith("KV_EBUSY", `Requests of ${queue.bytes} bytes are waiting: ` +
                "await some of them, or raise maxQueueBytes", { kvCode: "KV_EBUSY" }));
        } else {
            queue.push(request);
        }
    }

    /**
     * Calls a function, which must not throw, after the earlier writes and before later requests.
     * @param {() => void} run @param {boolean} afterReads whether it also follows earlier reads
     */
    afterWrites(run, afterReads = false) {
        this.#waiting.push(new Barrier(run, afterReads));
        this.#advance();
    }

    /**
     * Runs a non-atomic clear after all earlier requests. Later requests in its range wait for it.
     * @param {import("./types").Range} range @param {() => Promise<void>} clear
     */
    async clearInOrder(range, clear) {
        await new Promise((resolve) => this.afterWrites(() => {
            this.#cleared = range;
            resolve(undefined);
        }, true));
        try {
            await clear();
        } finally {
            this.#cleared = undefined;
            this.#advance();
        }
    }

    /**
     * Runs requests without the event loop, until a function of afterWrites() has had its effect.
     * @param {() => boolean} isDone
     */
    blockUntil(isDone) {
        while (!isDone()) {
            // A running clear advances by promises, which cannot run during this call.
            if (this.#cleared) {
                throw errorWith("KV_EBUSY", "getSync() cannot wait for the clear() that precedes " +
                    "its snapshot: await the clear(), or use get()", { kvCode: "KV_EBUSY" });
            }
            addon.wait(this.handle);
            this.#step();
        }
    }

    get #pendingCount() {
        return this.#pending.length - this.#freeIds.length;
    }

    /** Returns false if the item has to wait. @param {Item} item @param {boolean} forClear */
    #start(item, forClear) {
        if (item instanceof Barrier) {
            if (this.#cleared || (item.afterReads ? this.#pendingCount : this.#writes) > 0) {
                return false;
            }
            item.run();
            return true;
        }
        if ((!forClear && this.#waitsForClear(item)) || this.#waitsForKeys(item)) {
            return false;
        }
        const id = this.#freeIds.at(-1) ?? this.#pending.length;
        try {
            if (!addon.submit(this.handle, id, item.call, item.form, item.subject, item.argument,
                item.settings ?? item.snapshot?.handle)) {
                return false;
            }
        } catch (error) {
            item.reject(error);
            return true;
        }
        item.argument = undefined;
        this.#freeIds.pop();
        this.#pending[id] = item;
        this.#count(item, 1);
        return true;
    }

    /** @param {Request} request */
    #waitsForClear(request) {
        const range = this.#cleared;
        return range &&
            (request.touched()?.some((key) => inRange(range, Buffer.from(key))) ?? true);
    }

    /** @param {Request} request */
    #waitsForKeys(request) {
        if (!this.inCluster) {
            return false;
        }
        request.held ??= request.touched()?.map(identify);
        return this.#pendingCount >= CLUSTER_PENDING_MAX || request.held?.some((key) =>
            request.call === Call.GET ? this.#held.get(key) === WRITING : this.#held.has(key));
    }

    /** @param {Request} request @param {1 | -1} change whether it begins or ends */
    #count({ call, held }, change) {
        if (call !== Call.GET && call !== Call.NEXT && call !== Call.PREV) {
            this.#writes += change;
        }
        held?.forEach((key) => {
            const gets = call === Call.GET ? (this.#held.get(key) ?? 0) + change : 0;
            if (gets > 0 || change > 0) {
                this.#held.set(key, gets || WRITING);
            } else {
                this.#held.delete(key);
            }
        });
    }

    #advance() {
        if (this.#clearing.first || this.#waiting.first) {
            this.#clearing.drain((item) => this.#start(item, true));
            this.#waiting.drain((item) => this.#start(item, false));
        }
        if (this.#pendingCount === 0 && !this.#cleared) {
            this.#onIdle?.();
        }
    }

    #step() {
        if (!this.#handle) {
            return;
        }
        const outcomes = addon.step(this.#handle);
        for (let i = 0; i < outcomes.length; i += 2) {
            const label = /** @type {number} */ (outcomes[i]);
            const id = label < 0 ? ~label : label;
            const request = /** @type {Request} */ (this.#pending[id]);
            this.#pending[id] = undefined;
            this.#freeIds.push(id);
            this.#count(request, -1);
            (label < 0 ? request.reject : request.resolve)(outcomes[i + 1]);
        }
        this.#advance();
    }
}

module.exports = { Request, Store };
