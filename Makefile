# libkv: build, check, install. `make help` lists the targets.
#
# Everything is built below $(BUILD)/<profile>/, at the same path as its source. A profile is a set of
# compiler options:
#
#   release   the libraries, examples, kv_bench      asan      address + undefined + leak
#   debug     the tests (Criterion)                  tsan      threads
#   fuzz      libFuzzer targets (clang)              valgrind, coverage, optimized, counting, whole
#
# Reading this file runs no compiler or pkg-config: `make deps demo` must work before they are installed.
#
# Variables: CC AR CFLAGS CPPFLAGS LDFLAGS PREFIX BINDIR LIBDIR INCLUDEDIR MANDIR COMPLETIONDIR DESTDIR BUILD, and
#   TCP=0, TLS=0    build without the default transport, or without its encryption
#   V=1             show commands
#   WERROR=-Werror  make warnings fatal, as lint does
#   PLAIN=1         run the tests without Criterion
#   TESTS=FILES     run only the tests of these sources
#   LANE=clock      run only the tests that depend on the wall clock; LANE=compute: only the others
#   ASAN_CC=clang   the compiler of the asan profile; TSAN_CC: that of the tsan profile
#   AGGRESSIVE=1    link the debug tests with a library that gcc has optimized aggressively, as a whole, and by counted branches
#   JOINED='asan lint'   these profiles, lint or released compile the sources of a folder as one file; needs Python
#   UBSAN_TRAP=1    clang's UBSan stops a program with SIGILL, and does not describe the error
#   QUICK_CLANG=1   clang keeps only line tables, and leaves out optimizations that cost more time than they save in one run
#   QUICK_LINK=1    link the tests at a fixed address, with gold, or with lld for clang
#   SEED= SEEDS= SECONDS= OPS= KILLS=   are passed to the tests that use them

VERSION := $(shell sh build-aux/version)
SONAME   = libkv.so.0
BUILD   ?= build
PREFIX  ?= /usr/local
BINDIR  ?= $(PREFIX)/bin
LIBDIR  ?= $(PREFIX)/lib
INCLUDEDIR ?= $(PREFIX)/include
MANDIR  ?= $(PREFIX)/share/man
COMPLETIONDIR ?= $(PREFIX)/share/bash-completion/completions
UNITDIR ?= $(PREFIX)/lib/systemd/system
INSTALL ?= install
ASAN_CC ?= $(CC)
TSAN_CC ?= $(CC)
FUZZ_CC ?= clang
FUZZ_SECONDS = $(or $(SECONDS),20)
PROFILE ?= debug
WERROR  ?=
PLAIN   ?=
Q        = $(if $(V),,@)
# Prints one short line for each command; V=1 shows the command itself, -s nothing.
say      = $(if $(V),,@$(if $(findstring s,$(firstword -$(MAKEFLAGS))),,printf '  %-8s %s\n' '$1' '$2';))

.DEFAULT_GOAL = all
MAKEFLAGS += --no-builtin-rules
.SUFFIXES:
.DELETE_ON_ERROR:

# `make install` installs what was built last. It uses the options of that build, which sudo would not pass on.
ifeq ($(filter-out install install-%,$(or $(MAKECMDGOALS),all)),)
$(eval $(file <$(BUILD)/release/options))
endif

# ---- sources ------------------------------------------------------------------------------

KV_SRC     := $(shell sh build-aux/sources kv)
SIM_SRC    := $(shell sh build-aux/sources sim)
EXAMPLE_SRC = $(wildcard examples/*.c examples/demo/*.c)
KVCTL_SRC   = $(wildcard examples/kvctl/*.c)
PAGE_FILES  = $(wildcard $(addprefix examples/kvctl/*.,html css js))
TOOL_PART   = examples/tools.c
RECIPE_SRC  = $(wildcard examples/recipes/*.c)
BENCH_SRC   = $(wildcard bench/*.c)
FUZZ_SRC    = $(wildcard tests/fuzz/*_fuzz.c)
UNIT_SRC    = $(wildcard tests/unit/*/*_test.c)
UPGRADE_SRC = tests/upgrade/upgrade_test.c
BROWSER_SRC = tests/browser/dashboard_test.c
SUITE_SRC   = $(filter-out $(UPGRADE_SRC) $(BROWSER_SRC),$(wildcard tests/integration/*_test.c tests/sim/*_test.c))
SIMTEST_SRC = $(wildcard tests/sim/*_test.c)
WORKER_SRC  = $(wildcard tests/integration/*_worker.c)
OLDER_SRC   = $(wildcard tests/older/*.c)
CONSUMER_SRC = $(wildcard tests/consumers/*.c)
PLANTED_SRC = $(wildcard tests/planted/*.c)
PLAIN_SRC   = $(wildcard tests/support/plain/*.c)
# The module of the Python binding. pip builds it; make only lints it.
NATIVE_SRC  = $(wildcard bindings/python/native/*.c)
# Helpers of tests go into an archive that every test program is linked with.
HELPER_SRC  = $(wildcard tests/support/*.c) \
              $(filter-out %_test.c %_worker.c,$(wildcard tests/integration/*.c tests/upgrade/*.c tests/sim/*.c tests/unit/*/*.c)) \
              $(filter-out %_fuzz.c,$(wildcard tests/fuzz/*.c))
PROGRAM_SRC = $(UNIT_SRC) $(SUITE_SRC) $(UPGRADE_SRC) $(BROWSER_SRC) $(WORKER_SRC) $(PLANTED_SRC)

HEADERS = $(wildcard include/*.h lib/*/*.h transport/*.h examples/*.h examples/*/*.h bench/*.h \
            tests/*/*.h tests/*/*/*.h tests/support/*/criterion/*.h bindings/python/native/*.h)
SOURCES = $(KV_SRC) $(SIM_SRC) $(EXAMPLE_SRC) $(KVCTL_SRC) $(RECIPE_SRC) $(BENCH_SRC) $(FUZZ_SRC) $(UNIT_SRC) \
          $(SUITE_SRC) $(UPGRADE_SRC) $(BROWSER_SRC) $(WORKER_SRC) $(OLDER_SRC) $(CONSUMER_SRC) $(PLANTED_SRC) \
          $(PLAIN_SRC) $(HELPER_SRC) $(NATIVE_SRC)
CPP_SRC = $(wildcard bindings/cpp/*.[ch]pp bindings/cpp/*/*.[ch]pp)
MAN     = $(wildcard man/*.[137])

# ---- options ------------------------------------------------------------------------------

# TCP=0: no default transport, no libuv. TLS=0: the transport has no encryption, no OpenSSL.
TCP ?= 1
TLS ?= $(TCP)
NET.00   = -DKV_WITHOUT_TCP -DKV_WITHOUT_TLS
NET.01   = $(NET.00)
NET.10   = -DKV_WITHOUT_TLS
NET.11   =
NET_LIBS.10 = -luv
NET_LIBS.11 = -luv -lssl -lcrypto
NET      = $(NET.$(TCP)$(TLS))
NET_LIBS = $(NET_LIBS.$(TCP)$(TLS))

LDLIBS = $(NET_LIBS) -lzstd -lxxhash -lpthread -ldl
KVCTL_LIBS = -ljansson -lcsv -lpthread
# $1 headers, $2 libraries: `yes` if a program can use them.
can_link   = $(shell echo 'int main(void) { return 0; }' | $(CC) $(CPPFLAGS) $(CFLAGS) $(LDFLAGS) \
               $(addprefix -include ,$1) -x c - -o /dev/null $2 2>/dev/null && echo yes)
# Without this library, kvctl has no dashboard. Only recipes ask, so the packages of this run are installed by then.
HTTP_LIBS  = $(eval HTTP_LIBS := $(if $(call can_link,microhttpd.h,-lmicrohttpd),-lmicrohttpd))$(HTTP_LIBS)

# Every other target waits until these have installed the packages, also with -j.
DEPS_GOALS = $(filter deps deps-%,$(MAKECMDGOALS))

WARN = -Wall -Wextra -Wshadow -Wstrict-prototypes -Wold-style-definition -Wundef -Wvla \
       -Wpointer-arith -Wwrite-strings
WARN_STRICT = $(WARN) -Wpedantic -Wconversion -Wmissing-prototypes -Wcast-qual -Wswitch-enum \
              -Wnull-dereference

# gcc on x86 clears and copies structs of a few hundred bytes by `rep stos` and `rep movs`, which are slow to start.
QUICK_CALLS = $(eval QUICK_CALLS := $(if $(call can_link,,-Werror $(LIBC_CALLS)),$(LIBC_CALLS)))$(QUICK_CALLS)
LIBC_CALLS  = -mstringop-strategy=libcall -fno-plt

# Flags by folder. The library uses only C11 and POSIX, and hides all symbols that the version script does not
# name.
FLAGS.lib      = -std=c11 -D_POSIX_C_SOURCE=200809L -D_FILE_OFFSET_BITS=64 -Iinclude -Ilib \
                 -fPIC -fvisibility=hidden $(WARN_STRICT)
# A transport includes only the public header, like a host's own, and may use all of the system.
FLAGS.transport = -std=c11 -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64 -Iinclude \
                  -fPIC -fvisibility=hidden $(WARN_STRICT) $(NET)
FLAGS.examples = -std=c11 -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64 -Iinclude $(WARN_STRICT)
FLAGS.bench    = -std=c11 -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64 -Iinclude -Ilib -Ibench $(WARN_STRICT)
FLAGS.tests    = -std=c11 -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64 -Iinclude -Ilib -Itests $(WARN) $(NET)
FLAGS.bindings = -std=c11 -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64 -Iinclude -isystem $(PYTHON_INCLUDE) -fPIC $(WARN_STRICT)
PYTHON_INCLUDE = $(eval PYTHON_INCLUDE := $(shell $(PYTHON) -c 'import sysconfig; print(sysconfig.get_path("include"))'))$(PYTHON_INCLUDE)

# Options by profile. PLAIN.x: the tests run under tests/support/plain instead of Criterion. That runs them in one
# process, which TSan and the leak check need.
PROFILES = release debug asan tsan fuzz valgrind coverage optimized counting whole

CHECKS       = -DKVI_CHECK_LOCKS -fno-omit-frame-pointer
OPT.release  = -O2 -g $(QUICK_CALLS)
OPT.debug    = -O1 -g $(CHECKS)
UNDEFINED    = -fno-sanitize-recover=all $(if $(UBSAN_TRAP),-fsanitize-trap=undefined)
OPT.asan     = -O1 -g $(CHECKS) -fsanitize=address,undefined $(UNDEFINED)
OPT.tsan     = -O1 -g $(CHECKS) -fsanitize=thread
OPT.fuzz     = -O1 -g $(CHECKS) -fsanitize=fuzzer-no-link,address,undefined $(UNDEFINED)
OPT.valgrind = -O1 -g $(CHECKS)
OPT.coverage = -O0 -g $(CHECKS) --coverage -fprofile-update=atomic
OPT.optimized = -O2 $(INLINING) $(CHECKS)
# `whole` is optimized by the counts of branches that `counting` has taken in a few simulations. The two must agree in the
# passes that come before the counters. The later ones would only cost time in `counting`.
GUIDED       = -O2 $(INLINING) -DKVI_CHECK_LOCKS --param profile-func-internal-id=1
OPT.counting = $(GUIDED) -fprofile-arcs -w -fno-inline-functions-called-once --param inline-unit-growth=0 \
               --param large-unit-insns=0 -fno-ipa-cp -fno-ipa-sra -fno-ipa-icf -fno-tree-pre -fno-code-hoisting \
               -fno-tree-dominator-opts -fno-tree-loop-optimize -fno-tree-vectorize -fno-gcse -fno-dse -fno-crossjumping \
               -fno-rerun-cse-after-loop -fno-expensive-optimizations -fno-schedule-insns2 -fno-peephole2 \
               -fno-reorder-blocks -fira-region=one
OPT.whole    = $(GUIDED) -g -flto -fbranch-probabilities -Wno-missing-profile
# So much inlining makes gcc warn of paths that no call takes.
INLINING     = -finline-limit=1000 -fstrict-aliasing -Wno-maybe-uninitialized -Wno-null-dereference

PLAIN.release  = $(PLAIN)
PLAIN.debug    = $(PLAIN)
PLAIN.asan     = 1
PLAIN.tsan     = 1
PLAIN.fuzz     = 1
PLAIN.valgrind = 1
PLAIN.coverage = 1

CC.fuzz  = $(FUZZ_CC)
CC.asan  = $(ASAN_CC)
CC.tsan  = $(TSAN_CC)
CC.of    = $(or $(CC.$1),$(CC))
# gold cannot export the symbols of clang's sanitizers.
# A program at a fixed address also starts sooner, and Criterion starts it again for each test.
linker_of = $(if $(QUICK_LINK),-no-pie -Wl$(comma)--build-id=none \
              -fuse-ld=$(if $(findstring clang,$(call CC.of,$1)),lld -Wl$(comma)--threads=1,gold))
# Optimizing a test takes longer than running it, unless its own code does much of the work.
BUSY_TESTS = $(patsubst %,tests/%_test.c,sim/c5_gossip sim/paxos sim/s1_power sim/s6_model integration/limits \
               integration/s8_threads)
unoptimized = $(filter tests/unit/% $(BUILD)/$1/tests/unit/%.c tests/%_test.c,$(filter-out $(BUSY_TESTS),$<))
flags_of = $(OPT.$1) $(if $(call unoptimized,$1),-O0) \
           $(if $(QUICK_LINK),$(if $(filter-out release,$1),-fno-pic)) $(CFLAGS)

# Not every version of clang has these options, so it is asked once. The first one leaves out ASan's checks of those
# accesses to the stack that clang proves to be safe, as clang 18 does by default.
CLANG_OPTIONS = $(addprefix -mllvm ,-asan-use-stack-safety -experimental-debug-variable-locations=false \
                  -instcombine-max-iterations=1 -max-devirt-iterations=0 -disable-peephole -disable-copyprop \
                  -disable-postra-machine-sink -disable-postra-machine-licm -enable-shrink-wrap=false)
CLANG_HASTE   = $(eval CLANG_HASTE := $(shell $(CC.$1) $(CLANG_OPTIONS) -S -xc -o /dev/null /dev/null 2>/dev/null && \
                  echo $(CLANG_OPTIONS)))$(CLANG_HASTE)

# $1 profile. The quick selection of instructions makes slower code, so the library does without it, unless TSan's calls
# outweigh it. gcc spends much time on the origin of each token of Criterion's macros.
haste_of = $(if $(and $(QUICK_CLANG),$(findstring clang,$(CC.$1))),-g1 $(addprefix -mllvm ,-inline-threshold=40 \
             -enable-misched=false -disable-machine-cse -disable-machine-licm -disable-machine-sink \
             $(if $(filter tsan,$1)$(filter tests/%,$*),-fast-isel)) $(CLANG_HASTE)) \
           $(if $(and $(AGGRESSIVE),$(filter debug,$1),$(filter tests/%_test.c,$<)),-ftrack-macro-expansion=0)

# ---- rules of every profile ---------------------------------------------------------------

objects  = $(patsubst %.c,$(BUILD)/$1/%.o,$2)
programs = $(patsubst %.c,$(BUILD)/$1/%,$2)
# The unit tests that start threads. TSan sees only these, because it finds nothing in the others. `make asan` fails a
# test that starts a thread and is not listed (tests/support/plain/threads.h).
THREADED = api/add_threads \
           api/cancel api/checkpoint api/compact_threads api/condition api/delete_range api/delete_range_threads \
           api/dump api/explain api/fork api/get_many api/get_threads api/older api/open api/open_sizes api/placed_async \
           api/node_calls_threads api/read_only api/repair api/ring api/stats api/store api/submit api/submit_threads api/txn_threads api/verify \
           api/watch_threads \
           base/budget base/epoch base/error lsm/iter_open lsm/log_sync lsm/read lsm/snapshot lsm/tables \
           lsm/task lsm/write_threads memtable/memtable node/mailbox node/open node/step os/event os/fork os/fs_mem \
           os/fs os/lock os/notifier os/step_executor os/thread_pool os/thread sim/sim_history \
           sim/sim_transport_check sstable/block_allocator sstable/block_cache sstable/codec sstable/table \
           storage/sync transport/loop transport/tcp_check transport/tcp_names transport/tcp_process \
           transport/tcp_secure transport/tcp transport/tls
THREADED_SRC = $(THREADED:%=tests/unit/%_test.c)
# The tests that depend on the wall clock, because they use real threads, processes, sockets or time limits. They run in a
# lane of their own (tests/support/run.sh).
CLOCK_SRC = $(THREADED_SRC) tests/integration/% tests/unit/os/% tests/unit/transport/% \
            tests/unit/api/wait_test.c tests/unit/node/close_test.c

# $1 profile, $2 sources: those that a test run uses. TSan runs only tests with threads. SKIP= names sources to leave out.
ONLY.tsan = $(THREADED_SRC) tests/integration/%
UNUSED.tsan = $(wildcard tests/sim/c[0-9]_*.c tests/sim/twin*.c)
selected  = $(filter-out $(SKIP),$(filter $(or $(TESTS),%),$(filter $(or $(ONLY.$1),%),$2)))
# $1 profile: the tests that share a program. Under a sanitizer, a program takes long to link and to map its heap.
united    = $(UNIT_SRC) $(if $(and $(PLAIN.$1),$(filter $1,$(JOINED))),$(filter-out %/c1_swarm_test.c,$(SIMTEST_SRC)))
# $1 profile, $2 sources, $3 name: one program for those that share it, and one for each other test.
programs_of = $(if $(filter $(call united,$1),$2),$(BUILD)/$1/$3) $(call programs,$1,$(filter-out $(call united,$1),$2))
# The longest programs start first, so that no processor is idle at the end.
LONGEST  = $(wildcard $(patsubst %,tests/%_test.c,sim/c1_swarm sim/s1_power sim/s6_model sim/c4_spaces \
             sim/lost_history sim/c3_collect integration/c7 integration/limits integration/s8_threads))
ALL_SRC  = $(UNIT_SRC) $(LONGEST) $(filter-out $(LONGEST),$(SUITE_SRC))
clock_src   = $(call selected,$1,$(filter $(CLOCK_SRC),$(ALL_SRC)))
compute_src = $(call selected,$1,$(filter-out $(CLOCK_SRC),$(ALL_SRC)))
clock_programs   = $(call programs_of,$1,$(call clock_src,$1),clock_unit_tests)
compute_programs = $(call programs_of,$1,$(call compute_src,$1),unit_tests)

# The programs of a test run, and the programs that these start.
test_programs = $(foreach lane,$(or $(LANE),clock compute),$(call $(lane)_programs,$1))
workers       = $(if $(call selected,$1,$(filter tests/integration/%,$(SUITE_SRC))),$(call all_workers,$1))
all_workers   = $(call programs,$1,$(WORKER_SRC))

# These take the place of functions of other libraries in every test program. So none asks the machine's resolver.
INTERPOSED   = tests/support/names.c tests/support/criterion_workers.c

# A compiler needs about as long to start and to read the headers as to translate a source. So JOINED makes one file of the
# sources that a folder has in each of these sets. A source stays alone if it defines a macro before it includes a header,
# which may depend on that macro.
SETS        = library clock compute helpers
SET.library = $(KV_SRC) $(SIM_SRC)
SET.clock   = $(filter $(UNIT_SRC),$(call clock_src,$1))
SET.compute = $(filter $(call united,$1),$(call compute_src,$1))
# Only the helpers that no worker needs. Their one object refers to the runner of tests, which has its own main().
SET.helpers = $(filter-out $(UNUSED.$1),$(filter tests/sim/c1_% tests/sim/twin%,$(HELPER_SRC)))
NOT_JOINED := $(if $(JOINED),$(shell grep -lPz '\n.define [^\0]*\n.include' $(SET.library) $(UNIT_SRC) tests/sim/*.c)) transport/%
# $1 profile, $2 set
joined_src = $(if $(filter $1,$(JOINED)),$(filter-out $(NOT_JOINED),$(call SET.$2,$1)))
objects_of = $(call objects,$1,$(filter-out $(call joined_src,$1,$2),$(call SET.$2,$1)) \
               $(addsuffix $2.joined.c,$(sort $(dir $(call joined_src,$1,$2)))))
# $1 profile, $2 FOLDER/SET
parts_of   = $(filter $(wildcard $(dir $2)*.c),$(call joined_src,$1,$(notdir $2)))

# Keeps the joined sources. Without JOINED, the empty list keeps all files. But make then walks the prerequisites of a file
# once for each path to it, which takes seconds with AGGRESSIVE.
JOINED_OBJ := $(filter %.joined.o,$(foreach p,$(filter $(PROFILES),$(JOINED)),$(foreach s,$(SETS),$(call objects_of,$p,$s))))
.SECONDARY: $(JOINED_OBJ:.o=.c) $(JOINED_OBJ:.joined.o=.parts) \
            $(if $(JOINED),$(foreach d,$(sort $(dir $(SET.library))),$(BUILD)/joined/$dlibrary.c $(BUILD)/joined/$dparts))

# Rewrites a file only if its text has changed, so that a change of options rebuilds the targets that depend on
# it. Options may contain quotes.
quote  = '$(subst ','\'',$1)'
record = $(call record_lines,$(call quote,$1))
record_lines = @mkdir -p $(@D); new=$@.$$$$; printf '%s\n' $1 >$$new; \
               if cmp -s $$new $@; then rm -f $$new; else mv -f $$new $@; fi

# Follows a compiler's command. Shows its messages, and keeps them beside the object for lint.
keep_warnings = 2>$(@:.o=.warnings); status=$$?; [ ! -s $(@:.o=.warnings) ] || cat $(@:.o=.warnings) >&2; exit $$status

# $1 profile, $2 further options
compile = $(call say,CC,$@)$(call CC.of,$1) $(if $(filter tests/%,$*),-Itests/support/$(if $(PLAIN.$1),plain,short)) \
          $(FLAGS.$(firstword $(subst /, ,$*))) $(WERROR) $(call flags_of,$1) $(call haste_of,$1) $(CPPFLAGS) $2 \
          -MMD -MP -c -o $@ $< $(keep_warnings)
JOINER  = build-aux/join.py build-aux/amalgamate.py
# The command python3 may be a version manager's script, which takes longer than the join. So this asks it only once.
PYTHON  = $(eval PYTHON := $(shell python3 -c 'import sys; print(sys.executable)'))$(PYTHON)
JOIN_SOURCES = $(PYTHON) -B -S build-aux/join.py

# $1 profile: the library that its tests are linked with.
tested_library = $(BUILD)/$(if $(and $(AGGRESSIVE),$(filter debug,$1)),whole/libkvwhole.a,$1/libkvsim.a)

# clang and clang-tidy take a tenth less time if malloc() uses huge pages and keeps more blocks at hand.
%.o %.ok: private export GLIBC_TUNABLES = glibc.malloc.hugetlb=1:glibc.malloc.top_pad=4194304:glibc.malloc.tcache_count=500

.SECONDEXPANSION:
define PROFILE_RULES
$(BUILD)/$1/flags: FORCE | $(DEPS_GOALS)
	$$(call record,$$(call CC.of,$1) $$(call flags_of,$1) $$(call haste_of,$1) $$(CPPFLAGS) $$(WERROR) \
	  $$(FLAGS.lib) $$(FLAGS.transport) $$(FLAGS.examples) $$(FLAGS.bench) $$(FLAGS.tests) \
	  $$(PLAIN.$1))

$(BUILD)/$1/contents: FORCE | $(DEPS_GOALS)
	$$(call record,$$(KV_SRC) $$(SIM_SRC) $$(HELPER_SRC) $$(UNIT_SRC) $$(PLAIN_SRC) $$(BENCH_SRC) \
	  $$(call tested_library,$1) $$(filter $1,$$(JOINED)))

$(BUILD)/$1/selection: FORCE | $(DEPS_GOALS)
	$$(call record,$$(call selected,$1,$$(call united,$1)) $$(CLOCK_SRC))

$(BUILD)/$1/%.o: %.c $(BUILD)/$1/flags
	@mkdir -p $$(@D)
	$$(call compile,$1)

$(BUILD)/$1/%.joined.o: $(BUILD)/$1/%.joined.c $(BUILD)/$1/flags
	$$(call compile,$1,-iquote $$(*D) -Wno-shadow -Wno-misleading-indentation)

$(BUILD)/$1/%.parts: FORCE | $(DEPS_GOALS)
	$$(call record,$$(call parts_of,$1,$$*))

$(BUILD)/$1/%.joined.c: $$$$(call parts_of,$1,$$$$*) $(JOINER) $(BUILD)/$1/%.parts
	$$(Q)$$(JOIN_SOURCES) $$(filter %.c,$$^) >$$@

$(BUILD)/$1/%/library.joined.c: $(BUILD)/joined/%/library.c
	$$(Q)mkdir -p $$(@D) && cp $$< $$@

$(BUILD)/$1/libkv.a: $(call objects,$1,$(KV_SRC))
$(BUILD)/$1/libkvsim.a: $(call objects_of,$1,library)
$(BUILD)/$1/libkvtest.a: $(call objects_of,$1,helpers) \
  $(call objects,$1,$(filter-out $(INTERPOSED) $(UNUSED.$1) $(SET.helpers),$(HELPER_SRC)) $(if $(PLAIN.$1),$(PLAIN_SRC)))
# T: an archive that is not installed only names its objects.
$(BUILD)/$1/libkv.a $(BUILD)/$1/libkvsim.a $(BUILD)/$1/libkvtest.a: $(BUILD)/$1/contents
	@rm -f $$@
	$$(call say,AR,$$@)$$(AR) rcs$(if $(filter-out release,$1),T) $$@ $$(filter %.o,$$^)

$(BUILD)/$1/unit_tests: $(call objects_of,$1,compute) $(BUILD)/$1/selection
$(BUILD)/$1/clock_unit_tests: $(call objects_of,$1,clock) $(BUILD)/$1/selection
$(call programs,$1,$(PROGRAM_SRC) $(FUZZ_SRC)): %: %.o
$(BUILD)/$1/unit_tests $(BUILD)/$1/clock_unit_tests $(call programs,$1,$(PROGRAM_SRC)): \
  $(call objects,$1,$(INTERPOSED))
$(BUILD)/$1/unit_tests $(BUILD)/$1/clock_unit_tests $(call programs,$1,$(PROGRAM_SRC)): \
  $(BUILD)/$1/libkvtest.a $(call tested_library,$1) $(BUILD)/$1/contents
	$$(call say,LINK,$$@)$$(call CC.of,$1) $$(call flags_of,$1) $$(LDFLAGS) $$(call linker_of,$1) -o $$@ \
	  $$(filter %.o,$$^) $$(filter %.a,$$^) $$(if $$(PLAIN.$1),,-lcriterion) $$(LDLIBS)

$(BUILD)/$1/examples/kvctl/http: FORCE | $(DEPS_GOALS)
	$$(call record,$$(HTTP_LIBS))
$(BUILD)/$1/examples/kvctl/dashboard_http.o: $(BUILD)/$1/%.o: %.c $(BUILD)/$1/flags $(BUILD)/$1/examples/kvctl/http
	$$(call compile,$1,$$(if $$(HTTP_LIBS),,-DKVCTL_WITHOUT_HTTP))

$(BUILD)/$1/examples/kvctl/page.o: $(PAGE_FILES) build-aux/embed $(BUILD)/$1/flags
	$$(Q)mkdir -p $$(@D) && sh build-aux/embed $(PAGE_FILES) >$$(@:.o=.c)
	$$(call say,CC,$$@)$$(call CC.of,$1) $$(call flags_of,$1) -c -o $$@ $$(@:.o=.c)

# The tests of kvctl run the program of their own profile.
$(call programs,$1,$(filter tests/integration/kvctl_%,$(SUITE_SRC)) $(BROWSER_SRC)): | $(BUILD)/$1/tests/integration/kvctl
$(BUILD)/$1/tests/integration/kvctl: $(call objects,$1,$(KVCTL_SRC)) $(BUILD)/$1/examples/kvctl/page.o
$(BUILD)/$1/tests/integration/kv-dump: $(BUILD)/$1/examples/dump.o
$(BUILD)/$1/tests/integration/kv-salvage: $(BUILD)/$1/examples/salvage.o
$(call programs,$1,tests/integration/kvctl_tools_test.c): | $(addprefix $(BUILD)/$1/tests/integration/,kv-dump kv-salvage)
$(addprefix $(BUILD)/$1/tests/integration/,kvctl kv-dump kv-salvage): $(call objects,$1,$(TOOL_PART) tests/support/names.c) \
  $(call tested_library,$1)
	@mkdir -p $$(@D)
	$$(call say,LINK,$$@)$$(call CC.of,$1) $$(call flags_of,$1) $$(LDFLAGS) $$(call linker_of,$1) -o $$@ \
	  $$(filter %.o,$$^) $$(filter %.a,$$^) $$(KVCTL_LIBS) $$(HTTP_LIBS) $$(LDLIBS)
endef
$(foreach p,$(PROFILES),$(eval $(call PROFILE_RULES,$p)))

# All profiles, and lint, share the joined folders of the library. Two makes may join one at the same time. The later one
# leaves the file alone, so nothing is compiled again.
$(BUILD)/joined/%/parts: FORCE | $(DEPS_GOALS)
	$(call record,$(call parts_of,$(firstword $(JOINED)),$*/library))
$(BUILD)/joined/%/library.c: $$(call parts_of,$$(firstword $$(JOINED)),$$*/library) $(JOINER) $(BUILD)/joined/%/parts
	$(Q)new=$@.$$$$; $(JOIN_SOURCES) $(filter %.c,$^) >$$new && if cmp -s $$new $@; then rm $$new; else mv -f $$new $@; fi

# A simulation that fails here fails again as a test.
COUNTED = c1_swarm_test:c1/* s1_power_test:s1/mishaps* s6_model_test:s6/log_a c5_gossip_test:c5/sixty_four
COUNTED_PROGRAMS = $(foreach c,$(COUNTED),$(BUILD)/counting/$(firstword $(subst :, ,$c)))
$(COUNTED_PROGRAMS): $(BUILD)/counting/%: $(BUILD)/debug/tests/sim/%.o $(call objects,debug,$(INTERPOSED)) \
  $(BUILD)/debug/libkvtest.a $(BUILD)/counting/libkvsim.a
	$(call say,LINK,$@)$(CC) -fprofile-arcs $(LDFLAGS) $(call linker_of,debug) -o $@ $^ \
	  $(if $(PLAIN),,-lcriterion) $(LDLIBS)
$(BUILD)/whole/counts: $(COUNTED_PROGRAMS)
	$(Q)find $(BUILD)/counting $(@D) -name '*.gcda' -delete
	$(call say,COUNT,$@)set -f; for c in $(COUNTED); do \
	  SEED=1 SEEDS=8 timeout 300 $(BUILD)/counting/$${c%:*} -j1 --filter $${c#*:} || :; done >$@ 2>&1
	$(Q)cd $(BUILD)/counting && find . -name '*.gcda' -exec cp --parents -t ../whole {} +
$(call objects_of,whole,library): $(BUILD)/whole/counts

# Generates the code of the whole library once, and not at the link of each test. A function of over 64 KiB comes from a
# KVI_FLATTEN that reaches too far. The compiler needs minutes for it, also in a user's build of the amalgamation.
$(BUILD)/whole/libkvwhole.a: $(call objects_of,whole,library) $(BUILD)/whole/contents
	$(call say,LINK,$@)$(CC) $(call flags_of,whole) -flto=auto -r -flinker-output=nolto-rel -o $(@:.a=.o) $(filter %.o,$^)
	$(Q)nm -S -t d $(@:.a=.o) | awk '$$3 ~ /^[tT]$$/ && $$2 > 65536 { print $$4 " has " $$2 + 0 " bytes"; bad = 1 } END { exit bad }'
	$(Q)rm -f $@ && $(AR) rcsT $@ $(@:.a=.o)

-include $(wildcard $(foreach d,* */* */*/*,$(PROFILES:%=$(BUILD)/%/$d/*.d)))

.PHONY: FORCE
FORCE:

# ---- libraries ----------------------------------------------------------------------------

REL = $(BUILD)/release

.PHONY: all
TOOLS = $(REL)/kv-dump $(REL)/kv-salvage
all: $(REL)/libkv.a $(REL)/libkv.so $(REL)/libkvsim.a $(TOOLS) $(REL)/kvctl-if-possible  ## the libraries and tools (default)

$(TOOLS): $(REL)/kv-%: $(REL)/examples/%.o $(call objects,release,$(TOOL_PART)) $(REL)/libkv.so
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $(filter %.o,$^) -L$(REL) -lkv

$(REL)/kvctl: $(call objects,release,$(KVCTL_SRC) $(TOOL_PART)) $(REL)/examples/kvctl/page.o $(REL)/libkv.so
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $(filter %.o,$^) -L$(REL) -lkv $(KVCTL_LIBS) \
	  $(HTTP_LIBS)
	@$(if $(HTTP_LIBS),:,echo 'kvctl has no dashboard: that needs libmicrohttpd, which `make deps` installs' >&2)

# Asks the compiler once for the libraries of kvctl, unless this run installs them. The rule is a pattern, because make
# expands its prerequisites only if it needs the target.
HAS_KVCTL = $(eval HAS_KVCTL := $(or $(DEPS_GOALS),$(call can_link,jansson.h csv.h,$(KVCTL_LIBS))))$(HAS_KVCTL)
$(REL)/%-if-possible: $$(if $$(HAS_KVCTL),$(REL)/$$*) FORCE
	@$(if $(HAS_KVCTL),:,echo 'kvctl is not built: it needs jansson and libcsv, which `make deps` installs' >&2)

hash := \#
as_assignment = $1 = $(subst $(hash),\$(hash),$(subst $$,$$$$,$($1)))
$(REL)/flags: | $(REL)/options
$(REL)/options: FORCE | $(DEPS_GOALS)
	$(call record_lines,$(foreach v,CC CFLAGS CPPFLAGS LDFLAGS WERROR PLAIN TCP $(if $(filter $(TCP),$(TLS)),,TLS), \
	  $(call quote,$(call as_assignment,$v))))

$(REL)/libkv.so.$(VERSION): $(call objects,release,$(KV_SRC)) lib/kv.map $(REL)/contents
	$(call say,LINK,$@)$(CC) -shared -Wl,-soname,$(SONAME) -Wl,--version-script=lib/kv.map \
	  -Wl,-z,defs $(call flags_of,release) $(LDFLAGS) -o $@ $(filter %.o,$^) $(LDLIBS)

$(REL)/$(SONAME) $(REL)/libkv.so: $(REL)/libkv.so.$(VERSION)
	$(Q)ln -sf $(<F) $(REL)/$(SONAME) && ln -sf $(SONAME) $(REL)/libkv.so

# ---- dependencies -------------------------------------------------------------------------

# Programs that deps-ci has taken out of their packages.
FETCHED = $(abspath $(BUILD))/fetched

.PHONY: deps deps-ci deps-bench deps-recipes deps-systems
deps:  ## install what the library and its tests need
	@CC='$(CC)' TCP='$(TCP)' TLS='$(TLS)' sh .ci/deps deps
deps-ci: $(filter deps,$(DEPS_GOALS))  ## ... what lint, the sanitizers and the fuzzers need
	@CC='$(CC)' TCP='$(TCP)' TLS='$(TLS)' FETCHED='$(FETCHED)' sh .ci/deps deps-ci
deps-recipes: $(filter deps deps-ci,$(DEPS_GOALS))  ## ... what the recipes need
	@CC='$(CC)' TCP='$(TCP)' TLS='$(TLS)' sh .ci/deps deps-recipes
deps-systems:
	@CC='$(CC)' TCP='$(TCP)' TLS='$(TLS)' sh .ci/deps deps-systems
deps-bench: $(filter deps deps-ci deps-recipes,$(DEPS_GOALS))  ## ... what the benchmark needs
	@CC='$(CC)' TCP='$(TCP)' TLS='$(TLS)' PEERS='$(PEERS)' sh .ci/deps deps-bench

# ---- programs -----------------------------------------------------------------------------

# NAME.c and NAME_*.c are one program; files that several programs share are in an archive.
EXAMPLE_PART = $(TOOL_PART) examples/three_nodes.c examples/demo/dataset.c examples/demo/measure.c
EXAMPLE_MAIN = $(filter-out $(EXAMPLE_PART) $(foreach e,$(EXAMPLE_SRC),$(wildcard $(e:.c=_*.c))), \
                 $(EXAMPLE_SRC))
EXAMPLES     = $(call programs,release,$(EXAMPLE_MAIN))
$(REL)/libkvexample.a: $(call objects,release,$(EXAMPLE_PART))
	@rm -f $@
	$(call say,AR,$@)$(AR) rcs $@ $^
$(foreach e,$(EXAMPLE_MAIN),$(eval $(REL)/$(e:.c=): $(call objects,release,$(wildcard $(e:.c=_*.c)))))
# These use the simulator.
EXAMPLE_LIB = $(REL)/libkv.a
$(addprefix $(REL)/examples/,custom_transport history lock): EXAMPLE_LIB = $(REL)/libkvsim.a
$(EXAMPLES): %: %.o $(REL)/libkvexample.a $(REL)/libkv.a $(REL)/libkvsim.a
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $(filter %.o,$^) \
	  $(REL)/libkvexample.a $(EXAMPLE_LIB) $(LDLIBS)

# The programs of kv_recipes(7). PACKAGE.x: the library that recipe x needs, by its name for pkg-config.
RECIPE_NAMES = $(filter-out recipe enet_transport,$(basename $(notdir $(RECIPE_SRC))))
RECIPE_DIR   = $(REL)/examples/recipes
PACKAGE.glib     = glib-2.0
PACKAGE.libevent = libevent_core
PACKAGE.enet     = libenet
package_options = $(if $(PACKAGE.$2),$(shell pkg-config $1 $(PACKAGE.$2)))
$(RECIPE_DIR)/%.o: private FLAGS.examples += $(patsubst -I%,-isystem %,$(call package_options,--cflags,$(basename $(@F))))
$(RECIPE_DIR)/enet: $(RECIPE_DIR)/enet_transport.o
$(RECIPE_DIR)/enet: EXAMPLE_LIB = $(REL)/libkvsim.a
$(RECIPE_NAMES:%=$(RECIPE_DIR)/%): %: %.o $(RECIPE_DIR)/recipe.o $(REL)/libkv.a $(REL)/libkvsim.a
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $(filter %.o,$^) $(EXAMPLE_LIB) \
	  $(call package_options,--libs,$(@F)) $(LDLIBS)

.PHONY: recipes $(RECIPE_NAMES:%=recipe-%)
recipes: $(RECIPE_NAMES:%=recipe-%)  ## run the programs of kv_recipes(7); recipe-NAME runs one
$(RECIPE_NAMES:%=recipe-%): recipe-%: $(RECIPE_DIR)/%
	@timeout 120 $<

# The other engines that kv_bench compares libkv with: those whose headers the compiler finds. The current ones
# that deps-bench has installed in PEERS come before those of the system.
PEERS      ?= $(abspath $(BUILD))/peers
comma      := ,
if_peers    = $(if $(shell test -d '$(PEERS)/include' && echo yes),$1)
PEER_FLAGS  = $(call if_peers,-isystem $(PEERS)/include -DBENCH_CURRENT_PEERS)
has_header  = $(shell echo '$(hash)include <$1>' | $(CC) $(CPPFLAGS) $(PEER_FLAGS) -E -x c - >/dev/null 2>&1 && echo $2)
PEER_LIBS = $(strip $(call if_peers,-L$(PEERS)/lib -Wl$(comma)-rpath$(comma)$(PEERS)/lib) \
              $(call has_header,rocksdb/c.h,-lrocksdb) \
              $(call has_header,leveldb/c.h,-lleveldb) $(call has_header,lmdb.h,-llmdb))
PEER_OBJ  = $(call objects,release,$(wildcard bench/engine_rocksdb.c bench/engine_leveldb.c \
              bench/engine_lmdb.c bench/engine_report.c))
$(REL)/bench/peers: FORCE | $(DEPS_GOALS)
	$(call record,$(PEER_LIBS))
$(PEER_OBJ): $(REL)/bench/peers
$(PEER_OBJ): private FLAGS.bench += $(PEER_FLAGS)

# These are separate programs; all other files are kv_bench.
BENCH_ALONE = kv_cost cost_instructions cost_copies kv_ring kv_sync kv_merkle kv_scale cluster_node
NODE_OBJ = $(patsubst %,$(REL)/bench/%.o,cluster_node cluster_load cluster_fixed_rate cluster_large_puts \
             cluster_watcher temp_store latency record socket_io)
$(REL)/bench/kv_node: $(NODE_OBJ) $(REL)/libkv.a
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $^ $(LDLIBS)

$(REL)/bench/kv_bench: $(call objects,release,$(filter-out $(BENCH_ALONE:%=bench/%.c),$(BENCH_SRC))) \
  $(REL)/libkv.a $(REL)/contents $(REL)/bench/peers | $(REL)/bench/kv_node
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $(filter %.o,$^) \
	  $(REL)/libkv.a $(PEER_LIBS) $(LDLIBS) -lm

$(REL)/bench/kv_cost: $(REL)/bench/kv_cost.o $(REL)/bench/cost_instructions.o $(REL)/libkv.a
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $^ $(LDLIBS)

$(REL)/bench/kv_copies: $(REL)/bench/kv_cost.o $(REL)/bench/cost_copies.o $(REL)/libkv.a
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $^ $(LDLIBS) \
	  -Wl,--wrap=memcpy,--wrap=memmove,--wrap=realloc

$(REL)/bench/kv_ring $(REL)/bench/kv_merkle: %: %.o $(REL)/libkv.a
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $^ $(LDLIBS)

$(REL)/bench/kv_sync: $(REL)/bench/kv_sync.o $(REL)/libkvsim.a
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $^ $(LDLIBS)

$(REL)/bench/kv_scale: $(patsubst %,$(REL)/bench/%.o,kv_scale cluster_process interrupts socket_io temp_store) \
  $(REL)/libkv.a
	$(call say,LINK,$@)$(CC) $(call flags_of,release) $(LDFLAGS) -o $@ $^ $(LDLIBS)

.PHONY: examples demo demo-alone bench bench-cost bench-plots bench-growth bench-ring bench-sync bench-scale
examples: $(EXAMPLES)  ## the example programs

demo: $(REL)/examples/demo/cluster_demo  ## a cluster of processes: one is killed, others join and leave, disks fail; FILE= names another dataset
	@$< $(if $(FILE),'$(FILE)')

demo-alone: $(REL)/examples/demo/single_store  ## one store: the same dataset, measured
	@$< $(if $(FILE),'$(FILE)')

bench: $(REL)/bench/kv_bench  ## compare with other engines, then measure a cluster (10 minutes); ARGS= goes to kv_bench
	@$< $(ARGS)

bench-cost: $(REL)/bench/kv_cost $(REL)/bench/kv_copies  ## instructions and copies of a request to a cluster; fails if they have risen by 5 %
	@CC='$(CC)' sh bench/cost.sh $^

# The binding as pip installs it. Debian's plyvel is for Debian's Python; BENCH_PYTHON= names another one.
BENCH_PYTHON ?= /usr/bin/python3
$(BUILD)/python/installed: $(KV_SRC) $(NATIVE_SRC) $(filter include/% lib/% transport/% bindings/%,$(HEADERS)) \
  $(wildcard bindings/python/setup.py bindings/python/src/libkv/*.py) | $(DEPS_GOALS)
	$(Q)rm -rf $(@D)
	$(call say,PIP,$(@D))$(BENCH_PYTHON) -m pip install -q --no-index --no-build-isolation --root-user-action=ignore \
	  --target $(@D) ./bindings/python
	@touch $@

.PHONY: bench-python
bench-python: $(BUILD)/python/installed  ## processor time of the Python binding beside plyvel's; ARGS= goes to the benchmark
	@PYTHONPATH='$(<D)' $(BENCH_PYTHON) bench/python_calls.py $(ARGS)

# Measures, then draws the plots $2 in the build directory by bench/$1.gnuplot.
define measure_and_draw
	@command -v gnuplot >/dev/null || { echo '$@: no gnuplot: make deps-bench installs it'; exit 1; }
	@$< $3 --values='$(BUILD)/$1.tsv' $(ARGS)
	@gnuplot -c bench/$1.gnuplot '$(BUILD)/$1.tsv' $(patsubst %,'$(BUILD)/%.svg',$2)
	@echo $(patsubst %,'$(BUILD)/%.svg',$2)
endef

bench-plots: $(REL)/bench/kv_bench  ## the same, drawn in build/ratios.svg and build/latencies.svg
	$(call measure_and_draw,engines,ratios latencies)

bench-growth: $(REL)/bench/kv_bench  ## costs as the data grows to N= records (10M), 100 times the memory; draws build/growth.svg
	$(call measure_and_draw,growth,growth,--growth=$(or $(N),10M))

bench-ring: $(REL)/bench/kv_ring  ## how evenly rings divide the data; draws build/ring.svg
	@$< '$(BUILD)/ring.svg'

bench-scale: $(REL)/bench/kv_scale  ## cost of an idle node among N= processes (100) in network namespaces; needs root
	@$< $(N)

bench-sync: $(REL)/bench/kv_sync $(REL)/bench/kv_merkle  ## cost of Merkle trees and of repairing differences; draws build/sync.svg
	@$(REL)/bench/kv_merkle
	@$< $(N) | tee '$(BUILD)/sync.tsv'
	@gnuplot -c bench/sync.gnuplot '$(BUILD)/sync.tsv' '$(BUILD)/sync.svg'

# ---- tests --------------------------------------------------------------------------------

# Time limit of a test program, in seconds.
TEST_LIMIT_S = 1500

# ASAN_MORE= adds options.
ENV.asan = ASAN_OPTIONS=detect_leaks=1:strict_string_checks=1:detect_stack_use_after_return=1:handle_sigill=1:allocator_release_to_os_interval_ms=-1:$(ASAN_MORE) \
           UBSAN_OPTIONS=print_stacktrace=1 OPS=$(or $(OPS),400000) KILLS=$(or $(KILLS),20) \
           SECONDS=$(or $(SECONDS),10) \
           KVT_THREADED='$(THREADED_SRC) $(filter-out $(SIMTEST_SRC),$(SUITE_SRC))'
# The simulations take less time if malloc() keeps more blocks at hand.
ENV.debug = GLIBC_TUNABLES=glibc.malloc.tcache_count=2000
# Some tests fork while libuv's threads run; TSan would kill the child.
ENV.tsan = TSAN_OPTIONS=second_deadlock_stack=1:die_after_fork=0 OPS=$(or $(OPS),300000) KILLS=$(or $(KILLS),10) \
           SECONDS=$(or $(SECONDS),10)
ENV.fuzz = $(ENV.asan)
# LeakSanitizer checks for leaks. valgrind would also report them in forked children, which have their parent's
# memory.
ENV.valgrind = KVT_WRAPPER='valgrind -q --error-exitcode=9 --child-silent-after-fork=yes \
               --leak-check=no'

# $1 profile, $2 programs. Criterion runs two tests of a program at a time. Without it, the unit tests run in
# PARTS processes.
PARTS ?= 6
run_tests = @KVT_BIN_DIR='$(abspath $(BUILD)/$1/tests/integration)' $(ENV.$1) \
            sh tests/support/run.sh -t $(TEST_LIMIT_S) -a '-j2 $(ARGS)' -c '$(call clock_programs,$1)' \
            $(if $(PLAIN.$1),$(patsubst %unit_tests,%unit_tests:$(PARTS),$2),$2)

.PHONY: test test-one check upgrade browser abi asan asan-programs tsan valgrind sim soak fuzz corpus models planted \
        planted-sanitizers self-test coverage
test: $(call test_programs,debug) $(call workers,debug)  ## unit, integration, simulator
	$(call run_tests,debug,$(call test_programs,debug))

test-one: $(BUILD)/$(PROFILE)/$(T) $(if $(filter tests/integration/%,$(T)),$(call all_workers,$(PROFILE)))  ## T=tests/sim/x_test PROFILE= ARGS=
	$(call run_tests,$(PROFILE),$<)

check:  ## lint and test what has changed since BASE= (HEAD), in about three minutes
	+@MAKE='$(MAKE)' BUILD='$(BUILD)' bash .ci/check $(BASE)

asan-programs: $(call test_programs,asan) $(call workers,asan)
asan: asan-programs  ## the tests under ASan, UBSan, LeakSanitizer
	$(call run_tests,asan,$(call test_programs,asan))

tsan: $(call test_programs,tsan) $(call workers,tsan)  ## the tests with threads, under ThreadSanitizer
	$(call run_tests,tsan,$(call test_programs,tsan))

# The releases. Their nodes run in one cluster with this version, and their programs run with its library. Only their
# shared libraries are built: the node is one program, compiled with the oldest kv.h, that runs with each of them.
RELEASED     = 9eb56f1 e9a7010 6ae4130a
RELEASED_DIR = $(BUILD)/debug/released
RELEASED_LIB = $(RELEASED:%=$(RELEASED_DIR)/%/$(SONAME))
OLDER_NODE   = tests/older/node.c tests/integration/metal_node.c tests/support/names.c
$(RELEASED_LIB): $(RELEASED_DIR)/%/$(SONAME): .ci/released | $(DEPS_GOALS)
	+$(call say,RELEASED,$*)MAKE='$(MAKE)' JOIN=$(filter released,$(JOINED)) sh .ci/released $* '$(@D)'
$(RELEASED_DIR)/node: $(OLDER_NODE) tests/older/kv.h tests/integration/metal_node.h \
  tests/integration/metal_protocol.h $(firstword $(RELEASED_LIB))
	$(call say,LINK,$@)$(CC) -Itests/older $(FLAGS.tests) -O1 -g $(CFLAGS) -o $@ $(OLDER_NODE) \
	  $(firstword $(RELEASED_LIB)) -lpthread -ldl

upgrade: $(call programs,debug,$(UPGRADE_SRC)) $(call all_workers,debug) $(RELEASED_LIB) $(RELEASED_DIR)/node  ## nodes of the releases and of this version in one cluster
	$(call run_tests,debug,$<)

browser: export PATH := $(PATH):$(FETCHED)
browser: export KVT_BROWSER = $(CURDIR)/tests/support/browser.py
browser: $(call programs,debug,$(BROWSER_SRC))  ## kvctl dashboard in Chromium, and its metrics in promtool; needs deps-ci
	$(call run_tests,debug,$<)

abi: $(RELEASED_LIB)  ## compare the binary interface with those of the releases
	@CC='$(CC)' bash .ci/abi $(RELEASED:%=$(RELEASED_DIR)/%)

$(BUILD)/optimized/amalgamation.o: amalgamation
	@mkdir -p $(@D)
	$(call say,CC,$@)$(CC) $(call flags_of,optimized) $(NET) -c -o $@ '$(AMALGAMATION)/kv.c'

# Links simulations of the debug build with a library that was optimized more than any build does by default.
# OPTIMIZED= names its sources, or amalgamation.c; the debug build supplies the rest.
OPTIMIZED       ?= $(KV_SRC)
OPTIMIZED_TESTS ?= c1_swarm_test s6_model_test
OPTIMIZED_RUN    = $(OPTIMIZED_TESTS:%=$(BUILD)/optimized/%)
$(OPTIMIZED_RUN): $(BUILD)/optimized/%: $(BUILD)/debug/tests/sim/%.o $(call objects,optimized,$(OPTIMIZED)) \
  $(call objects,debug,$(INTERPOSED)) $(BUILD)/debug/libkvtest.a $(BUILD)/debug/libkvsim.a FORCE
	$(call say,LINK,$@)$(CC) $(call flags_of,debug) $(LDFLAGS) $(call linker_of,debug) -o $@ $(filter %.o %.a,$^) \
	  $(if $(PLAIN),,-lcriterion) $(LDLIBS)

.PHONY: optimized
optimized: $(OPTIMIZED_RUN)  ## simulations with a library that gcc has optimized aggressively
	$(call run_tests,debug,$^)

valgrind: $(filter %unit_tests,$(call test_programs,valgrind))  ## the unit tests under valgrind
	$(call run_tests,valgrind,$^)

sim: $(call programs,debug,$(SIMTEST_SRC))  ## the simulator's tests; SEEDS= SEED=
	$(call run_tests,debug,$(call programs,debug,$(SIMTEST_SRC)))

# The counters that guide a fuzzer halve the speed of a test, so the tests under ASan do without them. If both profiles
# have the same compiler, the fuzzers take the folders that no fuzzer enters, and the helpers, from the asan profile.
NOT_FUZZED = $(patsubst %,lib/%/%,antientropy clients coordinator decisions handoff jobs membership node peers \
               rebalance remote repair sim strong tombstones watch) transport/%
ifeq ($(ASAN_CC),$(FUZZ_CC))
FUZZ_LIBS = $(filter-out $(addprefix $(BUILD)/fuzz/,$(NOT_FUZZED)),$(call objects_of,fuzz,library)) \
            $(BUILD)/asan/libkvtest.a $(BUILD)/asan/libkvsim.a
else
FUZZ_LIBS = $(BUILD)/fuzz/libkvtest.a $(BUILD)/fuzz/libkvsim.a
endif
$(call programs,fuzz,$(FUZZ_SRC)): $(FUZZ_LIBS)
	$(call say,LINK,$@)$(FUZZ_CC) $(call flags_of,fuzz) -fsanitize=fuzzer $(LDFLAGS) $(call linker_of,fuzz) -o $@ \
	  $(filter %.o,$^) $(filter %.a,$^) $(LDLIBS)
$(BUILD)/fuzz/tests/fuzz/loopback_fuzz: $(BUILD)/fuzz/examples/kvctl/dashboard_address.o
$(BUILD)/fuzz/tests/fuzz/records_fuzz: private LDLIBS += $(KVCTL_LIBS)
$(BUILD)/fuzz/tests/fuzz/records_fuzz: \
  $(call objects,fuzz,$(filter-out %_options.c,$(wildcard examples/kvctl/record*.c)))

# SOAK= names other test programs, such as SOAK='tests/sim/s1_power_test tests/sim/s5_damage_test'.
SOAK ?= $(basename $(SIMTEST_SRC) $(wildcard tests/integration/s[28]_*_test.c))
soak: $(addprefix $(BUILD)/$(PROFILE)/,$(SOAK)) $(call all_workers,$(PROFILE))  ## new seeds for HOURS= (1); writes build/soak/report.txt
	@KVT_BIN_DIR='$(abspath $(BUILD)/$(PROFILE)/tests/integration)' $(ENV.$(PROFILE)) \
	  sh .ci/soak $(or $(HOURS),1) '$(BUILD)/soak' $(addprefix $(BUILD)/$(PROFILE)/,$(SOAK))

fuzz: $(call programs,fuzz,$(FUZZ_SRC))  ## the corpus, then SECONDS= (20) of fuzzing per target
	@$(ENV.fuzz) sh .ci/fuzz $(FUZZ_SECONDS) '$(BUILD)/fuzz' $^

# The directory is named after the format's number and the commit. Existing files are never replaced.
CORPUS = tests/corpus/$(shell sed -n 's/^\#define KVI_CURRENT_FORMAT *\([0-9]*\)u$$/\1/p' \
           lib/manifest/manifest_format.h)-$(shell git rev-parse --short=7 HEAD)
corpus: $(BUILD)/debug/tests/integration/corpus_worker  ## add the stores that this commit writes to tests/corpus
	@mkdir -p tests/corpus
	$< $(CORPUS)

BUGS ?= $(wildcard tests/planted/*.bug)
# The copies in which the bugs are planted begin with the objects of these tests.
BUG_TESTS = $(wildcard $(patsubst T=%,%.c,$(filter T=%,$(shell grep -h '^Check:' /dev/null $(BUGS)))))
# SHARED=1, for .ci/run: the release profile supplies the objects of the library that have no code for the tests alone.
ifdef SHARED
LIKE_RELEASE := $(shell grep -L KVI_CHECK_LOCKS $(KV_SRC) $(SIM_SRC))
$(call objects,debug,$(LIKE_RELEASE)): $(BUILD)/debug/%.o: $(REL)/%.o $(BUILD)/debug/flags
	@mkdir -p $(@D); cp $< $@; sed '1s,^[^:]*,$@,' $(<:.o=.d) >$(@:.o=.d)
endif
planted: $(BUILD)/debug/libkvsim.a $(call objects,debug,$(if $(filter planted,$(MAKECMDGOALS)),$(BUG_TESTS))) $(call all_workers,debug)  ## every planted bug must be caught; BUGS= names some
	@CC='$(CC)' CFLAGS='$(CFLAGS)' BUILD='$(BUILD)' sh .ci/planted $(BUGS)

MODELS = $(wildcard tests/models/*.py)
models:  ## search the models of protocols for schedules that break them; FULL=1: deeper
	@for model in $(MODELS); do python3 $$model $(if $(FULL),--full) || exit 1; done

self-test: $(BUILD)/debug/tests/planted/skip $(BUILD)/asan/tests/planted/skip
	@bash .ci/self-test $^

planted-sanitizers: $(BUILD)/asan/tests/planted/leak $(BUILD)/asan/tests/planted/undefined $(BUILD)/tsan/tests/planted/race
	@sh .ci/must-fail 'LeakSanitizer: detected memory leaks' $(BUILD)/asan/tests/planted/leak
	@$(ENV.asan) sh .ci/must-fail 'signed integer overflow\|AddressSanitizer: ILL' $(BUILD)/asan/tests/planted/undefined
	@sh .ci/must-fail 'ThreadSanitizer: data race' $(BUILD)/tsan/tests/planted/race

coverage: $(call test_programs,coverage) $(call workers,coverage)  ## line coverage by folder
	@find $(BUILD)/coverage -name '*.gcda' -delete
	$(call run_tests,coverage,$(call test_programs,coverage))
	@sh .ci/coverage '$(BUILD)/coverage'

# ---- lint ---------------------------------------------------------------------------------

LINT  = $(BUILD)/lint
STEPS = format warnings floors map protocol claims planted symbols header bindings amalgamation size man words tests python javascript tidy

.PHONY: lint format check-all objects $(STEPS:%=lint-%) lint-analyzer lint-gcc lint-clang lint-tidy-cpp
lint: $(STEPS:%=lint-%)  ## format, warnings, floors, map, protocol, claims, planted bugs, symbols, header, bindings, amalgamation, sizes, manual, words, tests, Python, JavaScript, clang-tidy
	@echo 'lint: all clean'

lint-format: | $(DEPS_GOALS)
	@clang-format --dry-run -Werror $(sort $(SOURCES) $(HEADERS)) $(CPP_SRC)
	@echo 'lint: format ok'

# Compiles everything with both compilers. lint-symbols uses the objects, too.
# LINT_ONLY= names the only sources that are compiled, and that clang-tidy reads.
linted = $(filter $(or $(LINT_ONLY),%),$1)
objects: $(if $(LINT_SKIP)$(LINT_ONLY),,all) $(call objects,release,$(call linted,$(filter-out $(LINT_SKIP),$(SOURCES))))
# gcc finds some warnings only when it optimizes; clang finds all of its own without.
LINT_OPT.gcc   = -g0
LINT_OPT.clang = -g0 -O0
LINT_REL       = $(LINT)/gcc/release

# SHARED=1, for .ci/run: gcc has built the release and debug profiles, and clang the asan profile. Lint reads the warnings
# of these builds, and compiles only the other sources. lock.c has code that only the release profile compiles.
ifdef SHARED
BUILT_TESTS     = $(UNIT_SRC) $(SUITE_SRC) $(WORKER_SRC) $(HELPER_SRC)
BUILT_RELEASE   = $(KV_SRC) $(SIM_SRC) $(EXAMPLE_SRC) $(KVCTL_SRC)
BUILT_ASAN      = $(KV_SRC) $(SIM_SRC) $(BUILT_TESTS) $(PLAIN_SRC)
LINT_SKIP.gcc   = $(BUILT_RELEASE) $(BUILT_TESTS)
LINT_SKIP.clang = $(filter-out lib/os/lock.c,$(BUILT_ASAN))
LINT_REL        = $(REL)
LINT_KEPT       = $(patsubst %.o,%.warnings,$(call objects,release,$(BUILT_RELEASE)) \
                    $(call objects,debug,$(BUILT_TESTS)) \
                    $(call objects,asan,$(filter-out $(SET.library) $(SET.helpers) $(call united,asan),$(BUILT_ASAN))) \
                    $(foreach set,$(SETS),$(call objects_of,asan,$(set))))
endif
lint-gcc lint-clang: lint-%: | $(DEPS_GOALS)
	+@$(MAKE) --no-print-directory BUILD=$(LINT)/$* CC=$* CFLAGS='$(LINT_OPT.$*)' WERROR=-Werror \
	  FUZZ_CC=clang LINT_SKIP='$(LINT_SKIP.$*)' objects
lint-warnings: lint-gcc lint-clang
	@grep . /dev/null $(LINT_KEPT); [ $$? -eq 1 ]
	@echo 'lint: no warning from gcc and clang'

lint-floors: | $(DEPS_GOALS)
	@sh .ci/lint-floors

lint-map: | $(DEPS_GOALS)
	@sh .ci/lint-map

lint-protocol:
	@sh .ci/lint-protocol

lint-bindings:
	@sh .ci/lint-bindings

lint-claims:
	@sh .ci/lint-claims

lint-planted:  ## check that each planted bug still fits the sources
	@sh .ci/plant -n $(wildcard tests/planted/*.bug)
	@echo 'lint: planted bugs ok'

lint-symbols: lint-gcc
	@sh .ci/lint-symbols $(LINT_REL) $(SONAME) \
	  $(patsubst %.c,$(LINT_REL)/%.o,$(KV_SRC) $(SIM_SRC))
	@sh .ci/lint-rings $(patsubst %.c,$(LINT_REL)/%.o,$(KV_SRC) $(SIM_SRC))

lint-header: | $(DEPS_GOALS)
	@sh build-aux/version --check >/dev/null
	@sh .ci/lint-header '$(FLAGS.lib)'

# .ci/consumers builds the amalgamation only when it is its turn, but any change can break it. In so long a file, the
# search for misleading indentation takes twenty times as long as all the rest. lint-warnings does it for each source.
lint-amalgamation: | $(DEPS_GOALS)
	@mkdir -p $(LINT)
	@python3 build-aux/amalgamate.py >$(LINT)/kv.c
	@gcc -Wall -Wextra -Wno-misleading-indentation -Werror -Iinclude -fsyntax-only $(LINT)/kv.c
	@echo 'lint: amalgamation ok'

lint-size: | $(DEPS_GOALS)
	@sh .ci/lint-size $(sort $(SOURCES) $(HEADERS)) $(CPP_SRC)

# Comments that begin with these words often hide who does what. It lists them, and never fails.
lint-words:
	@grep -nE '(/\*+|^ *\*|//) (Who|Whoever|What|So many)\b' $(filter-out tests/older/%,$(sort $(SOURCES) $(HEADERS))) || :
	@echo 'lint: words listed'

# Finds other ways to the machine's resolver than getaddrinfo(), and skips that tests/support/run.sh would not count.
lint-tests:
	@! grep -nE '\b(gethostby(name|addr)\w*|getaddrinfo_a|(uv_)?getnameinfo|res_n?(query|search))\(' $(SOURCES) $(HEADERS)
	@! grep -nE '\bcr_skip|\.disabled\b' $(filter-out tests/support/skip.h tests/support/plain/%,$(filter tests/%,$(SOURCES) $(HEADERS)))
	@echo 'lint: tests ok'

PYTHON_SRC = $(MODELS) $(wildcard build-aux/*.py tests/support/*.py bench/*.py bindings/python/*.py \
               $(addprefix bindings/python/,src/*/*.py src/*/*.pyi examples/*.py))
# A stub has no blank lines between definitions, and may use a name before its definition. mypy checks its names.
lint-python: | $(DEPS_GOALS)
	@flake8 --max-line-length 100 --per-file-ignores='*.pyi:E301,E302,F821' $(PYTHON_SRC) $(wildcard bindings/python/tests/*.py)
	@mypy --strict --no-error-summary --cache-dir $(LINT)/mypy $(PYTHON_SRC)
	@echo 'lint: Python ok'

# Debian's ESLint needs this path if Node.js is not Debian's own.
lint-javascript: export NODE_PATH := $(NODE_PATH):/usr/share/nodejs
lint-javascript: | $(DEPS_GOALS)
	@eslint --format unix --no-eslintrc --config .ci/eslintrc.json $(filter %.js,$(PAGE_FILES))
	@tsc --noEmit --allowJs --checkJs --strict --noUncheckedIndexedAccess --skipLibCheck --target es2020 \
	  --lib es2020,dom,dom.iterable --typeRoots examples/kvctl $(filter %.js,$(PAGE_FILES))
	@echo 'lint: JavaScript ok'

lint-man: | $(DEPS_GOALS)
	@$(if $(MAN),mandoc -T lint -W warning $(MAN))
	@echo 'lint: man pages ok'
	@sh .ci/lint-man
	@sh .ci/lint-events
	@sh .ci/lint-paths
	@CC='$(CC)' sh tests/support/man_examples.sh

# One stamp per file, so that -j runs them in parallel and a second run checks only changed files. The analyzer's limit
# of states per function is lowered from 225000, which would take eight times as long.
TIDY_STATES ?= 20000
# $1 checks to turn off or on, $2 sources, $3 further options
tidy = clang-tidy --quiet --config-file=.clang-tidy --checks='-clang-analyzer-*cplusplus*,$1' $2 -- \
         $(FLAGS.$(firstword $(subst /, ,$*))) -w $3 -Xclang -analyzer-config -Xclang max-nodes=$(TIDY_STATES) \
         >$@.log 2>&1 || { cat $@.log; exit 1; }
# The checks that match patterns spend most of their time in the headers, so with JOINED they read a folder at once. The
# analyzer needs a process for each source: it would not examine a function again that it has entered from another source,
# and its check of va_list keeps state from one file to the next.
TIDY_JOINED  := $(call linted,$(call joined_src,lint,library))
TIDY_ALONE    = -bugprone-*,-cert-*,-misc-*,-performance-*,-portability-*,-readability-*,readability-duplicate-include
TIDY_TOGETHER = -clang-analyzer-*,-readability-duplicate-include
TIDY_USES     = .clang-tidy $(filter include/% lib/%,$(HEADERS))
TIDY          = $(patsubst %.c,$(LINT)/tidy/%.ok,$(call linted,$(SET.library) $(NATIVE_SRC)))
TIDY_FOLDERS  = $(patsubst %,$(LINT)/tidy/%library.ok,$(sort $(dir $(TIDY_JOINED))))
$(LINT)/tidy/joined: FORCE | $(DEPS_GOALS)
	$(call record,$(filter lint,$(JOINED)))
$(TIDY): $(LINT)/tidy/%.ok: %.c $(TIDY_USES) $(LINT)/tidy/joined
	@mkdir -p $(@D)
	$(call say,TIDY,$<)$(call tidy,$(if $(filter $<,$(TIDY_JOINED)),$(TIDY_ALONE)),$<)
	@touch $@
$(NATIVE_SRC:%.c=$(LINT)/tidy/%.ok): $(filter bindings/%,$(HEADERS))
$(TIDY_FOLDERS): $(LINT)/tidy/%.ok: $(BUILD)/joined/%.c $(TIDY_USES) | $(DEPS_GOALS)
	@mkdir -p $(@D)
	$(call say,TIDY,$(*D))$(call tidy,$(TIDY_TOGETHER),$<,-iquote $(*D))
	@touch $@
# The longest job starts first.
lint-tidy: lint-tidy-cpp $(TIDY_FOLDERS) $(TIDY)
	@echo 'lint: clang-tidy ok'
# Each source takes about 10 s. These two include all of the binding.
TIDY_CPP = bindings/cpp/example.cpp bindings/cpp/tests/older_program.cpp
lint-tidy-cpp: | $(DEPS_GOALS)
	@[ -n '$(LINT_ONLY)' ] || clang-tidy --quiet --header-filter='bindings/cpp/' $(TIDY_CPP) -- -std=c++17 -Iinclude -Ibindings/cpp \
	  -Xclang -analyzer-config -Xclang max-nodes=$(TIDY_STATES)

ANALYZE = $(patsubst %.c,$(LINT)/analyzer/%.o,$(KV_SRC))
$(ANALYZE): $(LINT)/analyzer/%.o: %.c $(filter include/% lib/%,$(HEADERS)) | $(DEPS_GOALS)
	@mkdir -p $(@D)
	$(call say,ANALYZE,$<)gcc $(FLAGS.$(firstword $(subst /, ,$<))) -O2 -fanalyzer -Werror -c -o $@ $<
lint-analyzer: $(ANALYZE)
	@echo 'lint: gcc -fanalyzer ok'

.PHONY: man
man:  ## make the manual pages of the guides man/*.md again; needs lowdown
	@sh build-aux/guides --write

format:  ## format the sources by .clang-format
	@clang-format -i $(sort $(SOURCES) $(HEADERS)) $(CPP_SRC)

check-all:  ## everything at full length, with a summary; STAGES= names some stages
	+@MAKE='$(MAKE)' BUILD='$(BUILD)' bash .ci/run --full $(STAGES)

# ---- install ------------------------------------------------------------------------------

# The files that describe the installed libraries to build systems, below LIBDIR.
DESCRIPTIONS = pkgconfig/kv.pc pkgconfig/kvsim.pc cmake/kv/kvConfig.cmake cmake/kv/kvConfigVersion.cmake
PUBLIC       = include/kv.h include/kv_sim.h bindings/cpp/kv.hpp
CPP_PARTS    = $(wildcard bindings/cpp/libkv/*.hpp)

INSTALLED = $(TOOLS:$(REL)/%=$(BINDIR)/%) $(BINDIR)/kvctl $(COMPLETIONDIR)/kvctl \
            $(LIBDIR)/libkv.a $(LIBDIR)/libkv.so.$(VERSION) $(LIBDIR)/$(SONAME) $(LIBDIR)/libkv.so \
            $(LIBDIR)/libkvsim.a $(DESCRIPTIONS:%=$(LIBDIR)/%) $(addprefix $(INCLUDEDIR)/,$(notdir $(PUBLIC))) \
            $(CPP_PARTS:bindings/cpp/%=$(INCLUDEDIR)/%) $(UNITDIR)/kvctl.service \
            $(foreach m,$(MAN),$(MANDIR)/man$(subst .,,$(suffix $m))/$(notdir $m))

# Root builds as the owner of the build directory, or of the sources. Otherwise the owner could not build again.
OWNER = $(if $(filter 0,$(shell id -u)),$(filter-out 0:%,$(shell stat -L -c %u:%g '$(firstword $(wildcard $(BUILD)) .)')))

.PHONY: install install-build install-as-owner uninstall amalgamation dist clean help
install-build: all
install-as-owner: | $(DEPS_GOALS)
	+$(Q)setpriv --reuid=$(subst :, --regid=,$(OWNER)) --clear-groups $(MAKE) --no-print-directory install-build
BUILT = $(if $(filter install,$(MAKECMDGOALS)),$(if $(OWNER),install-as-owner,install-build))

install: $(BUILT)  ## install headers, libraries, tools, files for pkg-config and CMake, manual; DESTDIR= PREFIX=
	$(Q)$(INSTALL) -d '$(DESTDIR)$(LIBDIR)/pkgconfig' '$(DESTDIR)$(LIBDIR)/cmake/kv' '$(DESTDIR)$(INCLUDEDIR)'
	$(Q)$(INSTALL) -m 644 $(PUBLIC) '$(DESTDIR)$(INCLUDEDIR)'
	$(Q)$(INSTALL) -d '$(DESTDIR)$(INCLUDEDIR)/libkv' && $(INSTALL) -m 644 $(CPP_PARTS) '$(DESTDIR)$(INCLUDEDIR)/libkv'
	$(Q)$(INSTALL) -m 644 $(REL)/libkv.a $(REL)/libkvsim.a '$(DESTDIR)$(LIBDIR)'
	$(Q)$(INSTALL) -m 755 $(REL)/libkv.so.$(VERSION) '$(DESTDIR)$(LIBDIR)/libkv.so.$(VERSION)'
	$(Q)ln -sf libkv.so.$(VERSION) '$(DESTDIR)$(LIBDIR)/$(SONAME)'
	$(Q)ln -sf $(SONAME) '$(DESTDIR)$(LIBDIR)/libkv.so'
	$(Q)for name in $(DESCRIPTIONS); do \
	  file='$(DESTDIR)$(LIBDIR)'/$$name; \
	  VERSION=$(VERSION) PREFIX='$(PREFIX)' LIBDIR='$(LIBDIR)' INCLUDEDIR='$(INCLUDEDIR)' CC='$(CC)' LIBS='$(LDLIBS)' \
	    sh build-aux/describe $${name##*/} >"$$file" && chmod 644 "$$file" || exit 1; done
	$(Q)$(INSTALL) -d '$(DESTDIR)$(BINDIR)' && $(INSTALL) -m 755 $(TOOLS) $(if $(HAS_KVCTL),$(REL)/kvctl) '$(DESTDIR)$(BINDIR)'
	$(Q)$(if $(HAS_KVCTL),$(INSTALL) -D -m 644 examples/kvctl/kvctl.bash '$(DESTDIR)$(COMPLETIONDIR)/kvctl')
	$(Q)for page in $(MAN); do \
	  dir='$(DESTDIR)$(MANDIR)'/man$${page##*.}; \
	  $(INSTALL) -d "$$dir" && $(INSTALL) -m 644 "$$page" "$$dir/" || exit 1; done
	$(Q)[ -z '$(HAS_KVCTL)' ] || { unit='$(DESTDIR)$(UNITDIR)/kvctl.service'; $(INSTALL) -d '$(DESTDIR)$(UNITDIR)' && \
	  sed 's|@BINDIR@|$(BINDIR)|' examples/kvctl/kvctl.service.in >"$$unit" && chmod 644 "$$unit"; }

uninstall:  ## remove the installed files
	$(Q)rm -f $(patsubst %,'$(DESTDIR)%',$(INSTALLED))
	$(Q)rmdir '$(DESTDIR)$(INCLUDEDIR)/libkv' 2>/dev/null || :

AMALGAMATION ?= $(BUILD)/amalgamation
amalgamation:  ## the library as kv.c and kv.h, in build/amalgamation; needs Python 3.9
	$(Q)mkdir -p '$(AMALGAMATION)'
	$(Q)python3 build-aux/amalgamate.py >'$(AMALGAMATION)/kv.c'
	$(Q)cp include/kv.h '$(AMALGAMATION)'

DIST = $(BUILD)/libkv-$(VERSION)
dist:  ## a tarball of HEAD or, without git, of the sources as they are
	$(Q)mkdir -p $(BUILD)
	$(Q)if [ -e .git ]; then git archive --prefix=libkv-$(VERSION)/ -o '$(DIST).tar' HEAD; else \
	  tar -cf '$(DIST).tar' --sort=name --owner=0 --group=0 --numeric-owner --exclude=./build --exclude='./$(BUILD)' \
	    --exclude=__pycache__ --transform='s,^\.,libkv-$(VERSION),S' .; fi
	$(Q)gzip -9nf '$(DIST).tar'
	@echo $(DIST).tar.gz

clean:  ## remove the build directory
	$(Q)rm -rf $(BUILD)

help:  ## this list
	@awk -F':.*## ' '/^[a-z-]+:.*## / { printf "  %-12s %s\n", $$1, $$2 }' Makefile
