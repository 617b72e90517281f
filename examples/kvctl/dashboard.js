/*
 * The page of kvctl dashboard. It asks its server for the state again and again, and draws it.
 *
 * 1. Texts reach the page only as text nodes, never as markup.
 * 2. A new state replaces no element that can have the focus.
 *
 * dashboard_state.c makes the State and the Placement.
 */

/**
 * @typedef {object} Report
 * @property {number} disk_bytes
 * @property {?number} disk_left null: no limit
 * @property {number} hints
 * @property {boolean} refuses_writes
 * @property {boolean} damaged
 * @property {string} version
 *
 * @typedef {object} Member
 * @property {string} node
 * @property {string} address
 * @property {string} state
 * @property {string} zone
 * @property {number} weight
 * @property {number} partitions
 * @property {boolean} voter
 * @property {?Report} report null: it has not answered
 *
 * @typedef {object} Ring
 * @property {"settled" | "waiting" | "moving" | "turned"} stage
 * @property {number} epoch
 * @property {number} ring_partitions
 * @property {?string} plan
 * @property {number} partitions
 * @property {number} partitions_moved
 * @property {number} bytes
 * @property {number} bytes_moved
 * @property {string} why
 *
 * @typedef {{time_ms: number[]} & Record<string, (?number)[]>} Series
 *
 * @typedef {object} State
 * @property {number} time_ms
 * @property {number} interval_ms
 * @property {boolean} reachable
 * @property {boolean} healthy
 * @property {string} why
 * @property {?Ring} ring
 * @property {Member[]} members
 * @property {string[]} keyspaces
 * @property {Series} history
 *
 * @typedef {object} Replica
 * @property {string} node
 * @property {string} address
 * @property {"primary" | "fallback"} role
 * @property {"value" | "siblings" | "deleted" | "nothing" | "unknown"} has
 * @property {string} [version]
 * @property {number} [written_ms]
 * @property {number} [bytes]
 * @property {string} [error]
 *
 * @typedef {{key: string, replicas: Replica[]} | {error: string}} Placement
 *
 * @typedef {object} Plot
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {string} [empty] what to say if no series has a value
 * @property {Record<string, string>} series the labels, by the names in the history
 * @property {string[]} [own] series that are left out while they are 0, as with kvctl serve
 */

const COLOURS = ["c0", "c1", "c2", "c3", "c4", "c5", "c6", "c7"]; // classes
const POLL_MIN_MS = 250;
const POLL_MAX_MS = 2000;
const PATIENCE_MS = 10000; // for the state, which the server has ready
const NO_SERVER = "kvctl dashboard does not answer";
const NONE = "–";

/** @type {Map<string, string>} The colour class of each member, by its id. */
const colours = new Map();

/* --- Elements and numbers ------------------------------------------------------------------ */

/**
 * @template {Element} T
 * @param {string} id
 * @param {new () => T} type
 */
function typed(id, type) {
    const element = document.getElementById(id);
    if (!(element instanceof type)) {
        throw new Error(`the page has no ${type.name} #${id}`);
    }
    return element;
}

/** @param {string} id */
function byId(id) {
    return typed(id, HTMLElement);
}

/**
 * @param {string} tag
 * @param {string} className
 * @param {(Node | string)[]} children
 */
function html(tag, className, ...children) {
    const element = document.createElement(tag);
    element.className = className;
    element.append(...children);
    return element;
}

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {(Node | string)[]} children
 */
function svg(tag, attributes, ...children) {
    const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const [name, value] of Object.entries(attributes)) {
        element.setAttribute(name, String(value));
    }
    element.append(...children);
    return element;
}

/**
 * Leaves an equal text alone, so that a screen reader does not repeat it.
 * @param {string} id
 * @param {string} text
 */
function setText(id, text) {
    if (byId(id).textContent !== text) {
        byId(id).textContent = text;
    }
}

/**
 * Leaves equal rows alone, so that the user can select and copy their text.
 * @param {string} id
 * @param {HTMLElement[]} rows
 */
function setRows(id, rows) {
    const body = byId(id);
    rows.forEach((row, i) => {
        const old = body.children[i];
        if (!old) {
            body.append(row);
        } else if (old.children.length !== row.children.length) {
            old.replaceWith(row);
        } else {
            [...row.children].forEach((cell, column) => {
                const oldCell = old.children[column];
                if (oldCell && !oldCell.isEqualNode(cell)) {
                    oldCell.replaceWith(cell);
                }
            });
        }
    });
    [...body.children].slice(rows.length).forEach((row) => row.remove());
}

/**
 * Returns three digits of a value, in the largest unit that fits.
 * @param {number} value in the first unit
 * @param {number} step from one unit to the next
 * @param {string[]} units
 */
function scaled(value, step, units) {
    let unit = 0;
    for (; value >= step && unit < units.length - 1; unit++) {
        value /= step;
    }
    return `${value >= 100 ? Math.round(value) : Number(value.toPrecision(3))}${units[unit]}`;
}

/** @param {number} value */
const bytes = (value) => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]);
/** @param {number} value */
const byteRate = (value) => `${scaled(value, 1000, [" B", " kB", " MB", " GB"])}/s`;
/** @param {number} value */
const count = (value) => scaled(value, 1000, ["", "k", "M"]);
/** @param {number} value */
const rate = (value) => `${count(value)}/s`;
/** @param {number} seconds */
const duration = (seconds) => scaled(seconds * 1e6, 1000, [" µs", " ms", " s"]);
/** @param {number} ms since 1970 */
const clock = (ms) => new Date(ms).toLocaleTimeString();

/* --- Health, members and ring -------------------------------------------------------------- */

/**
 * @param {string} verdict
 * @param {string} tone
 * @param {string} why
 */
function drawHealth(verdict, tone, why) {
    setText("verdict", verdict);
    setText("why", why);
    byId("verdict").className = tone;
    document.title = `${verdict} · libkv`;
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
 */
function memberRow(member, partitions) {
    const report = member.report;
    const numbers = [
        share(member, partitions),
        String(member.weight),
        report ? bytes(report.disk_bytes) : NONE,
        report && report.disk_left !== null ? bytes(report.disk_left) : NONE,
        report ? String(report.hints) : NONE,
    ];
    return html("tr", "", memberCell(member), stateCell(member),
        html("td", "", member.zone || NONE),
        ...numbers.map((text) => html("td", "number", text)),
        html("td", "", report ? report.version : NONE));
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
        }, svg("title", {}, `${member.address}: ${share(member, partitions)}, ${member.state}`));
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

/** @param {Member[]} members */
function drawMembers(members) {
    const partitions = members.reduce((sum, member) => sum + member.partitions, 0);
    const empty = html("td", "quiet", "No member is known yet.");

    members.sort((a, b) => a.address.localeCompare(b.address, "en", {numeric: true}));
    assignColours(members);
    setRows("members", members.length > 0 ?
        members.map((member) => memberRow(member, partitions)) : [html("tr", "", empty)]);
    drawRing(members, partitions);
}

/** @param {Ring} ring */
function describePlan(ring) {
    const moved = `${ring.partitions_moved} of ${ring.partitions} partitions, ` +
        `${bytes(ring.bytes_moved)} of about ${bytes(ring.bytes)}`;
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
    bar.value = ring && ring.partitions > 0 ? ring.partitions_moved / ring.partitions : 0;
}

/* --- Plots --------------------------------------------------------------------------------- */

/** @type {Plot[]} */
const PLOTS = [
    {
        title: "Requests",
        format: rate,
        series: {forwarded: "writes for clients and peers", gets: "own gets", writes: "own writes",
            failures: "failed"},
        own: ["gets", "writes", "failures"],
    },
    {title: "Messages received", format: rate, series: {messages: "all members"}},
    {title: "Data", format: byteRate, series: {sent_bytes: "sent", log_bytes: "logged"}},
    {
        title: "Latency of disk syncs",
        format: duration,
        empty: "No member has synced its log",
        series: {sync_p50: "p50", sync_p99: "p99"},
    },
    {title: "Time to answer the dashboard", format: duration, series: {answer: "slowest member"}},
    {title: "Hints", format: count, series: {hints: "writes that wait for a member"}},
    {
        title: "Latency of own requests",
        format: duration,
        series: {get_p50: "get p50", get_p99: "get p99", put_p50: "put p50", put_p99: "put p99"},
        own: ["get_p50", "get_p99", "put_p50", "put_p99"],
    },
];

const AREA = {width: 360, height: 128, left: 58, right: 356, top: 8, bottom: 108};

/**
 * Returns the end of an axis: a round number that is at least the value, and has a round half.
 * @param {number} value
 */
function roundUp(value) {
    const power = 10 ** Math.floor(Math.log10(value));
    return power * ([1, 2, 3, 4, 6, 8].find((factor) => factor * power >= value) || 10);
}

/**
 * Returns the path of a series. An unknown value is a gap, and a lone value is a dot.
 * @param {(?number)[]} values
 * @param {number[]} times
 * @param {number} top the value at the top of the plot
 */
function pathOf(values, times, top) {
    const first = times[0] || 0;
    const span = (times[times.length - 1] || 0) - first || 1;
    return values.map((value, i) => {
        if (value === null) {
            return "";
        }
        const x = AREA.left + (AREA.right - AREA.left) * ((times[i] || 0) - first) / span;
        const y = AREA.bottom - (AREA.bottom - AREA.top) * value / top;
        const point = `${x.toFixed(1)} ${y.toFixed(1)}`;
        return typeof values[i - 1] === "number" ? `L${point}` : `M${point}h.1`;
    }).join("");
}

/**
 * @param {Plot} plot
 * @param {number[]} times
 * @param {number} top
 */
function axes(plot, times, top) {
    const levels = [0, 0.5, 1].flatMap((part) => {
        const y = AREA.bottom - (AREA.bottom - AREA.top) * part;
        return [
            svg("line", {x1: AREA.left, x2: AREA.right, y1: y, y2: y}),
            svg("text", {"x": AREA.left - 6, "y": y + 4, "text-anchor": "end"},
                part ? plot.format(top * part) : "0"),
        ];
    });
    const [first = 0, last = 0] = [times[0], times[times.length - 1]];
    const y = AREA.height - 4;
    return [
        ...levels,
        svg("text", {x: AREA.left, y}, clock(first)),
        svg("text", {"x": AREA.right, y, "text-anchor": "end"}, clock(last)),
    ];
}

/**
 * @param {Plot} plot
 * @param {Series} all
 */
function linesOf(plot, all) {
    return Object.entries(plot.series).flatMap(([name, label], i) => {
        const values = all[name] || [];
        const unused = plot.own && plot.own.includes(name) && !values.some(Boolean);
        return unused ? [] : [{label, colour: name === "failures" ? "failing" : `c${i}`, values}];
    });
}

/**
 * @param {Plot} plot
 * @param {Series} all
 */
function plotSection(plot, all) {
    const lines = linesOf(plot, all);
    const known = lines.flatMap(({values}) => values.flatMap((v) => (v === null ? [] : [v])));
    const peak = Math.max(0, ...known);
    const top = roundUp(peak || 2);
    const picture = svg("svg", {"viewBox": `0 0 ${AREA.width} ${AREA.height}`, "role": "img"});
    const legend = lines.map(({label, colour, values}) => {
        const last = values[values.length - 1];
        return html("li", `swatch ${colour}`, `${label} `,
            html("b", "", typeof last === "number" ? plot.format(last) : NONE));
    });

    if (known.length > 0) {
        const paths = lines.map(({colour, values}) =>
            svg("path", {class: colour, d: pathOf(values, all.time_ms, top)}));
        picture.setAttribute("aria-label", `${plot.title}: at most ${plot.format(peak)}`);
        picture.append(...axes(plot, all.time_ms, top), ...paths.reverse());
    } else {
        const measured = (all.answer || []).some((value) => value !== null);
        const text = measured && plot.empty || "Nothing is measured yet";
        picture.setAttribute("aria-label", text);
        picture.append(svg("text", {"x": "50%", "y": "50%", "text-anchor": "middle"}, text));
    }
    return html("section", "", html("h2", "", plot.title), picture, html("ul", "", ...legend));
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
    return html("tr", "", memberCell(replica), html("td", "", replica.role),
        html("td", error ? "bad" : "", error || has),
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

async function lookUp() {
    const mine = ++lookups;
    const query = new URLSearchParams({
        key: typed("key", HTMLInputElement).value,
        keyspace: typed("keyspace", HTMLSelectElement).value,
        escaped: typed("escaped", HTMLInputElement).checked ? "1" : "",
    });
    /** @type {Placement} */
    let placement;

    setText("found", "Asking the replicas…");
    byId("placement").hidden = true;
    try {
        const response = await fetch(`explain?${query}`);
        placement = await response.json().catch(() => ({error: response.statusText}));
    } catch (error) {
        placement = {error: NO_SERVER};
    }
    if (mine === lookups) {
        drawPlacement(placement);
    }
}

/* --- The loop ------------------------------------------------------------------------------ */

/** @param {State} state */
function draw(state) {
    if (!state.reachable) {
        drawHealth("Cluster unreachable", "bad", state.why);
    } else if (!state.healthy) {
        drawHealth("Not healthy", "bad", state.why);
    } else {
        drawHealth("Healthy", state.why ? "warn" : "good", state.why);
    }
    setText("updated", `As of ${clock(state.time_ms)}`);
    drawMembers(state.members);
    drawPlan(state.ring);
    drawKeyspaces(state.keyspaces);
    byId("plots").replaceChildren(...PLOTS
        .filter((plot) => linesOf(plot, state.history).length > 0)
        .map((plot) => plotSection(plot, state.history)));
}

/** @returns {Promise<?State>} */
async function fetchState() {
    const patience = new AbortController();
    const timer = setTimeout(() => patience.abort(), PATIENCE_MS);

    try {
        const response = await fetch("state", {signal: patience.signal});
        return await response.json();
    } catch (error) {
        return null;
    } finally {
        clearTimeout(timer);
    }
}

async function refresh() {
    const state = await fetchState();
    const pause = state ? Math.max(state.interval_ms / 2, POLL_MIN_MS) : POLL_MAX_MS;

    setTimeout(refresh, Math.min(pause, POLL_MAX_MS));
    document.body.classList.toggle("stale", !state);
    if (state) {
        draw(state);
    } else {
        drawHealth("No connection", "warn", `${NO_SERVER}. The page keeps trying.`);
    }
}

byId("lookup").addEventListener("submit", (event) => {
    event.preventDefault();
    lookUp();
});
drawKeyspaces([]);
refresh();
