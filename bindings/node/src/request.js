// What a store runs in the order of the calls: requests and turns, and the queue where they wait.
"use strict";

const { inRange, overlap } = require("./keys");
const { Call, Form } = require("./native");

/** @typedef {import("./types").Data} Data */
/** @typedef {import("./types").Handle} Handle */
/** @typedef {import("./types").Range} Range */
/** @typedef {Request | Turn} Item */

const WAITING_OVERHEAD = 256; // about the bytes of a request and its promises

class Request {
    /** @type {import("./types").WriteSettings | undefined} */ settings = undefined;
    /** @type {{ handle: Handle } | undefined} a snapshot or transaction */ view = undefined;
    /** @type {Item | undefined} */ next = undefined;
    inTransaction = false;
    bytes = 0;
    #kept = false;

    /**
     * @param {number} call @param {number} form @param {Data | Handle | undefined} subject
     * @param {Data | number | bigint | undefined} argument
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
        const { call } = this;
        return call !== Call.GET && call !== Call.NEXT && call !== Call.PREV && call !== Call.WATCH;
    }

    /** Whether memory may answer it without a request. */
    get isPlainGet() {
        return this.call === Call.GET && this.form !== Form.VERSION && !this.inTransaction;
    }

    /**
     * A batch or transaction may have any key. Another page has had the turn of its iterator.
     * @param {Range} range
     */
    mayTouch(range) {
        if (this.inTransaction) {
            return true;
        }
        const { subject } = this;
        return typeof subject === "string" || subject instanceof Buffer
            ? inRange(range, Buffer.from(subject)) : this.call === Call.BATCH;
    }

    /** Copies the buffers, which the program may reuse, and counts the bytes. */
    keep() {
        if (this.#kept) {
            return;
        }
        this.#kept = true;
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

exports.Queue = Queue;
exports.Request = Request;
exports.Turn = Turn;
