/*
 * The outcome of a write, for its origin; see write.h. A member of a group reports the
 * acknowledgements of its leader's version, and its own context.
 */
#include "cluster/coordinator/write/write.h"
#include "system/base/error.h"

static const kvi_writer *leader_of(const kvi_writer *w)
{
    return w->group.leader ? w->group.leader : w;
}

KVI_COLD static void log_answer(const kvi_writer *w, const kvi_write_outcome *out)
{
    const char *name = kvi_error_name(out->err);

    /* The detail of KV_ESIBLINGS is not logged, because it quotes the key. */
    if (out->err && out->err != KV_ESIBLINGS)
        KVI_WRITE_STORY(&w->request, "answer %s: %s", name, kvi_error_detail());
    else if (!out->err && kvi_writer_has_written(leader_of(w)))
        KVI_WRITE_STORY(&w->request, "%u of %u: answer %s", out->acks,
                        kvi_replicator_count(&leader_of(w)->replicator).wanted, name);
    else
        KVI_WRITE_STORY(&w->request, "answer %s", name);
}

void kvi_writer_answer(kvi_writer *w, int err, bool definitive)
{
    const kvi_decision *d = &w->decision;
    kvi_write_outcome_fn *on_outcome = w->on_outcome;
    kvi_write_outcome out = {0};

    if (!on_outcome)
        return;
    w->on_outcome = NULL;
    out.err = err;
    out.definitive = definitive;
    if (kvi_writer_has_written(leader_of(w))) {
        kvi_write_acks tally = kvi_replicator_count(&leader_of(w)->replicator);

        out.acks = tally.acks;
        out.primaries = tally.primaries;
        out.fallbacks = tally.fallbacks;
        out.context = kvi_buf_slice(w->group.leader ? &d->context : &d->written_context);
    } else if (err == KV_OK) { /* there was nothing to delete */
        out.acks = w->context_read.answered;
        out.primaries = w->context_read.primaries;
        out.fallbacks = (uint8_t)(out.acks - out.primaries);
        out.context = kvi_buf_slice(&d->written_context);
    } else if (err == KV_ESIBLINGS) {
        out.object = kvi_buf_slice(&d->siblings);
        out.context = kvi_buf_slice(&d->siblings_context);
    }
    out.durability = out.acks > 0 ? w->request.durability : 0;
    if (err)
        out.detail = kvi_slice_of(kvi_error_detail(), strlen(kvi_error_detail()));
    if (KVI_UNLIKELY(kvi_story_is_on(w->job.cluster)))
        log_answer(w, &out);
    kvi_job_count(&w->job);
    on_outcome(w->user, &out);
}

enum kvi_write_progress kvi_writer_progress(kvi_job *job)
{
    const kvi_writer *w = KVI_CONTAINER_OF(job, kvi_writer, job), *leader = leader_of(w);

    if (kvi_writer_has_written(leader))
        return KVI_WRITE_OTHERWISE;
    if (w == leader && w->offer.rounds == 0 && !w->decision.decided)
        return KVI_WRITE_UNDECIDED;
    for (unsigned i = 0; i < leader->offer.witness_count; i++)
        if (leader->offer.witnesses[i].verdict == KVI_WIRE_VERDICT_TAKEN)
            return KVI_WRITE_UNSTORED;
    return KVI_WRITE_OTHERWISE;
}

const kvi_wire_witness *kvi_writer_witness(kvi_job *job, unsigned index)
{
    const kvi_writer *leader = leader_of(KVI_CONTAINER_OF(job, kvi_writer, job));

    return index < leader->offer.witness_count ? &leader->request.ask.witnesses[index] : NULL;
}

void kvi_writer_answer_uncertain(kvi_writer *w, const char *why)
{
    kvi_write_acks tally = kvi_replicator_count(&leader_of(w)->replicator);
    int err = kvi_error_set(KV_EUNCERTAIN, "%s: %u of %u replicas have confirmed the write", why,
                            tally.acks, tally.wanted);

    kvi_writer_answer(w, err, false);
}
