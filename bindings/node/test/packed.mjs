// Runs modules that build on Level with the installed package. .ci/consumers installs them.

import assert from "node:assert/strict";
import { EntryStream } from "level-read-stream";
import { KvLevel } from "libkv";
import { Quadstore } from "quadstore";
import { DataFactory } from "rdf-data-factory";

const db = new KvLevel("streams");
await db.batch(Array.from({ length: 5000 }, (_, i) => ({ type: "put", key: `k${i}`, value: i })));
const entries = await new EntryStream(db, { gte: "k2", lt: "k3" }).toArray();
assert.equal(entries.length, 1111);
assert.deepEqual(entries.at(-1), { key: "k2999", value: "2999" });
await db.close();

const dataFactory = new DataFactory();
const node = (name) => dataFactory.namedNode(`urn:example:${name}`);
const knows = (a, b) => dataFactory.quad(node(a), node("knows"), node(b));
const graph = new Quadstore({ backend: new KvLevel("graph"), dataFactory });
await graph.open();
await graph.multiPut([knows("ada", "bob"), knows("eve", "bob"), knows("bob", "ada")]);
await graph.del(knows("eve", "bob"));
await graph.close();
await graph.open();
const { items } = await graph.get({ object: node("bob") });
assert.deepEqual(items.map(({ subject }) => subject.value), ["urn:example:ada"]);
await graph.close();
