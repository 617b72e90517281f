// Lets the transactions of one database make progress, although they conflict or lack memory.
//
// Attempts run together. But a transaction that keeps failing makes some attempts alone: such an
// attempt waits for those that have begun, and later ones wait for it.
//
// 1. Attempts run alone in the order in which they have asked. After each of them, all that wait to
//    run together begin. So neither kind starves.
// 2. The function of a transaction may wait for anything, even for another transaction. So both
//    waits have a limit. After that the attempts overlap, which is still correct.
// 3. An attempt ends when its commit is submitted, because the reads of later attempts follow that.
"use strict";

const ALONE_EVERY = 6; // attempts; with fewer, occasional conflicts would often stop all the others
const FIRST_LIMIT = 20; // ticks; the limit doubles with each attempt that runs alone
const LIMIT_MAX = 1000;
const PAUSE_MAX = 16; // ticks

class Admission {
    /** @type {Promise<void> | undefined} the end of the last attempt that has asked to run alone */
    #lastInLine;
    /** @type {Promise<void> | undefined} the end of the attempt that runs alone */ #alone;
    /** @type {Set<Promise<void>>} the ends of the attempts after that one */ #together = new Set();
    #pauses;

    /** @param {import("./pauses").Pauses} pauses */
    constructor(pauses) {
        this.#pauses = pauses;
    }

    /**
     * Waits until an attempt may begin. Returns the function that ends it, at its first call.
     * @param {number} attempt counts from 1 @returns {Promise<() => void>}
     */
    async enter(attempt) {
        if (attempt > 1) {
            // Without a random pause, the same instance might win each time.
            await this.#pauses.wait(
                Math.floor(Math.random() * Math.min(2 ** (attempt - 2), PAUSE_MAX)));
        }
        const { promise: ended, resolve: leave } =
            /** @type {PromiseWithResolvers<void>} */ (Promise.withResolvers());
        if (attempt % ALONE_EVERY !== 0) {
            const together = this.#together.add(ended);
            ended.then(() => together.delete(ended));
            await this.#alone;
            return leave;
        }
        const limit = Math.min(FIRST_LIMIT * 2 ** (attempt / ALONE_EVERY - 1), LIMIT_MAX);
        const before = this.#lastInLine;
        this.#lastInLine = ended;
        await before;
        const earlier = Promise.all(this.#together);
        this.#together = new Set();
        this.#alone = ended;
        await this.#pauses.wait(limit, earlier);
        this.#pauses.wait(limit, ended).then(leave);
        return leave;
    }
}

exports.Admission = Admission;
