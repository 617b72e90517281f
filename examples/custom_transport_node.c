/*
 * A node on the example's transport. kvctl cannot use that transport, so one node of the cluster
 * is a gateway: it also listens on TCP, and relays between its clients and all members.
 *
 *     kvctl keygen cluster.key
 *     custom_transport -c -t 127.0.0.1:7000 -k cluster.key a @a &
 *     custom_transport b @b @a &
 *     custom_transport c @c @a &
 *     kvctl status --wait 1m --seeds 127.0.0.1:7000 --key-file cluster.key
 *     kvctl backup monday --seeds 127.0.0.1:7000 --key-file cluster.key
 */
#include "custom_transport_node.h"

#include <kv.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "custom_transport_unix.h"

static int usage(void)
{
    fputs("usage: custom_transport [-crs] [-t HOST:PORT -k KEY_FILE] DIR @ADDRESS [@SEED]...\n"
          "  -c  create the cluster\n"
          "  -r  start from a backup, after kvctl restore --for cluster\n"
          "  -s  the cluster is serializable\n"
          "  -t  serve kvctl and other clients at this TCP address, with the keys in -k\n"
          "Backups go to the directory DIR.backups.\n",
          stderr);
    return 2;
}

static void print_event(void *user, int level, const char *message)
{
    (void)user;
    if (level <= KV_LOG_INFO)
        fprintf(stderr, "%s\n", message);
}

static int run(const char *dir, kv_options o)
{
    kv_transport transport = KV_TRANSPORT_INIT;
    unix_end *end = unix_end_new();
    sigset_t signals;
    int err, signal_number;
    kv *db;

    if (!end)
        return kv_fail(KV_ENOMEM, "no memory for the transport");
    unix_end_transport(end, &transport);
    o.transport = &transport;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    err = kv_open(dir, &o, &db);
    if (!err) {
        sigwait(&signals, &signal_number);
        err = kv_close(db);
    }
    unix_end_free(end);
    return err;
}

int serve_node(int argc, char **argv)
{
    kv_options o = KV_OPTIONS_INIT;
    kv_policy policy = KV_POLICY_INIT;
    char backups[PATH_MAX];
    int option, err;

    while ((option = getopt(argc, argv, "crst:k:")) != -1) {
        if (option == 'c') {
            o.start = KV_CREATE;
        } else if (option == 'r') {
            o.flags |= KV_RESTORED;
        } else if (option == 's') {
            policy.mode = KV_SERIALIZABLE;
            o.policy = &policy;
        } else if (option == 't') {
            o.client_listen = optarg; /* this and the key make the node a gateway */
        } else if (option == 'k') {
            o.cluster_key_file = optarg;
        } else {
            return usage();
        }
    }
    if (argc - optind < 2)
        return usage();
    o.listen = argv[optind + 1];
    o.seeds = (const char *const *)argv + optind + 2;
    o.seed_count = (size_t)(argc - optind - 2);
    o.log = print_event;
    (void)snprintf(backups, sizeof backups, "%s.backups", argv[optind]);
    (void)mkdir(backups, 0700); /* if it cannot be created, kvctl backup says so */
    o.checkpoint_dir = backups;
    err = run(argv[optind], o);
    if (err)
        fprintf(stderr, "%s: %s (%s)\n", argv[optind], kv_strerror(err), kv_error_detail());
    return err != KV_OK;
}
