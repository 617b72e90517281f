/*
 * Selects the next request and records the results; see the header for the contract.
 */
#include "cluster/load.h"

#include <stdio.h>
#include <string.h>

#include "common/temp_store.h"
#include "system/base/base.h"

#define SILENCE_NS (500 * KVI_MS_NS)

void meter_start(meter *m, const load *l, load_outcome *out)
{
    memset(out, 0, sizeof *out);
    *m = (meter){.load = l, .out = out, .order = shuffle_make(l->count, l->seed)};
    uint64_t now = clock_ns();
    m->from_ns = now + l->warm_ns;
    m->until_ns = m->from_ns + l->run_ns;
    m->now_ns = m->ended_ns = now;
}

/** Returns the index of the next request among those of all shares of the load. */
static uint64_t next_index(const meter *m)
{
    return m->next * m->load->stride + m->load->offset;
}

bool meter_tick(meter *m, uint64_t now_ns)
{
    m->now_ns = now_ns;
    return now_ns < m->until_ns;
}

bool meter_next(meter *m, uint64_t *number)
{
    const load *l = m->load;
    bool spoiled = m->out->failed > 0 && !l->tolerates_failures;
    if (spoiled || m->now_ns >= m->until_ns)
        return false;
    uint64_t i = (l->first + next_index(m)) % l->keys;
    m->next++;
    if (l->requests > 0 && next_index(m) >= l->requests)
        m->until_ns = m->now_ns;
    *number = l->base + shuffle_at(&m->order, i);
    return true;
}

uint64_t meter_partner(const meter *m, uint64_t number)
{
    const load *l = m->load;
    uint64_t distance = 1 + record_random(l->seed, next_index(m)) % (l->count - 1);
    return l->base + (number - l->base + distance) % l->count;
}

/** Failed requests do not end the gap. */
static void count_good(meter *m, uint64_t begun_ns, uint64_t now_ns)
{
    load_outcome *out = m->out;
    uint64_t gap = now_ns - m->ended_ns;
    if (now_ns > m->from_ns && gap > out->gap_ns)
        out->gap_ns = gap;
    m->ended_ns = now_ns;
    out->all++;
    if (begun_ns < m->from_ns)
        return;
    if (out->ops == 0)
        m->counted_ns = begun_ns;
    out->ops++;
    out->ns = now_ns - m->counted_ns;
    if (m->load->frame_ns == 0)
        latency_add(&out->latency, now_ns - begun_ns);
}

void meter_done(meter *m, uint64_t begun_ns, uint64_t now_ns, const char *error)
{
    m->now_ns = now_ns;
    if (error == NULL) {
        count_good(m, begun_ns, now_ns);
        return;
    }
    if (m->out->failed++ == 0)
        snprintf(m->out->error, sizeof m->out->error, "%s", error);
}

void meter_stop(meter *m)
{
    uint64_t now = clock_ns();
    if (now - m->ended_ns > m->out->gap_ns)
        m->out->gap_ns = now - m->ended_ns;
    m->out->silent = m->until_ns > m->ended_ns + SILENCE_NS;
    if (m->out->ns == 0)
        m->out->ns = 1;
}

uint64_t load_counter_in(kv_slice value)
{
    uint64_t counter = 0;
    if (value.len >= sizeof counter)
        memcpy(&counter, value.data, sizeof counter);
    return counter;
}

bool load_increment(const load *l, uint64_t number, kv_slice old, unsigned char *value)
{
    uint64_t counter = load_counter_in(old);
    record_value(value, l->value_size, l->seed, number);
    memcpy(value, &counter, sizeof counter);
    if (old.len > 0 && (old.len != l->value_size || memcmp(old.data, value, old.len) != 0))
        return false;
    counter++;
    memcpy(value, &counter, sizeof counter);
    return true;
}

double load_outcome_rate(const load_outcome *out)
{
    return (double)out->ops * 1e9 / (double)out->ns;
}

void load_outcome_merge(load_outcome *into, const load_outcome *from)
{
    into->ops += from->ops;
    into->all += from->all;
    into->failed += from->failed;
    into->silent = into->silent || from->silent;
    into->cpu_ns += from->cpu_ns;
    into->syscalls += from->syscalls;
    if (from->ns > into->ns)
        into->ns = from->ns;
    if (from->gap_ns > into->gap_ns)
        into->gap_ns = from->gap_ns;
    if (from->counter > into->counter)
        into->counter = from->counter;
    latency_merge(&into->latency, &from->latency);
    if (into->error[0] == '\0')
        memcpy(into->error, from->error, sizeof into->error);
}
