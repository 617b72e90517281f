/*
 * Reads a kv_statistics without naming its fields, for a program that exports them all.
 */
#ifndef KV_STATISTICS_HPP
#define KV_STATISTICS_HPP

#include "base.hpp"

#include <chrono>

namespace libkv
{

/** A kv_stat that does not depend on its statistics. The strings have static storage. */
struct figure {
    std::string_view name, unit, help;
    uint8_t kind;                              /* KV_STAT_… */
    int32_t level;                             /* the index in an array of levels; otherwise -1 */
    uint64_t value;                            /* of a histogram: its count */
    std::shared_ptr<const kv_latency> latency; /* empty unless the figure is a histogram */
};

/** Returns all figures, in the order of the fields. */
inline std::vector<figure> figures(const kv_statistics &stats)
{
    std::vector<figure> all;
    kv_stat s = KV_STAT_INIT;
    int code;

    while ((code = kv_stat_at(&stats, all.size(), &s)) != KV_ENOTFOUND) {
        check(code);
        all.push_back({s.name, s.unit, s.help, s.kind, s.level, s.value,
                       s.latency ? std::make_shared<const kv_latency>(*s.latency) : nullptr});
    }
    return all;
}

/** Returns a percentile of a histogram: 50 is the median, and 100 the maximum. */
inline std::chrono::nanoseconds percentile(const kv_latency &latency, double percent) noexcept
{
    return std::chrono::nanoseconds(
        static_cast<std::chrono::nanoseconds::rep>(kv_latency_percentile(&latency, percent)));
}

} // namespace libkv

#endif
