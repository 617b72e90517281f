// However a program or a worker ends, it neither crashes nor hangs, and keeps acknowledged writes.
"use strict";

const path = require("node:path");
const test = require("tape");
const { freeAddresses, newLocation, run } = require("./support");

const PROGRAMS = ["closesWithRequests", "forgetsEverything", "exitsWithRequests",
    "exitsWithSnapshotReads", "throwsWithRequests", "exitsWhileOpening", "exitsWhileClosing",
    "endsWorkers", "terminatesWorkers", "exitsBesideWorker", "usesMockTimers"];

for (const inCluster of [false, true]) {
    for (const program of PROGRAMS) {
        test(`${program}, with a ${inCluster ? "node" : "standalone store"}`, async (t) => {
            const store = [newLocation(), ...await freeAddresses(inCluster ? 1 : 0)];
            // Node.js warns that its mock timers are experimental.
            const flags = ["--expose-gc", ...program === "usesMockTimers" ? ["--no-warnings"] : []];
            const start = (name) => run(process.execPath,
                [...flags, path.join(__dirname, "programs.js"), name, ...store]);
            const silent = { status: 0, stdout: "", stderr: "" };
            const ended = await start(program);
            if (program === "throwsWithRequests") {
                t.is(ended.status, 1);
                t.match(ended.stderr, /Error: on purpose[^]*Node\.js v[\d.]+\n$/);
            } else {
                t.same(ended, silent);
            }
            t.same(await start("checks"), silent);
        });
    }
}

for (const program of ["exitsWhileAwaitingCluster", "terminatesWorkerAwaitingCluster"]) {
    test(`${program}, with a silent seed`, async (t) => {
        t.same(await run(process.execPath, [path.join(__dirname, "programs.js"), program]),
            { status: 0, stdout: "", stderr: "" });
    });
}

test("exitsWithClient, of a serializable cluster", async (t) => {
    const store = [newLocation(), ...await freeAddresses(1)];
    const program = [path.join(__dirname, "programs.js"), "exitsWithClient", ...store];
    t.same(await run(process.execPath, program), { status: 0, stdout: "", stderr: "" });
});
