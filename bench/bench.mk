# The benchmarks. The Makefile includes this file. bench/RESULTS.md has the figures and their method.

FLAGS.bench = $(COMMON) -D_GNU_SOURCE $(LIB_PATH) -Ibench $(WARN_STRICT)

# The other engines that kv_bench compares libkv with: those whose headers the compiler finds. The current ones
# that deps-bench has installed in PEERS come before those of the system.
PEERS      ?= $(abspath $(BUILD))/peers
if_peers    = $(if $(shell test -d '$(PEERS)/include' && echo yes),$1)
PEER_FLAGS  = $(call if_peers,-isystem $(PEERS)/include -DBENCH_CURRENT_PEERS)
has_header  = $(shell echo '$(hash)include <$1>' | $(CC) $(CPPFLAGS) $(PEER_FLAGS) -E -x c - >/dev/null 2>&1 && echo $2)
PEER_LIBS   = $(strip $(call if_peers,-L$(PEERS)/lib -Wl$(comma)-rpath$(comma)$(PEERS)/lib) \
              $(call has_header,rocksdb/c.h,-lrocksdb) \
              $(call has_header,leveldb/c.h,-lleveldb) $(call has_header,lmdb.h,-llmdb))
PEER_OBJ    = $(call objects,release,$(wildcard bench/engines/rocksdb.c bench/engines/leveldb.c \
              bench/engines/lmdb.c bench/engines/report.c))
$(RELEASE)/bench/peers: FORCE
	$(call record,'$(PEER_LIBS)')
$(PEER_OBJ): $(RELEASE)/bench/peers
$(PEER_OBJ): private FLAGS.bench += $(PEER_FLAGS)

# Returns the objects of the sources $1, which are named below bench/ and without .c.
bench_objects = $(1:%=$(RELEASE)/bench/%.o)

WIDE = $(patsubst bench/%.c,%,$(wildcard bench/wide/*.c))

# These sources belong to separate programs. All others are linked into kv_bench.
BENCH_ALONE = cost/kv_cost cost/instructions cost/copies \
              cluster/kv_scale cluster/node cluster/serializable disk/kv_disk frames/kv_frames frames/blocking frames/cached_gets \
              small/kv_small engines/sqlite $(WIDE)
BENCH_PARTS = $(filter-out $(call bench_objects,$(BENCH_ALONE)),$(call objects,release,$(filter bench/%,$(SOURCES))))
NODE_PARTS  = $(call bench_objects,cluster/node cluster/load cluster/fixed_rate cluster/large_puts cluster/watcher \
                cluster/serializable common/temp_store common/latency common/record common/socket_io)
# Lets kv_bench move its clocks forward: see bench/engines/skipped_time.h.
SKIPS_TIME  = -Wl,--wrap=clock_gettime

# The client of etcd.
GRPC_LIBS = $(call has_header,nghttp2/nghttp2.h,-lnghttp2)
$(RELEASE)/bench/nghttp2: FORCE
	$(call record,'$(GRPC_LIBS)')
$(call bench_objects,cluster/grpc): $(RELEASE)/bench/nghttp2

$(RELEASE)/bench/kv_bench: $(BENCH_PARTS) $(RELEASE)/libkv.a | $(RELEASE)/bench/kv_node
	$(call link,release,$(SKIPS_TIME) $(PEER_LIBS) $(GRPC_LIBS) $(LDLIBS) -lm)

$(RELEASE)/bench/kv_node: $(NODE_PARTS)
$(RELEASE)/bench/kv_scale: $(call bench_objects,cluster/kv_scale cluster/process common/interrupts common/socket_io \
                             common/temp_store)
$(RELEASE)/bench/kv_cost: $(call bench_objects,cost/kv_cost cost/instructions)
$(RELEASE)/bench/kv_copies: $(call bench_objects,cost/kv_cost cost/copies)
$(RELEASE)/bench/kv_copies: private LDLIBS += -Wl,--wrap=memcpy,--wrap=memmove,--wrap=realloc
$(addprefix $(RELEASE)/bench/kv_,node scale cost copies): $(RELEASE)/libkv.a
	$(call link,release,$(LDLIBS))

FRAMES_WRAPS = -Wl,--wrap=kv_step,--wrap=ppoll,--wrap=game_done,--wrap=kv_open
$(RELEASE)/bench/kv_frames: $(call bench_objects,frames/kv_frames frames/blocking frames/cached_gets \
  engines/libkv engines/leveldb engines/lmdb common/interrupts common/latency common/memory_limit \
  common/record common/temp_store) \
  $(patsubst %,$(RELEASE)/examples/recipes/%.o,game game_store recipe) $(RELEASE)/libkv.a
	$(call link,release,$(FRAMES_WRAPS) $(PEER_LIBS) $(LDLIBS))

SQLITE_LIBS = $(call has_header,sqlite3.h,-lsqlite3)
$(RELEASE)/bench/sqlite: FORCE
	$(call record,'$(SQLITE_LIBS)')
$(call bench_objects,engines/sqlite): $(RELEASE)/bench/sqlite
$(RELEASE)/bench/kv_small: $(call bench_objects,small/kv_small engines/sqlite engines/libkv engines/lmdb) $(RELEASE)/libkv.a
	$(call link,release,$(PEER_LIBS) $(SQLITE_LIBS) $(LDLIBS))

HIREDIS_LIBS = $(call has_header,hiredis/hiredis.h,-lhiredis)
$(RELEASE)/bench/hiredis: FORCE
	$(call record,'$(HIREDIS_LIBS)')
$(call bench_objects,wide/client_redis): $(RELEASE)/bench/hiredis

-include $(RELEASE)/bench/wide/libkv_cpp.d
$(RELEASE)/bench/wide/libkv_cpp.o: bench/wide/libkv_cpp.cpp $(RELEASE)/flags
	@mkdir -p $(@D)
	$(call say,CXX,$@)$(CXX) -std=c++23 -O2 -g -Wall -Iinclude -Ibindings/cpp -Ibench $(CPPFLAGS) -MMD -MP -c -o $@ $<

WIDE_PARTS = $(call bench_objects,$(WIDE) wide/libkv_cpp $(addprefix engines/,libkv lmdb leveldb rocksdb sqlite) \
               $(addprefix cluster/,client load nodes process redis syscalls system) \
               $(addprefix common/,interrupts latency record socket_io temp_store zipf))
WIDE_LIBS  = $(PEER_LIBS) $(SQLITE_LIBS) $(HIREDIS_LIBS) $(LDLIBS) -lstdc++ -lm
$(RELEASE)/bench/kv_wide: $(WIDE_PARTS) $(RELEASE)/libkv.a | $(RELEASE)/bench/kv_node
	$(call link,release,$(WIDE_LIBS))

FUSE_LIBS = $(call has_header,fuse3/fuse_opt.h,-lfuse3)
$(RELEASE)/bench/fuse: FORCE
	$(call record,'$(FUSE_LIBS)')
$(call bench_objects,disk/kv_disk): $(RELEASE)/bench/fuse
$(RELEASE)/bench/kv_disk: $(call bench_objects,disk/kv_disk common/latency common/temp_store)
	$(call link,release,$(FUSE_LIBS) -lpthread)

# The same objects with the library of another commit, which gets the same compiler options and kv.h. An old library
# lacks some calls. The linker names them, and the rows that need them fail.
AGAINST   ?= $(lastword $(RELEASED))
PAIRS     ?= 5
COMMITS    = $(BUILD)/commits
COMPARING  = $(if $(filter --wide,$(ARGS)),kv_wide,kv_bench)
LACKS_SOME = -Wl,--warn-unresolved-symbols

# Returns the path of the benchmark of commit $1. The folder is named by the hash, because a branch may move.
bench_of = $(COMMITS)/$(or $(shell git rev-parse -q --verify --short=12 '$1^{commit}'),$1)/$(COMPARING)

.PRECIOUS: $(COMMITS)/%/libkv.a $(COMMITS)/%/kv_node
$(COMMITS)/%/libkv.a: .ci/released include/kv.h $(RELEASE)/flags
	+$(call say,RELEASED,$*)sh .ci/released $* '$(@D)' $(call quote,$(filter -%,$(CC.release)) -g0 $(CFLAGS)) include/kv.h
$(COMMITS)/%/kv_node: $(NODE_PARTS) $(COMMITS)/%/libkv.a
	$(call link,release,$(LACKS_SOME) $(LDLIBS))
$(COMMITS)/%/kv_bench: $(BENCH_PARTS) $(COMMITS)/%/libkv.a | $(COMMITS)/%/kv_node
	$(call link,release,$(LACKS_SOME) $(SKIPS_TIME) $(PEER_LIBS) $(GRPC_LIBS) $(LDLIBS) -lm)
$(COMMITS)/%/kv_wide: $(WIDE_PARTS) $(COMMITS)/%/libkv.a | $(COMMITS)/%/kv_node
	$(call link,release,$(LACKS_SOME) $(WIDE_LIBS))

COMPARED = $(if $(COMMIT),$(call bench_of,$(COMMIT)),$(RELEASE)/bench/$(COMPARING)) $(call bench_of,$(AGAINST))

.PHONY: bench bench-release bench-cost bench-wide bench-plots bench-growth bench-scale
bench: $(RELEASE)/bench/kv_bench  ## compare with other engines, then measure a cluster (10 minutes); ARGS= goes to kv_bench
	@$< $(ARGS)

bench-release:  ## times of this tree, or of COMMIT=, divided by those of the last release, or of AGAINST=; ARGS= PAIRS=
	@$(MAKE) $(COMPARED)
	@echo '$(or $(COMMIT),this tree) against $(AGAINST)'
	@python3 bench/python/pairs.py $(PAIRS) $(COMPARED) $(ARGS)

DISK_GB    ?= 12
MB_PER_S   ?= 200
LATENCY_US ?= 500
.PHONY: bench-disk
bench-disk: $(RELEASE)/bench/kv_bench $(RELEASE)/bench/kv_disk  ## 4 GB on a throttled disk (up to 30 minutes); needs root; MB_PER_S= LATENCY_US= DISK_GB= ARGS=
	@sh bench/disk/slow_disk.sh $(RELEASE)/bench/kv_disk '$(DISK_GB)' '$(MB_PER_S)' '$(LATENCY_US)' $< --disk $(ARGS)

.PHONY: bench-frames
bench-frames: LATENCY_US = 8000
bench-frames: $(RELEASE)/bench/kv_frames $(RELEASE)/bench/kv_disk  ## frame times of a game, and latencies of cached gets, on a throttled disk (12 minutes); draws build/frames.svg; needs root; N= seconds (60), ARGS= stores
	@command -v gnuplot >/dev/null || { echo '$@: no gnuplot: make deps-bench installs it'; exit 1; }
	@sh bench/disk/slow_disk.sh $(RELEASE)/bench/kv_disk 2 '$(MB_PER_S)' '$(LATENCY_US)' \
	  $< '$(BUILD)/frames.tsv' '$(or $(N),60)' $(ARGS)
	@[ ! -s '$(BUILD)/frames.tsv' ] || gnuplot -c bench/frames/frames.gnuplot '$(BUILD)/frames.tsv' '$(BUILD)/frames.svg'

.PHONY: bench-small
bench-small: $(RELEASE)/bench/kv_small  ## space and device writes on small partitions, beside SQLite and LMDB; needs root; N= MiB of the largest (16)
	@sh bench/small/small.sh $< '$(or $(N),16)'

bench-cost: $(RELEASE)/bench/kv_cost $(RELEASE)/bench/kv_copies  ## instructions and copies of a request to a cluster; fails if they have risen by 5 %
	@CC='$(CC)' sh bench/cost/cost.sh $^

# The bindings and kvctl use this build of the library, which has the options that pip and npm would compile it with.
# Debian's bindings of the peers are for Debian's Python; BENCH_PYTHON= names another one.
BENCH_PYTHON ?= /usr/bin/python3
WIDE_PREFIX   = $(abspath $(BUILD))/wide
WIDE_ENV      = PATH="$(WIDE_PREFIX)/bin:$$PATH" LD_LIBRARY_PATH='$(WIDE_PREFIX)/lib' LIBKV_USE_INSTALLED=1 \
                PKG_CONFIG_PATH='$(WIDE_PREFIX)/lib/pkgconfig' PYTHONPATH='$(WIDE_PREFIX)/python' \
                NODE_PATH='$(WIDE_PREFIX)/node:$(PEERS)-node/node_modules'

$(WIDE_PREFIX)/installed: $(RELEASE)/libkv.so.$(VERSION) $(TOOLS)
	@$(MAKE) -s install PREFIX='$(@D)'
	@touch $@

$(WIDE_PREFIX)/python/installed: include/kv.h $(wildcard $(addprefix bindings/python/,setup.py native/* src/libkv/*.py)) \
  | $(WIDE_PREFIX)/installed
	$(Q)rm -rf $(@D)
	$(call say,PIP,$(@D))$(WIDE_ENV) $(BENCH_PYTHON) -m pip install -q --no-index --no-build-isolation \
	  --root-user-action=ignore --target $(@D) ./bindings/python
	@touch $@

$(WIDE_PREFIX)/node/installed: include/kv.h $(wildcard $(addprefix bindings/node/,build.js build/kv.node package-lock.json native/*)) \
  | $(WIDE_PREFIX)/installed
	$(call say,NPM,$(@D))cd bindings/node && npm ci --silent --ignore-scripts --no-audit --no-fund && \
	  $(WIDE_ENV) node build.js
	$(Q)mkdir -p $(@D) && ln -sfn '$(abspath bindings/node)' $(@D)/libkv && touch $@

bench-wide: $(RELEASE)/bench/kv_wide $(addprefix $(WIDE_PREFIX)/,installed python/installed node/installed)  ## CPU time of each feature through each interface, beside the usual peers (5 minutes); ARGS=--help
	@$(WIDE_ENV) $(BENCH_PYTHON) -B bench/wide/wide.py $< $(ARGS)

# Measures, then draws the plots $2 in the build directory by bench/engines/$1.gnuplot.
define measure_and_draw
	@command -v gnuplot >/dev/null || { echo '$@: no gnuplot: make deps-bench installs it'; exit 1; }
	@$< $3 --values='$(BUILD)/$1.tsv' $(ARGS)
	@gnuplot -c bench/engines/$1.gnuplot '$(BUILD)/$1.tsv' $(patsubst %,'$(BUILD)/%.svg',$2)
	@echo $(patsubst %,'$(BUILD)/%.svg',$2)
endef

bench-plots: $(RELEASE)/bench/kv_bench  ## the same, drawn in build/ratios.svg and build/latencies.svg
	$(call measure_and_draw,engines,ratios latencies)

.PHONY: bench-summary
bench-summary:  ## draw the plot of the README again, from the figures in bench/RESULTS.md
	@mkdir -p '$(BUILD)'
	@gnuplot -c bench/engines/summary.gnuplot bench/RESULTS.md '$(BUILD)/summary.svg'
	@mv '$(BUILD)/summary.svg' bench/summary.svg

bench-growth: $(RELEASE)/bench/kv_bench  ## costs as the data grows to N= records (10M), 100 times the memory; draws build/growth.svg
	$(call measure_and_draw,growth,growth,--growth=$(or $(N),10M))

bench-scale: $(RELEASE)/bench/kv_scale  ## cost of an idle node among N= processes (100) in network namespaces; needs root
	@$< $(N)
