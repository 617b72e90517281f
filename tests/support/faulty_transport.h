/*
 * A transport that breaks one rule of the transport's contract, or none. It wraps the in-process
 * network. Tests of the transport check use it: the check must find the fault. There are at most
 * three objects. The thread rules of kv.h apply.
 */
#ifndef KVT_SUPPORT_FAULTY_TRANSPORT_H
#define KVT_SUPPORT_FAULTY_TRANSPORT_H

#include <pthread.h>
#include <stdatomic.h>

#include "cluster/node/inbox.h"

#define KVT_FAULTY_ENDS 3

enum kvt_fault {
    /* These keep the contract. */
    KVT_NO_FAULT,
    KVT_LOSES_AND_DOUBLES,
    KVT_NO_RESUME,
    KVT_NO_DESCRIPTOR,
    KVT_OWN_THREADS, /* has no step */
    /* Delivers one message a step, and next returns the time of the next one. For the clause
     * "pollfd and backlog". */
    KVT_DELIVERS_BY_TIME,
    KVT_CONNECTS_SLOWLY, /* loses the first 1,000 messages of each end; for the clause "threads" */
    /* These break it. */
    KVT_SMALL_MESSAGES,     /* max_message is too small */
    KVT_STARTS_TWICE,       /* start succeeds at an address in use */
    KVT_SHARES_ADDRESS,     /* start succeeds at the address of another end */
    KVT_WRONG_ERROR,        /* for an invalid address */
    KVT_CUTS,               /* drops the last byte of long messages */
    KVT_FLIPS,              /* flips a bit in the middle of long messages */
    KVT_FIRST_PARTS_ONLY,   /* sends only the first parts of a message with many */
    KVT_KEEPS_PARTS,        /* keeps borrowed parts until flush */
    KVT_KEEPS_ADDRESS,      /* keeps the borrowed address until flush */
    KVT_KEEPS_LAST,         /* sends only the last of the messages before a flush */
    KVT_LOSES_URGENT,       /* loses urgent messages */
    KVT_NOT_TO_ONESELF,     /* loses messages from an end to itself */
    KVT_FORGES_SENDER,      /* reports an address at which no end is */
    KVT_POSITIVE_ERROR,     /* for an address at which no end is */
    KVT_LOSES_REROUTED,     /* loses for ever the messages to an address after its reroute */
    KVT_BLOCKS_WHEN_FULL,   /* send blocks for a while */
    KVT_WAITS_FOR_RECEIVER, /* send waits for the receiver when the queue is full */
    KVT_IGNORES_WAKE,       /* ignores every wake */
    KVT_FORGETS_WAKE,       /* forgets a wake that came before the step */
    KVT_WAKES_NEXT_STEP,    /* wakes the next step instead of the waiting one */
    KVT_ENDLESS_OVERFLOWS,  /* a step without a time limit returns at once */
    KVT_SPINS,              /* a step never waits */
    KVT_OVERSLEEPS,         /* a step takes longer than its time limit */
    KVT_FAILS_IN_SILENCE,   /* a step without a message does not return KV_OK */
    KVT_SLEEPS_ON,          /* a step goes on sleeping when a message has arrived */
    KVT_ALWAYS_READABLE,    /* the descriptor is always readable */
    KVT_NEVER_READABLE,     /* the descriptor is never readable */
    KVT_ALWAYS_DUE,         /* next always returns 0 */
    /* Delivers one message a step, and the descriptor is silent about the others. */
    KVT_SILENT_BACKLOG,
    /* Sends one message a step, and the descriptor is silent about the others. */
    KVT_SILENT_OUTPUT,
    KVT_LOSES_REFUSED,       /* loses refused messages although it has resume */
    KVT_ASKS_AGAIN,          /* offers refused messages again before resume */
    KVT_HOLDS_ALL,           /* after one refusal it reads from no peer */
    KVT_DELIVERS_AFTER_STOP, /* delivers to the old inbox after stop */
    KVT_KEEPS_ADDRESSES,     /* stop does not free the address */
    KVT_STARTS_ONCE,         /* can be started only once */
    KVT_NEEDS_ADDRESS,       /* does not start without an address */
    KVT_NAMES_CLIENTS_ALIKE, /* gives all clients one name */
    KVT_ONE_THREAD,          /* loses messages that another thread than the starting one sends */
    KVT_DELIVERS_IN_SEND     /* delivers in send instead of in step */
};

typedef struct kvt_faulty_net kvt_faulty_net;

/** Messages that wait for a step, oldest first. */
typedef struct kvt_faulty_queue {
    struct kvt_faulty_letter {
        char address[256]; /* of the sender or the receiver */
        char *bytes;
        size_t len;
    } letter[256];
    unsigned count;
} kvt_faulty_queue;

/** One transport object. Private. */
typedef struct kvt_faulty_end {
    struct kv_inbox between; /* the wrapped transport delivers to it */
    kvt_faulty_net *net;
    kv_transport in; /* the wrapped transport */
    kv_inbox *inbox; /* given to the last start */
    char address[256];
    bool started, was_started;
    int pipe[2];
    unsigned sent;
    bool refused;
    char rerouted[256]; /* the address that was rerouted */
    atomic_bool woken;
    /* The message that it keeps until flush, or the sender of a refused one. */
    const char *kept_address;
    char kept_copy[256];
    kv_slice kept_parts[64];
    size_t kept_count;
    char *kept_bytes;
    kvt_faulty_queue waiting; /* to be delivered or sent */
    /* KVT_OWN_THREADS */
    pthread_t thread, starter;
    pthread_mutex_t lock;
    atomic_bool quit;
} kvt_faulty_end;

struct kvt_faulty_net {
    kv_loop *loop;
    enum kvt_fault fault;
    kvt_faulty_end end[KVT_FAULTY_ENDS];
};

void kvt_faulty_open(kvt_faulty_net *net, enum kvt_fault fault);
/** Frees the network. Its objects must be stopped. */
void kvt_faulty_close(kvt_faulty_net *net);

/** The callback kv_transport_check_config.make. user is the network. */
int kvt_faulty_make(void *user, unsigned index, kv_transport *out);

#endif
