// Loads the native module, and names the numbers that it takes.
"use strict";

// The calls have the numbers of KV_REQUEST_… in kv.h, and the forms those of native/requests.c.
exports.Call = { GET: 1, PUT: 2, DELETE: 3, BATCH: 6, NEXT: 8, PREV: 9, TOUCH: 10 };
exports.Form = { NOTHING: 0, TEXT: 1, BUFFER: 2, PRESENCE: 3, ENTRIES: 4, KEYS: 5 };

/** @type {import("./types").Addon} */
// @ts-expect-error: TypeScript cannot resolve a native module, but bundlers need this plain form.
exports.addon = require("../build/kv.node");

/**
 * Returns an error like those of the native module.
 * @param {string} code @param {string} message @param {object} [fields]
 */
exports.errorWith = (code, message, fields) => Object.assign(new Error(message), { code }, fields);
