/*
 * Turns the text of the search field into a query of Lunr, the theme's search engine.
 *
 * 1. No character of the text is an operator. For Lunr, "--ttl" would exclude a word, and the colon
 *    of an address would name a field.
 * 2. A name in the text also asks for its tag, which only its definition has (definitions.py).
 * 3. A weight begins with 0, because the theme highlights it in the results like any word.
 */

const COMMAND = /\bkvctl\s+[a-z][a-z-]*/g;
const NAME = /-*\w[\w.-]*(\([137]\))?/g;

/**
 * Equals tag_of() of definitions.py.
 * @param {string} name
 */
function tagOf(name) {
    return `_${name.toLowerCase().replace(/\W/g, (sign) => `_${sign.charCodeAt(0)}`)}`;
}

/**
 * Returns the clauses for a name. Its parts count less, as in op.ttl_ms or kv_recovery.md. So does
 * the field that an option sets, such as transfer_rate for --transfer-rate.
 * @param {string} written
 */
function clausesOf(written) {
    const name = written.replace(/\(\d\)$|[.-]+$/, "");
    const parts = name.split(".").filter((part) => part !== name && /[_-]/.test(part));
    const fields = name.startsWith("--") ? [name.slice(2).replace(/-/g, "_")] : [];
    const isWord = /^[a-z\d]+[.-]*$/i.test(written);

    return isWord ? [] : [`${tagOf(name)}^0100`, ...[...parts, ...fields].map(tagOf)];
}

/**
 * A command outranks its options, which other commands share. The words come last, because the
 * theme takes the last one for a prefix.
 * @param {string} text
 */
function transform(text) {
    const commands = (text.match(COMMAND) || [])
        .map((name) => `${tagOf(name.replace(/\s+/, " "))}^010000`);
    const names = (text.replace(/->/g, ".").match(NAME) || []).flatMap(clausesOf);
    const words = text.replace(/\([137]\)/g, " ").match(/[\p{L}\p{N}_]+/gu) || [];

    return [...commands, ...names, ...words].join(" ");
}

Object.assign(window, {__search: {transform}});

// The theme searches only when a key is released, which a paste with the mouse does not do.
document.querySelector(".md-search__input")?.addEventListener(
    "input", (event) => event.target?.dispatchEvent(new Event("keyup")));
