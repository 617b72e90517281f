/*
 * kv_stat_at(): the list has every field of kv_statistics.
 */
#include "unit/api/fixture.h"

#define WORD sizeof(uint64_t)

static kv_statistics numbered = KV_STATISTICS_INIT;

/** Sets each number of the struct to its own offset. */
static void number_fields(void)
{
    for (uint64_t at = offsetof(kv_statistics, gets); at < sizeof numbered; at += WORD)
        memcpy((char *)&numbered + at, &at, WORD);
}

static kv_stat figure_named(const char *name, int32_t level)
{
    kv_stat stat = KV_STAT_INIT, found = KV_STAT_INIT;
    unsigned count = 0;

    for (size_t i = 0; kv_stat_at(&numbered, i, &stat) == KV_OK; i++)
        if (strcmp(stat.name, name) == 0 && stat.level == level) {
            found = stat;
            count++;
        }
    cr_assert_eq(count, 1, "%u figures are named %s", count, name);
    return found;
}

Test(api_stat_list, every_field_is_listed_once_in_its_order, .init = number_fields)
{
    size_t at = offsetof(kv_statistics, gets);
    kv_stat stat = KV_STAT_INIT;

    for (size_t i = 0; kv_stat_at(&numbered, i, &stat) == KV_OK; i++) {
        if (at == offsetof(kv_statistics, tcp))
            at = offsetof(kv_statistics, tcp.messages_sent);
        cr_assert_eq(stat.value, at, "the field before %s is not listed", stat.name);
        cr_assert_eq(stat.latency != NULL, stat.kind == KV_STAT_HISTOGRAM);
        cr_assert_eq(figure_named(stat.name, stat.level).value, at);
        cr_assert(stat.help[0] >= 'A' && stat.help[0] <= 'Z', "%s", stat.name);
        at += stat.latency ? sizeof *stat.latency : WORD;
    }
    cr_assert_eq(at, sizeof numbered, "the field after %s is not listed", stat.name);
}

Test(api_stat_list, the_unit_agrees_with_the_name, .init = number_fields)
{
    kv_stat stat = KV_STAT_INIT;

    for (size_t i = 0; kv_stat_at(&numbered, i, &stat) == KV_OK; i++) {
        const char *end = stat.name + strlen(stat.name) - 3;

        if (strstr(stat.name, "bytes") || strncmp(stat.name, "memory_", 7) == 0)
            cr_assert_str_eq(stat.unit, "bytes", "%s", stat.name);
        if (strcmp(end, "_ns") == 0 || strcmp(end, "_ms") == 0)
            cr_assert_str_eq(stat.unit, end + 1, "%s", stat.name);
    }
}

Test(api_stat_list, a_figure_is_that_of_its_field, .init = number_fields)
{
    cr_assert_eq(figure_named("puts", -1).kind, KV_STAT_COUNTER);
    cr_assert_eq(figure_named("hints", -1).kind, KV_STAT_GAUGE);
    cr_assert_eq(figure_named("table_bytes", 3).value, numbered.table_bytes[3]);
    cr_assert_eq(figure_named("tcp_bytes_sent", -1).value, numbered.tcp.bytes_sent);
    cr_assert_eq(figure_named("put_latency", -1).latency, &numbered.put_latency);
}

Test(api_stat_list, the_list_of_an_older_program_ends_with_its_struct)
{
    kv_statistics shorter = KV_STATISTICS_INIT;
    kv_stat stat = KV_STAT_INIT;

    shorter.size = offsetof(kv_statistics, deletes);
    OK(kv_stat_at(&shorter, 2, &stat));
    cr_assert_eq(kv_stat_at(&shorter, 3, &stat), KV_ENOTFOUND);
    cr_assert_str_eq(stat.name, "puts");
}

Test(api_stat_list, invalid_arguments_are_named)
{
    kv_statistics stats = KV_STATISTICS_INIT;
    kv_stat stat = KV_STAT_INIT;

    cr_assert_eq(kv_stat_at(&stats, SIZE_MAX, &stat), KV_ENOTFOUND);
    FAILS(kv_stat_at(NULL, 0, &stat), KV_EINVAL, "stats");
    FAILS(kv_stat_at(&stats, 0, NULL), KV_EINVAL, "stat");
    FAILS(kv_stat_at(&stats, 0, &(kv_stat){0}), KV_EINVAL, "kv_stat");
    stats.size += WORD;
    FAILS(kv_stat_at(&stats, 0, &stat), KV_EINVAL, "kv_statistics");
}
