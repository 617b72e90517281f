# Plots the output of kv_bench --values=VALUES:
#
#   gnuplot -c bench/engines/engines.gnuplot VALUES RATIOS.svg LATENCIES.svg

rows = "< awk -f bench/engines/rows.awk '" . ARG1 . "' | sort -t '\t' -k 1,1g"
set datafile separator '\t'
if (system(rows[3:] . ' | wc -l') + 0 == 0) {
    print 'nothing to draw: no row has both libkv and another engine'
    exit status 1
}
stats rows using (log($1)) nooutput name 'R'
count = R_records
mean = exp(R_mean)

ahead = 0x2e8b57
close = 0xc9a227
behind = 0xc8553d
own = 0x1f5fa8
peer = 0xe08a1e

set terminal svg size 900, 120 + 16 * count font 'sans-serif,12' background '#ffffff'
set logscale x
set yrange [-0.8:count - 0.2]
set border 1 lc rgb '#888888'
set xtics nomirror out textcolor rgb '#222222'
set ytics nomirror scale 0 textcolor rgb '#222222'
set grid xtics lc rgb '#dddddd' lt 1
set lmargin 26
set key bmargin center horizontal Left reverse samplen 1.5 width 2

# Bars from 1 to the ratio, labelled with the ratio and the name of the other engine.
set output ARG2
set title sprintf("Operations per second, libkv relative to the best other engine: geometric mean %.2f", \
                  mean) font ',15'
set xrange [0.05:20]
set xtics ('1/16' 0.0625, '1/8' 0.125, '1/4' 0.25, '1/2' 0.5, '1' 1, '2' 2, '4' 4, '8' 8, '16' 16)
low(r) = r < 1 ? r : 1
high(r) = r < 1 ? 1 : r
colour(r) = r >= 1 ? ahead : r >= 0.9 ? close : behind
plot rows using 1:0:(low($1)):(high($1)):($0 - 0.36):($0 + 0.36):(colour($1)):ytic(2) \
         with boxxyerror fs solid 1 noborder lc rgb variable notitle, \
     rows using (low($1) * 0.96):0:($1 < 1 ? sprintf('%.2f of %s', $1, strcol(3)) : '') \
         with labels right font ',10' notitle, \
     rows using (high($1) * 1.04):0:($1 < 1 ? '' : sprintf('%.2f of %s', $1, strcol(3))) \
         with labels left font ',10' notitle, \
     NaN with boxes fs solid 1 noborder lc rgb ahead title 'ahead', \
     NaN with boxes fs solid 1 noborder lc rgb close title 'within a tenth', \
     NaN with boxes fs solid 1 noborder lc rgb behind title 'behind'

# A line from p50 to p99 for libkv, and one for the other engine with the highest rate.
set output ARG3
set title 'Latency in microseconds, from the median (dot) to the 99th percentile' font ',15'
set xrange [0.03:*]
set xtics auto
set format x '%g'
plot rows using 4:($0 + 0.18):4:5:ytic(2) with xerrorbars pt 7 ps 0.5 lw 2 lc rgb own title 'libkv', \
     rows using 6:($0 - 0.18):6:7 with xerrorbars pt 7 ps 0.5 lw 2 lc rgb peer \
         title 'the best peer'
