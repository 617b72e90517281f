// The test suite of abstract-level, on a standalone store and on a cluster of three.
"use strict";

const suite = require("abstract-level/test");
const test = require("tape");
const { KvLevel } = require("..");
const { MEMORY, lacking, newLocation, startCluster } = require("./support");

// The suite skips the tests of what a database does not declare.
function lacksOnly(factory, expected) {
    test("only what is lacking by design is declared unsupported", async (t) => {
        const db = factory();
        t.same(lacking(db), expected);
        await db.close();
    });
}

const standalone = (options) => new KvLevel(newLocation(), { memory: MEMORY, ...options });
lacksOnly(standalone, []);
suite({ test, factory: standalone });

// The suite leaves more clients open than OpenSSL allows in a process, so old ones are closed.
const CLIENTS_MAX = 200;
const clients = [];
let cluster;
test("three nodes start", async () => {
    cluster = await startCluster();
});
// The suite reads the manifest of a database while it defines its tests, before the cluster runs.
function client(options) {
    if (cluster) {
        clients.push(cluster.client(options));
        const old = clients.length > CLIENTS_MAX ? clients.shift() : undefined;
        if (old?.status === "open") {
            old._close(); // close() would run the listeners and hooks that its test has left.
        }
        return clients.at(-1);
    }
    const unopened = new KvLevel(null, { cluster: {} });
    unopened.close();
    return unopened;
}
lacksOnly(client, ["implicitSnapshots", "explicitSnapshots", "createIfMissing", "errorIfExists"]);
suite({ test, factory: client });
test("three nodes close", () => cluster.close());
