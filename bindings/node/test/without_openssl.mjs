// Uses the package that .ci/consumers has installed with LIBKV_WITHOUT_OPENSSL=1.

import assert from "node:assert/strict";
import { KvLevel } from "libkv";

const db = new KvLevel("plain");
await db.put("key", "value");
await db.close();
await db.open();
assert.deepEqual(await db.iterator().all(), [["key", "value"]]);
await db.close();

const key = Buffer.alloc(32, "key");
const listen = "127.0.0.1:7101";
for (const [location, options] of [
    ["encrypted", { storeKey: key }],
    ["encrypted", { storeKeyFile: "store.key" }],
    ["node", { cluster: { listen, key, create: true } }],
    [null, { cluster: { seeds: [listen], key } }],
]) {
    await assert.rejects(new KvLevel(location, options).open(),
        ({ cause }) => cause.code === "LEVEL_NOT_SUPPORTED");
}
