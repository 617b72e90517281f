// The types that the sources share, and the interface of the native module.

export type Data = string | Buffer;

/** A store, batch, iterator, snapshot, transaction or watch of the native module. */
export type Handle = { readonly external: unique symbol };

/** Stored keys with from <= key < to that begin with prefix. */
export interface Range {
    from: Buffer | undefined;
    to: Buffer | undefined;
    prefix: Buffer;
}

export interface WriteSettings {
    sync: boolean | undefined;
    flags: number;
    condition: number;
    ttl: number;
    context: Buffer | undefined;
}

export interface WatchSettings {
    key: Buffer;
    isPrefix: boolean;
    changesOnly?: unknown;
    memory?: unknown;
}

/** The outcome in Form.VERSION. expires is 0 if the value does not expire. */
export interface Version {
    values: Buffer[];
    context: Buffer;
    expires: number;
}

/** The outcome in Form.EVENT. */
export interface Event extends Version {
    key: Buffer;
    kind: number;
}

/** A database or one of its sublevels. */
export type Level = import("abstract-level").AbstractLevel<any, any, any> & {
    readonly parent?: Level | null;
};

/** The options of a call, as abstract-level passes them on. */
export interface CallOptions {
    keyEncoding?: unknown;
    valueEncoding?: unknown;
    snapshot?: unknown;
    sync?: unknown;
    overwrite?: unknown;
    ttl?: unknown;
    context?: unknown;
    /** Only the binding sets these two, to pass them through abstract-level. */
    kvTransaction?: import("./scope").Scope | undefined;
    kvCondition?: { condition: unknown; context?: Buffer };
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
    /** host has the options, onTick(), and onReady(), which is called when step() has work. */
    open(host: object): Promise<Handle>;
    close(store: Handle): Promise<void>;
    /**
     * Returns false under backpressure. argument is a value, a delta, or the most entries of a
     * page. view is a snapshot or a transaction.
     */
    submit(store: Handle, id: number, call: number, form: number,
        subject: Data | Handle | undefined, argument: Data | number | bigint | undefined,
        settings?: WriteSettings, view?: Handle): boolean;
    /** Returns the id and the result of each completed request, or ~id and the error. */
    step(store: Handle): unknown[];
    /** Blocks until step() has work, but at most for a millisecond. */
    wait(store: Handle): void;
    /** Calls onTick() once, after a millisecond. The event loop stays alive for that. */
    tick(store: Handle): void;
    getSync(store: Handle, form: number, key: Data, snapshot: Handle | undefined): Data | undefined;
    /** Like getSync(), but returns null instead of waiting or failing. */
    getNow(store: Handle, form: number, key: unknown, snapshot: Handle | undefined):
        Data | boolean | undefined | null;
    snapshot(store: Handle): Handle;
    iterator(store: Handle, range: Range, view: Handle | undefined): Handle;
    seek(iterator: Handle, key: Buffer): void;
    batch(store: Handle): Handle;
    batchAdd(batch: Handle, key: Data, isPut: boolean, value: Data | undefined, ttl: number): void;
    batchClear(batch: Handle, range: Range): void;
    transaction(store: Handle): Handle;
    /** In a cluster it returns a promise, which must be settled before watch() or close(). */
    watch(store: Handle, settings: WatchSettings): Handle | Promise<Handle>;
    free(object: Handle): void;
}
