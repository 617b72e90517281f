/*
 * Elements and numbers for the page of kvctl dashboard.
 *
 * 1. A string becomes a text node or the value of an attribute, never markup.
 */

export const NONE = "–";

/**
 * @template {Element} T
 * @param {string} id
 * @param {new () => T} type
 */
export function typed(id, type) {
    const element = document.getElementById(id);
    if (!(element instanceof type)) {
        throw new Error(`the page has no ${type.name} #${id}`);
    }
    return element;
}

/** @param {string} id */
export function byId(id) {
    return typed(id, HTMLElement);
}

/**
 * @param {string} tag
 * @param {string} className
 * @param {(Node | string)[]} children
 */
export function html(tag, className, ...children) {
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
export function svg(tag, attributes, ...children) {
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
export function setText(id, text) {
    if (byId(id).textContent !== text) {
        byId(id).textContent = text;
    }
}

/**
 * Leaves equal content alone, so that the user can select and copy it.
 * @param {string} id
 * @param {(Node | string)[]} children
 */
export function setChildren(id, children) {
    const wanted = /** @type {HTMLElement} */ (byId(id).cloneNode());

    wanted.append(...children);
    if (!wanted.isEqualNode(byId(id))) {
        byId(id).replaceChildren(...wanted.childNodes);
    }
}

/**
 * Returns the parts of a text, with each of the commands in it as code.
 * @param {string} text
 * @param {string[]} commands
 * @returns {(Node | string)[]}
 */
export function withCommands(text, commands) {
    const [longest, ...others] = [...commands].sort((a, b) => b.length - a.length);

    return !longest ? [text] : text.split(longest).flatMap((part, i) =>
        [...(i > 0 ? [html("code", "", longest)] : []), ...withCommands(part, others)]);
}

/**
 * Leaves equal rows alone, so that the user can select and copy their text.
 * @param {string} id
 * @param {HTMLElement[]} rows
 */
export function setRows(id, rows) {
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
export const bytes = (value) => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]);
/** @param {number} value */
export const byteRate = (value) => `${scaled(value, 1000, [" B", " kB", " MB", " GB"])}/s`;
/** @param {number} value */
export const count = (value) => scaled(value, 1000, ["", "k", "M"]);
/** @param {number} value */
export const rate = (value) => `${count(value)}/s`;
/** @param {number} seconds */
export const duration = (seconds) => scaled(seconds * 1e6, 1000, [" µs", " ms", " s"]);
/** @param {number} ms since 1970 */
export const clock = (ms) => new Date(ms).toLocaleTimeString();
