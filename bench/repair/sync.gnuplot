# Plots the output of kv_sync:
#
#   gnuplot -c bench/repair/sync.gnuplot VALUES SYNC.svg

set terminal svg size 860, 450 font 'sans-serif,12' background '#ffffff'
set output ARG2
set border 3 lc rgb '#888888'
set tics nomirror out textcolor rgb '#222222'
set grid lc rgb '#dddddd' lt 1
set logscale xy
set format xy '10^{%T}'
set key left top Left reverse samplen 2
set title 'Bytes that two replicas send until they are equal, with 10^6 records in one partition' font ',15'
set xlabel 'keys that differed'
set ylabel 'bytes'
plot ARG1 using ($1 > 0 ? $1 : NaN):2 with linespoints pt 7 ps 0.7 lw 2 lc rgb 0x1f5fa8 \
         title 'sent by both', \
     ARG1 using ($1 > 0 ? $1 : NaN):3 with linespoints pt 7 ps 0.7 lw 2 lc rgb 0xe08a1e \
         title 'values among them'
