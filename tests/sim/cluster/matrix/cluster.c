/*
 * The machines of a cell, and their faults; see matrix.h.
 *
 * A full or failed disk is repaired as an operator would: the node is restarted with a larger or a
 * working disk.
 */
#include <stdio.h>

#include "sim/cluster/matrix/matrix.h"
#include "sim/cluster/simulation.h"
#include "sim/sim_cluster.h"
#include "support/check.h"

#define RING_BITS     6u
#define FORM_NS       (4 * MATRIX_S)
#define SETTLE_NS     (70 * MATRIX_S)
#define MEMORY        (64u << 20) /* the default of kv_open(); that of the simulator is smaller */
#define QUOTA         (384u << 10)
#define FILLER_LEN    8192u
#define LARGE_FILLERS 60u /* these exceed QUOTA; small ones take the space that is left */
#define FILLERS       100u
#define SLOW_SYNC_MS  200u
#define SLOW_OPEN_MS  10u /* the part of SLOW_SYNC_MS in which a slow disk works */

#define MUST(r, call)                                                                           \
    cr_assert_eq((call), KV_OK, "SEED=%llu: %s: %s", (unsigned long long)(r)->cell.seed, #call, \
                 kv_error_detail())

/* --- calls ------------------------------------------------------------------------------------ */

static bool is_active(const matrix_run *r, unsigned fault)
{
    return r->spans[fault].from_ns != MATRIX_NEVER && r->spans[fault].until_ns == MATRIX_NEVER;
}

bool matrix_is_running(const matrix_run *r, unsigned machine)
{
    for (unsigned i = 0; i < r->cell.fault_count; i++) {
        const matrix_fault *f = &r->cell.faults[i];

        if (f->kind == MATRIX_FROZEN && r->machine_at[f->place] == machine && is_active(r, i))
            return false;
    }
    return r->db[machine] != NULL;
}

unsigned matrix_draw_machine(matrix_run *r)
{
    unsigned machine = matrix_draw(&r->rng, r->cell.nodes + 1);

    return matrix_is_running(r, machine) ? machine : r->cell.nodes;
}

kv *matrix_space(const matrix_run *r, const matrix_call *call)
{
    return (matrix_is_lww(r->cell.styles[call->group]) ? r->lww : r->db)[call->machine];
}

kv_slice matrix_key(unsigned group, unsigned key, char out[MATRIX_KEY_MAX])
{
    int len =
        snprintf(out, MATRIX_KEY_MAX, MATRIX_TAG "%c/%c", (int)('a' + group), (int)('0' + key));

    return (kv_slice){out, (size_t)len - (key == MATRIX_KEYS)};
}

matrix_call matrix_begin(const matrix_run *r, unsigned group, unsigned machine)
{
    return (matrix_call){group, machine, matrix_now(r), MATRIX_NEVER, KV_EUNCERTAIN, false};
}

void matrix_end(const matrix_run *r, matrix_call *call, int err)
{
    call->ended_ns = matrix_now(r);
    call->err = err;
    call->abandoned = !r->db[call->machine];
}

/* --- machines --------------------------------------------------------------------------------- */

static void print_event(void *user, int level, const char *line)
{
    const matrix_run *r = user;

    if (level <= KV_LOG_INFO || kvt_env_u64("LOG", 0) > 1)
        fprintf(stderr, "%.3f %s\n", (double)matrix_now(r) / (double)MATRIX_S, line);
}

static void open_store(matrix_run *r, unsigned machine, uint8_t start, uint64_t quota)
{
    const uint32_t logs = kvt_env_u64("LOG", 0) > 1 ? KV_LOG_REQUESTS : 0;
    const kvt_setup setup = {
        .nodes = r->cell.nodes,
        .seeds = 3,
        .joins = start == KV_JOIN,
        .unlisted_clients = true,
        .options = {.flags = KV_TRUSTED_NETWORK | logs, .memory = MEMORY, .disk = quota}};

    MUST(r, kvt_sim_open(r->sim, setup, machine, &r->db[machine]));
}

static void attach(matrix_run *r, unsigned machine)
{
    kv_policy policy = KV_POLICY_INIT;

    policy.conflict = KV_LAST_WRITE_WINS;
    MUST(r, kv_space(r->db[machine], "lww", &policy, &r->lww[machine]));
    matrix_watch_open(r, machine);
}

/* Closes all but the store itself, and returns that. */
static kv *detach(matrix_run *r, unsigned machine)
{
    kv *db = r->db[machine], *lww = r->lww[machine];

    r->db[machine] = r->lww[machine] = NULL;
    matrix_readers_close(r, machine);
    MUST(r, kv_close(lww));
    return db;
}

static void crash(matrix_run *r, unsigned machine, int how)
{
    (void)detach(r, machine);
    MUST(r, kv_sim_crash(r->sim, machine, how));
}

static void find_places(matrix_run *r)
{
    kv_replica list[MATRIX_NODES_MAX];
    size_t count = MATRIX_NODES_MAX;

    for (size_t i = 0; i < count; i++)
        list[i] = (kv_replica)KV_REPLICA_INIT;
    MUST(r, kv_explain(r->db[0], MATRIX_TAG, strlen(MATRIX_TAG), NULL, list, &count));
    cr_assert_eq(count, r->cell.nodes);
    for (size_t i = 0; i < count; i++)
        r->machine_at[i] = (unsigned)strtoul(list[i].address + 1, NULL, 10);
    r->machine_at[MATRIX_AT_CLIENT] = r->cell.nodes;
}

void matrix_form(matrix_run *r)
{
    const matrix_cell *c = &r->cell;

    r->sim = kvt_sim_new_logged(c->seed, c->nodes + 1, RING_BITS,
                                kvt_env_u64("LOG", 0) ? print_event : NULL, r);
    for (unsigned i = 0; i < MATRIX_FAULTS_MAX; i++)
        r->spans[i] = (matrix_span){MATRIX_NEVER, MATRIX_NEVER};
    for (unsigned i = 0; i < c->nodes; i++)
        open_store(r, i, i == 0 ? KV_CREATE : KV_JOIN, 0);
    kv_sim_run(r->sim, FORM_NS);
    MUST(r, kv_put(r->db[0], "first", 5, "", 0, NULL, NULL));
    find_places(r);
    for (const matrix_fault *f = c->faults; f < c->faults + c->fault_count; f++)
        if (f->kind == MATRIX_FULL) {
            MUST(r, kv_close(r->db[r->machine_at[f->place]]));
            open_store(r, r->machine_at[f->place], KV_JOIN, QUOTA);
        }
    open_store(r, c->nodes, KV_JOIN, 0);
    for (unsigned i = 0; i <= c->nodes; i++)
        attach(r, i);
    kv_sim_run(r->sim, SETTLE_NS);
    r->start_ns = kv_sim_now(r->sim);
}

void matrix_dissolve(matrix_run *r)
{
    for (unsigned i = r->cell.nodes + 1; i-- > 0;)
        crash(r, i, KV_SIM_PROCESS_END);
    kv_sim_free(r->sim);
    r->sim = NULL;
}

/* --- faults ----------------------------------------------------------------------------------- */

static void on_filled(void *user, uint64_t ticket, int err, const kv_result *result)
{
    matrix_run *r = user;

    (void)ticket, (void)result;
    r->is_filling = false;
    r->fillers += err == KV_OK;
}

/* Puts one incompressible value. Only the nodes of MATRIX_FULL have a quota. */
static void put_filler(matrix_run *r)
{
    uint8_t noise[FILLER_LEN];
    char key[32];
    kv_request q = KV_REQUEST_INIT;
    kv_op op = KV_OP_INIT;

    op.w = 1;
    op.flags = KV_OVERWRITE;
    q.op = &op;
    q.call = KV_REQUEST_PUT;
    q.key = (kv_slice){key, (size_t)snprintf(key, sizeof key, MATRIX_TAG "~%u", r->fillers)};
    q.value = (kv_slice){noise, r->fillers < LARGE_FILLERS ? FILLER_LEN : FILLER_LEN / 16};
    for (size_t i = 0; i < q.value.len; i++)
        noise[i] = (uint8_t)kvt_rng_next(&r->rng);
    MUST(r, kv_submit(r->db[r->cell.nodes], &q, on_filled, r, NULL));
    r->is_filling = true;
}

static void cut_off(matrix_run *r, unsigned machine, bool cut)
{
    for (unsigned i = 0; i <= r->cell.nodes; i++)
        if (i != machine)
            kvt_cut_link(r->sim, machine, i, cut);
}

static void inflict(matrix_run *r, enum matrix_fault_kind kind, unsigned machine)
{
    if (kind == MATRIX_STOPPED || kind == MATRIX_RESTARTED)
        MUST(r, kv_close(detach(r, machine)));
    else if (kind == MATRIX_CRASHED)
        crash(r, machine, KV_SIM_POWER_LOSS);
    else if (kind == MATRIX_FROZEN)
        kv_sim_pause(r->sim, machine, true);
    else if (kind == MATRIX_CUT_OFF)
        cut_off(r, machine, true);
    else if (kind == MATRIX_FAILED && r->cell.only_syncs_fail)
        kvi_sim_fs_set_faults(r->sim->machines[machine].env.fs,
                              &(kvi_sim_fs_faults){.error_ppm = {[KVI_SIM_CALL_SYNC] = 1000000}});
    else if (kind == MATRIX_FAILED)
        kv_sim_disk_errors(r->sim, machine, 1000000);
    else if (kind == MATRIX_HANGING)
        kv_sim_disk_pause(r->sim, machine, true);
}

static void sustain(matrix_run *r, enum matrix_fault_kind kind, unsigned machine)
{
    if (kind == MATRIX_SLOW)
        kv_sim_disk_pause(r->sim, machine,
                          matrix_now(r) / MATRIX_MS % SLOW_SYNC_MS >= SLOW_OPEN_MS);
    if (kind == MATRIX_FULL && !r->is_filling && r->fillers < FILLERS)
        put_filler(r);
}

static void repair(matrix_run *r, enum matrix_fault_kind kind, unsigned machine)
{
    if (kind == MATRIX_FROZEN)
        kv_sim_pause(r->sim, machine, false);
    else if (kind == MATRIX_CUT_OFF)
        cut_off(r, machine, false);
    else if (kind == MATRIX_HANGING || kind == MATRIX_SLOW)
        kv_sim_disk_pause(r->sim, machine, false);
    else if (kind == MATRIX_FULL || kind == MATRIX_FAILED)
        crash(r, machine, KV_SIM_PROCESS_END);
    if (r->db[machine])
        return;
    kv_sim_disk_errors(r->sim, machine, 0);
    open_store(r, machine, KV_JOIN, 0);
    attach(r, machine);
}

void matrix_step_faults(matrix_run *r)
{
    for (unsigned i = 0; i < r->cell.fault_count; i++) {
        const matrix_fault *f = &r->cell.faults[i];
        unsigned machine = r->machine_at[f->place];

        /* The same puts fill both disks, so both are full from the first filler on. */
        if (r->spans[i].from_ns == MATRIX_NEVER &&
            (matrix_now(r) >= f->begin_ns || (f->kind == MATRIX_FULL && r->fillers > 0))) {
            r->spans[i].from_ns = matrix_now(r);
            inflict(r, f->kind, machine);
        }
        if (is_active(r, i) && matrix_now(r) >= f->end_ns) {
            repair(r, f->kind, machine);
            r->spans[i].until_ns = matrix_now(r);
        }
        if (is_active(r, i))
            sustain(r, f->kind, machine);
    }
}
