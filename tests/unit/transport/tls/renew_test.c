/*
 * A TLS context whose files change, and whose certificates expire. Each test runs in a directory of
 * its own.
 */
#include "pair.h"

#ifndef KV_WITHOUT_TLS

#include <criterion/criterion.h>

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "support/tags.h"
#include "support/tmpdir.h"

#define OLD   "the-key-of-last-year"
#define NEW   "the-key-of-this-year"
#define THIRD "the-key-of-a-stranger"
#define DAY_S 86400L

static char dir[512];
static char home[4096]; /* the directory to return to */
static struct kvi_tls *node;
static struct kvt_authority *old_ca, *new_ca;
static struct kvt_pem first;

static void begin(void)
{
    node = NULL;
    first = (struct kvt_pem){0};
    cr_assert_not_null(getcwd(home, sizeof home));
    kvt_tmpdir(dir, sizeof dir);
    cr_assert_eq(chdir(dir), 0);
    old_ca = kvt_authority_new("old");
    /* The new authority has the old one's name, and the certificates have no key identifiers. */
    new_ca = kvt_authority_new("old");
}

static void end(void)
{
    kvi_tls_free(node);
    kvt_pem_free(&first);
    kvt_authority_free(old_ca);
    kvt_authority_free(new_ca);
    cr_expect_eq(chdir(home), 0);
    kvt_rmtree(dir);
}

static void open_with_keys(const char *keys)
{
    kvt_pem_write("keys", keys);
    cr_assert_eq(kvi_tls_new_with_key_file(NULL, "keys", &node), KV_OK, "%s", kv_error_detail());
}

static void install(const struct kvt_authority *authority, struct kvt_leaf leaf)
{
    struct kvt_pem pem = kvt_certificate(authority, &leaf);

    kvt_pem_replace("certificate", pem.certificate, "");
    kvt_pem_replace("key", pem.key, "");
    kvt_pem_free(&pem);
}

static void open_with_certificate(void)
{
    kv_tls files = KV_TLS_INIT;

    kvt_pem_write(files.ca_file = "ca", kvt_authority_pem(old_ca));
    files.certificate_file = "certificate";
    files.key_file = "key";
    install(old_ca, (struct kvt_leaf){.name = "first"});
    cr_assert_eq(kvi_tls_new(NULL, &files, (kv_slice){NULL, 0}, &node), KV_OK);
}

static int check_once(void)
{
    return tls_check_and_renew(node, "127.0.0.1");
}

static void must_renew(void)
{
    cr_assert_eq(check_once(), KV_ENOTFOUND, "the files have only just changed");
    cr_assert_eq(check_once(), KV_OK, "%s", kv_error_detail());
    cr_assert_eq(check_once(), KV_ENOTFOUND);
}

static void must_refuse(const char *why)
{
    cr_assert_eq(check_once(), KV_ENOTFOUND);
    cr_assert_neq(check_once(), KV_OK, "taken up in spite of \"%s\"", why);
    cr_assert_not_null(strstr(kv_error_detail(), why), "%s", kv_error_detail());
    for (unsigned i = 0; i < 11; i++)
        cr_assert_eq(check_once(), KV_ENOTFOUND, "reported twice");
}

static bool connects(struct kvi_tls *client, struct kvi_tls *server)
{
    struct tls_pair p = tls_pair_new(client, server);

    tls_shake(&p, 7);
    tls_pair_free(&p);
    return p.client_said == KV_OK && p.server_said == KV_OK;
}

/* Checks the node against a peer that has only this key. */
static void check_key(const char *key, bool accepts, bool uses)
{
    struct kvi_tls *peer = tls_of_key(key);

    cr_assert_eq(connects(peer, node), accepts, "%s", key);
    cr_assert_eq(connects(node, peer), uses, "%s", key);
    kvi_tls_free(peer);
}

/* Checks the name in the certificate that the node presents to a peer of the old authority. */
static void check_name(const char *name)
{
    struct kvt_pem pem = kvt_certificate(old_ca, NULL);
    struct kvi_tls *peer = tls_of_pem(&pem);
    struct tls_pair p = tls_pair_ready(peer, node);

    cr_assert_str_eq(kvi_tls_identity(p.client).data, name);
    tls_pair_free(&p);
    kvi_tls_free(peer);
    kvt_pem_free(&pem);
}

/* --- Keys ------------------------------------------------------------------------------------- */

Test(tls_renew, all_keys_are_accepted_and_the_first_is_used, TAGS(clock), .init = begin,
     .fini = end)
{
    open_with_keys(OLD);
    cr_assert_eq(chdir("/"), 0);
    for (unsigned i = 0; i < 3; i++)
        cr_assert_eq(check_once(), KV_ENOTFOUND, "the path depends on the current directory");
    cr_assert_eq(chdir(dir), 0);
    check_key(NEW, false, false);
    kvt_pem_replace("keys", OLD "\n", NEW);
    must_renew();
    check_key(OLD, true, true);
    check_key(NEW, true, false);
    check_key(THIRD, false, false);
    kvt_pem_replace("keys", NEW "\n", OLD);
    must_renew();
    check_key(OLD, true, false);
    check_key(NEW, true, true);
    kvt_pem_replace("keys", NEW, "");
    must_renew();
    check_key(OLD, false, false);
    check_key(NEW, true, true);
}

Test(tls_renew, a_key_file_that_is_cut_short_changes_nothing, TAGS(clock), .init = begin,
     .fini = end)
{
    static const char whole[] = NEW "\n" OLD;

    open_with_keys(OLD "\n" NEW);
    for (int len = 0; len < (int)strlen(whole); len++) {
        char part[sizeof whole];

        (void)snprintf(part, sizeof part, "%.*s", len, whole);
        kvt_pem_write("keys", part);
        must_refuse("cluster_key_file");
    }
    cr_assert_eq(unlink("keys"), 0);
    must_refuse("No such file");
    check_key(OLD, true, true);
    check_key(NEW, true, false);
    kvt_pem_write("keys", whole);
    must_renew();
    check_key(NEW, true, true);
}

/* --- Certificates ----------------------------------------------------------------------------- */

Test(tls_renew, a_certificate_is_taken_up_only_with_its_key, TAGS(clock), .init = begin,
     .fini = end)
{
    open_with_certificate();
    first = kvt_certificate(old_ca, &(struct kvt_leaf){.name = "second"});
    kvt_pem_replace("certificate", first.certificate, "");
    must_refuse("does not belong to the certificate");
    check_name("CN=first");
    kvt_pem_replace("key", first.key, "");
    must_renew();
    check_name("CN=second");
}

Test(tls_renew, wrong_certificates_change_nothing, TAGS(clock), .init = begin, .fini = end)
{
    open_with_certificate();
    install(old_ca, (struct kvt_leaf){.from_s = -7200, .until_s = -3600});
    must_refuse("has expired");
    install(old_ca, (struct kvt_leaf){.hosts = "DNS:another.example"});
    must_refuse("does not cover this node's host \"127.0.0.1\"");
    install(new_ca, (struct kvt_leaf){0});
    must_refuse("untrusted authority");
    kvt_pem_replace("ca", kvt_authority_pem(new_ca), "");
    must_refuse("lacks the authority of the certificate that is in use");
    kvt_pem_replace("ca", kvt_authority_pem(old_ca), "-----BEGIN CERTIFICATE-----\nMIIB");
    must_refuse("kv_tls.ca_file");
    check_name("CN=first");
}

Test(tls_renew, refused_files_are_tried_again, TAGS(clock), .init = begin, .fini = end)
{
    unsigned checks = 1;

    open_with_certificate();
    install(old_ca, (struct kvt_leaf){.name = "second", .hosts = "DNS:another.example"});
    must_refuse("does not cover");
    while (tls_check_and_renew(node, "another.example") != KV_OK)
        cr_assert_lt(checks++, 10);
    check_name("CN=second");
}

Test(tls_renew, parts_in_memory_are_kept_for_a_renewal, TAGS(clock), .init = begin, .fini = end)
{
    kv_tls mixed;

    first = kvt_certificate(old_ca, &(struct kvt_leaf){.name = "first"});
    mixed = kvt_tls_of(&first);
    kvt_pem_write(mixed.ca_file = "ca", first.ca);
    cr_assert_eq(kvi_tls_new(NULL, &mixed, (kv_slice){NULL, 0}, &node), KV_OK);
    memset(first.key, 0, strlen(first.key));
    kvt_pem_replace("ca", first.ca, kvt_authority_pem(new_ca));
    must_renew();
    cr_assert_eq(kvi_tls_summary_of(node).authorities, 2);
    check_name("CN=first");
}

/* --- Handshakes in progress ------------------------------------------------------------------- */

static void check_refused(struct tls_pair *p, struct kvi_tls *peer)
{
    tls_shake(p, 7);
    cr_assert_eq(kvi_tls_handshake(p->server), KV_EACCES);
    cr_assert_str_eq(kv_error_detail(), KVI_TLS_REVOKED);
    tls_pair_free(p);
    kvi_tls_free(peer);
}

Test(tls_renew, a_handshake_fails_if_its_key_is_dropped_meanwhile, TAGS(clock), .init = begin,
     .fini = end)
{
    struct kvi_tls *peer = tls_of_key(OLD);
    struct tls_pair p;

    open_with_keys(OLD);
    p = tls_pair_new(peer, node);
    kvt_pem_replace("keys", NEW "\n", OLD);
    must_renew();
    kvt_pem_replace("keys", NEW, "");
    must_renew();
    check_refused(&p, peer);
}

Test(tls_renew, a_handshake_fails_if_its_authority_is_dropped_meanwhile, TAGS(clock), .init = begin,
     .fini = end)
{
    struct kvi_tls *peer;
    struct tls_pair p;

    first = kvt_certificate(old_ca, NULL);
    peer = tls_of_pem(&first);
    open_with_certificate();
    p = tls_pair_new(peer, node);
    kvt_pem_replace("ca", kvt_authority_pem(old_ca), kvt_authority_pem(new_ca));
    install(new_ca, (struct kvt_leaf){0});
    must_renew();
    kvt_pem_replace("ca", kvt_authority_pem(new_ca), "");
    must_renew();
    check_refused(&p, peer);
}

/* --- Ends ------------------------------------------------------------------------------------- */

/* Opens a self-signed certificate that is valid for `days` days, and returns its expiry. */
static int64_t open_for(long days)
{
    const struct kvi_tls_end *e;
    int64_t now_s = time(NULL);

    kvi_tls_free(node);
    kvt_pem_free(&first);
    first =
        kvt_certificate(NULL, &(struct kvt_leaf){.from_s = -DAY_S, .until_s = (days - 1) * DAY_S});
    node = tls_of_pem(&first);
    e = kvi_tls_end_to_report(node, now_s + 2 * days * DAY_S); /* a wrong clock hides no report */
    cr_assert(e && !e->of_authority);
    cr_assert_str_eq(e->subject, "CN=node");
    cr_assert(e->at_s >= now_s + (days - 1) * DAY_S && e->at_s < now_s + days * DAY_S);
    return e->at_s;
}

static void check_report_at(int64_t at_s)
{
    cr_assert_null(kvi_tls_end_to_report(node, at_s - 1));
    cr_assert_not_null(kvi_tls_end_to_report(node, at_s));
    cr_assert_null(kvi_tls_end_to_report(node, at_s));
}

Test(tls_renew, an_end_is_reported_in_time_and_ever_more_often, TAGS(clock), .init = begin,
     .fini = end)
{
    int64_t end_s = open_for(8);

    cr_assert_null(kvi_tls_end_to_report(node, end_s - 2 * DAY_S - 10));
    cr_assert_not_null(kvi_tls_end_to_report(node, end_s - 2 * DAY_S + 10));
    end_s = open_for(9000); /* past 2038 */
    for (int64_t days = 30; days > 0; days--)
        check_report_at(end_s - days * DAY_S);
    check_report_at(end_s - DAY_S / 2);
    cr_assert_not_null(kvi_tls_end_to_report(node, end_s - 70));
    check_report_at(end_s - 10);
    check_report_at(end_s);
    check_report_at(end_s + 3600);
}

Test(tls_renew, the_end_of_the_authority_is_reported, TAGS(clock), .init = begin, .fini = end)
{
    const struct kvi_tls_end *e;

    first = kvt_certificate(old_ca, &(struct kvt_leaf){.from_s = -1, .until_s = 365 * DAY_S});
    node = tls_of_pem(&first);
    cr_assert_null(kvi_tls_end_to_report(node, time(NULL)));
    e = kvi_tls_end_to_report(node, time(NULL) + DAY_S - 3600);
    cr_assert(e && e->of_authority);
    cr_assert_str_eq(e->subject, "CN=old");
}

#endif
