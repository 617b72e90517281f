// Checks the types of options, and converts them for the native module. libkv checks the rest.
"use strict";

const { isUint8Array } = require("node:util").types;
const { Condition, Flag, errorWith } = require("./native");

/** @typedef {(value: unknown, name: string) => unknown} Convert */

const DEFAULT_TAG = "level";
const QUEUE_BYTES = 256 * 2 ** 20;
const SEEDS_MAX = 64;
const TTL_MAX = 31536000000000; // KV_TTL_MAX
const GROUPS = ["policy", "cluster"];

/** @param {string} name @param {string} expected @returns {never} */
function refuse(name, expected) {
    throw new TypeError(`The option '${name}' must be ${expected}`);
}

/** @type {Convert} */
const flag = (value, name) => typeof value === "boolean" ? value : refuse(name, "a boolean");

/** @type {Convert} */
const text = (value, name) => typeof value === "string" && value !== "" && !value.includes("\0")
    ? Buffer.from(`${value}\0`) : refuse(name, "a string that is not empty, and has no NUL");

/** A copy outside Node's shared pool of small buffers. @type {Convert} */
const secret = (value, name) => isUint8Array(value) && value.length > 0
    ? Buffer.from(Uint8Array.from(value).buffer) : refuse(name, "a Buffer with random bytes");

/** @param {number} max @param {Record<string, number>} [words] @returns {Convert} */
const count = (max, words = {}) => (value, name) => {
    if (Object.hasOwn(words, String(value))) {
        return words[String(value)];
    }
    const choices = [...max > 0 ? [`an integer from 1 to ${max}`] : [], ...Object.keys(words)];
    return Number.isInteger(value) && Number(value) >= 1 && Number(value) <= max
        ? value : refuse(name, choices.join(" or "));
};

const size = count(Number.MAX_SAFE_INTEGER);
const replicas = count(8, { quorum: 254, all: 255 });

/** Returns milliseconds; 0: the default of the keyspace. @param {unknown} ttl */
function ttlOf(ttl) {
    if (ttl === undefined) {
        return 0;
    }
    // The native module would take a number of more than 64 bits for Infinity.
    if (Number.isFinite(ttl) && Number(ttl) > TTL_MAX) {
        throw errorWith("KV_EINVAL", `The option 'ttl' is ${ttl}, more than the limit of ` +
            `${TTL_MAX} milliseconds. Infinity means no expiry`, { kvCode: "KV_EINVAL" });
    }
    return typeof ttl === "number" && ttl > 0
        ? Math.ceil(ttl) : refuse("ttl", "a positive number of milliseconds, or Infinity");
}

/** @type {Record<string, Convert>} */
const STORE = {
    memory: size, disk: size, maxQueueBytes: size, sync: flag, readOnly: flag, keyspace: text,
    storeKeyFile: text, oldStoreKeyFile: text, storeKey: secret, oldStoreKey: secret,
    encryptExisting: flag, tableFormat1: flag, upgradeTables: flag,
    compression: count(19, { true: 0, false: -1, fast: -2 }),
    logLevel: count(0, { error: 1, warn: 2, info: 3, debug: 4 }),
};

/** @type {Record<string, Convert>} */
const POLICY = {
    ttl: ttlOf, n: count(8), r: replicas, w: replicas, strong: flag, serializable: flag,
    lastWriteWins: flag,
};

/** @type {Record<string, Convert>} */
const CLUSTER = {
    listen: text, advertise: text, zone: text, create: flag, timeout: count(2 ** 32 - 1),
    key: secret, keyFile: text, caFile: text, certificateFile: text, privateKeyFile: text,
    seeds: (value, name) => Array.isArray(value) && value.length <= SEEDS_MAX
        ? value.map((seed) => text(seed, name)) : refuse(name, `up to ${SEEDS_MAX} addresses`),
    tag: (value, name) => typeof value === "string" && /^[^{}]+$/.test(value)
        ? value : refuse(name, "a string that is not empty, and has no braces"),
};

/** @type {Convert} */
const abortSignal = (value, name) =>
    value instanceof AbortSignal ? value : refuse(name, "an AbortSignal");

/** @type {Record<string, Convert>} */
const TRANSACT = { sync: flag, attempts: count(Number.MAX_SAFE_INTEGER, { Infinity }),
    signal: abortSignal };

/** @type {Record<string, Convert>} */
const WATCH = { changesOnly: flag, memory: size, signal: abortSignal };

/**
 * Level passes any option on, so an unknown name is an error only inside a group.
 * @param {unknown} options @param {Record<string, Convert>} table @param {string} [group]
 * @returns {Record<string, unknown>}
 */
function convert(options, table, group) {
    if (options !== undefined && (typeof options !== "object" || options === null)) {
        refuse(group ?? "options", "an object");
    }
    return Object.fromEntries(Object.entries(options ?? {}).flatMap(([name, value]) => {
        const known = Object.hasOwn(table, name) ? table[name] : undefined;
        if (!known && group) {
            throw new TypeError(`There is no option '${group}.${name}'`);
        }
        return known && value !== undefined
            ? [[name, known(value, group ? `${group}.${name}` : name)]] : [];
    }));
}

/**
 * Separates libkv's options from the others, which abstract-level passes on to hooks. So no hook
 * gets the keys that the constructor was given.
 * @param {import("..").DatabaseOptions | undefined} options
 * @returns {[import("..").DatabaseOptions, import("..").DatabaseOptions]}
 */
function splitOptions(options) {
    const those = (/** @type {boolean} */ own) => Object.fromEntries(Object.entries(options ?? {})
        .filter(([name]) => own === (Object.hasOwn(STORE, name) || GROUPS.includes(name))));
    return [those(true), those(false)];
}

/**
 * Returns the hash tag of a database, or undefined if it has the keys and calls of a standalone
 * store.
 * @param {import("..").DatabaseOptions} options
 */
function tagOf({ cluster, policy }) {
    const settings = clusterSettings(cluster);
    if (!settings || policy?.serializable !== true) {
        return settings && String(settings.tag ?? DEFAULT_TAG);
    }
    if (settings.tag !== undefined) {
        refuse("cluster.tag", "left out in a serializable cluster: use 'keyspace', or a sublevel");
    }
    return undefined;
}

/** @param {string | null} location @param {import("..").DatabaseOptions} options */
function openSettings(location, options) {
    const cluster = clusterSettings(options.cluster);
    const tagged = tagOf(options) !== undefined;
    if (options.policy?.serializable === true && options.policy.strong === true) {
        throw new TypeError("A policy is either 'serializable' or 'strong'");
    }
    if (location === null && options.sync !== undefined) {
        refuse("sync", "given to the nodes or to each write, because a client stores nothing");
    }
    if (cluster && options.readOnly === true) {
        throw new TypeError("The option 'readOnly' is not for a node or a client of a cluster");
    }
    return {
        maxQueueBytes: QUEUE_BYTES,
        ...convert(options, STORE),
        ...convert(options.policy, POLICY, "policy"),
        ...cluster,
        location: location === null ? undefined : text(location, "location"),
        hasPolicy: options.policy !== undefined,
        inCluster: cluster !== undefined,
        awaitsCluster: cluster !== undefined &&
            (options.keyspace !== undefined || options.policy !== undefined),
        mustExist: !tagged && !options.createIfMissing && !options.errorIfExists,
        mustCreate: !tagged && options.errorIfExists,
    };
}

/** @param {unknown} cluster */
const clusterSettings = (cluster) =>
    cluster === undefined ? undefined : convert(cluster, CLUSTER, "cluster");

/**
 * Returns undefined for the defaults, which spares the native module the reading of properties.
 * @param {import("./types").CallOptions} options
 * @returns {import("./types").WriteSettings | undefined}
 */
function writeSettings({ sync, overwrite, ttl, context }) {
    if (sync === undefined && ttl === undefined && context === undefined && !overwrite) {
        return undefined;
    }
    return {
        sync: sync === undefined ? undefined : Boolean(sync),
        flags: overwrite ? Flag.OVERWRITE : 0,
        condition: Condition.ALWAYS,
        ttl: ttlOf(ttl),
        context: context === undefined ? undefined : isUint8Array(context)
            ? Buffer.from(context) : refuse("context", "a context from read() or from an error"),
    };
}

/**
 * A missing or empty context must be refused, or a lock that was lost could be renewed or released.
 * @param {unknown} condition @param {import("./types").CallOptions} options
 * @param {boolean} isSharded @returns {import("./types").WriteSettings}
 */
function conditionSettings(condition, { sync, ttl, context }, isSharded) {
    const isContext = isUint8Array(condition) && condition.length > 0;
    if (!isContext && condition !== "absent" && condition !== "present") {
        throw new TypeError("The condition must be 'absent', 'present' or a context");
    }
    if (context !== undefined) {
        refuse("context", "left out: give the context as the condition");
    }
    return {
        sync: sync === undefined ? undefined : Boolean(sync),
        // A keyspace with siblings would accept any context as a success, but refuses this flag.
        flags: isContext && isSharded ? Flag.RETURN_CURRENT : 0,
        condition: isContext ? Condition.ALWAYS
            : condition === "absent" ? Condition.IF_ABSENT : Condition.IF_PRESENT,
        ttl: ttlOf(ttl),
        context: isContext ? Buffer.from(condition) : undefined,
    };
}

/** @param {unknown} options @returns {import("..").TransactOptions} */
const transactSettings = (options) => convert(options, TRANSACT);

/**
 * @param {unknown} options
 * @returns {{ changesOnly?: boolean, memory?: number, signal?: AbortSignal }}
 */
const watchSettings = (options) => convert(options, WATCH);

module.exports = {
    clusterSettings, conditionSettings, openSettings, splitOptions, tagOf, transactSettings, ttlOf,
    watchSettings, writeSettings,
};
