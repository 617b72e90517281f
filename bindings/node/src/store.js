// An open store: submits requests in the order of their calls, and delivers their outcomes.
//
// libkv keeps the order of the requests that it has taken. So the binding only has to hand them
// over in order: no call overtakes one that waits here, for example under backpressure.
"use strict";

const { inRange, overlap } = require("./keys");
const { Call, addon, errorWith } = require("./native");

/** @typedef {import("./types").Data} Data */
/** @typedef {import("./types").Handle} Handle */
/** @typedef {import("./types").Range} Range */
/** @typedef {Request | Turn} Item */

// More requests would only wait in the cluster's queues, where their timeouts run.
const CLUSTER_PENDING_MAX = 256;
const WAITING_OVERHEAD = 256; // about the bytes of a request and its promises
// After this many gets from memory, the event loop must take a turn, so that timers and sockets are
// served. That is about a millisecond. A get counts once more for each GET_BYTES of its value.
const GETS_PER_TURN = 1000;
const GET_BYTES = 8192;

class Request {
    /** @type {import("./types").WriteSettings | undefined} */ settings = undefined;
    /** @type {{ handle: Handle } | undefined} */ snapshot = undefined;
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

    get writes() {
        return this.call !== Call.GET && this.call !== Call.NEXT && this.call !== Call.PREV;
    }

    /** A batch may have any key. A page has had the turn of its iterator. @param {Range} range */
    mayTouch(range) {
        const { subject } = this;
        return typeof subject === "string" || subject instanceof Buffer
            ? inRange(range, Buffer.from(subject)) : this.call === Call.BATCH;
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

/** A function that runs after the earlier requests are submitted, and before the later ones. */
class Turn {
    /** @type {Item | undefined} */ next = undefined;
    bytes = 0;

    /**
     * @param {() => void} run must not throw
     * @param {{ range?: Range, writes?: boolean, afterWrites?: boolean }} kind
     *     range: its keys, by default all; afterWrites: the earlier writes must have completed
     */
    constructor(run, { range, writes = false, afterWrites = false }) {
        this.run = run;
        this.range = range;
        this.writes = writes;
        this.afterWrites = afterWrites;
    }

    /** @param {Range} range */
    mayTouch(range) {
        return !this.range || overlap(this.range, range);
    }
}

/** The requests and turns that wait, first in, first out. */
class Queue {
    /** @type {Item | undefined} */ first = undefined;
    /** @type {Item | undefined} */ #last = undefined;
    bytes = 0;
    writes = 0;

    /** @param {Item} item */
    push(item) {
        if (this.first && this.#last) {
            this.#last.next = item;
        } else {
            this.first = item;
        }
        this.#last = item;
        this.bytes += item.bytes;
        this.writes += Number(item.writes);
    }

    /** Removes items until the function refuses one. @param {(item: Item) => boolean} start */
    drain(start) {
        for (let item; (item = this.first) && start(item); item.next = undefined) {
            this.first = item.next;
            this.bytes -= item.bytes;
            this.writes -= Number(item.writes);
        }
        this.#last = this.first && this.#last;
    }
}

class Store {
    /** @type {Handle | undefined} */ #handle;
    #waiting = new Queue();
    #clearing = new Queue(); // the requests of the running clear, which overtake the others
    /** @type {Range | undefined} */ #cleared;
    /** @type {(Request | undefined)[]} by id */ #pending = [];
    /** @type {number[]} */ #freeIds = [];
    #writes = 0;
    #getsLeft = GETS_PER_TURN;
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

    /** @param {Turn} turn */
    inTurn(turn) {
        if (this.#waiting.first || !this.#start(turn, false)) {
            this.#waiting.push(turn);
        }
    }

    /**
     * Lets a clear of several requests begin in its turn. Later calls in its range wait for
     * endClear(), which only begin() or the callback of one of these requests may call.
     * @param {Range} range @param {() => void} begin
     */
    beginClear(range, begin) {
        this.inTurn(new Turn(() => {
            this.#cleared = range;
            begin();
        }, { writes: true }));
    }

    endClear() {
        this.#cleared = undefined;
    }

    /** Runs requests without the event loop. @param {() => boolean} isDone */
    blockUntil(isDone) {
        while (!isDone()) {
            addon.wait(this.handle);
            this.#step();
        }
    }

    /** Blocks until libkv has all earlier writes that may change a key. @param {Data} key */
    handOverWrites(key) {
        if (this.#waiting.writes > 0 || this.#cleared) {
            this.blockUntil(() => this.#waiting.writes === 0 &&
                !(this.#cleared && inRange(this.#cleared, Buffer.from(key))));
        }
    }

    get #pendingCount() {
        return this.#pending.length - this.#freeIds.length;
    }

    /** Returns false if the item has to wait. @param {Item} item @param {boolean} forClear */
    #start(item, forClear) {
        if (!forClear && this.#cleared && item.mayTouch(this.#cleared)) {
            return false;
        }
        if (item instanceof Turn) {
            if (item.afterWrites && this.#writes > 0) {
                return false;
            }
            item.run();
            return true;
        }
        if (this.inCluster && this.#pendingCount >= CLUSTER_PENDING_MAX) {
            return false;
        }
        const id = this.#freeIds.at(-1) ?? this.#pending.length;
        try {
            if (item.call === Call.GET && this.#answerNow(item)) {
                return true;
            }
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
        this.#writes += Number(item.writes);
        return true;
    }

    /** Returns false if the get has to be submitted. @param {Request} get */
    #answerNow(get) {
        const found = this.#getsLeft > 0
            ? addon.getNow(this.handle, get.form, get.subject, get.snapshot?.handle) : null;
        if (found === null) {
            return false;
        }
        this.#getsLeft -= 1 + (found && found !== true ? Math.floor(found.length / GET_BYTES) : 0);
        get.resolve(found);
        return true;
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
        this.#getsLeft = GETS_PER_TURN;
        const outcomes = addon.step(this.#handle);
        for (let i = 0; i < outcomes.length; i += 2) {
            const label = /** @type {number} */ (outcomes[i]);
            const id = label < 0 ? ~label : label;
            const request = /** @type {Request} */ (this.#pending[id]);
            this.#pending[id] = undefined;
            this.#freeIds.push(id);
            this.#writes -= Number(request.writes);
            (label < 0 ? request.reject : request.resolve)(outcomes[i + 1]);
        }
        this.#advance();
    }
}

exports.Request = Request;
exports.Store = Store;
exports.Turn = Turn;
