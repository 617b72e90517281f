# The examples, the demo and the recipes. The Makefile includes this file.

# NAME.c and NAME_*.c are one program. The file that several programs share is in an archive.
EXAMPLE_SRC  := $(wildcard examples/*.c)
EXAMPLE_PART := examples/three_nodes.c
EXAMPLE_MAIN := $(filter-out $(EXAMPLE_PART) $(wildcard $(EXAMPLE_SRC:.c=_*.c)),$(EXAMPLE_SRC))
EXAMPLES      = $(EXAMPLE_MAIN:%.c=$(RELEASE)/%)

$(RELEASE)/libkvexample.a: $(call objects,release,$(EXAMPLE_PART))

# The linker takes nothing from libkvsim.a unless a program uses the simulator.
EXAMPLE_LIBS = $(RELEASE)/libkv.a $(RELEASE)/libkvsim.a
$(EXAMPLES): $(RELEASE)/%: $$(call objects,release,$$(wildcard $$*.c $$*_*.c)) $(RELEASE)/libkvexample.a $(EXAMPLE_LIBS)
	$(call link,release,$(LDLIBS))

.PHONY: examples demo
examples: $(EXAMPLES)  ## the example programs

demo: $(if $(HAS_KVCTL),$(RELEASE)/kvctl)  ## run a cluster with kvctl, kill a node, change the ring, check every key; FILE= names the records
	@$(if $(HAS_KVCTL),:,echo 'demo: kvctl needs jansson and libcsv, which `make deps` installs' >&2; false)
	@PATH='$(abspath $(RELEASE))':$$PATH LD_LIBRARY_PATH='$(abspath $(RELEASE))'$${LD_LIBRARY_PATH:+:$$LD_LIBRARY_PATH} \
	  sh examples/demo.sh $(if $(FILE),$(call quote,$(FILE)))

# The programs of kv_recipes(7). PACKAGE.x: the library that recipe x needs, by its name for pkg-config.
RECIPE_PARTS    := recipe enet_transport trade transact rehearsal game game_store on_cluster
RECIPES         := $(filter-out $(RECIPE_PARTS),$(basename $(notdir $(wildcard examples/recipes/*.c))))
RECIPE_DIR       = $(RELEASE)/examples/recipes
PACKAGE.glib     = glib-2.0
PACKAGE.libevent = libevent_core
PACKAGE.enet     = libenet
package_options  = $(if $(PACKAGE.$2),$(shell pkg-config $1 $(PACKAGE.$2)))

$(RECIPE_DIR)/%.o: private FLAGS.examples += $(patsubst -I%,-isystem %,$(call package_options,--cflags,$(basename $(@F))))
$(RECIPE_DIR)/enet: $(RECIPE_DIR)/enet_transport.o
$(RECIPE_DIR)/frames $(RECIPE_DIR)/frames-on-cluster: $(RECIPE_DIR)/game.o $(RECIPE_DIR)/game_store.o
$(RECIPE_DIR)/prefork: $(RECIPE_DIR)/transact.o
$(RECIPE_DIR)/trading: $(RECIPE_DIR)/trade.o
$(foreach name,leases market matchmaking,$(RECIPE_DIR)/$(name) $(RECIPE_DIR)/$(name)-on-cluster): $(RECIPE_DIR)/transact.o
$(RECIPE_DIR)/two_machines $(RECIPE_DIR)/two_sites: $(RECIPE_DIR)/rehearsal.o
$(RECIPES:%=$(RECIPE_DIR)/%): %: %.o $(RECIPE_DIR)/recipe.o $(EXAMPLE_LIBS)
	$(call link,release,$(call package_options,--libs,$(@F)) $(LDLIBS))

.PHONY: recipes $(RECIPES:%=recipe-%)
recipes: $(RECIPES:%=recipe-%)  ## run the programs of kv_recipes(7); recipe-NAME runs one
$(RECIPES:%=recipe-%): recipe-%: $(RECIPE_DIR)/%
	@timeout 120 $<

# The programs for a standalone store, on three nodes. KILL_AT.x: the call of program x at which one node is killed.
KILL_AT.hello        = 2
KILL_AT.transfer     = 3000
KILL_AT.frames       = 103000
KILL_AT.write_behind = 15000
KILL_AT.glib         = 1
KILL_AT.libevent     = 1
KILL_AT.leases       = 100
KILL_AT.market       = 400
KILL_AT.matchmaking  = 400
ON_CLUSTER          := $(sort $(patsubst KILL_AT.%,%,$(filter KILL_AT.%,$(.VARIABLES))))
WRAPPED_CALLS        = $(foreach name,open get put add submit,-Xlinker --wrap=kv_$(name))

$(ON_CLUSTER:%=$(RECIPE_DIR)/%-on-cluster): $(RECIPE_DIR)/%-on-cluster: \
  $$(call objects,release,$$(wildcard examples/$$*.c examples/recipes/$$*.c)) $(RECIPE_DIR)/on_cluster.o $(RECIPE_DIR)/recipe.o $(EXAMPLE_LIBS)
	$(call link,release,$(WRAPPED_CALLS) $(call package_options,--libs,$*) $(LDLIBS))

.PHONY: on-cluster $(ON_CLUSTER:%=on-cluster-%)
on-cluster: $(ON_CLUSTER:%=on-cluster-%)  ## run the standalone examples and recipes on three nodes, and kill one; on-cluster-NAME runs one
$(ON_CLUSTER:%=on-cluster-%): on-cluster-%: $(RECIPE_DIR)/%-on-cluster
	@KILL_AT=$(KILL_AT.$*) timeout 300 $<
