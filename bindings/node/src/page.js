// Reads the pages of an iterator, whose layout native/requests.c describes.
"use strict";

const ENTRY_HEAD = 8;
const HAS_SIBLINGS = 0xffffffff;
const EMPTY_PAGE = Buffer.from([0]);
const LAST_PAGE = Buffer.from([1]);

class PageReader {
    /** @type {Buffer} */ bytes = EMPTY_PAGE;
    // The entry that advance() has reached. Its value begins at the end of its key.
    keyStart = 0;
    keyEnd = 0;
    valueEnd = 0;
    hasSiblings = false;
    #at = 0;

    get hasEntry() {
        return this.#at < this.bytes.length - 1;
    }

    get isLast() {
        return this.bytes.at(-1) === 1;
    }

    /** Continues with the result of a request, which is undefined at the end. @param {any} page */
    load(page) {
        this.bytes = page ?? LAST_PAGE;
        this.#at = 0;
    }

    /** Forgets the position. @param {boolean} isLast whether no page follows */
    reset(isLast) {
        this.load(isLast ? LAST_PAGE : EMPTY_PAGE);
    }

    /** Requires hasEntry. */
    advance() {
        const valueLength = this.bytes.readUInt32LE(this.#at + 4);
        this.hasSiblings = valueLength === HAS_SIBLINGS;
        this.keyStart = this.#at + ENTRY_HEAD;
        this.keyEnd = this.keyStart + this.bytes.readUInt32LE(this.#at);
        this.#at = this.valueEnd = this.keyEnd + (this.hasSiblings ? 0 : valueLength);
    }

    /** Undoes advance(). */
    retreat() {
        this.#at = this.keyStart - ENTRY_HEAD;
    }

    /** The stored key of the entry, as a view of the page. */
    get key() {
        return this.bytes.subarray(this.keyStart, this.keyEnd);
    }
}

module.exports = { PageReader };
