/*
 * The votes on a register, and the encoding of a voter's state; see the header for the contract.
 */
#include "cluster/paxos/acceptor.h"

#include "cluster/paxos/paxos_format.h"
#include "system/base/bytes.h"
#include "system/base/check.h"
#include "system/base/error.h"
#include "system/base/field.h"

/* --- voting ------------------------------------------------------------------------------- */

bool kvi_paxos_vote(kvi_paxos_state *state, const kvi_paxos_request *request,
                    kvi_paxos_answer *answer)
{
    kvi_paxos_ballot ballot = request->ballot;
    int order;

    if (request->kind == KVI_PAXOS_PREPARE && ballot.counter == 0)
        ballot.counter = state->promised.counter + 1;
    order = kvi_paxos_compare(ballot, state->promised);
    *answer = (kvi_paxos_answer){.kind = request->kind, .ballot = ballot};
    if (request->kind == KVI_PAXOS_READ) {
        answer->granted = true;
        answer->seen = state->accepted;
        answer->value = state->value;
        return false;
    }
    /* A ballot is promised only once, because a proposer that repeats its PREPARE may have
     * forgotten what it has already proposed with that ballot. */
    if (request->kind == KVI_PAXOS_PREPARE ? order <= 0 : order < 0) {
        answer->seen = state->promised;
        return false;
    }
    answer->granted = true;
    state->promised = ballot;
    if (request->kind == KVI_PAXOS_PREPARE) {
        answer->seen = state->accepted;
        answer->value = state->value;
    } else {
        state->accepted = ballot;
        state->value = request->value;
    }
    return true;
}

/* --- encoding ----------------------------------------------------------------------------- */

static uint8_t *put_ballot(uint8_t *p, kvi_paxos_ballot ballot)
{
    p = kvi_put_varint(p, ballot.counter);
    kvi_put_u64(p, ballot.node);
    return p + 8;
}

int kvi_paxos_encode(const kvi_paxos_state *state, kvi_buf *out)
{
    bool accepted = state->accepted.counter != 0;
    bool as_promised = accepted && kvi_paxos_compare(state->accepted, state->promised) == 0;
    uint8_t *p;

    KVI_ASSERT(state->promised.counter != 0);
    KVI_ASSERT(kvi_paxos_compare(state->accepted, state->promised) <= 0);
    KVI_ASSERT(accepted || state->value.len == 0);
    if (kvi_buf_reserve(out, KVI_PAXOS_STATE_MAX + state->value.len))
        return kvi_error_set(KV_ENOMEM, "cannot allocate memory for the state of a register");
    p = out->data + out->len;
    *p++ = (uint8_t)(KVI_PAXOS_VERSION << 4 | (accepted ? KVI_PAXOS_ACCEPTED : 0) |
                     (as_promised ? KVI_PAXOS_AS_PROMISED : 0));
    p = put_ballot(p, state->promised);
    if (accepted && !as_promised)
        p = put_ballot(p, state->accepted);
    if (state->value.len > 0)
        memcpy(p, state->value.data, state->value.len);
    out->len = (size_t)(p - out->data) + state->value.len;
    return KV_OK;
}

static kvi_paxos_ballot get_ballot(kvi_field_reader *in)
{
    kvi_paxos_ballot ballot;

    ballot.counter = kvi_field_get_varint64(in);
    ballot.node = kvi_field_get_u64(in);
    if (ballot.counter == 0)
        kvi_field_reader_fail(in, "a ballot is 0");
    return ballot;
}

static int corrupt(void)
{
    return kvi_error_set(KV_ECORRUPT, "the state of a register is corrupt");
}

int kvi_paxos_decode(kvi_slice bytes, kvi_paxos_state *state)
{
    kvi_field_reader in = kvi_field_reader_of(bytes);
    kvi_paxos_state s = {{0, 0}, {0, 0}, {NULL, 0}};
    unsigned first = kvi_field_get_u8(&in), version = first >> 4, flags = first & 0xfu;

    if (version > KVI_PAXOS_VERSION)
        return kvi_error_set(
            KV_EFORMAT, "the state of a register has version %u, which this libkv does not support",
            version);
    if (version != KVI_PAXOS_VERSION || flags > (KVI_PAXOS_ACCEPTED | KVI_PAXOS_AS_PROMISED) ||
        flags == KVI_PAXOS_AS_PROMISED)
        return corrupt();
    s.promised = get_ballot(&in);
    if (flags == KVI_PAXOS_ACCEPTED)
        s.accepted = get_ballot(&in);
    else if (flags & KVI_PAXOS_AS_PROMISED)
        s.accepted = s.promised;
    s.value = kvi_field_rest(&in);
    if (in.why || (flags == KVI_PAXOS_ACCEPTED && kvi_paxos_compare(s.accepted, s.promised) >= 0) ||
        (flags == 0 && s.value.len > 0))
        return corrupt();
    *state = s;
    return KV_OK;
}
