// The types that the sources share, and the interface of the native module.

export type Data = string | Buffer;

/** A store, batch, iterator or snapshot of the native module. */
export type Handle = { readonly external: unique symbol };

/** Stored keys with from <= key < to that begin with prefix. */
export interface Range {
    from: Buffer | undefined;
    to: Buffer | undefined;
    prefix: Buffer;
}

export interface WriteSettings {
    sync: boolean | undefined;
    overwrite: boolean;
    ttl: number;
    context: Buffer | undefined;
}

/** The options of a call, as abstract-level passes them on. */
export interface CallOptions {
    keyEncoding?: unknown;
    valueEncoding?: unknown;
    snapshot?: unknown;
    sync?: unknown;
    overwrite?: unknown;
    ttl?: unknown;
    context?: unknown;
}

export interface RangeOptions extends CallOptions {
    gt?: Data;
    gte?: Data;
    lt?: Data;
    lte?: Data;
    reverse: boolean;
    limit: number;
    keys?: boolean;
    values?: boolean;
}

export interface Operation extends CallOptions {
    type: "put" | "del";
    key: Data;
    value?: Data;
}

export interface Addon {
    /** host has the options, and onReady(), which is called when step() has work. */
    open(host: object): Promise<Handle>;
    close(store: Handle): Promise<void>;
    /** Returns false under backpressure. argument is a value, or the most entries of a page. */
    submit(store: Handle, id: number, call: number, form: number, subject: Data | Handle,
        argument: Data | number | undefined, op: WriteSettings | Handle | undefined): boolean;
    /** Returns the id and the result of each completed request, or ~id and the error. */
    step(store: Handle): unknown[];
    /** Blocks until step() has work, but at most for a millisecond. */
    wait(store: Handle): void;
    getSync(store: Handle, form: number, key: Data, snapshot: Handle | undefined): Data | undefined;
    /** Like getSync(), but returns null instead of waiting or failing. */
    getNow(store: Handle, form: number, key: Data | Handle, snapshot: Handle | undefined):
        Data | boolean | undefined | null;
    snapshot(store: Handle): Handle;
    iterator(store: Handle, range: Range, snapshot: Handle | undefined): Handle;
    seek(iterator: Handle, key: Buffer): void;
    batch(store: Handle): Handle;
    batchAdd(batch: Handle, key: Data, isPut: boolean, value: Data | undefined, ttl: number): void;
    batchClear(batch: Handle, range: Range): void;
    free(object: Handle): void;
}
