// A clear() with a limit or a snapshot, which libkv does not have: it reads the keys, and deletes
// each. It advances by the callbacks of its requests and not by promises, so that a getSync() can
// wait for it.
"use strict";

const { Call, Form, addon } = require("./native");
const { writeSettings } = require("./options");
const { PageReader } = require("./page");
const { Request } = require("./request");
const { Snapshot } = require("./snapshot");

const CLEAR_PAGE = 1000; // keys

/**
 * @param {import("./store").Store} store @param {import("./types").Range} range
 * @param {import("./types").RangeOptions} options @returns {Promise<void>}
 */
function clearEach(store, range, options) {
    const snapshot = Snapshot.of(store, options);
    const settings = writeSettings({ sync: options.sync });
    const page = new PageReader();
    let left = options.limit < 0 ? Infinity : options.limit;
    let pending = 0;
    /** @type {import("./types").Handle | undefined} */ let iterator;
    /** @type {unknown} */ let failure;

    return new Promise((resolve, reject) => {
        // Follows each request. The last one of a page fetches the next page, or ends the clear.
        const proceed = () => {
            if (--pending > 0) {
                return;
            }
            if (iterator && !failure && left > 0 && !page.isLast) {
                submit(new Request(options.reverse ? Call.PREV : Call.NEXT, Form.KEYS, iterator,
                    Math.min(left, CLEAR_PAGE), deleteKeys, fail));
                return;
            }
            store.free(iterator);
            store.endClear();
            return failure ? reject(failure) : resolve();
        };
        const fail = (/** @type {unknown} */ error) => {
            failure ??= error;
            proceed();
        };
        const submit = (/** @type {Request} */ request) => {
            pending++;
            store.submit(request, true);
        };
        const deleteKeys = (/** @type {unknown} */ bytes) => {
            for (page.load(bytes); page.hasEntry; left--) {
                page.advance();
                const request =
                    new Request(Call.DELETE, Form.NOTHING, page.key, undefined, proceed, fail);
                request.settings = settings;
                submit(request);
            }
            proceed();
        };
        store.beginClear(range, () => {
            pending++;
            try {
                iterator = addon.iterator(store.handle, range, snapshot?.handle);
            } catch (error) {
                failure = error;
            }
            proceed();
        });
    });
}

module.exports = { clearEach };
