# Plots the output of kv_bench --growth=N --values=VALUES. VALUES may be the concatenation of several
# such files, for example if the engines grew to different sizes:
#
#   gnuplot -c bench/engines/growth.gnuplot VALUES GROWTH.svg

engines = 'libkv rocksdb leveldb lmdb'
array colours[4] = [0x1f5fa8, 0xc8553d, 0xe08a1e, 0x2e8b57]
file = ARG1
of(name) = "< awk '$2 == \"" . name . "\"' '" . file . "'"
has(name) = int(system("awk '$2 == \"" . name . "\"' '" . file . "' | wc -l")) > 0

there = ''
do for [e in engines] {
    if (has(e)) { there = there . ' ' . e }
}
colour(name) = colours[name eq 'libkv' ? 1 : name eq 'rocksdb' ? 2 : name eq 'leveldb' ? 3 : 4]

set terminal svg size 1000, 900 font 'sans-serif,12' background '#ffffff'
set output ARG2
set border 3 lc rgb '#888888'
set tics nomirror out textcolor rgb '#222222'
set grid lc rgb '#dddddd' lt 1
set logscale xy
set format x '10^{%T}'
set xrange [] noextend

set multiplot layout 3, 2 title 'Growing stores, by number of records' font ',15' \
    margins 0.08, 0.97, 0.05, 0.89 spacing 0.09, 0.09

# Column, unit and title.
draw = "plot for [e in there] of(e) using 1:(column(c) / unit) with linespoints pt 7 ps 0.6 lw 2 lc rgb colour(e) title e"
set format y '%g'
set title 'puts per second, thousands'
c = 3; unit = 1e3
set key center top horizontal Left reverse maxrows 1 samplen 2 width 2 at screen 0.52, 0.965
eval(draw)
unset key
set title 'gets per second, thousands'
c = 9; unit = 1e3
eval(draw)
set title 'slowest put, ms'
c = 6; unit = 1e3
eval(draw)
set title 'opening until the first answer, ms'
c = 10; unit = 1
eval(draw)
unset logscale y
set yrange [0:*]
set title 'bytes written for each byte put'
c = 7; unit = 1
eval(draw)
set title 'bytes occupied for each byte kept'
c = 8; unit = 1
eval(draw)
unset multiplot
