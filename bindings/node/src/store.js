// An open store: submits requests in the order of their calls, and delivers their outcomes.
//
// libkv keeps the order of the requests that it has taken. So the binding only has to hand them
// over in order: no call overtakes one that waits here, for example under backpressure.
"use strict";

const { Admission } = require("./admission");
const { inRange } = require("./keys");
const { Call, Form, addon, errorWith } = require("./native");
const { Pauses } = require("./pauses");
const { Queue, Request, Turn } = require("./request");

/** @typedef {import("./types").Data} Data */
/** @typedef {import("./types").Handle} Handle */
/** @typedef {import("./types").Range} Range */
/** @typedef {import("./request").Item} Item */

// More requests would only wait in the cluster's queues, where their timeouts run.
const CLUSTER_PENDING_MAX = 256;
// After this many gets from memory, the event loop must take a turn, so that timers and sockets are
// served. That is about a millisecond. A get counts once more for each GET_BYTES of its value.
const GETS_PER_TURN = 1000;
const GET_BYTES = 8192;

class Store {
    pauses = new Pauses(() => this.#handle);
    admission = new Admission(this.pauses);
    /** @type {Handle | undefined} */ #handle;
    #waiting = new Queue();
    #clearing = new Queue(); // the requests of the running clear, which overtake the others
    /** @type {Range | undefined} */ #cleared;
    /** @type {(Request | undefined)[]} by id */ #pending = [];
    /** @type {number[]} */ #freeIds = [];
    #writes = 0;
    #watching = 0; // the pending requests that wait for an event
    /** @type {Promise<unknown>} */ #lastWatchOpened = Promise.resolve();
    #getsLeft = GETS_PER_TURN;
    /** @type {(() => void) | undefined} */ #onIdle;
    #maxQueueBytes = 0;
    #checksMode = false; // This is a client with a tag, and its cluster has not answered yet.
    #awaitsMode = false; // The request of #awaitMode() is pending.
    /** @type {Error | undefined} the outcome of all requests if the check has failed */ #wrongMode;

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

    /**
     * @param {{ location: unknown }} options for the native module @param {number} maxQueueBytes
     */
    async open(options, maxQueueBytes) {
        this.#maxQueueBytes = maxQueueBytes;
        this.#checksMode = this.keys.hasTag && options.location === undefined;
        this.#wrongMode = undefined;
        this.#handle = await addon.open({
            ...options, onReady: () => this.#step(), onTick: () => this.pauses.tick(),
        });
        this.#step();
    }

    /** Completes all requests first. The store is closed even after an error. */
    async close() {
        await this.#lastWatchOpened;
        await new Promise((resolve) => {
            this.#onIdle = () => resolve(undefined);
            this.#advance();
        });
        const handle = this.#handle;
        this.#handle = this.#onIdle = undefined;
        this.pauses.endAll();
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
     * Submits a request on a key.
     * @param {number} call @param {number} form @param {Data} key a key of the database
     * @param {Data | bigint | undefined} argument
     * @param {import("./types").WriteSettings | undefined} settings
     * @param {import("./scope").Scope | undefined} scope its transaction @returns {Promise<any>}
     */
    request(call, form, key, argument, settings, scope) {
        return new Promise((resolve, reject) => {
            const stored = this.keys.stored(key);
            const request = new Request(call, form, stored, argument, resolve, reject);
            request.settings = settings;
            (scope ?? this).submit(request);
        });
    }

    /**
     * Opens watches one at a time, so that a slow cluster occupies one thread of libuv's pool.
     * @param {import("./types").WatchSettings} settings @param {() => boolean} isWanted
     * @param {(watch: Handle) => void} take gets the watch if it is still wanted
     */
    openWatch(settings, isWanted, take) {
        const opened = this.#lastWatchOpened.then(async () => {
            const watch = isWanted() ? await addon.watch(this.handle, settings) : undefined;
            return watch && isWanted() ? take(watch) : this.free(watch);
        });
        this.#lastWatchOpened = opened.catch(() => undefined);
        return opened;
    }

    /**
     * Asks for the next event, and throws if that is refused. The request has no place in the order
     * of the others, and counts towards no limit.
     * @param {Handle} watch @param {(outcome: any) => void} end gets the event or an error
     */
    awaitEvent(watch, end) {
        this.#handOver(new Request(Call.WATCH, Form.EVENT, watch, undefined, end, end));
        this.#watching++;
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

    /** Throws if a client has the wrong mode. Blocks until the cluster has answered once. */
    assertMode() {
        if (this.#checksMode) {
            this.#checkMode();
        }
        if (this.#wrongMode) {
            throw this.#wrongMode;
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
        if (this.inCluster && this.#pendingCount - this.#watching >= CLUSTER_PENDING_MAX) {
            return false;
        }
        try {
            if (this.#checksMode && item.writes) {
                this.#awaitsMode = this.#awaitsMode || this.#awaitMode();
                return false;
            }
            return item.isPlainGet && this.#answerNow(item) || this.#handOver(item);
        } catch (error) {
            item.reject(error);
            return true;
        }
    }

    /** Returns false under backpressure. @param {Request} item */
    #handOver(item) {
        if (this.#wrongMode) {
            throw this.#wrongMode;
        }
        const id = this.#freeIds.at(-1) ?? this.#pending.length;
        if (!addon.submit(this.handle, id, item.call, item.form, item.subject, item.argument,
            item.settings, item.view?.handle)) {
            return false;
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
            ? addon.getNow(this.handle, get.form, get.subject, get.view?.handle) : null;
        if (found === null) {
            return false;
        }
        this.#getsLeft -= 1 + (found && found !== true ? Math.floor(found.length / GET_BYTES) : 0);
        get.resolve(found);
        return true;
    }

    /**
     * Submits an empty batch, which libkv holds until the client knows its cluster. It writes
     * nothing, and needs no replica of a sharded cluster. If it succeeds, #step() checks the mode.
     * Otherwise the waiting writes fail with its error. Returns false under backpressure.
     */
    #awaitMode() {
        const batch = addon.batch(this.handle);
        const end = (/** @type {unknown} */ error) => {
            this.#awaitsMode = false;
            if (error && this.#checksMode) {
                this.#waiting.drain((item) => {
                    if (item instanceof Turn || !item.writes) {
                        return this.#start(item, false);
                    }
                    item.reject(error);
                    return true;
                });
            }
        };
        try {
            return this.#handOver(
                new Request(Call.BATCH, Form.NOTHING, batch, undefined, end, end));
        } finally {
            addon.free(batch); // A pending request keeps its batch.
        }
    }

    /**
     * libkv lets any client use a serializable cluster. But with its tag, this database would not
     * see the keys of the nodes. Only such a cluster has transactions, and once it has answered,
     * asking for one does not wait.
     */
    #checkMode() {
        try {
            addon.free(addon.transaction(this.handle));
            this.#wrongMode = errorWith("KV_EINVAL", "The cluster is serializable: give the " +
                "option 'policy: { serializable: true }' to the constructor",
            { kvCode: "KV_EINVAL" });
        } catch (error) {
            if (/** @type {import("..").KvError} */ (error).kvCode === "KV_EUNAVAILABLE") {
                throw error;
            }
        }
        this.#checksMode = false;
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
            this.#watching -= Number(request.call === Call.WATCH);
            if (this.#checksMode && label >= 0) {
                this.#checkMode();
            }
            (label < 0 || this.#wrongMode ? request.reject : request.resolve)(
                this.#wrongMode ?? outcomes[i + 1]);
        }
        this.#advance();
    }
}

exports.Store = Store;
