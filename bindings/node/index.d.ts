/// <reference types="node" />

import {
    AbstractBatchOperation, AbstractBatchOptions, AbstractChainedBatch,
    AbstractChainedBatchPutOptions, AbstractChainedBatchWriteOptions, AbstractClearOptions,
    AbstractDatabaseHooks, AbstractDatabaseOptions, AbstractDelOptions, AbstractLevel,
    AbstractOpenOptions, AbstractPutOptions,
} from "abstract-level";

/** An abstract-level database on a standalone store, a node of a cluster, or a client of one. */
export class KvLevel<KDefault = string, VDefault = string>
    extends AbstractLevel<string | Buffer | Uint8Array, KDefault, VDefault> {
    /** @param location The directory of the store; null for a client. */
    constructor(location: string | null, options?: DatabaseOptions<KDefault, VDefault>);

    // The inherited type would keep a KvLevel from being assignable to AbstractLevel.
    hooks: AbstractDatabaseHooks<any>;

    get location(): string | null;

    open(options?: OpenOptions): Promise<void>;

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
     * if the key has no value. In a cluster, the keyspace must be serializable or strong.
     */
    touch(key: KDefault, ttl: number): Promise<boolean>;
    touch<K = KDefault>(key: K, ttl: number, options: TouchOptions<K>): Promise<boolean>;

    clear(): Promise<void>;
    clear<K = KDefault>(options: AbstractClearOptions<K> & SyncOptions): Promise<void>;
}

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
     * has all data. Give it to the constructor of every node. There are no clients and no tags.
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
    /** The context of a KV_ESIBLINGS error. The write replaces exactly its siblings. */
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
