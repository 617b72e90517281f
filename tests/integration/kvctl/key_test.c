/*
 * kvctl key: the edits of key files. walk_test.c changes the key of running nodes.
 */
#include "integration/kvctl/nodes.h"
#include "support/skip.h"
#include "support/tags.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/file.h>
#include <sys/xattr.h>
#include <unistd.h>

#define TEST(...) Test(kvctl_key, __VA_ARGS__, .init = kvt_nodes_begin, .fini = kvt_nodes_end)

#define OLD "old-key-0123456789"
#define NEW "new-key-0123456789"

static void make_keys(void)
{
    kvt_nodes_keygen();
    PRINTS("", "echo " OLD " >old; echo " NEW " >new; cp old f");
}

TEST(steps_keep_other_lines_and_can_be_repeated, TAGS(clock))
{
    make_keys();
    PRINTS("", "printf '# f\\303\\274r alle\\n\\n  " OLD " ' >f");
    PRINTS("# f\xc3\xbcr alle\n\n  " OLD " \n" NEW "\n",
           "kvctl key add f new && kvctl key add f new && cat f");
    PRINTS("line 3\tnode\tin use\nline 4\tnode\taccepted\n", "kvctl key list f");
    PRINTS("{\"line\":4,\"role\":\"node\",\"in_use\":false}\n", "kvctl key list -j f | tail -n 1");
    PRINTS("# f\xc3\xbcr alle\n\n" NEW "\n  " OLD " \n",
           "kvctl key use f new && kvctl key use f new && cat f");
    PRINTS("", "echo hex:$(printf " OLD " | od -An -tx1 | tr -d ' \\n' | tr a-f A-F) >>f; cp f g");
    PRINTS("# f\xc3\xbcr alle\n\n" NEW "\n",
           "kvctl key drop f old && kvctl key drop f old && kvctl key drop g --line 5 &&"
           "cmp f g && cat f");
}

/** Requires that the line fails with this message, shows no key, and changes no file. */
static void refused(int code, const char *message, const char *line)
{
    PRINTS("", "cksum * >../sums");
    EXITS(code, message, "%s >&2", line);
    cr_assert(!strstr(kvt_shell_last.err, "0123456789"), "%s", kvt_shell_last.err);
    PRINTS("", "cksum * | cmp - ../sums");
}

TEST(wrong_step_changes_nothing_and_shows_no_key, TAGS(clock))
{
    make_keys();
    PRINTS("", "echo 0123456789 >short; for i in $(seq 32); do echo " OLD "$i; done >full");
    refused(6, "first run kvctl key add", "kvctl key use f new");
    refused(6, "first run kvctl key use", "kvctl key drop f old");
    refused(6, "first run kvctl key use", "kvctl key drop f --line 1");
    refused(3, "line 2 of f has no key", "kvctl key drop f --line 2");
    refused(3, "\"short\", line 1", "kvctl key add f short");
    refused(3, "\"short\", line 1", "kvctl key add short new");
    refused(3, "more than 32 keys", "kvctl key add full new");
    refused(3, "No such file", "kvctl key add none new");
    refused(3, "No such file", "kvctl key add f none");
    refused(2, "key takes", "kvctl key add f");
    refused(2, "key takes", "kvctl key add f --line 1");
    refused(2, "key takes", "kvctl key drop f old --line 1");
    refused(2, "key takes", "kvctl key show f");
}

TEST(file_keeps_its_mode_owner_and_link, TAGS(clock))
{
    make_keys();
    /* Only root can give a file away. */
    PRINTS("", "chmod 440 f; chown 12:34 f; ln -s f link; stat -c '%%a %%u %%g' f >before");
    PRINTS(OLD "\n" NEW "\n", "umask 0; kvctl key add link new && test -L link &&"
                              "stat -c '%%a %%u %%g' f | cmp - before && cat f");
}

#define ACCESS_ACL "system.posix_acl_access"

typedef struct acl {
    struct posix_acl_xattr_header header;
    struct posix_acl_xattr_entry entries[5];
} acl;

static struct posix_acl_xattr_entry acl_entry(uint16_t tag, uint16_t permissions, uint32_t id)
{
    return (struct posix_acl_xattr_entry){htole16(tag), htole16(permissions), htole32(id)};
}

/** Sets and returns a list that lets one named user read, but not the owning group. */
static acl set_acl(const char *file, const char *attribute)
{
    const uint32_t none = (uint32_t)ACL_UNDEFINED_ID;
    const acl list = {{htole32(POSIX_ACL_XATTR_VERSION)},
                      {acl_entry(ACL_USER_OBJ, ACL_READ | ACL_WRITE, none),
                       acl_entry(ACL_USER, ACL_READ, getuid()), acl_entry(ACL_GROUP_OBJ, 0, none),
                       acl_entry(ACL_MASK, ACL_READ, none), acl_entry(ACL_OTHER, 0, none)}};

    if (setxattr(kvt_shell_path(file), attribute, &list, sizeof list, 0) != 0) {
        cr_assert_eq(errno, ENOTSUP, "%s", strerror(errno));
        SKIP("the file system has no access control lists");
    }
    return list;
}

/* With a list, the group bits of the mode are its mask. Without, they would let the group read. */
TEST(file_keeps_its_access_control_list, TAGS(clock))
{
    acl before, after;

    make_keys();
    before = set_acl("f", ACCESS_ACL);
    PRINTS("", "kvctl key add f new");
    cr_assert_eq(getxattr(kvt_shell_path("f"), ACCESS_ACL, &after, sizeof after), sizeof after);
    cr_assert_eq(memcmp(&before, &after, sizeof after), 0);
}

TEST(file_inherits_no_access_control_list_from_its_directory, TAGS(clock))
{
    make_keys();
    PRINTS("", "chmod 640 f");
    (void)set_acl(".", "system.posix_acl_default");
    PRINTS("640\n", "kvctl key add f new && stat -c %%a f");
    cr_assert(getxattr(kvt_shell_path("f"), ACCESS_ACL, NULL, 0) < 0 && errno == ENODATA);
}

TEST(edits_at_the_same_time_lose_no_key, TAGS(clock))
{
    make_keys();
    PRINTS("7\n", "for i in 1 2 3 4 5 6; do echo " NEW "$i >k$i; kvctl key add f k$i & done;"
                  "wait; grep -c key f");
}

/* On macOS and FreeBSD, an open store holds this lock. */
TEST(edit_does_not_need_the_lock_of_the_directory, TAGS(clock))
{
    int fd = open(kvt_shell_path("."), O_RDONLY | O_CLOEXEC);

    make_keys();
    cr_assert_eq(flock(fd, LOCK_EX), 0);
    PRINTS("2\n", "echo " NEW "1 >k1; kvctl key add f k1; grep -c key f");
    close(fd);
}

TEST(file_as_editors_save_it_keeps_its_encoding, TAGS(clock))
{
#define UTF16(format) "for c in $(od -An -v -to1); do printf " format "; done"
    static const char *const ENCODE[] = {
        "printf '\\357\\273\\277'; cat",
        "printf '\\377\\376';" UTF16("\"\\\\$c\\\\0\""),
        "printf '\\376\\377';" UTF16("\"\\\\000\\\\$c\""),
    };

    make_keys();
    for (size_t i = 0; i < sizeof ENCODE / sizeof *ENCODE; i++)
        PRINTS("",
               "save() { printf '%%s\\r\\n' \"$@\" | (%s); }; save '# all' " OLD " >f;"
               "save " NEW " >saved; cp old plain; kvctl key add plain saved && cat old new | cmp -"
               " plain && kvctl key add f new && kvctl key use f saved &&"
               " save '# all' " NEW " " OLD " | cmp - f",
               ENCODE[i]);
}

/* The keys are bytes that begin like text in UTF-16, and that are all but UTF-8. */
TEST(file_that_is_not_text_keeps_its_key, TAGS(clock))
{
    kvt_nodes_keygen();
    PRINTS("", "mv cluster.key new; printf '\\377\\376abcdefghijklmnop' >cluster.key;"
               "printf 'abcdefghijklmnop\\n\\303' >other");
    kvt_node_start(1, "--create --replicas 1");
    PRINTS("hex:fffe6162636465666768696a6b6c6d6e6f70\nhex:6162636465666768696a6b6c6d6e6f700ac3\n",
           "cp cluster.key f && kvctl key add f other && cat f");
    PRINTS("Healthy\n", "kvctl status -s $A1 --key-file f --wait 60s | tail -n 1");
}

TEST(lines_keep_their_roles, TAGS(clock))
{
    make_keys();
    PRINTS("", "printf '" NEW "\\treader \\r\\n' >reader");
    PRINTS(OLD "\n" NEW "\treader \n", "kvctl key add f reader && cat f");
    PRINTS("line 1\tnode\tin use\nline 2\treader\taccepted\n", "kvctl key list f");
    refused(6, "with another role", "kvctl key add f new");
    refused(6, "has the role reader", "kvctl key use f new");
    PRINTS(NEW "\treader \n" OLD "\n", "kvctl key use --yes f new && cat f");
    PRINTS(OLD "\n", "echo '" OLD " node' >node; kvctl key add f node && kvctl key use -y f node &&"
                     "kvctl key drop f new && cat f");
}

/* roles_test.c has the commands that make only one call. */
TEST(added_key_of_a_client_works_within_its_role, TAGS(clock))
{
    static const char *const BEYOND[][2] = {
        {"reader", "import a.csv"}, {"reader", "load a.dump"}, {"writer", "zone $A1 east --yes"},
        {"writer", "verify"},       {"writer", "compact"},     {"writer", "backup monday"},
    };

    kvt_nodes_keygen();
    PRINTS("", "for role in reader writer; do kvctl keygen --role $role $role &&"
               " kvctl key add cluster.key $role || exit; done");
    kvt_node_start(1, "--create --replicas 1");
    EXITS(0, "",
          K "k put --key-file writer --timeout 60s -k s a b && k put a b &&"
            " k export --key-file reader a.csv && k dump --key-file reader a.dump &&"
            " k status --key-file reader && k stats --key-file reader &&"
            " k explain --key-file reader a");
    for (size_t i = 0; i < sizeof BEYOND / sizeof *BEYOND; i++)
        EXITS(8, BEYOND[i][0], K "k %s --key-file %s", BEYOND[i][1], BEYOND[i][0]);
    PRINTS("bb", K "k get --key-file reader a && k get --key-file reader -k s a");
}
