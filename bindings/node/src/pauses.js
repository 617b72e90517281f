// Waits that the mock timers of a test do not affect. They count ticks of a timer of libuv. A tick
// takes a millisecond, or a turn of the event loop if that is longer.
"use strict";

const { addon } = require("./native");

class Pauses {
    /** @type {Set<{ ticks: number, end: () => void }>} */ #running = new Set();
    #ticking = false;
    #handleOf;

    /** @param {() => import("./types").Handle | undefined} handleOf the store, if it is open */
    constructor(handleOf) {
        this.#handleOf = handleOf;
    }

    /**
     * Waits for some ticks, but only until the store is closed or the promise is resolved.
     * @param {number} ticks @param {Promise<unknown>} [until] @returns {Promise<void>}
     */
    wait(ticks, until) {
        return new Promise((resolve) => {
            const pause = { ticks, end: () => {
                this.#running.delete(pause);
                resolve();
            } };
            if (ticks === 0 || !this.#handleOf()) {
                resolve();
                return;
            }
            this.#running.add(pause);
            until?.then(pause.end);
            this.#keepTicking();
        });
    }

    tick() {
        this.#ticking = false;
        for (const pause of this.#running) {
            if (--pause.ticks === 0) {
                pause.end();
            }
        }
        this.#keepTicking();
    }

    /** Call this when the store is closed, which stops its timer. */
    endAll() {
        this.#ticking = false;
        this.#running.forEach((pause) => pause.end());
    }

    #keepTicking() {
        const handle = this.#handleOf();
        if (handle && !this.#ticking && this.#running.size > 0) {
            this.#ticking = true;
            addon.tick(handle);
        }
    }
}

exports.Pauses = Pauses;
