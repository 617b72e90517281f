/*
 * See table.h.
 */
#include "sim/single_writer/table.h"

#include <stdio.h>
#include <string.h>

#include "system/base/check.h"

#define MANUAL "man/kv.md"

static const char HEAD[] = "| call | standalone, `KV_SERIALIZABLE` | `KV_STRONG` | `KV_AP` |\n";

/* The column of each kind of keyspace, after that of the calls. */
static const unsigned COLUMNS[] = {
    [KVT_STANDALONE] = 0, [KVT_SERIALIZABLE] = 0,    [KVT_STRONG] = 1,
    [KVT_SIBLINGS] = 2,   [KVT_LAST_WRITE_WINS] = 2,
};

/* The first cell of each row. */
static const char *const CALLS[KVT_ROWS] = {
    "`kv_get`, `kv_get_many`, `kv_put`, `kv_delete`, contexts",
    "conditions, `KV_RETURN_CURRENT`",
    "`kv_add`, `kv_touch`",
    "batch within a hash tag",
    "batch across hash tags",
    "batch with a range delete and other writes",
    "range delete within a hash tag",
    "range delete across hash tags",
    "iterator within a hash tag",
    "iterator across hash tags, forwards",
    "iterator across hash tags, backwards",
    "iterator across hash tags, with `from` or `to`",
    "snapshots",
    "transactions",
    "`kv_dump`, `kv_load`, `kv_load_missing`",
    "`kv_sync`, `kv_flush`, `kv_verify`, `kv_checkpoint`",
    "`kv_compact`, `kv_range_size` without bounds",
    "`kv_compact`, `kv_range_size` with bounds or a prefix",
};

/** Returns whether the cell after the bar at *at has this text, and then moves to the next bar. */
static bool take_cell(const char **at, const char *text)
{
    size_t len = strlen(text);

    if (strncmp(*at, "| ", 2) != 0 || strncmp(*at + 2, text, len) != 0 ||
        strncmp(*at + 2 + len, " |", 2) != 0)
        return false;
    *at += len + 3;
    return true;
}

/** `node_code` is the code of a call that works on the files of the store that is called. */
static int take_code(const char **at, int node_code)
{
    if (take_cell(at, "yes") || take_cell(at, "unordered"))
        return KV_OK;
    if (take_cell(at, "node"))
        return node_code;
    if (take_cell(at, "no"))
        return KV_ENOTSUP;
    if (!take_cell(at, "invalid"))
        kvi_check_failed("the table of " MANUAL " has an unknown cell", __FILE__, __LINE__);
    return KV_EINVAL;
}

static int read_row(const kvt_stage *stage, const char *line, enum kvt_row row)
{
    /* The client of a serializable cluster asks its member for the size of a range. */
    bool has_files = !stage->client || (stage->kind == KVT_SERIALIZABLE && row != KVT_ROW_FILES);
    int code = KV_OK;

    if (!take_cell(&line, CALLS[row]))
        kvi_check_failed("the table of " MANUAL " has an unknown row", __FILE__, __LINE__);
    for (unsigned i = 0; i <= COLUMNS[stage->kind]; i++)
        code = take_code(&line, has_files ? KV_OK : KV_ENOTSUP);
    return code;
}

void kvt_table_read(const kvt_stage *stage, int codes[KVT_ROWS])
{
    FILE *manual = fopen(MANUAL, "r");
    char line[256] = "";
    unsigned rows = 0;

    KVI_ASSERT(manual);
    while (strcmp(line, HEAD) != 0 && fgets(line, sizeof line, manual))
        ;
    while (fgets(line, sizeof line, manual) && line[0] == '|') {
        if (line[1] == '-')
            continue;
        KVI_ASSERT(rows < KVT_ROWS);
        codes[rows] = read_row(stage, line, (enum kvt_row)rows);
        rows++;
    }
    (void)fclose(manual);
    KVI_ASSERT(rows == KVT_ROWS);
}
