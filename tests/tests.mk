# Builds and runs the tests. The Makefile includes this file. Variables:
#
#   T=PATHS        the folders or files of tests to run, with the slow ones and with their usual numbers of seeds
#   PROFILE=name   test, asan, tsan, or release for the objects that are installed
#   PLAIN=1        use tests/support/plain instead of Criterion
#   TAGS= SHARE= ARGS= LIMIT_S=              go to tests/support/run.sh
#   SEED= SEEDS= SECONDS= OPS= KILLS= FULL= MEGABYTES=  go to the tests that use them

PROFILE ?= test
OUT      = $(BUILD)/$(PROFILE)
$(if $(CC.$(PROFILE)),,$(error there is no profile $(PROFILE)))

# The tests of a build with CLUSTER=0.
SMALL_TESTS = $(addprefix tests/,unit/system unit/engine unit/watch unit/api/no_cluster unit/api/ordered unit/api/txn \
                sim/engine sim/single_writer integration/engine integration/compatibility/corpus_test)

ifndef T
T        = $(if $(SMALL),$(SMALL_TESTS),tests/unit tests/sim tests/integration)
TAGS    ?= -slow
SEEDS   ?= 8
SECONDS ?= 12
endif

# Criterion cannot start under TSan, and hides leaks from ASan.
RUNNER       = $(if $(PLAIN)$(filter asan tsan,$(PROFILE)),plain,criterion)
FLAGS.tests  = $(COMMON) -D_GNU_SOURCE $(LIB_PATH) $(TRANSPORT_PATH) -Itests -Itests/support/$(RUNNER) \
               $(WARN) $(NET_FLAGS)
TEST_LIBS    = $(if $(filter criterion,$(RUNNER)),-lcriterion) $(LDLIBS)

# Optimizing these tests would take longer than running them.
$(OUT)/tests/unit/%.o $(OUT)/tests/integration/%_test.o: private FLAGS.tests += -O0

# The sanitizers make each step several times slower. Some tests fork while libuv's threads run, and TSan would kill
# the child.
ENV.asan = ASAN_OPTIONS=detect_leaks=1:strict_string_checks=1:detect_stack_use_after_return=1 \
           UBSAN_OPTIONS=print_stacktrace=1 OPS=$(or $(OPS),400000) KILLS=$(or $(KILLS),20)
ENV.tsan = TSAN_OPTIONS=second_deadlock_stack=1:die_after_fork=0 OPS=$(or $(OPS),300000) KILLS=$(or $(KILLS),10)

# ---- programs -----------------------------------------------------------------------------

# A file is a test, a worker that tests start, a fuzzer, or a helper. Every program may use every helper.
TEST_SRC   := $(filter tests/%_test.c,$(SOURCES))
WORKER_SRC := $(filter tests/%_worker.c,$(SOURCES))
FUZZ_SRC   := $(filter tests/%_fuzz.c,$(SOURCES))
HELPER_SRC := $(wildcard tests/support/*.c) $(filter-out $(TEST_SRC) $(WORKER_SRC), \
                $(filter tests/unit/% tests/sim/% tests/integration/% tests/upgrade/%,$(SOURCES)))
RUNNER_SRC := $(wildcard tests/support/$(RUNNER)/*.c)

$(OUT)/tests/runner: FORCE
	$(call record,$(call quote,$(FLAGS.tests)))
$(call objects,$(PROFILE),$(filter tests/%,$(SOURCES))): $(OUT)/tests/runner
$(OUT)/libkvtest.a: $(call objects,$(PROFILE),$(filter-out $(if $(SMALL),tests/sim/cluster/% tests/unit/cluster/%),$(HELPER_SRC)))

# names.o replaces the resolver of the C library, so no test asks that of the machine.
LINKED = $(OUT)/tests/support/names.o $(OUT)/libkvtest.a $(OUT)/libkvsim.a

# $1 folder or file: its tests
tests_in = $(or $(filter $(1:.c=).c $(1:/=)/%,$(TEST_SRC)),$(error $1 has no tests))
# $1 folder or file: its programs. The unit tests and simulations of a folder share one. Any other file has its own,
# because it may replace functions of the C library.
is_shared = $(and $(filter tests/unit/% tests/sim/%,$1/),$(wildcard $1/.))
programs  = $(if $(call is_shared,$1),$(OUT)/$(1:/=)/all_tests,$(patsubst %.c,$(OUT)/%,$(call tests_in,$1)))

$(OUT)/%/all_tests: $$(call objects,$(PROFILE),$$(call tests_in,$$*) $(RUNNER_SRC)) $(LINKED)
	$(call link,$(PROFILE),$(TEST_LIBS))
$(TEST_SRC:%.c=$(OUT)/%): %: %.o $(call objects,$(PROFILE),$(RUNNER_SRC)) $(LINKED)
	$(call link,$(PROFILE),$(TEST_LIBS))

# The programs that tests start, all in one directory. The tools are linked with the library of the profile.
WORKER_DIR  = $(OUT)/tests/workers
OWN_WORKERS = $(filter $(if $(SMALL),tests/integration/engine/)%,$(WORKER_SRC))
WORKERS     = $(addprefix $(WORKER_DIR)/,$(basename $(notdir $(OWN_WORKERS))) kv-dump kv-salvage $(KVCTL_PROGRAMS) \
                $(if $(SMALL),,custom_transport))
$(foreach source,$(WORKER_SRC),$(eval $(WORKER_DIR)/$(basename $(notdir $(source))): $(OUT)/$(source:.c=.o)))
$(WORKER_DIR)/kv-dump $(WORKER_DIR)/kv-salvage: $(WORKER_DIR)/kv-%: $(OUT)/tools/%.o $(OUT)/tools/tools.o
$(WORKER_DIR)/custom_transport: $(call objects,$(PROFILE),$(wildcard examples/custom_transport*.c))
$(WORKER_DIR)/kvctl: $(call objects,$(PROFILE),$(KVCTL_SRC) tools/tools.c)
$(WORKER_DIR)/kvctl: private LDLIBS += $(KVCTL_LIBS)
$(WORKER_DIR)/kvctl-dashboard: $(call objects,$(PROFILE),$(DASHBOARD_SRC) tools/tools.c)
$(WORKER_DIR)/kvctl-dashboard: private LDLIBS += -lmicrohttpd $(KVCTL_LIBS)
$(WORKERS): $(LINKED)
	@mkdir -p $(@D)
	$(call link,$(PROFILE),$(LDLIBS))

# ---- runs ---------------------------------------------------------------------------------

# $1 folders or files: what their run needs
needs = $(foreach path,$1,$(call programs,$(path))) $(if $(filter-out tests/unit% tests/sim%,$1),$(WORKERS))

.PHONY: test check test-programs asan tsan sim browser
test-programs: $(call needs,$T)
test: test-programs  ## the quick tests, and a few seeds of each simulation; T= names folders or files instead
	@KVT_BIN_DIR='$(abspath $(WORKER_DIR))' $(ENV.$(PROFILE)) \
	  $(foreach v,JOBS TAGS SHARE ARGS LIMIT_S SEEDS SECONDS,$(if $($v),$v=$(call quote,$($v)))) \
	  sh tests/support/run.sh $(foreach path,$T,$(call programs,$(path)))

# Whole files, so that few tests are compiled.
CHECK_SIMS = sim/engine/model/model_test sim/engine/power/power_test \
               $(if $(SMALL),,$(addprefix sim/cluster/,swarm/swarm_test serializable/swarm_test))
CHECK_REAL = integration/compatibility/corpus_test $(if $(SMALL),,integration/compatibility/cluster_corpus_test) \
               integration/engine/kill_test
check:  ## the main tests: the model, power loss, both kinds of cluster, killed writers, and the stores of all releases
	@$(MAKE) test T='$(addprefix tests/,$(CHECK_SIMS) $(CHECK_REAL))' SEEDS=8 KILLS=20

asan:  ## the same under ASan, LeakSanitizer and UBSan; needs deps-ci
	@$(MAKE) test PROFILE=asan

tsan:  ## those of them that need the clock, under ThreadSanitizer; needs deps-ci
	@$(MAKE) test PROFILE=tsan TAGS='clock $(TAGS)'

sim:  ## all simulations; SEEDS= SEED=
	@$(MAKE) test T=tests/sim

# Programs that deps-ci has taken out of their packages.
FETCHED = $(abspath $(BUILD))/fetched
browser: site  ## kvctl dashboard and the search of the manual in Chromium, and the metrics in promtool; needs deps-ci
	@PATH="$$PATH:$(FETCHED)" KVT_BROWSER='$(CURDIR)/tests/support/browser.py' \
	  KVT_SITE='$(abspath $(BUILD))/site' $(MAKE) test T=tests/browser

.PHONY: migration
migration: $(WORKER_DIR)/kvctl  ## the pipelines of kv_migration(7) with the real databases; needs deps-migration
	@/usr/bin/python3 -B tests/support/migration.py '$<'

.PHONY: decrypt
decrypt: $(WORKER_DIR)/kvctl  ## decrypt a store without libkv, by the specification of its format; needs deps-ci
	@/usr/bin/python3 -B tests/support/decrypt.py '$<'

# ---- releases -----------------------------------------------------------------------------

# Today's version works in one cluster with RELEASED, and refuses TOO_OLD (tests/upgrade/releases.h). Only their libraries
# are built. The programs of the tests are compiled with the kv.h of each.
RELEASED     = 6e07e6b5
TOO_OLD      = 8ae4e9cb
RELEASED_DIR = $(BUILD)/released
RELEASED_LIB = $(RELEASED:%=$(RELEASED_DIR)/%/$(SONAME))
RELEASED_ALL = $(addprefix $(RELEASED_DIR)/,$(RELEASED) $(TOO_OLD))
link_released = $(call say,LINK,$@)$(CC) -I$(@D)/include $(FLAGS.tests) -O1 -g $(CFLAGS) -o $@ $(filter-out %.h,$^) -lpthread -ldl

$(RELEASED_ALL:=/$(SONAME)): $(RELEASED_DIR)/%/$(SONAME): .ci/released
	+$(call say,RELEASED,$*)sh .ci/released $* '$(@D)'

$(RELEASED_ALL:=/node): %/node: tests/upgrade/released_worker.c tests/support/names.c \
  $(addprefix tests/integration/processes/,node_program.c node_program.h protocol.h) %/$(SONAME)
	$(link_released)

$(RELEASED_ALL:=/serial_node): %/serial_node: tests/support/names.c \
  $(addprefix tests/integration/processes/,serial_worker.c serial_protocol.h node_program.c node_program.h protocol.h) %/$(SONAME)
	$(link_released)

$(RELEASED_ALL:=/kill_worker): %/kill_worker: $(addprefix tests/integration/engine/,kill_worker.c kill_shared.h) %/$(SONAME)
	$(link_released)

.PHONY: upgrade upgrade-last abi corpus
upgrade: $(RELEASED_ALL:=/node) $(addprefix $(RELEASED_DIR)/$(RELEASED)/,kill_worker serial_node) $(RELEASE)/libkv.so  ## nodes of the releases and of this version in one cluster
	@$(MAKE) test T=tests/upgrade

upgrade-last:  ## the same, and `abi`, without the release that is too old
	@$(MAKE) abi upgrade TOO_OLD= ARGS='--filter upgrade/*last_release*'

abi: $(RELEASED_LIB) $(RELEASE)/libkv.so  ## compare the binary interface with those of the releases
	@CC='$(CC)' bash .ci/abi $(RELEASE)/libkv.so $(RELEASED:%=$(RELEASED_DIR)/%)

# The directory is named after the format's number and the commit. Existing files are never replaced.
# The number is that of CURRENT, which is 2 in encrypted stores. It is not the table format.
FORMAT = $(shell sed -n 's/^$(hash)define KVI_CURRENT_FORMAT *\([0-9]*\)u$$/\1/p' lib/engine/manifest/manifest_format.h)
corpus: $(WORKER_DIR)/corpus_worker  ## add the stores that this commit writes to tests/corpus
	$< tests/corpus/$(FORMAT)-$$(git rev-parse --short=7 HEAD) tests/corpus/2-$$(git rev-parse --short=7 HEAD)

# ---- other ways to run the tests ----------------------------------------------------------

FUZZERS = $(FUZZ_SRC:%.c=$(BUILD)/asan/%)
$(FUZZERS): %: %.o $(BUILD)/asan/libkvtest.a $(BUILD)/asan/libkvsim.a
	$(call link,asan,-fsanitize=fuzzer $(LDLIBS) $(KVCTL_LIBS))
$(BUILD)/asan/tests/fuzz/words_fuzz: $(BUILD)/asan/tools/kvctl/shell_words.o
$(BUILD)/asan/tests/fuzz/loopback_fuzz: $(BUILD)/asan/tools/kvctl/dashboard/dashboard_address.o
$(BUILD)/asan/tests/fuzz/records_fuzz: $(call objects,asan,$(filter-out %_options.c,$(wildcard tools/kvctl/import/record*.c)))

.PHONY: run-fuzzers fuzz fuzz-corpus valgrind coverage models
run-fuzzers: $(FUZZERS)
	@$(ENV.asan) sh .ci/fuzz $(SECONDS) '$(BUILD)/asan/tests/fuzz' $^

fuzz-corpus:  ## give each parser the inputs of its corpus; needs deps-ci
	@$(MAKE) run-fuzzers PROFILE=asan SECONDS=0

fuzz:  ## search for more inputs, for SECONDS= with each parser; needs deps-ci
	@$(MAKE) run-fuzzers PROFILE=asan BUILD='$(BUILD)/fuzz' CFLAGS='$(CFLAGS) -fsanitize=fuzzer-no-link'

# LeakSanitizer checks for leaks. valgrind would also report them in forked children, which have their parent's memory.
valgrind:  ## the unit tests under valgrind; needs deps-ci
	@KVT_WRAPPER='valgrind -q --error-exitcode=9 --child-silent-after-fork=yes --leak-check=no' \
	  $(MAKE) test T=tests/unit PLAIN=1 BUILD='$(BUILD)/valgrind'

COVERAGE = $(BUILD)/coverage
coverage:  ## the lines that `make test` executes, also in build/coverage/html; needs deps-ci
	@mkdir -p '$(COVERAGE)/html' && find '$(COVERAGE)' -name '*.gcda' -delete
	@$(MAKE) test PLAIN=1 BUILD='$(COVERAGE)' CFLAGS='$(CFLAGS) --coverage -fprofile-update=atomic'
	@gcovr -j $(JOBS) --filter lib/ --filter transport/ --print-summary --html-details '$(COVERAGE)/html/index.html' \
	  '$(COVERAGE)/test/lib' '$(COVERAGE)/test/transport'

models:  ## search the models of protocols for schedules that break them; FULL=1: deeper
	@for model in tests/models/*.py; do python3 $$model $(if $(FULL),--full) || exit 1; done

NEWEST = $(FETCHED)/newest

.PHONY: test-newest
test-newest:  ## the quick tests, the examples and the C++ sources with the newest libuv and OpenSSL; needs deps-newest
	@grep -H '^Version' $(NEWEST)/lib/pkgconfig/libuv.pc $(NEWEST)/lib/pkgconfig/openssl.pc
	@$(CXX) -std=c++17 -fsyntax-only -Iinclude -Ibindings/cpp -isystem $(NEWEST)/include \
	  $$(grep -rl '<openssl/' bindings/cpp)
	@$(MAKE) test all examples demo BUILD='$(BUILD)/newest' CPPFLAGS='-isystem $(NEWEST)/include' \
	  LDFLAGS='-L$(NEWEST)/lib -Wl,-rpath,$(NEWEST)/lib'
	@BUILD='$(BUILD)/newest' bash .ci/examples

WINE_STEPS ?= examples

.PHONY: windows
windows:  ## build for Windows, and run examples under Wine; WINE_STEPS= names steps of .ci/windows; needs deps-windows
	+@BUILD='$(BUILD)' FETCHED='$(FETCHED)' JOBS='$(JOBS)' WARN='$(WARN) $(WERROR)' \
	  WARN_STRICT='$(WARN_STRICT) $(WERROR)' bash .ci/windows $(WINE_STEPS)

# ---- checks of the checks -----------------------------------------------------------------

BUGS ?= tests/planted

.PHONY: planted self-test check-all check-status soak
planted: $(call objects,test,$(RUNNER_SRC)) $(WORKERS)  ## every planted bug must be caught; BUGS= names folders or files
	@BUILD='$(BUILD)' sh .ci/planted $(call files_below,$(BUGS),*.bug)

# Programs that the runners and the sanitizers must judge rightly.
$(patsubst %.c,$(OUT)/%,$(wildcard tests/planted/*.c)): %: %.o $(call objects,$(PROFILE),$(RUNNER_SRC)) $(LINKED)
	$(call link,$(PROFILE),$(TEST_LIBS))

self-test:  ## test the scripts and sanitizers that judge the tests; needs deps-ci
	@$(MAKE) $(BUILD)/test/tests/planted/tagged
	@$(MAKE) PROFILE=asan $(addprefix $(BUILD)/asan/tests/planted/,tagged leak undefined)
	@$(MAKE) PROFILE=tsan $(BUILD)/tsan/tests/planted/race
	@BUILD='$(BUILD)' bash .ci/self-test

check-all:  ## the checks before a release; resumes; MINUTES= limits it, PARTS= names some
	@BUILD='$(BUILD)' MINUTES='$(MINUTES)' bash .ci/check all $(PARTS)

check-status:  ## which parts of check-all have passed, and at which commit
	@BUILD='$(BUILD)' bash .ci/check status

soak:  ## fresh seeds of all simulations and fuzzers, and the long variants, for MINUTES=; PARTS= names some
	@BUILD='$(BUILD)' MINUTES='$(MINUTES)' bash .ci/check soak $(PARTS)
