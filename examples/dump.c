/*
 * Copies stores between layouts and versions, from the shell:
 *
 *     dump save DIR | zstd >store.zst
 *     zstd -d <store.zst | dump load NEW_DIR            into an ordered store
 *     zstd -d <store.zst | dump load NEW_DIR placed     into a placed store: a node of a cluster
 *
 * DIR is opened read-only. NEW_DIR must not contain a store. If loading fails, delete NEW_DIR
 * before the next try, because the records loaded so far are still in it.
 *
 * Keyspaces keep their policies. Those of an ordered store get the policy of a new cluster if they
 * are loaded into a placed one.
 */
#include <kv.h>
#include <stdio.h>
#include <string.h>

#define CLUSTER_REPLICAS 3 /* the default of a new cluster */

static int write_file(void *user, const void *data, size_t len)
{
    return fwrite(data, 1, len, user) == len ? KV_OK : kv_fail(KV_EIO, "cannot write the dump");
}

/* The standard input. Its head is read ahead, because the store needs the dump's policy. */
typedef struct input {
    char head[KV_DUMP_HEAD];
    size_t len, at;
} input;

static int read_input(void *user, void *out, size_t capacity, size_t *len)
{
    input *in = user;

    if (in->at < in->len) {
        *len = in->len - in->at < capacity ? in->len - in->at : capacity;
        memcpy(out, in->head + in->at, *len);
        in->at += *len;
        return KV_OK;
    }
    *len = fread(out, 1, capacity, stdin);
    return ferror(stdin) ? kv_fail(KV_EIO, "cannot read the dump") : KV_OK;
}

/* Finds the policy for the default keyspace of the new store. */
static int find_policy(input *in, int placed, kv_policy *policy)
{
    kv_policy dumped = KV_POLICY_INIT;
    int err = read_input(in, in->head, sizeof in->head, &in->len);

    if (err == KV_OK)
        err = kv_dump_policy(in->head, in->len, &dumped);
    if (placed)
        *policy = dumped;
    if (placed && dumped.n == 0) /* the default of a store without listen is one replica */
        policy->n = CLUSTER_REPLICAS;
    policy->ttl_ms = dumped.ttl_ms;
    return err;
}

/* Prints the error of the last call. The detail is only valid until the next call. */
static int tell(int err)
{
    if (err != KV_OK)
        fprintf(stderr, "%s (%s)\n", kv_error_detail(), kv_strerror(err));
    return err;
}

static int run(const char *dir, int save, int placed)
{
    kv_dump_report report = KV_DUMP_REPORT_INIT;
    kv_options options = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    input in = {"", 0, 0};
    kv *db;
    int closed, err = save ? KV_OK : tell(find_policy(&in, placed, &policy));

    if (err != KV_OK)
        return err;
    options.policy = save ? NULL : &policy;
    options.memory = (size_t)256 << 20;
    options.flags = save ? KV_READ_ONLY : KV_MUST_CREATE;
    options.layout = placed ? KV_PLACED : KV_LAYOUT_DEFAULT;
    err = tell(kv_open(dir, &options, &db));
    if (err != KV_OK)
        return err;
    err = tell(save ? kv_dump(db, write_file, stdout, &report)
                    : kv_load(db, read_input, &in, &report));
    fprintf(stderr, "%s: keys %llu, spaces %llu, bytes %llu\n", dir,
            (unsigned long long)report.entries, (unsigned long long)report.spaces,
            (unsigned long long)report.bytes);
    if (placed)
        fprintf(stderr, "%s: replicas %u in the default keyspace\n", dir, policy.n);
    closed = tell(kv_close(db));
    return err != KV_OK ? err : closed;
}

int main(int argc, char **argv)
{
    int save = argc == 3 && strcmp(argv[1], "save") == 0;
    int placed = argc == 4 && strcmp(argv[3], "placed") == 0;

    if (!save && !(argc >= 3 && strcmp(argv[1], "load") == 0 && (argc == 3 || placed))) {
        fprintf(stderr, "usage: %s save DIR >FILE | load DIR [placed] <FILE\n", argv[0]);
        return 2;
    }
    if (run(argv[2], save, placed) != KV_OK)
        return 1;
    if (fflush(stdout) != 0) { /* writes the end of the dump */
        perror("cannot write the dump");
        return 1;
    }
    return 0;
}
