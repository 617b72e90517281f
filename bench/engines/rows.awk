# Reads the output of kv_bench --values. Prints a line for each row that was measured for libkv and
# at least one other engine: ratio, row, name of the best other engine, then p50 and p99 in
# microseconds for libkv and for that engine.
BEGIN { FS = "\t" }
NR == 1 {
    for (i = 1; i <= NF; i++)
        at[$i] = i
    next
}
{
    row = $at["group"] " " $at["row"] ":" $at["threads"]
    p50[row, $at["engine"]] = $at["p50_us"]
    p99[row, $at["engine"]] = $at["p99_us"]
    if ($at["engine"] == "libkv")
        ratio[row] = $at["ratio"]
    else if ($at["engine"] !~ /^(mapped|fast|plain)$/ && $at["ops_per_s"] > most[row]) {
        most[row] = $at["ops_per_s"]
        best[row] = $at["engine"]
    }
}
END {
    for (row in ratio)
        if (ratio[row] > 0)
            printf "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", ratio[row], row, best[row],
                   p50[row, "libkv"], p99[row, "libkv"], p50[row, best[row]], p99[row, best[row]]
}
