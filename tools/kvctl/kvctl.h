/*
 * kvctl uses and operates stores and clusters from the shell. This is what its commands share.
 *
 * A command is a kvctl_command in its own file, and a line of KVCTL_COMMANDS. The frame parses the
 * command line, answers --help, runs the command, closes the target and checks the standard output.
 * The target is the directory or the cluster that the options name.
 *
 * 1. A function that returns int returns an exit code. Unless that is KVCTL_OK, it has printed the
 *    reason to the standard error.
 * 2. Results go to the standard output, everything else to the standard error.
 * 3. Bytes of users reach a terminal only through the functions of text.c.
 * 4. kvctl ends with KVCTL_FAILED if it runs out of memory, also inside jansson.
 *
 * Only the main thread calls these functions, unless a comment says otherwise.
 */
#ifndef KVCTL_H
#define KVCTL_H

#include "../tools.h"

#include <jansson.h>
#include <kv.h>
#include <stdio.h>

#define KVCTL_PRINTF(text, first) __attribute__((format(printf, text, first)))

/** Exit codes. Scripts rely on their numbers. */
enum {
    KVCTL_OK = 0,
    KVCTL_NO = 1,          /* the answer is no: no value, not healthy, no consent */
    KVCTL_USAGE = 2,       /* the command line is wrong */
    KVCTL_FAILED = 3,      /* any other error */
    KVCTL_UNAVAILABLE = 4, /* the cluster does not answer, or the store is in use: try again */
    KVCTL_DAMAGED = 5,     /* a store or a dump is damaged */
    KVCTL_CONFLICT = 6,    /* a condition or a policy does not match, or a key has siblings */
    KVCTL_UNCERTAIN = 7,   /* the write may or may not take effect */
    KVCTL_DENIED = 8,      /* the credential is refused, or lacks the role; a file is forbidden */
    KVCTL_LOCK_LOST = 9    /* kvctl lock has lost the lock while its command ran */
};

/* --- Commands (main.c) --------------------------------------------------------------------- */

typedef struct kvctl_option {
    const char *name;     /* without "--"; NULL ends an array */
    char letter;          /* 0: none. The shared options have d, h, j, k, s and v */
    const char *argument; /* its name in the help, such as "FILE"; NULL: the option takes none */
    const char *help;     /* at most 70 columns */
} kvctl_option;

/** kvctl_command.shared: groups of options that several commands take. Every command takes --help,
 *  --json and --verbose. An option of the command hides a shared one of the same name. */
enum {
    KVCTL_DIR = 1 << 0,         /* --dir, --memory, --store-key-file */
    KVCTL_SEEDS = 1 << 1,       /* --seeds, --listen, --timeout */
    KVCTL_CREDENTIALS = 1 << 2, /* --key-file, --tls-ca, --tls-cert, --tls-key */
    KVCTL_KEYSPACE = 1 << 3,    /* --keyspace */
    KVCTL_CLUSTER = KVCTL_SEEDS | KVCTL_CREDENTIALS,
    KVCTL_TARGET = KVCTL_DIR | KVCTL_CLUSTER
};

typedef struct kvctl kvctl;

typedef struct kvctl_command {
    const char *name;
    const char *summary;   /* one line, in lower case and without a full stop */
    const char *arguments; /* for the help, such as "KEY [VALUE]"; NULL: none */
    int min_arguments, max_arguments;
    const char *words; /* the choices for the first argument, with spaces between; NULL: any */
    unsigned shared;
    bool takes_program;          /* "--" must follow the arguments, and then another command line */
    const kvctl_option *options; /* NULL: none */
    const char *help;            /* paragraphs; each line ends with a line end */
    const char *examples;        /* lines of shell, likewise */
    int (*run)(kvctl *ctl);
} kvctl_command;

/** All commands, in the order of the help. X(name) stands for the object kvctl_name_command. */
/* clang-format off */
#define KVCTL_COMMANDS(X) \
    X(get) \
    X(put) \
    X(delete) \
    X(add) \
    X(touch) \
    X(scan) \
    X(watch) \
    X(lock) \
    X(keyspaces) \
    X(shell) \
    X(import) \
    X(export) \
    X(dump) \
    X(load) \
    X(backup) \
    X(restore) \
    X(verify) \
    X(salvage) \
    X(compact) \
    X(encrypt) \
    X(keygen) \
    X(key) \
    X(serve) \
    X(status) \
    X(stats) \
    X(explain) \
    X(dashboard) \
    X(repair) \
    X(remove) \
    X(replace) \
    X(weight) \
    X(zone) \
    X(policy) \
    X(lose) \
    X(abort) \
    /* the end */
/* clang-format on */

#define KVCTL_DECLARE(name) extern const kvctl_command kvctl_##name##_command;
KVCTL_COMMANDS(KVCTL_DECLARE)

/** The commands, and NULL. */
extern const kvctl_command *const kvctl_commands[];

/** Returns NULL if there is no such command. */
const kvctl_command *kvctl_command_named(const char *name);

#define KVCTL_GIVEN_MAX 128 /* options of one run */
#define KVCTL_SEEDS_MAX 64

/** One run of a command. */
struct kvctl {
    const kvctl_command *command;
    char **words;     /* the name of the command, all that follows it, and NULL */
    char **arguments; /* those that are not options; the command may change their bytes */
    int argument_count;
    char **program; /* with takes_program: the words after "--", and NULL */
    bool json, verbose;
    kv *store;    /* after kvctl_open(): the handle of the default keyspace */
    kvctl *shell; /* for a line of kvctl shell: the run that owns the store; otherwise NULL */

    /* The rest belongs to the frame. */
    struct {
        const char *name;
        char *value;
    } given[KVCTL_GIVEN_MAX];
    size_t given_count;
    kv *space;
    bool read_only; /* store was opened for reading only */
    bool frozen;    /* store shows one moment of a directory that another program writes */
    char *seeds[KVCTL_SEEDS_MAX];
    size_t seed_count;
    kv_tls tls;
    tool_key store_key, old_store_key;
};

/** argv[0] of main(). */
extern const char *kvctl_program_name;

/** Parses the words, runs ctl->command, and releases all that ctl owns. */
int kvctl_run(kvctl *ctl, int argc, char **argv);

/* --- Options (options.c) ------------------------------------------------------------------- */

#define KVCTL_OPTIONS_MAX 64 /* that one command takes */

/** Lists the command's own options and then the shared ones. Returns their number. */
size_t kvctl_options_of(const kvctl_command *command, const kvctl_option *out[KVCTL_OPTIONS_MAX]);

/** Fills ctl from the words of a command line. argv[0] is the name of ctl->command. */
int kvctl_parse(kvctl *ctl, int argc, char **argv);

/** Returns the last argument of an option, "" if it takes none, or NULL if it was not given. */
const char *kvctl_value(const kvctl *ctl, const char *name);

/** Like kvctl_value() for a repeated option: returns its argument number index, from 0. */
const char *kvctl_value_at(const kvctl *ctl, const char *name, size_t index);

/** Adds an option as if it stood at the end of the command line, and copies value. */
int kvctl_add_value(kvctl *ctl, const char *name, const char *value);

/** These parse the argument of an option. They leave *out unchanged if it was not given. A size is
 *  in bytes, or ends with K, M, G or T (powers of 1024). A duration ends with ms, s, m, h or d. */
int kvctl_number(const kvctl *ctl, const char *name, uint64_t min, uint64_t max, uint64_t *out);
int kvctl_size(const kvctl *ctl, const char *name, uint64_t max, uint64_t *out);
int kvctl_duration(const kvctl *ctl, const char *name, uint64_t max_ms, uint64_t *out_ms);

/* --- Help (help.c, complete.c) ------------------------------------------------------------- */

void kvctl_print_overview(FILE *out);
void kvctl_print_help(const kvctl_command *command);

/** Prints the choices for the last of the words that follow "kvctl", one on a line. */
void kvctl_complete(int count, char **words);

/* --- The target (target.c) ----------------------------------------------------------------- */

typedef enum kvctl_access {
    KVCTL_READ,           /* a directory is opened with KV_READ_ONLY, or KV_FROZEN if in use */
    KVCTL_READ_FILES,     /* like KVCTL_READ, without the note that a node is only one replica */
    KVCTL_WRITE,          /* the store and the keyspace must exist */
    KVCTL_CREATE_ORDERED, /* like KVCTL_CREATE, but a sharded cluster must have the keyspace */
    KVCTL_CREATE /* creates the store in a directory, and the keyspace, if they are missing */
} kvctl_access;

/* clang-format off */
#define KVCTL_ZONE_OPTION \
    {"zone", 0, "NAME", "in a cluster: read from the nodes of this zone first"}
/* clang-format on */

/** Opens the target, once. Sets *db to the keyspace of --keyspace, or to the default one. The frame
 *  closes it after the command. */
int kvctl_open(kvctl *ctl, kvctl_access access, kv **db);

/** Opens only ctl->store, unless it is open for this access already. */
int kvctl_open_store(kvctl *ctl, kvctl_access access);

/** Opens a client like ctl->store, which the caller closes. It does not wait for the cluster, and
 *  does not listen, because ctl->store may have the address of --listen. */
int kvctl_open_second_client(kvctl *ctl, kv **out);

/** Closes the target early, so that a command reports success only for data that is stored. */
int kvctl_close(kvctl *ctl);

/** Checks that exactly one target is named. Initializes options, also after a failure, with the
 *  log, --memory and the store's keys. For a command that opens the target by itself. */
int kvctl_target_options(kvctl *ctl, kv_options *options);

/* clang-format off */
#define KVCTL_TABLE_FORMAT_OPTION \
    {"table-format", 0, "1|2", "1: for releases before 0.5.0; 2: upgrade the directory"}
/* clang-format on */

/** Adds the flag that --table-format selects to options. */
int kvctl_use_table_format(const kvctl *ctl, kv_options *options);

/** Set the fields of options from --seeds, and from the options of KVCTL_CREDENTIALS. ctl owns the
 *  memory. kvctl_open() calls them; they are for a command that opens a store by itself. */
int kvctl_use_seeds(kvctl *ctl, kv_options *options);
int kvctl_use_credentials(kvctl *ctl, kv_options *options);

/** Returns false for an ordered store. */
bool kvctl_is_placed(kv *db);
bool kvctl_is_serializable(kv *db);

/** Returns false if the store has all calls of a standalone one, as a serializable cluster does. */
bool kvctl_is_sharded(kv *db);

/** Refuses a name that no keyspace can have, so that no store is created for it. */
int kvctl_check_space_name(const kvctl *ctl, const char *name);

/** Lists the named keyspaces. The caller frees *spaces. Any thread. */
int kvctl_list_spaces(kv *db, kv_space_info **spaces, size_t *count);

/** A kv_log_fn that prints warnings and errors. With --verbose it also prints normal events and
 *  failed connections. user is the kvctl. Any thread. */
void kvctl_log(void *user, int level, const char *message);

/* --- Encrypted stores (encrypt.c) ---------------------------------------------------------- */

/* clang-format off */
#define KVCTL_STORE_KEY_OPTION \
    {"store-key-file", 0, "FILE", "the key that encrypts the directory"}
#define KVCTL_OLD_STORE_KEY_OPTION \
    {"old-store-key-file", 0, "FILE", "also accept this key, and replace it"}
#define KVCTL_PLAIN_OPTION \
    {"plain", 0, NULL, "write the data of an encrypted store without encryption"}
/* clang-format on */

/** Sets the keys of options from --store-key-file and --old-store-key-file. A key from a pipe is
 *  valid until the frame wipes it after the command. */
int kvctl_use_store_keys(kvctl *ctl, kv_options *options);
void kvctl_wipe_store_keys(kvctl *ctl);

/** Refuses a command that would copy an encrypted store to a plain file, unless it has --plain. */
int kvctl_allow_plain_output(const kvctl *ctl);

/* --- Messages (report.c) ------------------------------------------------------------------- */

/** Prints "kvctl: ", the message and a line end to the standard error. Control characters in the
 *  message are escaped. Any thread. */
KVCTL_PRINTF(1, 2) void kvctl_note(const char *format, ...);

/** Prints like kvctl_note(), and returns code. */
KVCTL_PRINTF(2, 3) int kvctl_fail(int code, const char *format, ...);

/** Prints like kvctl_note(), with a reference to the command's help. Returns KVCTL_USAGE. */
KVCTL_PRINTF(2, 3) int kvctl_usage(const kvctl *ctl, const char *format, ...);

/** Returns the exit code for err, which the last call of libkv has returned. Unless that is KV_OK,
 *  prints "cannot ", the action, and kv_error_detail(), or only the detail if it begins so. */
KVCTL_PRINTF(2, 3) int kvctl_check(int err, const char *action_format, ...);

/** Prints a message to out, as kvctl_note() does to the standard error. Any thread. */
void kvctl_print_message(FILE *out, const char *message);

/** Passes all further messages to take, on the thread that has them, instead of printing them.
 *  NULL: prints them again. */
void kvctl_divert_messages(void (*take)(const char *message));

/** Prints "cannot ", the verb, the path and the text of errno. Returns the exit code for errno. */
int kvctl_fail_system(const char *verb, const char *path);

/** Creates the file "PATH.partial-XXXXXX" with mode 0600, for output that gets its name when it is
 *  complete (partial.c). A signal that ends kvctl removes the latest such file. Returns a
 *  descriptor, or -1 with errno. The caller frees *name in both cases. */
int kvctl_create_partial(const char *path, char **name);

/** Like realloc(), but never returns NULL. Any thread. */
void *kvctl_resize(void *old, size_t bytes);

/** Returns a copy of len bytes of text with a NUL after them. The caller frees it. Any thread. */
char *kvctl_copy(const char *text, size_t len);

/** Shows how far a long task is, if the standard error is a terminal. total 0: unknown. unit is a
 *  plural, such as "keys"; "bytes" are scaled. It draws at most ten times a second, so a command
 *  may call it for each record. Messages and kvctl_progress_end() remove the bar. */
void kvctl_progress(const char *task, uint64_t done, uint64_t total, const char *unit);
void kvctl_progress_end(void);

typedef struct kvctl_short_text {
    char text[24];
} kvctl_short_text;

/** Returns a size for people, such as "1.5 MiB". */
kvctl_short_text kvctl_bytes(uint64_t bytes);

typedef struct kvctl_long_text {
    char text[2048];
} kvctl_long_text;

/** Returns a detail of libkv with the options of kvctl in place of the names of kv.h (terms.c).
 *  kvctl_check() applies it. Any thread. */
kvctl_long_text kvctl_own_terms(const char *detail);

/* --- Bytes as text (text.c) ---------------------------------------------------------------- */

/** Returns whether the bytes are UTF-8 without a NUL. */
bool kvctl_is_utf8(const void *data, size_t len);

/** Prints any bytes as a part of one line. Printable UTF-8 stays as it is. The rest becomes \\, \t,
 *  \n, \r or \xHH. Any thread. */
void kvctl_print_escaped(FILE *out, const void *data, size_t len);

/** Like kvctl_print_escaped(), but only for display: backslashes are not doubled. Any thread. */
void kvctl_print_text(FILE *out, const char *text);

/** Reverses kvctl_print_escaped() in place, and sets *len. Returns false for an unknown escape. Any
 *  thread. */
bool kvctl_unescape(char *text, size_t *len);

/** Sets the member name to the bytes if they are UTF-8 without a NUL. Otherwise sets the member
 *  name_base64. */
void kvctl_json_set_bytes(json_t *object, const char *name, const void *data, size_t len);

/** Writes the value without a line end. Every control character is escaped. Any thread. */
void kvctl_write_json(FILE *out, const json_t *value, bool only_ascii);

/** Returns whether the standard output is a terminal. Any thread. */
bool kvctl_prints_to_terminal(void);

/** Prints the value as one line of the standard output, and releases it. Any thread. */
void kvctl_print_json(json_t *value);

/* --- Keys and values (entry.c) ------------------------------------------------------------- */

/* clang-format off */
#define KVCTL_ESCAPED_OPTION \
    {"escaped", 'e', NULL, "arguments have escapes, as scan prints them: \\xHH \\t \\n \\r \\\\"}
/* clang-format on */

/** Sets *out to the bytes that an argument stands for. With --escaped it converts text in place. */
int kvctl_argument_bytes(const kvctl *ctl, char *text, kv_slice *out);

/** Like kvctl_argument_bytes(), but refuses an invalid key length before a store is created. */
int kvctl_argument_key(const kvctl *ctl, char *text, kv_slice *out);

/** Sets the members for a value and its expiry. */
void kvctl_json_set_value(json_t *object, const kv_value *value);

/** Prints a key with its value and expiry as a line of JSON. value NULL: only the key. */
void kvctl_print_json_entry(kv_slice key, const kv_value *value);

/** Prints a line of the key, a tab and the value, with escapes; with --json, a line of JSON. */
void kvctl_print_entry(const kvctl *ctl, kv_slice key, const kv_value *value);

#endif
