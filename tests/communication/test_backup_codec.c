/* Tests the backup file format: records are read back as they were written, and any corruption is detected. */
#include "../utils/test.h"

#include "communication/backup_codec.h"

static void put_all(struct buf *file)
{
    struct backup_digest d;
    backup_digest_begin(&d);
    backup_put(file,
               &(struct backup_record){.type = BACKUP_HEAD,
                                       .groups = 2,
                                       .cluster_version = 4,
                                       .wall_ms = 7,
                                       .fixed_settings = SLICE_LIT("GROUPS=2\n"),
                                       .cluster = SLICE_LIT("n1,n2")},
               &d);
    backup_put(file, &(struct backup_record){.type = BACKUP_GROUP, .group = 1, .index = 99}, &d);
    backup_put(file, &(struct backup_record){.type = BACKUP_DATA, .data = SLICE_LIT("some bytes")}, &d);
    backup_put(file, &(struct backup_record){.type = BACKUP_DATA, .data = SLICE_LIT("")}, &d);
    backup_put(file, &(struct backup_record){.type = BACKUP_END, .wall_ms = 8}, &d);
}

/* Returns the number of valid records at the start of `file`. Sets *why to the error in the next record, or to NULL if
 * the end of the file was reached. */
static int read_all(slice_t file, struct backup_record *last, const char **why)
{
    struct backup_digest d;
    int n = 0;
    backup_digest_begin(&d);
    for (*why = NULL; file.len > 0; n++) {
        size_t size = file.len >= BACKUP_HEAD_BYTES ? backup_record_size(file.ptr) : 0;
        *why = size == 0 || size > file.len ? "cut short" : backup_get(slice_of(file.ptr, size), last, &d);
        if (*why != NULL) {
            return n;
        }
        file = slice_of(file.ptr + size, file.len - size);
    }
    return n;
}

static void test_records_round_trip(void **state)
{
    struct buf file = {0};
    struct backup_record r;
    struct backup_digest d;
    (void)state;
    put_all(&file);
    const char *why;
    assert_int_equal(read_all(buf_slice(&file), &r, &why), 5);
    assert_null(why);
    assert_true(r.type == BACKUP_END && r.wall_ms == 8);
    backup_digest_begin(&d);
    assert_null(backup_get(slice_of(file.ptr, backup_record_size(file.ptr)), &r, &d));
    assert_true(r.type == BACKUP_HEAD && r.groups == 2 && r.cluster_version == 4 && r.wall_ms == 7);
    assert_true(slice_eq(r.fixed_settings, SLICE_LIT("GROUPS=2\n")) && slice_eq(r.cluster, SLICE_LIT("n1,n2")));
    buf_fini(&file);
}

static void test_no_bit_can_change(void **state)
{
    struct buf file = {0};
    struct backup_record r;
    const char *why;
    (void)state;
    put_all(&file);
    for (size_t bit = 0; bit < file.len * 8; bit++) {
        file.ptr[bit / 8] ^= (uint8_t)(1 << bit % 8);
        read_all(buf_slice(&file), &r, &why);
        assert_non_null(why);
        file.ptr[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    buf_fini(&file);
}

/* The digest detects a missing record even though every remaining record is intact. */
static void test_no_record_can_be_left_out(void **state)
{
    struct buf file = {0};
    struct backup_record r;
    const char *why;
    (void)state;
    put_all(&file);
    size_t head = backup_record_size(file.ptr), group = backup_record_size(file.ptr + head);
    struct buf less = {0};
    buf_append(&less, file.ptr, head);
    buf_append(&less, file.ptr + head + group, file.len - head - group);
    assert_int_equal(read_all(buf_slice(&less), &r, &why), 3);
    assert_non_null(why);
    buf_fini(&less);
    buf_fini(&file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_records_round_trip),
        cmocka_unit_test(test_no_bit_can_change),
        cmocka_unit_test(test_no_record_can_be_left_out),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
