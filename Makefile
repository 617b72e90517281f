# Builds and installs libkv. `make help` lists the targets, also those of the files that the end of this one includes.
#
# An object is built below $(BUILD)/PROFILE/, at the path of its source. A profile is a set of compiler options:
#
#   release   what is installed, the examples and the benchmarks
#   test      the tests, with a library that makes more checks of itself
#   asan      the same under AddressSanitizer, LeakSanitizer and UndefinedBehaviorSanitizer
#   tsan      the same under ThreadSanitizer
#
# Variables: CC AR CFLAGS CPPFLAGS LDFLAGS BUILD DESTDIR, the directories below, and
#
#   CLUSTER=0        build for one store: without the cluster, the transports, libuv and OpenSSL
#   TCP=0            build without the default transport, and so without libuv and OpenSSL
#   TLS=0            build without the transport's encryption, and so without OpenSSL
#   ENCRYPTION=0|1   build without or with encryption at rest, which needs OpenSSL; by default, with it if TLS is built
#   V=1              show the commands
#   WERROR=-Werror   make the warnings of new objects fatal
#   JOBS=n           use n processors instead of all

# Only the make of the BSDs executes this text.
define OTHER_MAKE :=
.error This Makefile needs GNU make and Linux. Use CMake: cmake -B build/cmake && cmake --build build/cmake
endef

ifneq ($(shell uname -s),Linux)
ifneq ($(filter-out amalgamation clean help,$(or $(MAKECMDGOALS),all)),)
$(error This Makefile needs Linux. Use CMake: cmake -B build/cmake && cmake --build build/cmake)
endif
endif

BUILD         ?= build
PREFIX        ?= /usr/local
BINDIR        ?= $(PREFIX)/bin
LIBDIR        ?= $(PREFIX)/lib
INCLUDEDIR    ?= $(PREFIX)/include
MANDIR        ?= $(PREFIX)/share/man
COMPLETIONDIR ?= $(PREFIX)/share/bash-completion/completions
UNITDIR       ?= $(PREFIX)/lib/systemd/system
INSTALL       ?= install
SANITIZER_CC  ?= clang-22
JOBS          ?= $(shell nproc 2>/dev/null || getconf _NPROCESSORS_ONLN 2>/dev/null || echo 1)

# A -j on the command line has precedence, and so has a make that has called this one.
MAKEFLAGS += --no-builtin-rules --no-print-directory $(if $(filter 0,$(MAKELEVEL)),-j$(or $(JOBS),1))

ifneq ($(word 2,$(MAKECMDGOALS)),)

# Several goals run one after the other, each on all processors. So `make deps test` installs before it compiles.
.NOTPARALLEL:
.PHONY: $(MAKECMDGOALS)
$(MAKECMDGOALS):
	@$(MAKE) $@

else

.DEFAULT_GOAL = all
.DELETE_ON_ERROR:
.SECONDEXPANSION:

VERSION := $(shell sh build-aux/version)
SONAME   = libkv.so.0
RELEASE  = $(BUILD)/release

# `make install` uses the options of the last build, which sudo would not pass on.
ifneq ($(filter install install-build,$(MAKECMDGOALS)),)
$(eval $(file <$(RELEASE)/options))
endif

# ---- functions ----------------------------------------------------------------------------

comma := ,
hash  := \#
Q      = $(if $(V),,@)
quote  = '$(subst ','\'',$1)'

# $1 verb, $2 file: precedes a command, and prints one short line instead of it. `make -s` prints nothing.
say = $(if $(V),,@$(if $(findstring s,$(firstword -$(MAKEFLAGS))),,printf '  %-8s %s\n' '$1' '$2';))

# $1 folders, $2 pattern: the files below the folders, without those of the other system.
files_below = $(sort $(shell find $1 -name '$2' ! -path '*/$(filter-out $(SYSTEM),posix windows)/*'))

# $1 profile, $2 sources
objects = $(patsubst %.c,$(BUILD)/$1/%.o,$2)

# $1 headers, $2 options: `yes` if a program can use them.
can_link = $(shell echo 'int main(void) { return 0; }' | $(CC) $(CPPFLAGS) $(CFLAGS) $(LDFLAGS) \
             $(addprefix -include ,$1) -x c - -o /dev/null $2 2>/dev/null && echo yes)

# $1 quoted lines: writes the target only if its text changes. So a change of options rebuilds what depends on it.
record = @mkdir -p $(@D); printf '%s\n' $1 | cmp -s - $@ || printf '%s\n' $1 >$@

.PHONY: FORCE
FORCE:

# ---- sources and options ------------------------------------------------------------------

SYSTEM     := posix
CLUSTER    ?= 1
SMALL      := $(filter 0,$(CLUSTER))
KV_SRC     := $(shell sh build-aux/sources $(if $(SMALL),small,kv) $(SYSTEM))
SIM_SRC    := $(shell sh build-aux/sources sim)
KVCTL_ALL  := $(call files_below,tools/kvctl,*.c)
KVCTL_SRC  := $(filter-out %/dashboard.c %/dashboard_http.c,$(KVCTL_ALL))
DASHBOARD_SRC := $(filter-out %/dashboard_exec.c,$(KVCTL_ALL))
SOURCES    := $(call files_below,lib transport tools examples bench tests bindings/python/native bindings/node/native,*.c)

TCP ?= 1
TLS ?= $(TCP)
ifeq ($(or $(SMALL),$(TCP)),0)
NET_FLAGS = -DKV_WITHOUT_TCP -DKV_WITHOUT_TLS
else ifeq ($(TLS),0)
NET_FLAGS = -DKV_WITHOUT_TLS
NET_LIBS  = -luv
else
NET_LIBS  = -luv -lssl -lcrypto
endif
USUAL_ENCRYPTION = $(if $(filter -lcrypto,$(NET_LIBS)),1,0)
ENCRYPTION      ?= $(USUAL_ENCRYPTION)
ifneq ($(ENCRYPTION),0)
CRYPT_FLAGS = -DKV_WITH_ENCRYPTION
CRYPT_LIBS  = -lcrypto
endif
LDLIBS = $(strip $(NET_LIBS) $(filter-out $(NET_LIBS),$(CRYPT_LIBS))) -lzstd -lxxhash -lpthread -ldl

# Without these libraries there is no kvctl, or it has no dashboard.
HAS_KVCTL := $(call can_link,jansson.h csv.h,-ljansson -lcsv)
HAS_HTTP  := $(call can_link,microhttpd.h,-lmicrohttpd)
KVCTL_LIBS = -ljansson -lcsv -lpthread
KVCTL_PROGRAMS = kvctl $(if $(HAS_HTTP),kvctl-dashboard)

WARN        = -Wall -Wextra -Wshadow -Wstrict-prototypes -Wold-style-definition -Wundef -Wvla -Wpointer-arith \
              -Wwrite-strings
WARN_STRICT = $(WARN) -Wpedantic -Wconversion -Wmissing-prototypes -Wcast-qual -Wswitch-enum -Wnull-dereference

# Options by top folder. The library uses only C23 and POSIX. A transport includes only the public header, like a host's
# own, and may use all of the system.
LIB_PATH        = -Ilib -Ilib/system/base/$(SYSTEM) -Ilib/system/os/$(SYSTEM)
TRANSPORT_PATH  = -Itransport -Itransport/$(SYSTEM)
COMMON          = -std=c23 -D_FILE_OFFSET_BITS=64 -Iinclude
FLAGS.lib       = $(COMMON) -D_POSIX_C_SOURCE=200809L $(LIB_PATH) -fPIC -fvisibility=hidden $(WARN_STRICT) $(CRYPT_FLAGS)
FLAGS.transport = $(COMMON) -D_GNU_SOURCE $(TRANSPORT_PATH) -fPIC -fvisibility=hidden $(WARN_STRICT) $(NET_FLAGS)
FLAGS.tools     = $(COMMON) -D_GNU_SOURCE $(WARN_STRICT)
FLAGS.examples  = $(COMMON) -D_GNU_SOURCE $(WARN_STRICT)
folder_flags    = $(FLAGS.$(firstword $(subst /, ,$1)))

# gcc on x86 clears and copies structs of a few hundred bytes by `rep stos` and `rep movs`, which are slow to start.
LIBC_CALLS := -mstringop-strategy=libcall -fno-plt
LIBC_CALLS := $(if $(call can_link,,-Werror $(LIBC_CALLS)),$(LIBC_CALLS))

# Compiler and options by profile.
CHECKED    = -O1 -g -DKVI_CHECK_LOCKS -fno-omit-frame-pointer
CC.release = $(CC) -O2 -g $(LIBC_CALLS)
CC.test    = $(CC) $(CHECKED)
CC.asan    = $(SANITIZER_CC) $(CHECKED) -fsanitize=address,undefined -fno-sanitize-recover=all
CC.tsan    = $(SANITIZER_CC) $(CHECKED) -fsanitize=thread

# $1 profile, $2 further libraries: links the target from its objects and archives.
link = $(call say,LINK,$@)$(CC.$1) $(CFLAGS) $(LDFLAGS) -o $@ $(filter %.o,$^) $(filter %.a,$^) $2

# ---- objects and archives of each profile -------------------------------------------------

define PROFILE_RULES
$(BUILD)/$1/%.o: %.c $(BUILD)/$1/flags
	@mkdir -p $$(@D)
	$$(call say,CC,$$@)$$(CC.$1) $$(call folder_flags,$$<) $$(WERROR) $$(CPPFLAGS) $$(CFLAGS) -MMD -MP -c -o $$@ $$<

$(BUILD)/$1/flags: FORCE
	$$(call record,$$(call quote,$$(CC.$1) $$(CPPFLAGS) $$(CFLAGS) $$(LDFLAGS) \
	  $$(FLAGS.lib) $$(FLAGS.transport) $$(FLAGS.tools) $$(FLAGS.examples) $$(FLAGS.bench)))

$(BUILD)/$1/libkv.a: $(call objects,$1,$(KV_SRC))
$(BUILD)/$1/libkvsim.a: $(call objects,$1,$(KV_SRC) $(SIM_SRC))

-include $(wildcard $(SOURCES:%.c=$(BUILD)/$1/%.d))
endef
$(foreach profile,release test asan tsan,$(eval $(call PROFILE_RULES,$(profile))))

# Changes if a source is added, removed or left out. No archive or program may keep the object of a removed one.
$(BUILD)/sources: FORCE
	$(call record,$(SOURCES) $(if $(SMALL),small))

$(BUILD)/%.a: $(BUILD)/sources
	@rm -f $@
	$(call say,AR,$@)$(AR) rcs $@ $(filter %.o,$^)

# ---- libraries and tools ------------------------------------------------------------------

TOOLS = $(RELEASE)/kv-dump $(RELEASE)/kv-salvage $(if $(HAS_KVCTL),$(KVCTL_PROGRAMS:%=$(RELEASE)/%))

.PHONY: all
all: $(RELEASE)/libkv.a $(RELEASE)/libkv.so $(RELEASE)/libkvsim.a $(TOOLS)  ## the libraries and tools (default)
	@$(if $(HAS_KVCTL),:,echo 'kvctl is not built: it needs jansson and libcsv, which `make deps` installs' >&2)

$(RELEASE)/libkv.so.$(VERSION): $(call objects,release,$(KV_SRC)) lib/kv.map $(BUILD)/sources
	$(call link,release,-shared -Xlinker -soname=$(SONAME) -Xlinker --version-script=lib/kv.map -z defs $(LDLIBS))

$(RELEASE)/libkv.so: $(RELEASE)/libkv.so.$(VERSION)
	$(Q)ln -sf $(<F) $(RELEASE)/$(SONAME) && ln -sf $(SONAME) $@

$(RELEASE)/kv-dump $(RELEASE)/kv-salvage: $(RELEASE)/kv-%: $(RELEASE)/tools/%.o $(RELEASE)/tools/tools.o \
  $(RELEASE)/libkv.so
	$(call link,release,-L$(RELEASE) -lkv)

$(RELEASE)/kvctl: $(call objects,release,$(KVCTL_SRC) tools/tools.c) $(RELEASE)/libkv.so
	$(call link,release,-L$(RELEASE) -lkv $(KVCTL_LIBS))
	@$(if $(HAS_HTTP),:,echo 'kvctl has no dashboard: that needs libmicrohttpd, which `make deps` installs' >&2)

$(RELEASE)/kvctl-dashboard: $(call objects,release,$(DASHBOARD_SRC) tools/tools.c) $(RELEASE)/libkv.so
	$(call link,release,-L$(RELEASE) -lkv -lmicrohttpd $(KVCTL_LIBS))

# The options of this build as assignments, for `make install`.
assignment = $(call quote,$1 = $(subst $(hash),\$(hash),$(subst $$,$$$$,$($1))))
$(RELEASE)/flags: | $(RELEASE)/options
$(RELEASE)/options: FORCE
	$(call record,$(foreach v,CC CFLAGS CPPFLAGS LDFLAGS CLUSTER TCP $(if $(filter $(TCP),$(TLS)),,TLS) \
	  $(if $(filter $(USUAL_ENCRYPTION),$(ENCRYPTION)),,ENCRYPTION),$(call assignment,$v)))

# ---- packages of the system ---------------------------------------------------------------

.PHONY: deps deps-ci deps-recipes deps-bench deps-migration deps-site deps-systems deps-cross deps-windows deps-newest deps-languages deps-node
deps:  ## install what the library and its tests need; deps-ci, deps-recipes, deps-bench, deps-site: what those need, too
deps deps-ci deps-recipes deps-bench deps-migration deps-site deps-systems deps-cross deps-windows deps-newest deps-languages deps-node:
	@CC='$(CC)' TCP='$(or $(SMALL),$(TCP))' TLS='$(TLS)' ENCRYPTION='$(ENCRYPTION)' FETCHED='$(FETCHED)' PEERS='$(PEERS)' sh .ci/deps $@

# ---- install ------------------------------------------------------------------------------

# The files that describe the installed libraries to build systems, below LIBDIR.
DESCRIPTIONS = pkgconfig/kv.pc pkgconfig/kvsim.pc cmake/kv/kvConfig.cmake cmake/kv/kvConfigVersion.cmake
PUBLIC       = include/kv.h include/kv_sim.h bindings/cpp/kv.hpp
CPP_PARTS    = $(wildcard bindings/cpp/libkv/*.hpp)

# Root builds as the owner of the build directory, or of the sources. Otherwise the owner could not build again.
OWNER    = $(if $(filter 0,$(shell id -u)),$(filter-out 0:%,$(shell stat -L -c %u:%g '$(firstword $(wildcard $(BUILD)) .)')))
AS_OWNER = $(if $(OWNER),setpriv --reuid=$(subst :, --regid=,$(OWNER)) --clear-groups)

# $1 mode, $2 files, $3 directory
put = $(Q)$(INSTALL) -d '$(DESTDIR)$3' && $(INSTALL) -m $1 $2 '$(DESTDIR)$3'
# $1 names, $2 directory
remove = $(Q)rm -f $(addprefix '$(DESTDIR)$2'/,$1)

.PHONY: man install install-build uninstall
man:  ## the manual pages, for `man -M build/man kv`; the guides need lowdown
	$(Q)sh build-aux/manual '$(BUILD)/man'

install-build: all man
install:  ## install headers, libraries, tools, files for pkg-config and CMake, manual; DESTDIR= PREFIX=
	$(Q)$(AS_OWNER) $(MAKE) install-build
	$(call put,644,$(PUBLIC),$(INCLUDEDIR))
	$(call put,644,$(CPP_PARTS),$(INCLUDEDIR)/libkv)
	$(call put,644,$(RELEASE)/libkv.a $(RELEASE)/libkvsim.a,$(LIBDIR))
	$(call put,755,$(RELEASE)/libkv.so.$(VERSION),$(LIBDIR))
	$(Q)ln -sf libkv.so.$(VERSION) '$(DESTDIR)$(LIBDIR)/$(SONAME)'
	$(Q)ln -sf $(SONAME) '$(DESTDIR)$(LIBDIR)/libkv.so'
	$(call put,755,$(TOOLS),$(BINDIR))
	$(call put,644,$(BUILD)/man/man1/*,$(MANDIR)/man1)
	$(call put,644,$(BUILD)/man/man3/*,$(MANDIR)/man3)
	$(Q)[ ! -e '$(BUILD)/man/man7/kv.7' ] || $(INSTALL) -D -m 644 -t '$(DESTDIR)$(MANDIR)/man7' $(BUILD)/man/man7/*
	$(Q)for name in $(DESCRIPTIONS); do \
	  file='$(DESTDIR)$(LIBDIR)'/$$name; \
	  $(INSTALL) -d "$${file%/*}" && \
	  VERSION=$(VERSION) PREFIX='$(PREFIX)' LIBDIR='$(LIBDIR)' INCLUDEDIR='$(INCLUDEDIR)' CC='$(CC)' LIBS='$(LDLIBS)' \
	    sh build-aux/describe $${name##*/} >"$$file" && chmod 644 "$$file" || exit 1; done
ifneq ($(HAS_KVCTL),)
	$(Q)$(INSTALL) -D -m 644 tools/kvctl/kvctl.bash '$(DESTDIR)$(COMPLETIONDIR)/kvctl'
	$(Q)unit='$(DESTDIR)$(UNITDIR)/kvctl.service'; $(INSTALL) -d "$${unit%/*}" && \
	  sed 's|@BINDIR@|$(BINDIR)|' tools/kvctl/kvctl.service.in >"$$unit" && chmod 644 "$$unit"
endif

uninstall:  ## remove the installed files
	$(call remove,$(notdir $(PUBLIC)) $(CPP_PARTS:bindings/cpp/%=%),$(INCLUDEDIR))
	$(call remove,libkv.a libkvsim.a libkv.so.$(VERSION) $(SONAME) libkv.so $(DESCRIPTIONS),$(LIBDIR))
	$(call remove,kv-dump kv-salvage kvctl kvctl-dashboard,$(BINDIR))
	$(call remove,$(filter-out man/%,$(shell sh build-aux/manual --list)),$(MANDIR))
	$(call remove,kvctl,$(COMPLETIONDIR))
	$(call remove,kvctl.service,$(UNITDIR))
	$(Q)rmdir '$(DESTDIR)$(INCLUDEDIR)/libkv' 2>/dev/null || :

# ---- other forms of the sources -----------------------------------------------------------

AMALGAMATION ?= $(BUILD)/amalgamation
DIST          = $(BUILD)/libkv-$(VERSION)

.PHONY: amalgamation site dist clean help
amalgamation:  ## the library as kv.c and kv.h, in build/amalgamation; needs Python 3.9
	$(Q)mkdir -p '$(AMALGAMATION)'
	$(Q)python3 build-aux/amalgamate.py >'$(AMALGAMATION)/kv.c'
	$(Q)cp include/kv.h '$(AMALGAMATION)'

site:  ## the manual as HTML with a search, in build/site; needs deps-site
	@command -v mkdocs >/dev/null && command -v mandoc >/dev/null || \
	  { echo 'site: needs MkDocs and mandoc, which `make deps-site` installs' >&2; exit 1; }
	$(Q)python3 build-aux/site/pages.py '$(BUILD)/site-work' '$(BUILD)/site'
	$(Q)PYTHONDONTWRITEBYTECODE=1 mkdocs build --quiet --config-file '$(BUILD)/site-work/mkdocs.yml'
	$(Q)python3 build-aux/site/links.py '$(BUILD)/site'
	@echo 'site: the search needs a server, such as: python3 -m http.server -b 127.0.0.1 -d $(BUILD)/site'

dist:  ## a tarball of HEAD or, without git, of the sources as they are
	$(Q)mkdir -p $(BUILD)
	$(Q)if [ -e .git ]; then git archive --prefix=libkv-$(VERSION)/ -o '$(DIST).tar' HEAD; else \
	  tar -cf '$(DIST).tar' --sort=name --owner=0 --group=0 --numeric-owner --exclude=./build --exclude='./$(BUILD)' \
	    --exclude=__pycache__ --exclude=node_modules --transform='s,^\.,libkv-$(VERSION),S' .; fi
	$(Q)gzip -9nf '$(DIST).tar'
	@echo $(DIST).tar.gz

clean:  ## remove the build directory
	$(Q)rm -rf $(BUILD)

help:  ## this list
	@awk -F':.*## ' '/^[a-z-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' $(filter-out %.d,$(MAKEFILE_LIST))

include build-aux/examples.mk tests/tests.mk bench/bench.mk build-aux/lint.mk

endif
