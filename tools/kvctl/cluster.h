/*
 * What the commands that operate a cluster share: its members, its policies, and the progress of
 * its ring. The rules of kvctl.h hold.
 */
#ifndef KVCTL_CLUSTER_H
#define KVCTL_CLUSTER_H

#include "kvctl.h"

#include <inttypes.h>

#define KVCTL_ID "%016" PRIx64 /* a node or a plan, as in the log */

/* --- Members (members.c) ------------------------------------------------------------------- */

typedef struct kvctl_members {
    kv_member *at;
    size_t count;
} kvctl_members;

/** Replaces the list, which starts as {0}, by the members that db knows now. The caller frees
 *  members->at, also after a failure. */
int kvctl_list_members(kv *db, kvctl_members *members);

/** Returns NULL if no member has this id. */
const kv_member *kvctl_member_with(const kvctl_members *members, uint64_t node);

/** The member that an address stands for if several have it, as after a lost disk. */
typedef enum kvctl_choice { KVCTL_ONLY_ONE, KVCTL_LIVING_ONE, KVCTL_SILENT_ONE } kvctl_choice;

/** Finds the member whose id or address is name. *out points into members. */
int kvctl_find_member(const kvctl_members *members, const char *name, kvctl_choice choice,
                      const kv_member **out);

/** Returns a word for a KV_MEMBER_… state. */
const char *kvctl_state_name(uint8_t state);

/** Returns true or false for member->encrypted, or null if that is unknown. */
json_t *kvctl_json_encrypted(const kv_member *member);

/** Prints the id and the address of a member to the standard output. */
void kvctl_print_member(const kvctl_members *members, uint64_t node);

/** Prints text and then spaces, up to width columns and two more, to the standard output. */
void kvctl_print_cell(const char *text, size_t width);

/** Returns an id as a string, because many readers of JSON round large numbers. 0 is null. */
json_t *kvctl_json_id(uint64_t id);

/** Returns an object with the id, address, state, zone, weight and partitions of a member. */
json_t *kvctl_json_member(const kv_member *member);

/* --- The ring (status.c, explain.c) -------------------------------------------------------- */

#define KVCTL_REPLICAS_MAX (2 * KV_REPLICAS_MAX) /* the primaries, and as many fallback replicas */

/** Returns a word for a KV_RING_… stage. */
const char *kvctl_stage_name(uint8_t stage);

/** Returns an object that says what a node has of a key. Any thread. */
json_t *kvctl_json_replica(const kv_replica *replica);

/* --- Policies (policies.c) ----------------------------------------------------------------- */

typedef struct kvctl_space {
    const char *name; /* "": the default keyspace */
    kv_policy policy;
} kvctl_space;

typedef struct kvctl_policies {
    kvctl_space *at; /* the default keyspace is the first */
    size_t count;
    kv_space_info *named; /* owns the names */
} kvctl_policies;

/** Fills the list, which starts as {0}. db is the store. The caller frees the list, also after a
 *  failure. */
int kvctl_list_policies(kv *db, kvctl_policies *all);

/** Lists only the keyspaces that a plan can change, which needs no majority. The named keyspaces of
 *  a serializable cluster are a part of its data, so they are left out. */
int kvctl_list_ring_policies(kv *db, kvctl_policies *all);
void kvctl_free_policies(kvctl_policies *all);

/** Returns NULL if no keyspace has this name. */
const kv_policy *kvctl_policy_of(const kvctl_policies *all, const char *name);

/** Compares the fields that a plan can change. */
bool kvctl_same_policy(const kv_policy *a, const kv_policy *b);

/** Returns the name, or a word for the default keyspace. */
const char *kvctl_space_title(const char *name);

/** How the quorums most and all appear. In JSON, r and w are always numbers, and KVCTL_AS_SET adds
 *  read_quorum and write_quorum. */
typedef enum kvctl_quorums { KVCTL_AS_NUMBERS, KVCTL_AS_SET } kvctl_quorums;

/** Prints `before` and the policy, unless the policy has no setting, and then ends the line. */
void kvctl_print_policy(const char *before, const kv_policy *p, kvctl_quorums form);

/** Returns an object with the name and the policy of a keyspace. */
json_t *kvctl_json_policy(const char *name, const kv_policy *p, kvctl_quorums form);

/** Prints a keyspace as a line of text or JSON. */
void kvctl_print_space(const kvctl *ctl, const kvctl_space *s, kvctl_quorums form);

/** Prints the risks of a plan that changes policies of the list to the standard error. */
void kvctl_warn_of_policies(const kvctl_policies *all, const kv_plan *plan);

/* --- The replicas that are left (redundancy.c) --------------------------------------------- */

typedef struct kvctl_redundancy {
    kv_redundancy *at;
    size_t count;
} kvctl_redundancy;

/** Fills the list, which starts as {0}, as it would be after the changes. The caller frees
 *  spaces->at, also after a failure. */
int kvctl_list_redundancy(kv *db, const kv_ring_change *changes, size_t change_count,
                          const kv_op *op, kvctl_redundancy *spaces);

/** Returns a part of the keyspace's partitions in percent; at least 0.1, unless it is empty. */
double kvctl_percent_of(const kv_redundancy *space, uint32_t partitions);

/** Prints a table with a row for each keyspace to the standard output. */
void kvctl_print_redundancy(const kvctl_redundancy *spaces);

/** Returns an array with an object for each keyspace. */
json_t *kvctl_json_redundancy(const kvctl_redundancy *spaces);

/** Prints a warning to the standard error if a change leaves keys with too few replicas. */
void kvctl_warn_of_redundancy(const kvctl_redundancy *spaces);

/* --- The verdict (verdict.c) --------------------------------------------------------------- */

typedef struct kvctl_verdict {
    bool healthy;
    bool has_fault; /* it is not healthy, and waiting for a plan or for hints will not suffice */
    char why[3072]; /* empty if it is healthy */
} kvctl_verdict;

/** The commands that a verdict may name, and then NULL. */
extern const char *const kvctl_verdict_commands[];

/** health and members are of one kv_cluster_health(). A ring of stage 0 is unknown. If
 *  awaits_hints, a cluster with hints is not healthy. */
void kvctl_judge(const kv_health *health, const kvctl_members *members, const kv_ring_status *ring,
                 bool awaits_hints, kvctl_verdict *verdict);

/** Returns true if no member runs, as far as this client knows. The nodes may also have become a
 *  new cluster, as after kvctl serve --lost, which only a new client can reach. */
bool kvctl_nobody_answers(const kv_health *health);

/** Returns true if the table of the replicas that are left is worth showing. */
bool kvctl_lacks_replicas(const kv_health *health);

/** Returns whether requests work, as the text after "Requests: ". */
kvctl_long_text kvctl_requests(const kv_health *health);

/* --- Problems and next steps (findings.c) -------------------------------------------------- */

/** Returns an array of objects. Each has the printable strings "problem" and "next", the "commands"
 *  and options that occur in "next", the ids of all "nodes" that have the problem, and "past" if it
 *  only recalls a loss. health and members are of one kv_cluster_health(). */
json_t *kvctl_findings(const kv_health *health, const kvctl_members *members,
                       const kvctl_redundancy *spaces);

/** Returns such an array, with one object, for a client that knows no member. */
json_t *kvctl_findings_without_members(void);

/* --- Asking and waiting (follow.c) --------------------------------------------------------- */

/* clang-format off */
#define KVCTL_CONSENT_OPTIONS \
    {"yes", 'y', NULL, "do not ask"}, \
    {"dry-run", 'n', NULL, "only show the plan"}
#define KVCTL_CHANGE_OPTIONS \
    KVCTL_CONSENT_OPTIONS, \
    {"no-wait", 0, NULL, "do not wait for rebalancing to finish"}
/* clang-format on */

/** Sets *go if the user wants the plan that was printed: by --yes, or at the terminal. Returns
 *  KVCTL_NO if not, except with --dry-run. */
int kvctl_confirm(const kvctl *ctl, bool *go);

/** Returns the time of a monotonic clock. */
uint64_t kvctl_now_ms(void);

/** Sleeps for the time between two checks of a cluster. */
void kvctl_pause(void);

/** The state of a loop that follows the ring. It starts as {0}. */
typedef struct kvctl_follower {
    kv_ring_status ring;
    uint64_t stuck_since_ms; /* since then, the same member has delayed the same stage */
    bool reason_shown;
} kvctl_follower;

/** Updates f->ring and the progress bar. Prints the reason of a long wait, once. */
int kvctl_follow(kv *db, kvctl_follower *f);

/** Returns how many percent of a plan's bytes have moved; 100 only if all its partitions have, too.
 *  Partitions are no measure of the time that is left: those of an empty keyspace move at once, and
 *  may be the first or the last. They count only in a plan without bytes. */
uint64_t kvctl_plan_percent(const kv_ring_status *r);

#endif
