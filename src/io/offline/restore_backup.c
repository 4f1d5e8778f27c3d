/* Restores and inspects a backup file (restore_backup.h). */
#include "io/offline/restore_backup.h"

#include "communication/resp_fields.h"
#include "io/offline/reseed_common.h"
#include "io/offline/restore.h"

int inspect_backup(const char *file, struct buf *reply, struct buf *error)
{
    struct backup_reader s;
    char made[32];
    int code = backup_reader_open(&s, file, error);
    if (code == 0) {
        reseed_format_time(s.wall_ms, made);
        resp_map(reply, 6);
        resp_field_bulk(reply, "backup_of", buf_slice(&s.members));
        resp_field_bulk(reply, "made", slice_str(made));
        resp_field_u64(reply, "cluster_version", s.cluster_version);
        resp_field_u64(reply, "groups_of_cluster", s.groups);
        resp_field_u64(reply, "bytes", s.at);
        resp_field_u64(reply, "damaged", 0);
    }
    backup_reader_close(&s);
    return code;
}

int restore_backup(const char *file, uint64_t cluster_time, int n, char *const *settings, struct buf *report,
                   struct buf *error)
{
    struct restore_options options = {
        .settings = settings, .n_settings = n, .every_node = cluster_time != 0, .cluster_time = cluster_time};
    struct restore r;
    int code = restore_open(&r, &options, report, error);
    code = code == 0 ? restore_load(&r, file) : code;
    code = code == 0 ? restore_finish(&r) : code;
    restore_close(&r);
    return code;
}
