/*
 * The options of a run: those that commands share, the command line, the environment, and numbers
 * with units.
 *
 * The environment fills in only what the command line leaves open. If the command line names a
 * target, or a credential, the environment names no second one.
 */
#include "kvctl.h"

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define FIRST_LONG 256 /* getopt_long() returns this plus the index of a long option */

static const struct shared_option {
    unsigned group; /* 0: every command */
    kvctl_option option;
} SHARED[] = {
    {KVCTL_DIR, {"dir", 'd', "DIR", "the directory of the store"}},
    {KVCTL_SEEDS, {"seeds", 's', "HOST:PORT,...", "nodes of the cluster"}},
    {KVCTL_CREDENTIALS, {"key-file", 0, "FILE", "the key of the cluster"}},
    {KVCTL_CREDENTIALS, {"tls-ca", 0, "FILE", "instead of a key: the CA certificate,"}},
    {KVCTL_CREDENTIALS, {"tls-cert", 0, "FILE", "your certificate,"}},
    {KVCTL_CREDENTIALS, {"tls-key", 0, "FILE", "and your private key"}},
    {KVCTL_KEYSPACE, {"keyspace", 'k', "NAME", "use this keyspace, not the default one"}},
    {KVCTL_DIR, KVCTL_STORE_KEY_OPTION},
    {KVCTL_SEEDS, {"listen", 0, "HOST:PORT", "an address for kvctl, which needs none"}},
    {KVCTL_SEEDS, {"timeout", 0, "DURATION", "the timeout of each request to the cluster (5s)"}},
    {KVCTL_DIR, {"memory", 0, "SIZE", "the memory budget, such as 64M"}},
    {0, {"json", 'j', NULL, "print results as JSON"}},
    {0, {"verbose", 'v', NULL, "also print the normal events of the library"}},
    {0, {"help", 'h', NULL, "print this help"}},
};

static const struct variable {
    enum { TARGET, CREDENTIAL, STORE_KEY, KINDS } kind;
    const char *option, *name;
} VARIABLES[] = {
    {TARGET, "dir", "KVCTL_DIR"},
    {TARGET, "seeds", "KVCTL_SEEDS"},
    {CREDENTIAL, "key-file", "KVCTL_KEY_FILE"},
    {CREDENTIAL, "tls-ca", "KVCTL_TLS_CA"},
    {CREDENTIAL, "tls-cert", "KVCTL_TLS_CERT"},
    {CREDENTIAL, "tls-key", "KVCTL_TLS_KEY"},
    {STORE_KEY, "store-key-file", "KVCTL_STORE_KEY_FILE"},
};

#define COUNT(array) (sizeof(array) / sizeof(array)[0])

static const kvctl_option *find(const kvctl_option *const *options, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(options[i]->name, name) == 0)
            return options[i];
    return NULL;
}

size_t kvctl_options_of(const kvctl_command *command, const kvctl_option *out[KVCTL_OPTIONS_MAX])
{
    size_t count = 0;

    for (const kvctl_option *o = command->options; o && o->name; o++) {
        if (count + COUNT(SHARED) == KVCTL_OPTIONS_MAX)
            abort(); /* a bug in the command's table */
        out[count++] = o;
    }
    for (const struct shared_option *s = SHARED; s < SHARED + COUNT(SHARED); s++)
        if ((!s->group || (s->group & command->shared)) && !find(out, count, s->option.name))
            out[count++] = &s->option;
    return count;
}

const char *kvctl_value_at(const kvctl *ctl, const char *name, size_t index)
{
    for (size_t i = 0; i < ctl->given_count; i++)
        if (strcmp(ctl->given[i].name, name) == 0 && index-- == 0)
            return ctl->given[i].value;
    return NULL;
}

const char *kvctl_value(const kvctl *ctl, const char *name)
{
    for (size_t i = ctl->given_count; i-- > 0;)
        if (strcmp(ctl->given[i].name, name) == 0)
            return ctl->given[i].value;
    return NULL;
}

int kvctl_add_value(kvctl *ctl, const char *name, const char *value)
{
    const kvctl_option *options[KVCTL_OPTIONS_MAX];
    const kvctl_option *option = find(options, kvctl_options_of(ctl->command, options), name);

    if (!option)
        return kvctl_usage(ctl, "there is no option --%s", name);
    if (ctl->given_count == KVCTL_GIVEN_MAX)
        return kvctl_usage(ctl, "there are more than %d options", KVCTL_GIVEN_MAX);
    ctl->given[ctl->given_count].name = option->name;
    ctl->given[ctl->given_count++].value = kvctl_copy(value, strlen(value));
    ctl->json |= strcmp(name, "json") == 0;
    ctl->verbose |= strcmp(name, "verbose") == 0;
    return KVCTL_OK;
}

/* --- The command line ---------------------------------------------------------------------- */

/** The options of a command, in the forms that getopt_long() takes. */
typedef struct grammar {
    const kvctl_option *options[KVCTL_OPTIONS_MAX];
    size_t count;
    struct option longs[KVCTL_OPTIONS_MAX + 1];
    char letters[2 * KVCTL_OPTIONS_MAX + 3];
} grammar;

static void init_grammar(grammar *g, const kvctl_command *command)
{
    char *letter = g->letters;

    memset(g, 0, sizeof *g);
    g->count = kvctl_options_of(command, g->options);
    *letter++ = ':';
    for (size_t i = 0; i < g->count; i++) {
        const kvctl_option *o = g->options[i];

        g->longs[i] = (struct option){o->name, o->argument ? required_argument : no_argument, NULL,
                                      FIRST_LONG + (int)i};
        if (o->letter)
            *letter++ = o->letter;
        if (o->letter && o->argument)
            *letter++ = ':';
    }
}

/** Returns the option for a result of getopt_long(), or NULL. */
static const kvctl_option *option_for(const grammar *g, int found)
{
    for (size_t i = 0; found && i < g->count; i++)
        if (found == g->options[i]->letter || found == FIRST_LONG + (int)i)
            return g->options[i];
    return NULL;
}

/** Returns the shared option that getopt_long() has refused in word, or NULL. */
static const struct shared_option *refused_shared(const char *word)
{
    for (const struct shared_option *s = SHARED; s < SHARED + COUNT(SHARED); s++)
        if (optopt ? optopt == s->option.letter : strcmp(word + 2, s->option.name) == 0)
            return s;
    return NULL;
}

static int refuse_option(const kvctl *ctl, const grammar *g, const char *word)
{
    const kvctl_option *o = option_for(g, optopt);
    const struct shared_option *s = refused_shared(word);
    const kvctl_command *c = ctl->command;

    if (o && o->argument)
        return kvctl_usage(ctl, "--%s needs %s", o->name, o->argument);
    if (o)
        return kvctl_usage(ctl, "--%s takes no argument", o->name);
    if (s && s->group == KVCTL_DIR && (c->shared & KVCTL_SEEDS))
        return kvctl_usage(ctl, "%s works only on a cluster (--seeds), and has no option --%s",
                           c->name, s->option.name);
    if (s)
        return kvctl_usage(ctl, "%s has no option --%s%s", c->name, s->option.name,
                           ctl->shell ? " in the shell" : "");
    if (optopt)
        return kvctl_usage(ctl, "there is no option -%c%s", optopt,
                           c->max_arguments > 0 ? " (put -- before arguments that begin with -)"
                                                : "");
    return kvctl_usage(ctl, "there is no option %s", word);
}

static int read_environment(kvctl *ctl, const grammar *g)
{
    bool given[KINDS] = {false};
    int code = KVCTL_OK;

    for (const struct variable *v = VARIABLES; v < VARIABLES + COUNT(VARIABLES); v++)
        given[v->kind] |= kvctl_value(ctl, v->option) != NULL;
    for (const struct shared_option *s = SHARED; s < SHARED + COUNT(SHARED); s++) {
        given[STORE_KEY] |= kvctl_value(ctl, "seeds") != NULL; /* a client has no files */
        /* An option of the command itself may mean something else. */
        if (find(g->options, g->count, s->option.name) != &s->option)
            continue;
        for (const struct variable *v = VARIABLES; v < VARIABLES + COUNT(VARIABLES); v++) {
            const char *value = strcmp(v->option, s->option.name) == 0 ? getenv(v->name) : NULL;

            if (code == KVCTL_OK && value && *value && !given[v->kind])
                code = kvctl_add_value(ctl, v->option, value);
        }
    }
    return code;
}

int kvctl_parse(kvctl *ctl, int argc, char **argv)
{
    const kvctl_command *c = ctl->command;
    grammar g;
    int found;

    ctl->words = argv;
    for (int i = 1; c->takes_program && i < argc; i++)
        if (strcmp(argv[i], "--") == 0) {
            ctl->program = i + 1 < argc ? argv + i + 1 : NULL;
            argc = i;
        }
    init_grammar(&g, c);
    optind = 0; /* getopt_long() forgets an earlier line */
    while ((found = getopt_long(argc, argv, g.letters, g.longs, NULL)) != -1) {
        const kvctl_option *o = option_for(&g, found);
        int code = o ? kvctl_add_value(ctl, o->name, o->argument ? optarg : "")
                     : refuse_option(ctl, &g, argv[optind - 1]);

        if (code != KVCTL_OK)
            return code;
    }
    ctl->arguments = argv + optind;
    ctl->argument_count = argc - optind;
    if (kvctl_value(ctl, "help"))
        return KVCTL_OK;
    if (ctl->argument_count < c->min_arguments || (c->takes_program && !ctl->program))
        return kvctl_usage(ctl, "%s needs %s", c->name, c->arguments);
    if (ctl->argument_count > c->max_arguments)
        return kvctl_usage(ctl, "\"%s\" is one argument too many",
                           ctl->arguments[c->max_arguments]);
    return read_environment(ctl, &g);
}

/* --- Numbers ------------------------------------------------------------------------------- */

typedef struct unit {
    const char *name; /* NULL ends an array */
    uint64_t factor;
} unit;

/** Returns false unless text is digits and one of the units, and the product is at most max. */
static bool parse_scaled(const char *text, const unit *units, uint64_t max, uint64_t *out)
{
    char *end;
    uint64_t number;

    errno = 0;
    number = strtoull(text, &end, 10);
    if (*text < '0' || *text > '9' || errno)
        return false;
    for (; units->name; units++)
        if (strcasecmp(end, units->name) == 0 && number <= max / units->factor) {
            *out = number * units->factor;
            return true;
        }
    return false;
}

int kvctl_number(const kvctl *ctl, const char *name, uint64_t min, uint64_t max, uint64_t *out)
{
    static const unit NONE[] = {{"", 1}, {NULL, 0}};
    const char *text = kvctl_value(ctl, name);
    uint64_t number;

    if (!text)
        return KVCTL_OK;
    if (!parse_scaled(text, NONE, max, &number) || number < min)
        return kvctl_usage(ctl, "--%s is \"%s\", not a number from %" PRIu64 " to %" PRIu64, name,
                           text, min, max);
    *out = number;
    return KVCTL_OK;
}

int kvctl_size(const kvctl *ctl, const char *name, uint64_t max, uint64_t *out)
{
    static const unit UNITS[] = {
        {"", 1},        {"K", 1 << 10},   {"KiB", 1 << 10},  {"M", 1 << 20},      {"MiB", 1 << 20},
        {"G", 1 << 30}, {"GiB", 1 << 30}, {"T", 1ull << 40}, {"TiB", 1ull << 40}, {NULL, 0}};
    const char *text = kvctl_value(ctl, name);

    if (!text || parse_scaled(text, UNITS, max, out))
        return KVCTL_OK;
    return kvctl_usage(ctl, "--%s is \"%s\", not a size such as 64M or 2G, of at most %s", name,
                       text, kvctl_bytes(max).text);
}

int kvctl_duration(const kvctl *ctl, const char *name, uint64_t max_ms, uint64_t *out_ms)
{
    static const unit UNITS[] = {{"ms", 1},          {"s", 1000},         {"m", 60 * 1000},
                                 {"h", 3600 * 1000}, {"d", 86400 * 1000}, {NULL, 0}};
    const char *text = kvctl_value(ctl, name);
    uint64_t ms;

    if (!text)
        return KVCTL_OK;
    if (!parse_scaled(text, UNITS, UINT64_MAX, &ms))
        return kvctl_usage(ctl, "--%s is \"%s\", not a duration such as 500ms, 30s, 5m, 2h or 7d",
                           name, text);
    /* libkv would take 0 for its default. */
    if (ms == 0 || ms > max_ms)
        return kvctl_usage(ctl, "--%s is \"%s\", not from 1ms to %" PRIu64 "ms", name, text,
                           max_ms);
    *out_ms = ms;
    return KVCTL_OK;
}
