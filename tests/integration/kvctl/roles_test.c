/*
 * Roles with the real program and TLS: keys, certificates, and the end of a certificate.
 */
#include "integration/kvctl/nodes.h"

#ifndef KV_WITHOUT_TLS

#include <stdio.h>

#include "support/certificates.h"
#include "support/tags.h"

#define TEST(...) Test(kvctl_roles, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

/* Each begins a line of shell, in which `as ROLE COMMAND …` runs a command. */
#define BY_KEY "as() { r=$1 c=$2; shift 2; kvctl $c -s $A1 --key-file $r.key \"$@\"; }; "
#define BY_CERTIFICATE                                                              \
    "as() { r=$1 c=$2; shift 2; kvctl $c -s $A1 --tls-ca ca.pem --tls-cert $r.pem " \
    "--tls-key $r.key \"$@\"; }; "

static void is_denied(const char *as, const char *line, const char *why)
{
    EXITS(8, why, "%s%s", as, line);
}

static void try_roles(const char *as)
{
    PRINTS("", "%s" AWAIT "await 'as writer put k v'", as);
    PRINTS("v", "%sas reader get k", as);
    PRINTS("", "%sas reader status >status && as reader stats >stats && as reader scan >scan", as);
    is_denied(as, "as reader put k w", "role \"reader\", and that needs the role \"writer\"");
    is_denied(as, "as reader delete k", "cannot write");
    PRINTS("", "%sas writer keyspaces create users >created", as);
    is_denied(as, "as writer keyspaces drop users --yes", "needs the role \"admin\"");
    is_denied(as, "as writer repair", "needs the role \"admin\"");
    PRINTS("", "%sas admin repair >repaired && as admin keyspaces drop users --yes >dropped", as);
    PRINTS("v", "%sas admin get k", as);
}

TEST(keys_that_are_added_while_the_node_serves, TAGS(clock))
{
    kvt_nodes_keygen();
    kvt_node_start(1, "--create --replicas 1");
    EXITS(2, "--role must be", "kvctl keygen --role root root.key");
    PRINTS("", K AWAIT "await 'k status'; for r in admin writer reader; do"
                       " kvctl keygen --role $r $r.key && cat $r.key >>cluster.key; done");
    try_roles(BY_KEY);
    is_denied(BY_KEY, "as reader get k --listen $A2", "cannot listen");
    is_denied("", "kvctl serve -d n2 -l $A2 --key-file admin.key --create", "cannot listen");
}

TEST(key_that_only_one_node_accepts_is_not_taken_for_an_outage, TAGS(slow, clock))
{
    kvt_nodes_keygen();
    PRINTS("", "kvctl keygen --role reader reader.key && cat cluster.key reader.key >both.key");
    kvt_node_start_bare(1, "-d n1 -l $A1 --key-file both.key --replicas 2 " FIRST);
    kvt_node_start(2, LATER);
    PRINTS("", K "k status --wait 60s >status && k put k v --write-quorum 2");
    EXITS(4, "the handshake failed with", BY_KEY "as reader get k --read-quorum 2 --timeout 3s");
    PRINTS("1\n",
           BY_KEY "as reader status --timeout 3s | grep -c '^Not healthy.*handshake failed'");
}

static void certify(const struct kvt_authority *ca, const char *name, const char *names)
{
    struct kvt_pem pem = kvt_certificate(ca, &(struct kvt_leaf){.name = name, .hosts = names});
    char file[32];

    (void)snprintf(file, sizeof file, "%s.pem", name);
    kvt_pem_write(kvt_shell_path(file), pem.certificate);
    (void)snprintf(file, sizeof file, "%s.key", name);
    kvt_pem_write(kvt_shell_path(file), pem.key);
    kvt_pem_free(&pem);
}

TEST(certificates, TAGS(clock))
{
    struct kvt_authority *ca = kvt_authority_new("the cluster");

    kvt_pem_write(kvt_shell_path("ca.pem"), kvt_authority_pem(ca));
    certify(ca, "node", "IP:127.0.0.1");
    certify(ca, "admin", "URI:urn:libkv:role:admin");
    certify(ca, "writer", "URI:urn:libkv:role:writer");
    certify(ca, "reader", "URI:urn:libkv:role:reader");
    kvt_authority_free(ca);
    kvt_node_start_bare(1, "-d n1 -l $A1 --create --replicas 1 --tls-ca ca.pem --tls-cert node.pem"
                           " --tls-key node.key");
    try_roles(BY_CERTIFICATE);
    PRINTS("v", BY_CERTIFICATE "as reader get k --listen $A2");
    is_denied("",
              "kvctl serve -d n2 -l $A2 --create --tls-ca ca.pem --tls-cert admin.pem"
              " --tls-key admin.key",
              "cannot run a node");
    PRINTS("2\n", "grep -c 'CERTIFICATE ENDS  *VERSION\\| 2[0-9-]* [0-9:]* UTC ' status");
    PRINTS("", BY_CERTIFICATE "ends=$(as reader status --json | sed -n"
                              " 's/.*\"certificate_ends\": *\\([0-9]*\\).*/\\1/p');"
                              " left=$((ends - $(date +%%s))); [ $left -gt 0 -a $left -le 3600 ]");
}

#endif
