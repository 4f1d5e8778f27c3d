/* Tests direct I/O in the POSIX implementation of storage/files.h. Writes bypass the page cache where the file system,
 * the device and the buffer's alignment allow it, and must succeed in any case. */
#include "fixture.h"

#include "io/files_posix.h"
#include "utils/buf.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SECTOR = 512 };

struct fixture {
    char dir[64];
    struct files files;
    int fd;
    uint8_t *aligned;
};

static int set_up(void **state)
{
    struct fixture *p = calloc(1, sizeof *p);
    struct buf text = {0};
    strcpy(p->dir, "/var/tmp/synaxis-files-XXXXXX");
    assert_non_null(mkdtemp(p->dir));
    assert_int_equal(files_posix_open(p->dir, &p->files, &text), STORE_OK);
    p->fd = p->files.open(p->files.ctx, "f", true);
    p->aligned = aligned_alloc(FILES_ALIGN, FILES_ALIGN);
    assert_true(p->fd >= 0 && p->aligned != NULL);
    memset(p->aligned, 'z', FILES_ALIGN);
    assert_int_equal(p->files.pwrite(p->files.ctx, p->fd, p->aligned, FILES_ALIGN, 0), FILES_ALIGN);
    assert_int_equal(p->files.sync(p->files.ctx, p->fd), 0);
    *state = p;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *p = *state;
    p->files.close(p->files.ctx, p->fd);
    p->files.unlink(p->files.ctx, "f");
    p->files.unlink(p->files.ctx, "LOCK");
    files_posix_close(&p->files);
    assert_int_equal(rmdir(p->dir), 0);
    free(p->aligned);
    free(p);
    return 0;
}

static void put(struct fixture *p, char c, uint8_t *from, size_t n, uint64_t off)
{
    memset(from, c, n);
    assert_int_equal(p->files.pwrite(p->files.ctx, p->fd, from, n, off), n);
}

/* Reads the file through the page cache, with another descriptor. Checks that sector i is filled with sectors[i]. */
static void assert_sectors(struct fixture *p, const char *sectors)
{
    int fd = p->files.open(p->files.ctx, "f", false);
    uint8_t all[FILES_ALIGN];
    assert_int_equal(p->files.pread(p->files.ctx, fd, all, sizeof all, 0), sizeof all);
    for (size_t i = 0; i < sizeof all; i++) {
        assert_int_equal(all[i], sectors[i / SECTOR]);
    }
    p->files.close(p->files.ctx, fd);
}

static void test_readers_see_each_direct_write(void **state)
{
    struct fixture *p = *state;
    p->files.direct(p->files.ctx, p->fd);
    assert_sectors(p, "zzzzzzzz");
    put(p, 'a', p->aligned, SECTOR, 0);
    assert_sectors(p, "azzzzzzz");
    put(p, 'b', p->aligned, 2 * SECTOR, SECTOR);
    assert_sectors(p, "abbzzzzz");
    assert_int_equal(p->files.sync(p->files.ctx, p->fd), 0);
}

static void test_what_cannot_be_direct_is_written_all_the_same(void **state)
{
    struct fixture *p = *state;
    p->files.direct(p->files.ctx, p->fd);
    put(p, 'a', p->aligned + 1, SECTOR, 0);
    assert_sectors(p, "azzzzzzz");
    p->files.direct(p->files.ctx, p->fd);
    put(p, 'b', p->aligned, SECTOR - 1, SECTOR);
    put(p, 'b', p->aligned, 1, 2 * SECTOR - 1);
    put(p, 'c', p->aligned, SECTOR, 2 * SECTOR);
    assert_sectors(p, "abczzzzz");
    /* O_DIRECT may stay set only where unaligned writes succeed with it, as on tmpfs. */
    assert_int_equal(pwrite(p->fd, "z", 1, FILES_ALIGN - 1), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_readers_see_each_direct_write, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_what_cannot_be_direct_is_written_all_the_same, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
