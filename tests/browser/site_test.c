/*
 * The search of the manual's site, in $KVT_SITE: what a user pastes finds its own page first.
 */
#include "integration/kvctl/nodes.h"
#include "support/tags.h"

#include <stdio.h>

/* Neighbours have different pages, so the results of one text never pass for those of the next. */
static const struct paste {
    const char *text, *page;
    const char *shown; /* in the first result */
} PASTES[] = {
    {"--ttl", "kvctl", "--ttl"},
    {"kv_put(3)", "kv_put", "kv_put"},
    {"member-dead", "kv_events", "member-dead"},
    {"kv_op.ttl_ms", "kv_put", "Time to live of the value"},
    {"KV_EUNCERTAIN", "kv", "now or later, or never"},
    {"kv_delete(db, key, len, NULL, NULL)", "kv_put", "kv_delete"},
    {"table-set-apart from=a to=b error=\"checksum mismatch\"", "kv_events", "quarantined"},
    {"kv_options.memory", "kv_options", "Memory budget"},
    {"--key-file=cluster.key", "kvctl", "the key of the cluster"},
    {"kv_recovery(7)", "kv_recovery", "kv_recovery"},
    {"KVCTL_SEEDS", "kvctl", "addresses of nodes"},
    {"stats.failed_uncertain", "kv_stats", "failed_uncertain"},
    {"kvctl import --format csv", "kvctl-import", "import FILE"},
    {"kv_policy.ttl_ms", "kv_space", "Default time to live"},
    {"KV_IF_ABSENT", "kv_put", "KV_IF_ABSENT"},
    {"kv_iter_next()", "kv_iter_open", "kv_iter_next"},
    {"--transfer-rate", "kv_options", "transfer_rate"},
    {"tcp-connect-failed address=10.0.0.3:7000", "kv_events", "tcp-connect-failed"},
    {"kv-dump(1)", "kv-dump", "kv-dump"},
    {"kv_dump(3)", "kv_dump", "kv_load"},
    {"kv(7)", "kv", "embeddable"},
    {"kvctl status --wait 1m", "kvctl-cluster", "lists the members"},
    {"member->commits_behind", "kv_members", "commits_behind"},
    {"`KV_WAITS_FOR_COPY`", "kv_wait_cluster", "KV_WAITS_FOR_COPY"},
};

static void write_steps(FILE *out)
{
    fputs("until (all('.md-search__input')[0].focus(), true)\n"
          "until text('.md-search-result__meta') === 'Type to start searching'\n",
          out);
    for (const struct paste *p = PASTES; p < PASTES + sizeof PASTES / sizeof *PASTES; p++) {
        cr_assert(p == PASTES || strcmp(p->page, p[-1].page) != 0);
        fprintf(out,
                "paste %s\n"
                "until all('.md-search-result__link')[0]?.pathname === '/man/%s.html'\n"
                "until all('.md-search-result__item')[0].innerText.includes('%s')\n",
                p->text, p->page, p->shown);
    }
}

Test(site, search_finds_what_users_paste, TAGS(clock), .init = kvt_shell_begin,
     .fini = kvt_shell_end)
{
    FILE *steps = fopen(kvt_shell_path("steps"), "we");

    cr_assert(steps);
    write_steps(steps);
    cr_assert_eq(fclose(steps), 0);
    PRINTS("", AWAIT "[ -e \"$KVT_SITE/index.html\" ] || exit;"
                     " python3 -u -m http.server -b 127.0.0.1 -d \"$KVT_SITE\" 0 >server 2>log &"
                     " trap \"kill $!\" EXIT; await 'grep -o \"http://[^)]*\" server >url';"
                     " python3 \"$KVT_BROWSER\" url <steps");
}
