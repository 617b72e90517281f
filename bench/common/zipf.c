/*
 * The algorithm is that of Gray et al., "Quickly generating billion-record synthetic databases",
 * 1994.
 */
#include "common/zipf.h"

#include <math.h>

#define THETA 0.99

zipf zipf_make(uint64_t count)
{
    zipf z = {.count = (double)count, .alpha = 1 / (1 - THETA), .second = 1 + pow(0.5, THETA)};
    for (uint64_t i = 1; i <= count; i++)
        z.zeta += pow(1 / (double)i, THETA);
    z.eta = (1 - pow(2 / z.count, 1 - THETA)) / (1 - z.second / z.zeta);
    return z;
}

uint64_t zipf_at(const zipf *z, uint64_t random)
{
    double u = (double)(random >> 11) / 9007199254740992.0; /* 2^53 */
    double part = u * z->zeta;
    if (part < 1)
        return 0;
    if (part < z->second)
        return 1;
    double rank = z->count * pow(z->eta * u - z->eta + 1, z->alpha);
    return rank < z->count ? (uint64_t)rank : (uint64_t)z->count - 1;
}
