/*
 * kvctl keygen and serve: keys, options, the file of options, signals and the log.
 */
#include "integration/kvctl/nodes.h"

#include "engine/crypt/cipher.h"
#include "support/certificates.h"
#include "support/skip.h"
#include "support/tags.h"

#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define TEST(...) Test(kvctl_serve, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define SERVE "kvctl serve -d n1 -l $A1 --key-file cluster.key "

TEST(keygen_makes_a_private_new_key_and_replaces_no_file, TAGS(clock))
{
    PRINTS("600 65\n", "umask 0; kvctl keygen a && stat -c '%%a %%s' a && cp a before");
    EXITS(3, "cannot create a", "kvctl keygen a");
    EXITS(3, "cannot create missing/a", "kvctl keygen missing/a");
    PRINTS("3\n", "cmp a before && kvctl keygen b && kvctl keygen >c &&"
                  " sort -u a b c | grep -c '^[0-9a-f]\\{64\\}$'");
}

/* Runs in a network that has only loopback. Its arguments are the hosts of listen and advertise. */
#define SERVE_AND_PUT                                                                          \
    "cat >script <<'END'\n"                                                                    \
    "PATH=$PATH:/usr/sbin:/sbin; ip link set lo up; rm -rf n1; key='--key-file cluster.key'\n" \
    "kvctl serve -d n1 $key --create --replicas 1 -l $1:7000 --advertise $2:7000 & node=$!\n"  \
    "for seed in $3; do kvctl put $key -s $seed:7000 --timeout 1m a b || exit 9; done\n"       \
    "[ -z \"$3\" ] || kill $node; wait $node\n"                                                \
    "END\n" ISOLATED "timeout 100 sh -f script "

TEST(the_listen_address_takes_the_advertised_one, TAGS(clock))
{
    kvt_nodes_keygen();
    if (kvt_shell("PATH=$PATH:/usr/sbin:/sbin; " ISOLATED
                  "sh -c 'ip link set lo up && ip address show lo | grep ::1'") != 0)
        SKIP("cannot create a network namespace with IPv6");
    PRINTS("", SERVE_AND_PUT "'[::]' 127.0.0.1 '127.0.0.1 [::1]'");
    PRINTS("", SERVE_AND_PUT "'[::]' '[::1]' '127.0.0.1 [::1]'");
    EXITS(3, "takes no IPv6", SERVE_AND_PUT "0.0.0.0 '[::1]'");
    EXITS(3, "takes no IPv4", SERVE_AND_PUT "'[::1]' 127.0.0.1");
}

TEST(wrong_options_are_named_and_create_nothing, TAGS(clock))
{
    kvt_nodes_keygen();
    EXITS(2, "needs --dir and --listen", "KVCTL_DIR=n1 kvctl serve -l $A1");
    EXITS(2, "needs --key-file", "KVCTL_KEY_FILE=cluster.key kvctl serve -d n1 -l $A1");
    EXITS(2, "not a number from 1 to 8", SERVE "--replicas 9");
    EXITS(2, "not disk or os", SERVE "--durability none");
    EXITS(2, "not error, warn", SERVE "--log-level loud");
    EXITS(2, "exclude each other", SERVE "--restored --new-cluster");
    EXITS(3, "cannot serve n1", SERVE "--restored");
    EXITS(3, "cannot serve n1", SERVE "--new-cluster");
    EXITS(3, "cannot serve n1", SERVE "--lost $A2");
    EXITS(3, "cannot read none", SERVE "--config none");
    PRINTS("cluster.key\n", "ls -A");
}

static void refuses_file(const char *text, const char *message)
{
    EXITS(2, message, "printf '%s' >f; " SERVE "-c f", text);
}

TEST(wrong_file_of_options_is_named_and_creates_nothing, TAGS(clock))
{
    refuses_file("", "f:1: ");
    refuses_file("{\\n\"zone\": \"a\",\\n}", "f:3: ");
    refuses_file("[]", "must be an object");
    refuses_file("\\377\\376{\\0}\\0", "not text in UTF-8");
    refuses_file("{\"zone\": \"a\", \"zone\": \"b\"}", "duplicate");
    refuses_file("{\"sead\\\\u001b\": 1}", "\"sead\\x1b\" is not an option");
    refuses_file("{\"create\": \"no\"}", "\"create\" must be true or false");
    refuses_file("{\"zone\": [\"a\"]}", "\"zone\" must be a string");
    refuses_file("{\"seeds\": [null]}", "\"seeds\" must be a string");
    refuses_file("{\"restored\": true}", "\"restored\" is only for the command line");
    EXITS(2, "more than 65536 bytes", "head -c 65537 /dev/zero >f; " SERVE "-c f");
    PRINTS("f\n", "ls -A");
}

TEST(missing_directory_for_backups_is_named_at_the_start, TAGS(clock))
{
    kvt_nodes_keygen();
    EXITS(3, "backups will fail: cannot write to none", SERVE "--checkpoint-dir none --restored");
}

/* The client has more memory, so only the node knows the limit. */
TEST(value_that_the_node_cannot_receive_is_refused_at_once, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1 --memory 8M");
    PRINTS("", K AWAIT "await 'k status'");
    EXITS(3, "nothing was written; raise --memory of that node",
          K "head -c 6000000 /dev/zero | k put big --timeout 20s");
    PRINTS("v", K "k put k v && k get k");
}

TEST(node_serves_from_a_file_and_the_command_line_wins, TAGS(clock))
{
    kvt_nodes_keygen();
    PRINTS("",
           "printf '\\357\\273\\277{\"dir\": \"n1\", \"listen\": \"%%s\", \"create\": true,\\r\\n"
           "\"key-file\": \"cluster.key\", \"replicas\": 1, \"weight\": 70, \"zone\": \"file\","
           "\"seeds\": [], \"log-requests\": false, \"json\": true}\\r\\n' $A1 >node.json");
    kvt_node_start_bare(1, "--config node.json --zone \"$(printf 'a\\033b')\"");
    PRINTS("alive a\\x1bb 70 100.0% yes taken no\n",
           K "k status --wait 60s | awk 'NR == 2 { print $3, $4, $5, $6, $7, $12, $13 }'");
    PRINTS("1\n", K "k stats | grep -c ' encrypted 0$'");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    PRINTS("\"level\":\"info\",\"message\":\"serve-ends reason=signal\"}\n",
           "! grep -v '^{\"time\":\".*}$' n1.log && tail -n 1 n1.log | cut -d, -f2-");
}

TEST(default_keyspace_gets_the_policy_of_the_first_node, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1 --strong --ttl 1h");
    PRINTS("", K "k put --timeout 60s --if-absent a b");
    EXITS(6, "cannot put", K "k put --if-absent a c");
    PRINTS("1\n", K "k get --json a | grep -c expires_ms");
    PRINTS("", K "k keyspaces create named --replicas 1");
    EXITS(6,
          "--replicas (stored 1, requested 2), --write-quorum (stored most, requested all); leave "
          "out the options of the policy; kvctl policy changes it",
          K "k keyspaces create named --replicas 2 --write-quorum all");
    kvt_node_start(2, "--seeds $A1 --replicas 2 --strong --ttl 1h");
    PRINTS("", AWAIT "await 'grep \"policy-ignored.*(stored 1, requested 2)\" n2.log';"
                     " ! grep policy-ignored n1.log");
    cr_assert_eq(kvt_node_stop(2, SIGTERM), 0);
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    EXITS(6,
          "mode (stored strong, requested available), conflict (stored siblings, requested "
          "last-write-wins), --ttl in ms (stored 3600000, requested 0); leave out",
          SERVE "--replicas 1 --last-write-wins");
}

TEST(sigterm_closes_the_store_in_order, TAGS(clock))
{
    kvt_nodes_serve(1);
    PRINTS("", K "k put hello world");
    EXITS(4, "cannot serve n1", "kvctl serve -d n1 -l $A2 --key-file cluster.key");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    PRINTS("info  serve-ends reason=signal\n", "tail -n 1 n1.log | cut -d' ' -f2-");
    PRINTS("", "! grep -v '^[-0-9]*T[0-9:.]*Z \\(info \\|warn \\) [a-z-]*' n1.log");
    PRINTS("world", "kvctl get -d n1 hello");
}

static void expect_state(int fd, const char *expected)
{
    char state[32] = "";

    cr_assert_gt(recv(fd, state, sizeof state - 1, 0), 0);
    cr_assert_str_eq(state, expected);
}

TEST(supervisor_is_told_the_state_and_sighup_is_ignored, TAGS(clock))
{
    kvt_nodes_keygen();
    for (unsigned abstract = 0; abstract < 2; abstract++) {
        struct sockaddr_un at = {.sun_family = AF_UNIX};
        int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        size_t len = (size_t)snprintf(at.sun_path, sizeof at.sun_path, "%s%s", abstract ? "@" : "",
                                      kvt_shell_path("notify"));
        char byte;

        if (len >= sizeof at.sun_path)
            SKIP("the path of the test is too long for a socket");
        setenv("NOTIFY_SOCKET", at.sun_path, 1);
        at.sun_path[0] = abstract ? '\0' : '/';
        len += offsetof(struct sockaddr_un, sun_path);
        cr_assert_eq(bind(fd, (struct sockaddr *)&at, (socklen_t)len), 0);
        EXITS(3, "cannot serve", SERVE "-d missing/n1");
        cr_assert_lt(recv(fd, &byte, 1, MSG_DONTWAIT), 0, "a node that has failed is ready");
        kvt_node_start(1, "--create --replicas 1");
        expect_state(fd, "READY=1");
        PRINTS("v", K "kill -HUP $P1 && k put k v && k get k");
        cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
        expect_state(fd, "STOPPING=1");
        close(fd);
    }
    kvt_node_start(1, "");
    PRINTS("v", K AWAIT "await 'grep \"cannot send READY=1\" n1.log'; k get k");
}

TEST(journal_gets_priorities_instead_of_times, TAGS(clock))
{
    kvt_nodes_keygen();
    PRINTS("<6>serve-ends reason=signal\n",
           AWAIT ": >log; JOURNAL_STREAM=$(stat -c %%d:%%i log) " SERVE "--create 2>log &"
                 " await 'grep serve-begins log'; kill $!; wait $! && tail -n 1 log");
}

/* Starts a node whose log is a pipe that the shell holds open and does not read. Then makes it log
 * more than the pipe and the queue hold. Each put logs several lines. A node that has stopped makes
 * a put time out. */
#define FLOODED_LOG                                                                 \
    K "mkfifo log; exec 3<>log; " SERVE "--create --replicas 1 --durability os "    \
      "--log-requests 2>log 3>&- & node=$!; trap 'kill -9 $node 2>/dev/null' EXIT;" \
      "seq 6000 | sed 's/.*/{\"key\":\"&\",\"value\":\"v\"}/' >keys.jsonl;"         \
      "kvctl import -s $A1 --key-file cluster.key --timeout 20s keys.jsonl"         \
      " >/dev/null || { echo the node has stopped; exit; }; "

TEST(node_serves_and_ends_while_its_log_is_not_read, TAGS(clock))
{
    kvt_nodes_keygen();
    PRINTS("v0\n", FLOODED_LOG "k get 6000; kill $node; wait $node; echo $?");
}

TEST(dropped_lines_of_the_log_are_counted, TAGS(clock))
{
    kvt_nodes_keygen();
    PRINTS("info  serve-ends reason=signal\n",
           AWAIT FLOODED_LOG "exec 4<log 3>&-; cat <&4 >lines &"
                             "await 'grep \"error log-lines-dropped count=[1-9]\" lines';"
                             "kill $node; wait; ! grep -v '^[-0-9]*T[0-9:.]*Z ' lines &&"
                             " tail -n 1 lines | cut -d' ' -f2-");
}

#ifndef KV_WITHOUT_TLS
/** Writes NAME.pem and NAME.key, and the authority's certificate as NAME.ca. */
static void write_certificate(const struct kvt_authority *authority, const char *name)
{
    struct kvt_pem pem = kvt_certificate(authority, &(struct kvt_leaf){.hosts = "IP:127.0.0.1"});
    const char *const texts[] = {pem.certificate, pem.key, pem.ca};
    const char *const endings[] = {"pem", "key", "ca"};
    char file[32];

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        snprintf(file, sizeof file, "%s.%s", name, endings[i]);
        kvt_pem_write(kvt_shell_path(file), texts[i]);
    }
    kvt_pem_free(&pem);
}

TEST(node_and_client_work_with_certificates, TAGS(clock))
{
#define TLS(name) " --tls-ca node.ca --tls-cert " name ".pem --tls-key " name ".key "
    struct kvt_authority *own = kvt_authority_new("own"), *other = kvt_authority_new("other");

    write_certificate(own, "node");
    write_certificate(own, "client");
    write_certificate(other, "stranger");
    kvt_authority_free(own);
    kvt_authority_free(other);
    kvt_node_start_bare(1, "-d n1 -l $A1 --create --replicas 1" TLS("node"));
    PRINTS("", "kvctl put -s $A1 --timeout 60s" TLS("client") "hello world");
    PRINTS("world", "KVCTL_TLS_CA=node.ca KVCTL_TLS_CERT=client.pem KVCTL_TLS_KEY=client.key"
                    " kvctl get -s $A1 hello");
    EXITS(8, "handshake failed",
          "cat node.ca stranger.ca >both.ca;"
          "kvctl get -s $A1 --timeout 2s" TLS("stranger") "--tls-ca both.ca a");
    EXITS(3, "client.key", "kvctl get -s $A1" TLS("node") "--tls-key client.key a");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
}
#endif

TEST(node_takes_the_key_of_its_environment, TAGS(clock))
{
    if (kvi_cipher_check())
        SKIP("this build has no encryption");
    kvt_nodes_keygen();
    cr_assert_eq(setenv("KVCTL_STORE_KEY_FILE", "store.key", 1), 0);
    kvt_node_start(1, "--create --replicas 1");
    cr_assert_eq(unsetenv("KVCTL_STORE_KEY_FILE"), 0);
    PRINTS("", K AWAIT "await 'k put a CONFIDENTIAL' && ! grep -rl CONFIDENTIAL n1");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    PRINTS("1\n", "grep -c store-key-created n1.log");
    PRINTS("", "kvctl dump -d n1 --plain --store-key-file store.key >dump && rm -r n1 && "
               "kvctl load -d n1 --placed dump >report");
    EXITS(8, "kvctl encrypt converts it", "export KVCTL_STORE_KEY_FILE=store.key; " SERVE);
}

TEST(encrypted_node_gets_a_new_key_and_its_backup_keeps_the_old_one, TAGS(clock))
{
    if (kvi_cipher_check())
        SKIP("this build has no encryption");
    kvt_nodes_keygen();
    PRINTS("", "kvctl keygen old && kvctl keygen new && mkdir backups && "
               "echo '{\"store-key-file\": \"new\", \"table-format\": 2}' >config");
    kvt_node_start(
        1, "--create --replicas 1 --store-key-file old --checkpoint-dir backups --table-format 1");
    PRINTS("", K AWAIT "await 'k put a CONFIDENTIAL' && k backup monday >report");
    PRINTS("1\n", K "k stats | grep -c ' table_format 1$'");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    EXITS(8, "--store-key-file is not set", SERVE);
    EXITS(0, "", "kvctl encrypt -d n1 --no-compact --old-store-key-file old --store-key-file new");
    kvt_node_start(1, "--config config");
    PRINTS("CONFIDENTIAL", K AWAIT "await 'k compact --node $A1' && k get a");
    PRINTS("1\n", K "k stats | grep -c ' table_format 2$'");
    PRINTS("2\n", K "k stats | grep -c 'old_secret_bytes  *0\\| encrypted 1$'");
    PRINTS("yes\n1\n", K "k status | awk 'NR == 2 { print $13 }' && "
                         "k status --json | grep -c '\"encrypted\":true'");
    EXITS(0, "second cluster",
          "kvctl restore --for drill -d n2 backups/monday --store-key-file old");
    PRINTS("", "! grep -rl CONFIDENTIAL .");
}

TEST(node_converts_by_itself_and_a_partly_plain_backup_says_so, TAGS(clock))
{
    if (kvi_cipher_check())
        SKIP("this build has no encryption");
    kvt_nodes_keygen();
    PRINTS("", "kvctl keygen key && mkdir backups1 backups2");
    kvt_node_start(1, FIRST " --replicas 2");
    kvt_node_start(2, LATER " --checkpoint-dir backups2");
    PRINTS("", K AWAIT "await 'k status' && await 'k put a CONFIDENTIAL' && k compact >report");
    cr_assert_eq(kvt_node_stop(1, SIGTERM), 0);
    PRINTS("", "kvctl encrypt -d n1 --no-compact --store-key-file key >report");
    kvt_node_start(1, LATER " --store-key-file key --checkpoint-dir backups1");
    PRINTS("", K AWAIT "await 'k status' && await '! grep -rl CONFIDENTIAL n1'");
    EXITS(0, "1 of 2 nodes are plain", K "k backup monday");
}
