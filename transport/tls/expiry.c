/*
 * Decides when to report that a certificate of this side expires: its own, or that of an authority
 * above it.
 *
 * 1. Reports begin NOTICE_S before the end, but not before the last quarter of the certificate's
 *    life. So a certificate that is renewed after two thirds of it, as is usual, causes none.
 * 2. A report is repeated after half of the time that is left, within PAUSE_MIN_S and PAUSE_MAX_S.
 *    The end itself is reported at once, and then every PAUSE_ENDED_S.
 *
 * Times are seconds since 1970, in 64 bits on every platform. The caller reads the clock.
 */
#include "tls/impl.h"

#ifdef KVI_TLS_BUILT

#include <stdio.h>
#include <time.h>

#include <openssl/crypto.h>

#define DAY_S         INT64_C(86400)
#define NOTICE_S      (30 * DAY_S)
#define PAUSE_MIN_S   INT64_C(60)
#define PAUSE_MAX_S   DAY_S
#define PAUSE_ENDED_S INT64_C(3600)

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* Converts a time to seconds since 1970. It is valid, because OpenSSL has verified its
 * certificate. */
static int64_t seconds_of(const ASN1_TIME *time)
{
    const struct tm epoch = {.tm_year = 70, .tm_mday = 1};
    struct tm tm;
    int days = 0, seconds = 0;

    if (ASN1_TIME_to_tm(time, &tm))
        (void)OPENSSL_gmtime_diff(&days, &seconds, &epoch, &tm);
    return days * DAY_S + seconds;
}

void kvi_tls_expiry_note(struct kvi_tls *t, STACK_OF(X509) * chain)
{
    t->term_count = 0;
    for (int i = 0; i < sk_X509_num(chain) && i < KVI_TLS_CHAIN_MAX; i++) {
        const X509 *x = sk_X509_value(chain, i);
        struct kvi_tls_term *term = &t->terms[t->term_count++];
        int64_t end_s = seconds_of(X509_get0_notAfter(x));
        int64_t life_s = end_s - seconds_of(X509_get0_notBefore(x));
        char until[32];

        term->notice_s = end_s - least(NOTICE_S, life_s / 4);
        term->end.at_s = end_s;
        term->end.of_authority = i > 0;
        kvi_tls_name(X509_get_subject_name(x), term->end.subject, sizeof term->end.subject);
        snprintf(term->end.until, sizeof term->end.until, "%s",
                 kvi_tls_moment(X509_get0_notAfter(x), until));
    }
}

const struct kvi_tls_end *kvi_tls_end_to_report(struct kvi_tls *t, int64_t now_s)
{
    for (unsigned i = 0; i < t->term_count; i++) {
        struct kvi_tls_term *term = &t->terms[i];
        int64_t left_s = term->end.at_s - now_s;
        int64_t pause_s = left_s / 2 < PAUSE_MIN_S ? PAUSE_MIN_S : least(left_s / 2, PAUSE_MAX_S);

        /* Wait for the next report, unless the pause is too long: then the clock was set back. */
        if (now_s < term->notice_s || (now_s < term->next_s && term->next_s - now_s <= PAUSE_MAX_S))
            continue;
        term->next_s = now_s + (left_s > 0 ? least(pause_s, left_s) : PAUSE_ENDED_S);
        return &term->end;
    }
    return NULL;
}

#endif
