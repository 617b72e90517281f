# Lint, and the targets that rewrite sources. The Makefile includes this file. All of it needs `make deps-ci`.

LINT     = $(BUILD)/lint
HEADERS := $(call files_below,include lib transport tools examples bench tests bindings/python/native bindings/node/native,*.h)
CPP_SRC := $(wildcard bindings/cpp/*.[ch]pp bindings/cpp/*/*.[ch]pp bench/*/*.cpp)
# The linters read these sources, but only .ci/windows compiles them.
WINDOWS := $(sort $(shell find lib transport tests -path '*/windows/*.[ch]'))
LIB_SRC  = $(KV_SRC) $(SIM_SRC)

# pip and npm build the modules of the bindings. make only lints them.
PYTHON_INCLUDE = $(shell python3 -c 'import sysconfig; print(sysconfig.get_path("include"))')
NODE_INCLUDE   = $(shell node -p 'path.resolve(process.execPath, "../../include/node")')
FLAGS.bindings = $(COMMON) -D_GNU_SOURCE -isystem $(PYTHON_INCLUDE) -isystem $(NODE_INCLUDE) -fPIC $(WARN_STRICT)

# Each of these steps is the script .ci/lint-STEP.
SCRIPTED = layers systems map protocol bindings events limits paths
STEPS    = $(SCRIPTED) format size tests planted header amalgamation man shell python javascript warnings

.PHONY: lint lint-quick $(STEPS:%=lint-%) lint-objects lint-small lint-tidy lint-tidy-cpp lint-analyzer lint-workflow format
lint: lint-quick lint-tidy  ## all rules of CONTRIBUTING.md, warnings, and the linters of each language
	@echo 'lint: all clean'

lint-quick: $(STEPS:%=lint-%)  ## the same without clang-tidy, which takes most of the time

$(SCRIPTED:%=lint-%):
	@sh .ci/$@

lint-format:
	@clang-format --dry-run -Werror $(SOURCES) $(HEADERS) $(CPP_SRC) $(WINDOWS)
	@echo 'lint: format ok'

lint-size:
	@sh .ci/lint-size $(SOURCES) $(HEADERS) $(CPP_SRC) $(WINDOWS)

# Finds other ways to the machine's resolver than getaddrinfo(), skips that tests/support/run.sh would not count, and
# tests that would never run, because the name of their file does not end in _test.c.
lint-tests:
	@! grep -nE '\b(gethostby(name|addr)\w*|getaddrinfo_a|(uv_)?getnameinfo|res_n?(query|search))\(' $(SOURCES) $(HEADERS)
	@! grep -nE '\bcr_skip|\.disabled\b' $(filter-out tests/support/skip.h tests/support/plain/%,$(filter tests/%,$(SOURCES) $(HEADERS)))
	@! grep -n '^Test(' $(HELPER_SRC) $(WORKER_SRC)
	@echo 'lint: tests ok'

lint-planted:  ## check that each planted bug still fits the sources
	@sh .ci/plant -n $(call files_below,tests/planted,*.bug)
	@echo 'lint: planted bugs ok'

lint-header:
	@sh build-aux/version --check >/dev/null
	@! grep -nE '(::|[.])(min|max)[(]' bindings/cpp/libkv/*.hpp || \
	  { echo 'lint: write (std::min)(a, b), because windows.h defines min and max as macros'; false; }
	@sh .ci/lint-header '$(FLAGS.lib)'

# In so long a file, the search for misleading indentation takes twenty times as long as all the rest. lint-warnings
# does it for each source.
lint-amalgamation: amalgamation
	@gcc -Wall -Wextra -Wno-misleading-indentation -Werror -fsyntax-only '$(AMALGAMATION)/kv.c'
	@echo 'lint: amalgamation ok'

lint-man: man
	@mandoc -T lint -W warning man/*.[13] $(BUILD)/man/man1/kvctl*.1 $(BUILD)/man/man7/*.7
	@sh .ci/lint-man
	@CC='$(CC)' sh tests/support/man_examples.sh

lint-shell:
	@shellcheck -x $$(grep -rIlE '^(#!.*sh|# shellcheck shell=.*)$$' .ci bench build-aux tools examples tests/support)
	@echo 'lint: shell ok'

PYTHON_SRC = $(wildcard tests/models/*.py build-aux/*.py tests/support/*.py bench/*/*.py bindings/python/*.py \
               build-aux/site/*.py $(addprefix bindings/python/,src/*/*.py src/*/*.pyi examples/*.py))
# A stub has no blank lines between definitions, and may use a name before its definition. mypy checks its names.
lint-python:
	@flake8 --max-line-length 100 --per-file-ignores='*.pyi:E301,E302,F821' $(PYTHON_SRC) $(wildcard bindings/python/tests/*.py)
	@mypy --strict --no-error-summary --cache-dir $(LINT)/mypy $(PYTHON_SRC)
	@echo 'lint: Python ok'

PAGE_SCRIPTS = tools/kvctl/dashboard/*.js build-aux/site/theme/*.js
# Debian's ESLint needs this path if Node.js is not Debian's own.
lint-javascript: export NODE_PATH := $(NODE_PATH):/usr/share/nodejs
lint-javascript:
	@eslint --format unix --no-eslintrc --config .ci/eslintrc.json $(PAGE_SCRIPTS)
	@tsc --noEmit --allowJs --checkJs --strict --noUncheckedIndexedAccess --skipLibCheck --target es2020 \
	  --lib es2020,dom,dom.iterable --typeRoots tools/kvctl/dashboard $(PAGE_SCRIPTS)
	@echo 'lint: JavaScript ok'

# Compiles every source with fatal warnings, and checks the symbols of the library. The gate builds everything in that
# way, so lint uses its objects.
lint-warnings:
	@$(MAKE) lint-objects WERROR=-Werror BUILD='$(if $(WERROR),$(BUILD),$(LINT))'

# The build for one store must link, and define each public call. Its objects are those of the whole build, so this
# takes a moment.
SMALL_SRC := $(shell sh build-aux/sources small $(SYSTEM))
lint-small: $(call objects,release,$(SMALL_SRC))
	@$(CC) $(CFLAGS) $(LDFLAGS) -shared -z defs -o $(RELEASE)/small.so $^ $(CRYPT_LIBS) -lzstd -lxxhash -lpthread -ldl \
	  $$(sed -n 's/^ \(kv_.*\)@.*/-Wl,--require-defined=\1/p' debian/libkv0.symbols) || \
	  { echo 'lint: call the cluster through lib/api/layout.h, and add its public calls to lib/api/no_cluster'; false; }
	@echo 'lint: small build ok'

lint-objects: all lint-small $(call objects,release,$(filter-out tests/%,$(SOURCES))) \
  $(call objects,$(PROFILE),$(filter tests/%,$(filter-out tests/support/plain/%,$(SOURCES))))
	@sh .ci/lint-symbols $(RELEASE) $(SONAME) $(call objects,release,$(LIB_SRC))
	@sh .ci/lint-cycles $(call objects,release,$(LIB_SRC))

# clang-tidy. A stamp for each source lets a second run read only what has changed. TIDY_STATES limits the states that
# the analyzer examines in a function. Its own limit of 225000 takes eight times as long.
TIDY_STATES ?= 20000
TIDY_LIMIT   = -Xclang -analyzer-config -Xclang max-nodes=$(TIDY_STATES)
TIDY         = $(patsubst %.c,$(LINT)/tidy-$(TIDY_STATES)/%.ok,$(sort $(LIB_SRC) $(SMALL_SRC)) $(filter bindings/%,$(SOURCES)))

lint-tidy: lint-tidy-cpp $(TIDY)
	@echo 'lint: clang-tidy ok'

$(TIDY): $(LINT)/tidy-$(TIDY_STATES)/%.ok: %.c .clang-tidy $(filter-out tests/% bench/% tools/% examples/%,$(HEADERS))
	@mkdir -p $(@D)
	$(call say,TIDY,$<)clang-tidy-22 --quiet --config-file=.clang-tidy --checks='-clang-analyzer-*cplusplus*' $< -- \
	  $(call folder_flags,$<) -w $(TIDY_LIMIT) >$@ 2>&1 || { cat $@; exit 1; }

# The example includes all of the binding.
lint-tidy-cpp:
	@clang-tidy-22 --quiet --header-filter='bindings/cpp/' bindings/cpp/example.cpp -- \
	  -std=c++17 -Iinclude -Ibindings/cpp $(TIDY_LIMIT)

lint-analyzer:  ## gcc's static analyzer
	@$(MAKE) '$(BUILD)/analyzer/release/libkv.a' BUILD='$(BUILD)/analyzer' CC=gcc CFLAGS=-fanalyzer WERROR=-Werror

lint-workflow:  ## check the workflow for GitHub Actions; installs actionlint
	@FETCHED='$(FETCHED)' TCP=0 sh .ci/deps deps-workflow
	@'$(FETCHED)/actionlint/bin/actionlint' .github/workflows/*.yml
	@echo 'lint: workflow ok'

format:  ## format the sources by .clang-format
	@clang-format -i $(SOURCES) $(HEADERS) $(CPP_SRC) $(WINDOWS)
