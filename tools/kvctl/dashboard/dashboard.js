/*
 * The page of kvctl dashboard. It asks its server for the state again and again, and draws it.
 *
 * 1. Texts reach the page only as text nodes, never as markup.
 * 2. A new state replaces no element that can have the focus.
 * 3. A lookup fetches whole values from the replicas. So it is repeated only when a member stops
 *    or returns, and the page says how old it is.
 * 4. The token is kept only in the fragment of the page's address. Each request reads it from
 *    there, because a browser does not load the page again if only the fragment changes.
 *
 * dashboard_state.c makes the State and the Placement.
 */
import {
    NONE, byId, bytes, clock, html, setChildren, setRows, setText, svg, typed, withCommands,
} from "./dashboard_parts.js";
import {drawPlots} from "./dashboard_plots.js";

/**
 * @typedef {object} Report
 * @property {number} disk_bytes
 * @property {?number} disk_left null: no limit
 * @property {number} hints
 * @property {boolean} refuses_writes
 * @property {boolean} damaged
 * @property {string} version
 * @property {?number} commits_behind null: its copy lacks keys, as in a transfer
 *
 * @typedef {object} Member
 * @property {string} node
 * @property {string} address
 * @property {string} state
 * @property {string} zone
 * @property {number} weight
 * @property {number} partitions
 * @property {boolean} voter
 * @property {?boolean} encrypted null: unknown
 * @property {?number} certificate_ends seconds since 1970; 0 or null: unknown
 * @property {?Report} report null: it has not answered
 *
 * @typedef {object} Ring
 * @property {"settled" | "waiting" | "moving" | "turned"} stage
 * @property {number} epoch
 * @property {number} ring_partitions
 * @property {?string} plan
 * @property {number} partitions
 * @property {number} partitions_moved
 * @property {number} percent
 * @property {number} bytes
 * @property {number} bytes_moved
 * @property {string} why
 *
 * @typedef {object} Verdict that of kvctl status
 * @property {boolean} reachable
 * @property {boolean} healthy
 * @property {boolean} has_fault
 * @property {string} why
 * @property {string[]} commands that may occur in `why`
 *
 * @typedef {object} Redundancy
 * @property {string} name
 * @property {number} replicas
 * @property {number} left
 * @property {number} running
 * @property {number} percent_silent
 * @property {number} percent_lost
 *
 * @typedef {object} State
 * @property {number} time_ms
 * @property {number} interval_ms
 * @property {Verdict} verdict
 * @property {boolean} has_copies the cluster is serializable
 * @property {Redundancy[]} redundancy empty while all replicas run
 * @property {string} requests whether they work; empty: unknown
 * @property {{problem: string, next: string, commands: string[], past?: boolean}[]} findings
 * @property {?Ring} ring
 * @property {Member[]} members
 * @property {string[]} keyspaces
 * @property {import("./dashboard_plots.js").Series} history
 *
 * @typedef {object} Replica
 * @property {string} node
 * @property {string} address
 * @property {"primary" | "fallback"} role
 * @property {"value" | "siblings" | "deleted" | "expired" | "nothing" | "unknown"} has
 * @property {string} [version]
 * @property {number} [written_ms]
 * @property {number} [bytes]
 * @property {string} [error]
 *
 * @typedef {{key: string, replicas: Replica[]} | {error: string}} Placement
 */

const COLOURS = ["c0", "c1", "c2", "c3", "c4", "c5", "c6", "c7"]; // classes
const POLL_MIN_MS = 250;
const POLL_MAX_MS = 2000;
const PATIENCE_MS = 10000; // for the state, which the server has ready
const DAY_MS = 24 * 3600 * 1000;
const CERTIFICATE_WARNING_MS = 30 * DAY_MS;
const NO_SERVER = "kvctl dashboard does not answer";

/** @type {Map<string, string>} The colour class of each member, by its id. */
const colours = new Map();

/** Returns the header without which the server refuses the state and lookups. */
function authorization() {
    return {Authorization: `Bearer ${/^#token=(\w+)/.exec(location.hash)?.[1] ?? ""}`};
}

/* --- Health, members and ring -------------------------------------------------------------- */

/**
 * @param {string} verdict
 * @param {string} tone
 * @param {{why: string, commands: string[]}} reason
 */
function drawHealth(verdict, tone, {why, commands}) {
    setText("verdict", verdict);
    setChildren("why", withCommands(why, commands));
    byId("verdict").className = tone;
    document.title = `${verdict} · libkv`;
}

/** @param {Verdict} verdict */
function drawVerdict(verdict) {
    if (!verdict.reachable) {
        drawHealth("Cluster unreachable", "bad", verdict);
    } else if (!verdict.healthy) {
        drawHealth("Not healthy", verdict.has_fault ? "bad" : "warn", verdict);
    } else {
        drawHealth("Healthy", "good", verdict);
    }
}

/** @param {Pick<State, "requests" | "findings">} state */
function drawFindings({requests, findings}) {
    setText("requests-work", requests && `Requests: ${requests}`);
    setChildren("findings", findings.map(({problem, next, commands, past}) =>
        html("li", "", html("strong", past ? "warn" : "bad", problem),
            html("p", "", "Next: ", ...withCommands(next, commands)))));
}

/** @param {Redundancy[]} spaces */
function drawRedundancy(spaces) {
    /** @param {number} percent */
    const keysCell = (percent) =>
        html("td", percent > 0 ? "number bad" : "number", `${percent.toFixed(1)}%`);

    byId("redundancy").hidden = spaces.length === 0;
    setRows("spaces", spaces.map((space) => html("tr", "", html("td", "", space.name),
        html("td", "number", `${space.left} of ${space.replicas}`),
        html("td", "number", String(space.running)),
        keysCell(space.percent_silent), keysCell(space.percent_lost))));
}

/** @param {{node: string, address: string}} member */
function memberCell({node, address}) {
    return html("td", "", html("span", `swatch ${colours.get(node) || ""}`, address),
        html("small", "", html("code", "", node)));
}

/** @param {Member} member */
function stateCell({state, report, voter}) {
    const trouble = !report ? "no report" :
        report.refuses_writes ? "refuses writes" : report.damaged ? "has damage" : "";
    const tone = state === "dead" || state === "lost" ? "bad" :
        state !== "alive" || trouble ? "warn" : "good";
    return html("td", tone, state === "alive" && trouble ? trouble : state,
        html("small", "", voter ? "voter" : ""));
}

/** @param {Member} member */
function certificateCell({certificate_ends: seconds}) {
    if (!seconds) {
        return html("td", "", NONE);
    }
    const end = new Date(seconds * 1000);
    const left = end.getTime() - Date.now();
    const days = Math.floor(left / DAY_MS);
    const when = left <= 0 ? "has ended" : days < 2 ? `at ${clock(end.getTime())}` :
        `in ${days} days`;
    return html("td", left <= 0 ? "bad" : left < CERTIFICATE_WARNING_MS ? "warn" : "",
        end.toLocaleDateString(), html("small", "", when));
}

/**
 * @param {Member} member
 * @param {number} partitions of all members
 */
function share(member, partitions) {
    return `${(partitions ? 100 * member.partitions / partitions : 0).toFixed(1)}%`;
}

/**
 * @param {Member} member
 * @param {number} partitions of all members
 * @param {{certificates: boolean, copies: boolean}} columns
 */
function memberRow(member, partitions, {certificates, copies}) {
    const report = member.report;
    const numbers = [
        ...(copies ? [] : [share(member, partitions)]),
        String(member.weight),
        report ? bytes(report.disk_bytes) : NONE,
        report && report.disk_left !== null ? bytes(report.disk_left) : NONE,
        report ? String(copies ? report.commits_behind ?? "incomplete" : report.hints) : NONE,
    ];
    return html("tr", "", memberCell(member), stateCell(member),
        html("td", "", member.zone || NONE),
        ...numbers.map((text) => html("td", "number", text)),
        html("td", "", member.encrypted === null ? NONE : member.encrypted ? "yes" : "no"),
        html("td", "", report ? report.version : NONE),
        ...(certificates ? [certificateCell(member)] : []));
}

/**
 * An arc is as long as the member's share. Its partitions are in fact spread over the whole ring.
 * @param {Member[]} members
 * @param {number} partitions of all members
 */
function drawRing(members, partitions) {
    const radius = 82;
    const owners = members.filter((member) => member.partitions > 0);
    const answering = members.filter((member) => member.report).length;
    let begin = 0;
    const arcs = owners.map((member) => {
        const length = 360 * member.partitions / partitions;
        const gap = owners.length > 1 ? Math.min(1.5, length / 4) : 0;
        const arc = svg("circle", {
            "class": `${colours.get(member.node)} ${member.report ? "up" : "down"}`,
            "r": radius,
            "pathLength": 360,
            "stroke-dasharray": `${length - gap} 360`,
            "transform": `rotate(${begin + gap / 2 - 90})`,
        }, svg("title", {}, `${member.address}: ${member.state}`));
        begin += length;
        return arc;
    });
    typed("ring", SVGElement).replaceChildren(
        ...(arcs.length > 0 ? arcs : [svg("circle", {r: radius})]),
        svg("text", {class: "large", y: 2},
            members.length > 0 ? `${answering} of ${members.length}` : NONE),
        svg("text", {y: 22}, "members answer"));
}

/**
 * A member keeps its colour while others come and go.
 * @param {Member[]} members
 */
function assignColours(members) {
    const ids = new Set(members.map(({node}) => node));

    [...colours.keys()].filter((id) => !ids.has(id)).forEach((id) => colours.delete(id));
    [...ids].forEach((id, i) => {
        const used = new Set(colours.values());
        const free = COLOURS.find((colour) => !used.has(colour));
        colours.set(id, colours.get(id) || free || `c${i % COLOURS.length}`);
    });
}

/** @param {State} state */
function drawMembers({members, has_copies: copies}) {
    // Each member of a serializable cluster has all data, whatever partitions it owns.
    const owners = copies ? members.map((member) => ({...member, partitions: 1})) : members;
    const partitions = owners.reduce((sum, member) => sum + member.partitions, 0);
    const certificates = members.some((member) => member.certificate_ends);
    const empty = html("td", "quiet", "No member is known yet.");

    assignColours(members);
    byId("certificates").hidden = !certificates;
    byId("share").hidden = copies;
    setText("backlog", copies ? "Commits behind" : "Hints");
    setRows("members", members.length === 0 ? [html("tr", "", empty)] :
        members.map((member) => memberRow(member, partitions, {certificates, copies})));
    drawRing(owners, partitions);
}

/** @param {Ring} ring */
function describePlan(ring) {
    const moved = `${ring.partitions_moved} of ${ring.partitions} partitions, ` +
        `${bytes(ring.bytes_moved)} of about ${bytes(ring.bytes)}: ${ring.percent}%`;
    return {
        settled: `No plan is in progress. The ring has ${ring.ring_partitions} partitions, ` +
            `in epoch ${ring.epoch}.`,
        waiting: "A new node waits for its plan.",
        moving: `Plan ${ring.plan} has moved ${moved}.`,
        turned: `Plan ${ring.plan} has moved ${moved}. The new owners are in use.`,
    }[ring.stage];
}

/** @param {?Ring} ring */
function drawPlan(ring) {
    const bar = typed("progress", HTMLProgressElement);

    setText("plan", ring ? describePlan(ring) : "");
    setText("waits", ring && ring.stage !== "settled" && ring.why ? `Waits: ${ring.why}` : "");
    bar.hidden = !ring || ring.stage === "settled" || ring.stage === "waiting";
    bar.value = ring ? ring.percent / 100 : 0;
}

/* --- Where a key lies ---------------------------------------------------------------------- */

/** @param {string[]} names */
function drawKeyspaces(names) {
    const select = typed("keyspace", HTMLSelectElement);
    const chosen = select.value;
    // A dropped keyspace stays while it is chosen. Otherwise the next lookup would use another one.
    const values = [...new Set(["", ...names, chosen])];

    if (values.join("\n") !== [...select.options].map((option) => option.value).join("\n") ||
        select.length === 0) {
        select.replaceChildren(...values.map((name) => new Option(name || "(default)", name)));
        select.value = chosen;
    }
}

/** @param {Replica} replica */
function replicaRow(replica) {
    const {has, version, written_ms: written, bytes: size, error} = replica;
    const silent = error && error.startsWith("KV_EUNAVAILABLE");
    return html("tr", "", memberCell(replica), html("td", "", replica.role),
        html("td", error ? "bad" : "", silent ? "no answer" : error || has),
        html("td", "", version ? html("code", "", version) : NONE),
        html("td", "", written ? new Date(written).toLocaleString() : NONE),
        html("td", "number", size === undefined ? NONE : bytes(size)));
}

/** @param {Replica[]} replicas */
function judge(replicas) {
    const answers = replicas.filter(({role, error}) => role === "primary" && !error);
    const primaries = replicas.filter(({role}) => role === "primary").length;

    if (answers.length < primaries) {
        return `${answers.length} of ${primaries} primaries have answered.`;
    }
    if (new Set(answers.map(({version}) => version)).size > 1) {
        return "The primaries differ.";
    }
    return answers.some(({version}) => version) ? "The primaries agree." : "No primary has it.";
}

/** @param {Placement} placement */
function drawPlacement(placement) {
    byId("placement").hidden = "error" in placement;
    byId("placement").classList.remove("stale");
    setText("looked", `As of ${clock(Date.now())}`);
    if ("error" in placement) {
        byId("found").replaceChildren(
            html("span", "bad", `Cannot find the key: ${placement.error}`));
    } else {
        byId("found").replaceChildren(html("code", "", placement.key), " · ",
            judge(placement.replicas));
        setRows("replicas", placement.replicas.map(replicaRow));
    }
}

let lookups = 0; // an answer counts only if no other lookup has begun since
let lastQuery = "";
let lastAnswering = "";

/** @param {string} query */
async function lookUp(query) {
    const mine = ++lookups;
    /** @type {Placement} */
    let placement;

    setText("found", "Asking the replicas…");
    byId("placement").classList.add("stale");
    if (query !== lastQuery) {
        byId("placement").hidden = true;
        setText("looked", "");
    }
    lastQuery = query;
    try {
        const response = await fetch(`explain?${query}`, {headers: authorization()});
        placement = await response.json().catch(() => ({error: response.statusText}));
    } catch (error) {
        placement = {error: NO_SERVER};
    }
    if (mine === lookups) {
        drawPlacement(placement);
    }
}

/** @param {Member[]} members */
function repeatLookupAfterChange(members) {
    const answering = members.filter(({report}) => report).map(({node}) => node).join();

    if (lastQuery && answering !== lastAnswering) {
        lookUp(lastQuery);
    }
    lastAnswering = answering;
}

/* --- The loop ------------------------------------------------------------------------------ */

/** @param {State} state */
function draw(state) {
    state.members.sort((a, b) => a.address.localeCompare(b.address, "en", {numeric: true}));
    drawVerdict(state.verdict);
    drawFindings(state);
    setText("updated", `As of ${clock(state.time_ms)}`);
    drawRedundancy(state.redundancy);
    drawMembers(state);
    drawPlan(state.ring);
    drawKeyspaces(state.keyspaces);
    drawPlots(state.history, state.has_copies);
    byId("where").hidden = state.has_copies;
    repeatLookupAfterChange(state.members);
}

/** @returns {Promise<State | {error: string} | null>} null: the server does not answer */
async function fetchState() {
    const patience = new AbortController();
    const timer = setTimeout(() => patience.abort(), PATIENCE_MS);

    try {
        const response = await fetch("state", {headers: authorization(), signal: patience.signal});
        return await response.json();
    } catch (error) {
        return null;
    } finally {
        clearTimeout(timer);
    }
}

async function refresh() {
    const answer = await fetchState();
    const state = answer && !("error" in answer) ? answer : null;
    const pause = state ? Math.max(state.interval_ms / 2, POLL_MIN_MS) : POLL_MAX_MS;

    setTimeout(refresh, Math.min(pause, POLL_MAX_MS));
    document.body.classList.toggle("stale", !state);
    if (state) {
        draw(state);
        return;
    }
    if (answer && "error" in answer) {
        drawHealth("No access", "warn", {why: answer.error, commands: []});
    } else {
        drawHealth("No connection", "warn",
            {why: `${NO_SERVER}. The page keeps trying.`, commands: []});
    }
    drawFindings({requests: "", findings: []});
}

byId("lookup").addEventListener("submit", (event) => {
    event.preventDefault();
    lookUp(String(new URLSearchParams({
        key: typed("key", HTMLInputElement).value,
        keyspace: typed("keyspace", HTMLSelectElement).value,
        escaped: typed("escaped", HTMLInputElement).checked ? "1" : "",
    })));
});
drawKeyspaces([]);
refresh();
