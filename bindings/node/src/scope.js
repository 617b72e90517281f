// The state of one transaction, from its first call until it is committed or dropped.
//
// libkv takes many requests of a transaction at a time. But it opens and seeks its iterators, and
// commits it, only while it has none. So such a turn waits here, and the later requests of this
// transaction wait behind it. The other calls of the database go on.
"use strict";

const { assertNotClosed, storeOf } = require("./levels");
const { Call, Form, addon, errorWith } = require("./native");
const { Request, Turn } = require("./request");

/** Whether a new attempt may succeed after this error of libkv. @param {any} error */
const isTransient = (error) => error?.kvCode === "KV_ECONFLICT" || error?.kvCode === "KV_EBUSY";

const notOpen = () => errorWith("LEVEL_TRANSACTION_NOT_OPEN",
    "Transaction is not open: it has been committed or closed");

class Scope {
    /** Whether libkv has refused the transaction, and it should be repeated. */
    mustRepeat = false;
    /** Whether the reason is that a client has lost the member which had its snapshot. */
    isLost = false;
    /** @type {{ error: unknown } | undefined} what prevents the commit */ failure;

    /** @type {import("./types").Handle | undefined} */ #handle;
    /** @type {import("./request").Item[]} */ #waiting = [];
    #requests = 0; // those that the store has
    #hasTurn = false; // the store has a turn of this transaction
    #hasRead = false;
    #hasWrites = false;
    #freed = false;
    /** @type {Set<Promise<unknown>>} */ #calls = new Set();
    /** @type {{ close(): Promise<void> }[]} */ #iterators = [];
    /** @type {(() => void)[]} */ #afterCommit = [];
    /** @type {Promise<void> | undefined} */ #ending;
    #store;

    /** @param {import("./types").Level} root the database */
    constructor(root) {
        assertNotClosed(root);
        this.root = root;
        this.#store = storeOf(root);
        if (this.#store.keys.hasTag) {
            throw errorWith("LEVEL_NOT_SUPPORTED", "A sharded cluster has no transactions: use " +
                "a serializable one, or putIf() in a strong keyspace", { kvCode: "KV_ENOTSUP" });
        }
        root.attachResource(this);
    }

    /** libkv's transaction is created at its first use, because the database may be opening. */
    get handle() {
        if (this.#freed) {
            throw notOpen();
        }
        return this.#handle ??= addon.transaction(this.#store.handle);
    }

    assertOpen() {
        assertNotClosed(this.root);
        if (this.#ending) {
            throw notOpen();
        }
    }

    /**
     * Makes a call that the end of the transaction waits for, even if the program does not. A write
     * that fails prevents the commit, which would otherwise lack a part.
     * @template T @param {boolean} writes @param {() => Promise<T>} call @returns {Promise<T>}
     */
    run(writes, call) {
        const result = Promise.try(() => {
            this.assertOpen();
            return call();
        });
        if (!this.#ending) {
            /** @type {Promise<unknown>} */
            const settled = result.catch((error) => {
                this.failure ??= writes ? { error } : undefined;
            }).then(() => this.#calls.delete(settled));
            this.#calls.add(settled);
        }
        return result;
    }

    /** @template {{ close(): Promise<void> }} T @param {() => T} open an iterator */
    adopt(open) {
        this.assertOpen();
        const iterator = open();
        this.#iterators.push(iterator);
        return iterator;
    }

    /** @param {() => void} action */
    afterCommit(action) {
        this.#afterCommit.push(action);
    }

    /**
     * Notes an error of libkv, because the program may catch it.
     * @param {any} error @param {boolean} [ofCommit]
     */
    noteFailure(error, ofCommit = false) {
        const isLost = error?.kvCode === "KV_EUNAVAILABLE" && this.#hasRead && !ofCommit;
        if ((isLost || isTransient(error)) && !this.failure) {
            this.failure = { error };
            this.mustRepeat = true;
            this.isLost = isLost;
        }
    }

    /** Like that of the store. @param {Request} request */
    submit(request) {
        const { resolve, reject } = request;
        const end = (/** @type {Function} */ settle, /** @type {unknown} */ outcome) => {
            this.#requests--;
            settle(outcome);
            this.#advanceSoon();
        };
        request.resolve = (result) => {
            this.#hasRead ||= request.call !== Call.PUT && request.call !== Call.DELETE;
            end(resolve, result);
        };
        request.reject = (error) => {
            this.noteFailure(error, request.call === Call.COMMIT);
            end(reject, error);
        };
        request.view = this;
        request.inTransaction = true;
        this.#hasWrites ||= request.writes;
        if (this.#waiting.length > 0 || this.#hasTurn) {
            request.keep();
        }
        this.#waiting.push(request);
        this.#advance();
    }

    /** Like that of the store. The turn runs while the transaction is idle. @param {Turn} turn */
    inTurn(turn) {
        const { run } = turn;
        turn.run = () => {
            run();
            this.#hasTurn = false;
            this.#advanceSoon();
        };
        this.#waiting.push(turn);
        this.#advance();
    }

    /** @param {() => void} action @returns {Promise<void>} */
    whenIdle(action) {
        return new Promise((resolve) =>
            this.inTurn(new Turn(() => resolve(Promise.try(action)), {})));
    }

    /**
     * @param {import("./types").WriteSettings | undefined} settings
     * @param {() => void} [onSubmitted]
     */
    async commit(settings, onSubmitted) {
        this.assertOpen();
        await (this.#ending = this.#end(() => new Promise((resolve, reject) => {
            if (this.failure) {
                throw this.failure.error;
            }
            // Reads alone are from one state of the store, so they need no check.
            if (!this.#hasWrites) {
                resolve(undefined);
                return;
            }
            const request =
                new Request(Call.COMMIT, Form.NOTHING, undefined, undefined, resolve, reject);
            request.settings = settings;
            this.submit(request);
            onSubmitted?.();
        })));
        this.#afterCommit.splice(0).forEach((action) => action());
    }

    /** Drops the transaction, unless its commit has begun. Never fails. */
    async close() {
        await (this.#ending ??= this.#end(async () => {})).catch(() => undefined);
    }

    [Symbol.asyncDispose]() {
        return this.close();
    }

    /** @param {() => Promise<unknown>} conclude runs after all calls of the transaction */
    async #end(conclude) {
        try {
            await Promise.all([...this.#calls, ...this.#iterators.map((it) => it.close())]);
            // A batch fails with its first write that does, while others may be pending.
            if (this.#requests > 0 || this.#hasTurn || this.#waiting.length > 0) {
                await this.whenIdle(() => {});
            }
            await conclude();
        } finally {
            this.#store.free(this.#handle);
            this.#freed = true;
            this.root.detachResource(this);
        }
    }

    /** For callbacks of the store, which may be in the middle of its queue or of #advance(). */
    #advanceSoon() {
        if (this.#waiting.length > 0) {
            Promise.resolve().then(() => this.#advance());
        }
    }

    #advance() {
        let started = 0;
        for (const item of this.#waiting) {
            if (this.#hasTurn || item instanceof Turn && this.#requests > 0) {
                break;
            }
            started++;
            if (item instanceof Turn) {
                this.#hasTurn = true;
                this.#store.inTurn(item);
            } else {
                this.#requests++;
                this.#store.submit(item);
            }
        }
        this.#waiting.splice(0, started);
    }
}

exports.Scope = Scope;
