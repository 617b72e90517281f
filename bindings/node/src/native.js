// Loads the native module, and names the numbers that it takes.
"use strict";

// The forms have the numbers of native/addon.h, and the others those of kv.h.
exports.Call = {
    GET: 1, PUT: 2, DELETE: 3, ADD: 4, WATCH: 5, BATCH: 6, COMMIT: 7, NEXT: 8, PREV: 9, TOUCH: 10,
};
exports.Form = {
    NOTHING: 0, TEXT: 1, BUFFER: 2, PRESENCE: 3, ENTRIES: 4, KEYS: 5, VERSION: 6, CONTEXT: 7,
    SUM: 8, EVENT: 9,
};
exports.Condition = { ALWAYS: 0, IF_ABSENT: 1, IF_PRESENT: 2 };
exports.Flag = { OVERWRITE: 1, RETURN_CURRENT: 4 };
exports.EventKind = { VALUE: 1, GONE: 2, CURRENT: 3, MISSED: 4 };

/** @type {import("./types").Addon} */
// @ts-expect-error: TypeScript cannot resolve a native module, but bundlers need this plain form.
exports.addon = require("../build/kv.node");

/**
 * Returns an error like those of the native module.
 * @param {string} code @param {string} message @param {object} [fields]
 */
exports.errorWith = (code, message, fields) => Object.assign(new Error(message), { code }, fields);
