/*
 * The plots on the page of kvctl dashboard. dashboard_history.c makes their series.
 */
import {NONE, byId, byteRate, clock, count, duration, html, rate, svg} from "./dashboard_parts.js";

/**
 * @typedef {{time_ms: number[]} & Record<string, (?number)[]>} Series
 *
 * @typedef {object} Plot
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {string} [empty] what to say if no series has a value
 * @property {Record<string, string>} series the labels, by the names in the history
 * @property {string[]} [optional] series that are left out while they are 0
 * @property {boolean} [copies] it is only for serializable clusters, or only for the others
 */

/** @type {Plot[]} */
const PLOTS = [
    {title: "Requests", format: rate, series: {writes: "writes", gets: "gets", failures: "failed"}},
    {
        title: "Latency of writes",
        format: duration,
        empty: "Nothing was written",
        series: {put_p50: "p50", put_p99: "p99", sync_p50: "sync p50", sync_p99: "sync p99"},
    },
    {
        title: "Latency of gets",
        format: duration,
        empty: "Nothing was read",
        series: {get_p50: "p50", get_p99: "p99"},
    },
    {
        title: "Work of the replicas",
        format: rate,
        series: {stored: "stored for others", reads: "reads", proposals: "strong proposals"},
        optional: ["proposals"],
        copies: false,
    },
    {
        title: "Hints",
        format: count,
        series: {hints: "writes that wait for a member"},
        copies: false,
    },
    {
        title: "Lag",
        format: count,
        series: {behind: "commits that the slowest copy lacks"},
        copies: true,
    },
    {title: "Messages received", format: rate, series: {messages: "all members"}},
    {title: "Data", format: byteRate, series: {sent_bytes: "sent", log_bytes: "logged"}},
    {title: "Time to answer the dashboard", format: duration, series: {answer: "slowest member"}},
];

const AREA = {width: 360, height: 128, left: 58, right: 356, top: 8, bottom: 108};
const DOT = "m-1 0a1 1 0 0 0 2 0a1 1 0 0 0 -2 0";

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
        if (typeof values[i - 1] === "number") {
            return `L${point}`;
        }
        return typeof values[i + 1] === "number" ? `M${point}` : `M${point}${DOT}`;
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
        const unused = plot.optional?.includes(name) && !values.some(Boolean);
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

/**
 * @param {Series} all
 * @param {boolean} copies whether the cluster is serializable
 */
export function drawPlots(all, copies) {
    byId("plots").replaceChildren(...PLOTS
        .filter((plot) => (plot.copies ?? copies) === copies)
        .map((plot) => plotSection(plot, all)));
}
