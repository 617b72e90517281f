/// <reference types="node" />

import {
    AbstractBatchOperation, AbstractBatchOptions, AbstractChainedBatch,
    AbstractChainedBatchPutOptions, AbstractChainedBatchWriteOptions, AbstractClearOptions,
    AbstractDatabaseHooks, AbstractDatabaseOptions, AbstractDelOptions, AbstractIterator,
    AbstractIteratorOptions, AbstractKeyIterator, AbstractKeyIteratorOptions, AbstractLevel,
    AbstractOpenOptions, AbstractPutOptions, AbstractSublevel, AbstractSublevelOptions,
    AbstractValueIterator, AbstractValueIteratorOptions,
} from "abstract-level";

type Format = string | Buffer | Uint8Array;

/** An abstract-level database on a standalone store, a node of a cluster, or a client of one. */
export class KvLevel<KDefault = string, VDefault = string> extends Level<KDefault, VDefault> {
    /** @param location The directory of the store; null for a client. */
    constructor(location: string | null, options?: DatabaseOptions<KDefault, VDefault>);

    get location(): string | null;

    open(options?: OpenOptions): Promise<void>;
}

export type KvSublevel<TParent, K = string, V = string> =
    Level<K, V> & AbstractSublevel<TParent, Format, K, V>;

/**
 * The calls of a database and of its sublevels. In a sharded cluster, conditions, counters and
 * touch() need a strong keyspace, and there are no transactions: they fail with
 * LEVEL_NOT_SUPPORTED.
 */
declare class Level<KDefault, VDefault> extends AbstractLevel<Format, KDefault, VDefault> {
    // The inherited type would keep a KvLevel from being assignable to AbstractLevel.
    hooks: AbstractDatabaseHooks<any>;

    sublevel(name: string | string[]): KvSublevel<this>;
    sublevel<K = string, V = string>(name: string | string[],
        options: AbstractSublevelOptions<K, V>): KvSublevel<this, K, V>;

    put(key: KDefault, value: VDefault): Promise<void>;
    put<K = KDefault, V = VDefault>(key: K, value: V, options: PutOptions<K, V>): Promise<void>;

    del(key: KDefault): Promise<void>;
    del<K = KDefault>(key: K, options: DelOptions<K>): Promise<void>;

    batch(operations: Array<BatchOperation<this, KDefault, VDefault>>): Promise<void>;
    batch<K = KDefault, V = VDefault>(operations: Array<BatchOperation<this, K, V>>,
        options: BatchOptions<K, V>): Promise<void>;
    batch(): ChainedBatch<this, KDefault, VDefault>;

    /**
     * Gives a value a new time to live in milliseconds; Infinity removes its expiry. Returns false
     * if the key has no value.
     */
    touch(key: KDefault, ttl: number): Promise<boolean>;
    touch<K = KDefault>(key: K, ttl: number, options: TouchOptions<K>): Promise<boolean>;

    clear(): Promise<void>;
    clear<K = KDefault>(options: AbstractClearOptions<K> & SyncOptions): Promise<void>;

    /** Like get(), but also returns the context and the expiry. */
    read(key: KDefault): Promise<Version<VDefault>>;
    read<K = KDefault, V = VDefault>(key: K, options: Encodings<K, V>): Promise<Version<V>>;

    /** Returns the context of the new value, or undefined if the condition does not hold. */
    putIf(key: KDefault, value: VDefault, condition: Condition): Promise<Buffer | undefined>;
    putIf<K = KDefault, V = VDefault>(key: K, value: V, condition: Condition,
        options: Encodings<K, V> & SyncOptions & TtlOptions): Promise<Buffer | undefined>;

    /** Returns whether the condition holds. */
    delIf(key: KDefault, condition: Condition): Promise<boolean>;
    delIf<K = KDefault>(key: K, condition: Condition, options: TouchOptions<K>): Promise<boolean>;

    /** Returns the new context, or undefined if the condition fails or the key has no value. */
    touchIf(key: KDefault, ttl: number, condition: Condition): Promise<Buffer | undefined>;
    touchIf<K = KDefault>(key: K, ttl: number, condition: Condition,
        options: TouchOptions<K>): Promise<Buffer | undefined>;

    /**
     * Atomically adds delta, by default 1, to a counter, and returns the sum. A counter is a signed
     * integer of 64 bits as decimal text, and a missing key counts as 0. The option ttl applies
     * only if the call creates the key. KV_ERANGE: the value is no counter, or the sum overflows.
     */
    add(key: KDefault, delta?: number): Promise<number>;
    add(key: KDefault, delta: bigint): Promise<bigint>;
    add<K = KDefault>(key: K, delta: number, options: AddOptions<K>): Promise<number>;
    add<K = KDefault>(key: K, delta: bigint, options: AddOptions<K>): Promise<bigint>;

    /**
     * Calls a function with a transaction, commits that, and returns the result of the function.
     * After a conflict, or if transactions lack memory, it calls the function again. An error of
     * the function drops the transaction, and is passed on.
     */
    transact<T>(work: (transaction: Transaction<KDefault, VDefault>) => T | PromiseLike<T>,
        options?: TransactOptions): Promise<T>;

    /** Begins a transaction that the program commits or closes, and repeats, itself. */
    transaction(): ExplicitTransaction<KDefault, VDefault>;

    /** Follows a key, a prefix, or by default all keys. It begins at the first next(). */
    watch(): Watch<KDefault, VDefault>;
    watch<K = KDefault, V = VDefault>(options: WatchOptions<K, V>): Watch<K, V>;
}

// Only the type is exported, because the module has no such class.
export type { Level };

/** A context holds if the key has not been written since, or if it had no value and has none. */
export type Condition = "absent" | "present" | Uint8Array;

export interface Version<V> {
    /** undefined if the key has no value. */
    value: V | undefined;
    /** Names this version of the key. It is valid at each node and client of a cluster. */
    context: Buffer;
    /** In milliseconds since 1970; undefined if the value does not expire. */
    expires: number | undefined;
}

/**
 * Reads see the database as of the first one, and the writes of this transaction. A write that
 * fails prevents the commit, even if its error is caught. Iterators are closed at the end.
 */
export interface Transaction<KDefault = string, VDefault = string> {
    /** Returns the same transaction with the keys and encodings of a sublevel or the database. */
    of<K, V>(level: Level<K, V>): Transaction<K, V>;

    get(key: KDefault): Promise<VDefault | undefined>;
    get<K = KDefault, V = VDefault>(key: K, options: Encodings<K, V>): Promise<V | undefined>;
    getMany(keys: KDefault[]): Promise<(VDefault | undefined)[]>;
    getMany<K = KDefault, V = VDefault>(keys: K[],
        options: Encodings<K, V>): Promise<(V | undefined)[]>;
    has(key: KDefault): Promise<boolean>;
    has<K = KDefault>(key: K, options: KeyEncoding<K>): Promise<boolean>;
    hasMany(keys: KDefault[]): Promise<boolean[]>;
    hasMany<K = KDefault>(keys: K[], options: KeyEncoding<K>): Promise<boolean[]>;

    put(key: KDefault, value: VDefault): Promise<void>;
    put<K = KDefault, V = VDefault>(key: K, value: V,
        options: Encodings<K, V> & TtlOptions): Promise<void>;
    del(key: KDefault): Promise<void>;
    del<K = KDefault>(key: K, options: KeyEncoding<K>): Promise<void>;
    batch(operations: Array<BatchOperation<any, KDefault, VDefault>>): Promise<void>;
    batch<K = KDefault, V = VDefault>(operations: Array<BatchOperation<any, K, V>>,
        options: Encodings<K, V> & TtlOptions): Promise<void>;
    touch(key: KDefault, ttl: number): Promise<boolean>;
    touch<K = KDefault>(key: K, ttl: number, options: KeyEncoding<K>): Promise<boolean>;
    add(key: KDefault, delta?: number): Promise<number>;
    add(key: KDefault, delta: bigint): Promise<bigint>;
    add<K = KDefault>(key: K, delta: number, options: KeyEncoding<K> & TtlOptions): Promise<number>;
    add<K = KDefault>(key: K, delta: bigint, options: KeyEncoding<K> & TtlOptions): Promise<bigint>;

    iterator<K = KDefault, V = VDefault>(
        options?: Omit<AbstractIteratorOptions<K, V>, "snapshot">): AbstractIterator<unknown, K, V>;
    keys<K = KDefault>(
        options?: Omit<AbstractKeyIteratorOptions<K>, "snapshot">): AbstractKeyIterator<unknown, K>;
    values<K = KDefault, V = VDefault>(options?: Omit<AbstractValueIteratorOptions<K, V>,
        "snapshot">): AbstractValueIterator<unknown, K, V>;
}

export interface ExplicitTransaction<K = string, V = string>
    extends Transaction<K, V>, AsyncDisposable {
    /** Ends the transaction. KV_ECONFLICT: what it has read has changed; nothing was written. */
    commit(options?: SyncOptions): Promise<void>;
    /** Drops the transaction, unless it has been committed. */
    close(): Promise<void>;
}

export interface TransactOptions extends SyncOptions {
    /** The most calls of the function; 1,000 by default. Then the last error is passed on. */
    attempts?: number | undefined;
    /** Prevents a commit that has not begun, and further attempts, with LEVEL_ABORTED. */
    signal?: AbortSignal | undefined;
}

export interface WatchOptions<K, V> extends Encodings<K, V> {
    key?: K;
    /** In place of key: the keys whose encoded form begins with that of prefix. */
    prefix?: K | undefined;
    /**
     * For any number of keys: reports neither existing keys nor expiry, but the changes after the
     * first "current". Events may repeat, or be replaced by "missed".
     */
    changesOnly?: boolean | undefined;
    /** The bytes for the keys that it remembers; by default a sixteenth of the memory budget. */
    memory?: number | undefined;
    /** Ends the iteration with the error LEVEL_ABORTED, whose name is AbortError. */
    signal?: AbortSignal | undefined;
}

/** Closing the watch, its sublevel or its database ends the iteration without an error. */
export interface Watch<K, V> extends AsyncIterableIterator<WatchEvent<K, V>>, AsyncDisposable {
    close(): Promise<void>;
}

export type WatchEvent<K, V> =
    /** The key has a new version. */
    | { type: "put"; key: K; value: V; context: Buffer; expires: number | undefined }
    /** The key was deleted, or its value has expired. */
    | { type: "del"; key: K }
    /** In a sharded cluster, the key has several values, which are not decoded. */
    | { type: "siblings"; key: K; siblings: Buffer[]; context: Buffer }
    /** A round of events has ended, and the program has caught up. */
    | { type: "current" }
    /** The watch cannot read. It keeps trying, and "current" follows. */
    | { type: "stale"; error: KvError }
    /** Only with changesOnly: any key may have changed without an event. */
    | { type: "missed" };

export type KeyEncoding<K> = Pick<AbstractDelOptions<K>, "keyEncoding">;
export type Encodings<K, V> = Pick<AbstractPutOptions<K, V>, "keyEncoding" | "valueEncoding">;
export interface AddOptions<K> extends KeyEncoding<K>, SyncOptions, TtlOptions {}

export interface OpenOptions extends AbstractOpenOptions {
    /** The memory budget in bytes; 64 MiB by default. A value or batch may take an eighth. */
    memory?: number | undefined;
    /** A quota of disk space in bytes. */
    disk?: number | undefined;
    /** The default of writes, which is true unless this says otherwise. Not for a client. */
    sync?: boolean | undefined;
    /** Not for a node or a client. */
    readOnly?: boolean | undefined;
    /** A level of zstd from 1 to 19, or "fast" for quicker reads. true is the default, level 1. */
    compression?: boolean | number | "fast" | undefined;
    /** Encrypts the files with the key in this file. For a new store, a missing file is created. */
    storeKeyFile?: string | undefined;
    /** If the store has the key in this file, it is replaced by the new one. */
    oldStoreKeyFile?: string | undefined;
    /** In place of storeKeyFile: 16 to 256 random bytes, not a passphrase. */
    storeKey?: Uint8Array | undefined;
    /** In place of oldStoreKeyFile. */
    oldStoreKey?: Uint8Array | undefined;
    /** Lets the key convert a store that is not encrypted. */
    encryptExisting?: boolean | undefined;
    /** Creates a store that releases before 0.5.0 can open, and refuses one in table format 2. */
    tableFormat1?: boolean | undefined;
    /** Converts a store to table format 2. This cannot be undone. */
    upgradeTables?: boolean | undefined;
    /** Uses this keyspace instead of the default one, and creates it if necessary. */
    keyspace?: string | undefined;
    /**
     * Is recorded when the keyspace is created; for the default keyspace, that is with the store or
     * the cluster. Afterwards it must match, or open() fails with KV_ECONFLICT. In a cluster,
     * open() waits for a member to compare it.
     */
    policy?: Policy | undefined;
    /** The limit for requests that wait under backpressure; 256 MiB by default. */
    maxQueueBytes?: number | undefined;
    /** Prints libkv's events of at least this level to standard error. */
    logLevel?: "error" | "warn" | "info" | "debug" | undefined;
}

export interface DatabaseOptions<K = string, V = string>
    extends AbstractDatabaseOptions<K, V>, Omit<OpenOptions, "passive"> {
    cluster?: ClusterOptions | undefined;
}

/** A standalone store has only ttl. */
export interface Policy {
    /** The default time to live in milliseconds. */
    ttl?: number | undefined;
    /** The number of replicas; 3 by default. */
    n?: number | undefined;
    /** The replicas that must answer a read; a quorum by default. */
    r?: number | "quorum" | "all" | undefined;
    /** The replicas that must store a write; a quorum by default. */
    w?: number | "quorum" | "all" | undefined;
    /**
     * Keeps only the value with the latest timestamp where there would be siblings. Even without
     * this, a put that has no context replaces a value that its caller has not read.
     */
    lastWriteWins?: boolean | undefined;
    /** Makes each key linearizable, but not a get and a put atomic. There are no batches. */
    strong?: boolean | undefined;
    /**
     * Gives a cluster all calls of a standalone store, with snapshots and atomic batches. Each node
     * has all data. Give it to the constructor of every node and client. There are no tags.
     */
    serializable?: boolean | undefined;
}

/** The credential is one of key, keyFile, and the three files of TLS. */
export interface ClusterOptions {
    /** The address of this node, as "host:port". Without it, the database is a client. */
    listen?: string | undefined;
    /** The address that peers connect to, if it is not that of listen. */
    advertise?: string | undefined;
    /** The addresses of up to 64 members. */
    seeds?: string[] | undefined;
    /** Creates the cluster unless a seed knows one. Set it on one node only. */
    create?: boolean | undefined;
    zone?: string | undefined;
    /** The hash tag, which names the database unless it is serializable; "level" by default. */
    tag?: string | undefined;
    /** The timeout of a request in milliseconds; 5,000 by default. */
    timeout?: number | undefined;
    /** 16 to 256 random bytes that all nodes share. */
    key?: Uint8Array | undefined;
    /** A file from `kvctl keygen`. */
    keyFile?: string | undefined;
    caFile?: string | undefined;
    certificateFile?: string | undefined;
    privateKeyFile?: string | undefined;
}

export interface SyncOptions {
    /** Whether the write survives a power loss, and not only a crash of the process. */
    sync?: boolean | undefined;
}

export interface TtlOptions {
    /** The time to live in milliseconds, up to 1,000 years. Infinity: none, despite a policy. */
    ttl?: number | undefined;
}

export interface WriteOptions extends SyncOptions {
    /** In a cluster, also replaces siblings. */
    overwrite?: boolean | undefined;
}

export interface ContextOptions {
    /**
     * The context of read() or of a KV_ESIBLINGS error. In a keyspace with siblings, the write
     * replaces exactly the values that were read. Elsewhere it fails with KV_ECONFLICT if the key
     * has changed.
     */
    context?: Uint8Array | undefined;
}

export interface PutOptions<K, V>
    extends AbstractPutOptions<K, V>, WriteOptions, TtlOptions, ContextOptions {}
export interface DelOptions<K> extends AbstractDelOptions<K>, SyncOptions, ContextOptions {}
export interface TouchOptions<K> extends AbstractDelOptions<K>, SyncOptions {}
export interface BatchOptions<K, V> extends AbstractBatchOptions<K, V>, WriteOptions, TtlOptions {}
export type BatchOperation<TDatabase, K, V> = AbstractBatchOperation<TDatabase, K, V> & TtlOptions;

export interface ChainedBatch<TDatabase, KDefault, VDefault>
    extends AbstractChainedBatch<TDatabase, KDefault, VDefault> {
    put(key: KDefault, value: VDefault): this;
    put<K = KDefault, V = VDefault>(key: K, value: V,
        options: AbstractChainedBatchPutOptions<TDatabase, K, V> & TtlOptions): this;
    /** Refuses ttl with LEVEL_NOT_SUPPORTED: give it to each put(). */
    write(options?: AbstractChainedBatchWriteOptions & WriteOptions): Promise<void>;
}

/** An error of libkv. If open() fails, this is the cause of its error. */
export interface KvError extends Error {
    /** Level's code, such as "LEVEL_LOCKED". If Level has none, the same as kvCode. */
    code: string;
    /** libkv's code, such as "KV_EINUSE". */
    kvCode: string;
    /** KV_ESIBLINGS: the values, not decoded. */
    siblings?: Buffer[];
    /** KV_ESIBLINGS: for the write that resolves them. */
    context?: Buffer;
    /** KV_ESIBLINGS of an iterator, in place of siblings and context: the key, not decoded. */
    key?: Buffer;
    /** getMany() and hasMany(): the position of the key that has failed. */
    index?: number;
    /** KV_EUNCERTAIN: the replicas that are known to have the write. */
    acks?: number;
}
