// What the tests share: directories, clusters on loopback, and programs in processes of their own.
"use strict";

const { execFile } = require("node:child_process");
const { randomBytes } = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const net = require("node:net");
const os = require("node:os");
const path = require("node:path");
const { KvLevel } = require("..");

const MEMORY = 16 * 2 ** 20;
const root = fs.mkdtempSync(path.join(os.tmpdir(), "kv-node-"));
let directories = 0;
process.on("exit", () => fs.rmSync(root, { recursive: true, force: true }));

/** Returns a path that does not exist yet. */
const newLocation = () => path.join(root, String(directories++));

/** Returns different addresses at which nothing listens. */
async function freeAddresses(count) {
    const servers = Array.from({ length: count }, () => net.createServer().listen(0, "127.0.0.1"));
    await Promise.all(servers.map((server) => once(server, "listening")));
    const addresses = servers.map((server) => `127.0.0.1:${server.address().port}`);
    await Promise.all(servers.map((server) => once(server.close(), "close")));
    return addresses;
}

/** Repeats a function until it no longer fails because the cluster lacks nodes. */
async function whenAvailable(attempt) {
    for (const deadline = Date.now() + 120000; ;) {
        try {
            return await attempt();
        } catch (error) {
            const { kvCode } = error.cause ?? error;
            if (!["KV_EUNAVAILABLE", "KV_EUNCERTAIN"].includes(kvCode) || Date.now() > deadline) {
                throw error;
            }
            await new Promise((resolve) => setTimeout(resolve, 50));
        }
    }
}

/** Waits until a condition holds. */
async function eventually(holds) {
    for (const deadline = Date.now() + 120000; !await holds();) {
        if (Date.now() > deadline) {
            throw new Error(`this never held: ${holds}`);
        }
    }
}

/** Runs a program, and returns its exit code or signal, and what it has printed. */
function run(command, args) {
    return new Promise((resolve) => {
        const limit = { timeout: 120000, killSignal: "SIGKILL" };
        execFile(command, args, limit, (error, stdout, stderr) =>
            resolve({ status: error ? error.signal ?? error.code : 0, stdout, stderr }));
    });
}

/** Opens three nodes in this process, and waits until each has its share of the ring. */
async function startCluster(options) {
    const seeds = await freeAddresses(3);
    const keyFile = newLocation();
    fs.writeFileSync(keyFile, `${randomBytes(32).toString("hex")}\n`, { mode: 0o600 });
    const access = { seeds, keyFile, timeout: 30000 };
    const nodes = seeds.map((listen, i) => new KvLevel(newLocation(), {
        memory: MEMORY, sync: false, ...options, cluster: { ...access, listen, create: i === 0 },
    }));
    await Promise.all(nodes.map((node) => node.open()));
    const kvctl = (...args) => run("kvctl", [...args, "--seeds", seeds[0], "--key-file", keyFile]);
    await waitForThreeNodes(kvctl);
    let tags = 0;
    return {
        nodes,
        kvctl,
        healthy: () => waitForThreeNodes(kvctl),
        client: (more) => new KvLevel(null, {
            memory: MEMORY, ...more, cluster: {
                ...access, tag: more?.policy?.serializable ? undefined : `t${tags++}`,
                ...more?.cluster,
            },
        }),
        close: () => Promise.all(nodes.map((node) => node.close())),
    };
}

async function waitForThreeNodes(kvctl) {
    for (const deadline = Date.now() + 120000; ;) {
        const { status, stdout, stderr } = await kvctl("status", "--wait", "60s");
        if (status === 0 && new Set(stdout.match(/127\.0\.0\.1:\d+/g)).size === 3) {
            return;
        }
        if (typeof status !== "number" || Date.now() > deadline) {
            throw new Error(`kvctl status: ${status}\n${stdout}${stderr}`);
        }
    }
}

/** Returns the error with which a promise is rejected. */
const failureOf = (promise) => promise.then(() => new Error("it succeeded"), (error) => error);

/** Returns the events of a watch before the end of their round. */
async function untilCurrent(watch) {
    const events = [];
    for (let event; (event = (await watch.next()).value).type !== "current";) {
        events.push(event);
    }
    return events;
}

const OPTIONAL = ["implicitSnapshots", "explicitSnapshots", "createIfMissing", "errorIfExists",
    "permanence", "deferredOpen", "seek", "has", "getSync"];

/** Returns the features of abstract-level that a database does not declare. */
const lacking = (db) => OPTIONAL.filter((feature) => !db.supports[feature]);

module.exports = {
    MEMORY, eventually, failureOf, freeAddresses, lacking, newLocation, run, startCluster,
    untilCurrent, whenAvailable,
};
