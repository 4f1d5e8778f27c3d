/* The memory limit of cgroups, read from a directory that imitates their file system. */
#include "io/memory/machine_memory.h"

#include "../utils/test.h"

#include <sys/stat.h>
#include <unistd.h>

enum { PATHS_MAX = 16, PATH_BYTES = 512 };

static char root[PATH_BYTES / 2];
static char made[PATHS_MAX][PATH_BYTES];
static unsigned n_made;

static int begin(void **state)
{
    (void)state;
    const char *tmp = getenv("TMPDIR");
    snprintf(root, sizeof root, "%s/synaxis-cgroup-XXXXXX", tmp != NULL ? tmp : "/tmp");
    return mkdtemp(root) != NULL ? 0 : -1;
}

static int end(void **state)
{
    (void)state;
    while (n_made > 0) {
        remove(made[--n_made]);
    }
    return rmdir(root);
}

/* Creates a file with this text, or a directory if text is NULL. Returns its path. */
static const char *make(const char *name, const char *text)
{
    assert_true(n_made < PATHS_MAX);
    char *path = made[n_made++];
    snprintf(path, PATH_BYTES, "%s/%s", root, name);
    if (text == NULL) {
        assert_int_equal(mkdir(path, 0700), 0);
        return path;
    }
    FILE *f = fopen(path, "w");
    assert_non_null(f);
    fputs(text, f);
    int closed = fclose(f);
    assert_int_equal(closed, 0);
    return path;
}

static void the_smallest_limit_of_the_ancestors_counts(void **state)
{
    (void)state;
    const char *membership = make("membership", "0::/system.slice/synaxis.service\n");
    make("system.slice", NULL);
    make("system.slice/synaxis.service", NULL);
    make("system.slice/synaxis.service/memory.max", "max\n");
    assert_true(cgroup_memory_bytes(membership, root) == UINT64_MAX);
    make("system.slice/memory.max", "2000000\n");
    assert_int_equal(cgroup_memory_bytes(membership, root), 2000000);
    make("system.slice/synaxis.service/memory.max", "1000000\n");
    assert_int_equal(cgroup_memory_bytes(membership, root), 1000000);
}

/* A container sees its own cgroup as the root, whatever path the membership file names. */
static void a_container_has_its_limit_at_the_root(void **state)
{
    (void)state;
    make("memory.max", "3000000\n");
    assert_int_equal(cgroup_memory_bytes(make("version2", "0::/\n"), root), 3000000);
    make("memory", NULL);
    make("memory/memory.limit_in_bytes", "4000000\n");
    const char *version1 = make("version1", "5:cpu,cpuacct:/docker/abc\nbroken\n4:memory:/docker/abc\n");
    assert_int_equal(cgroup_memory_bytes(version1, root), 4000000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_smallest_limit_of_the_ancestors_counts, begin, end),
        cmocka_unit_test_setup_teardown(a_container_has_its_limit_at_the_root, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
