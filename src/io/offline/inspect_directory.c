/* Reads the data for `synaxis inspect`: it opens a data directory without changing it, and has the restored node
 * describe its contents. cli/backup/inspect_command.c prints the result. */
#include "io/offline/offline_node.h"

#include "io/exit_codes.h"
#include "io/offline/archive_replay.h"
#include "io/offline/restore_backup.h"
#include "io/offline/archive_standby.h"
#include "nodes/base_node/observability/inspection.h"

#include <stdlib.h>
#include <sys/stat.h>

int inspect_directory(const char *dir, struct buf *reply, struct buf *error)
{
    struct offline_node o;
    struct stat s;
    if (stat(dir, &s) == 0 && S_ISREG(s.st_mode)) {
        return inspect_backup(dir, reply, error);
    }
    struct archive_listing files = {0};
    if (archive_list(dir, &files, error) && (files.n_bases > 0 || files.last_segment != 0)) {
        int code = inspect_archive(dir, &files, reply);
        free(files.bases);
        return code;
    }
    buf_clear(error); /* A directory that cannot be read is reported below. */
    if (standby_owns(dir)) {
        return inspect_standby(dir, reply);
    }
    enum store_status st = offline_node_open(&o, dir, -1, NULL, error);
    int code = store_exit(st);
    if (code == 0) {
        node_inspect(o.node, &o.recovered, reply);
        code = o.recovered.damage.len > 0 ? EXIT_DATA : 0;
    }
    offline_node_close(&o);
    return code;
}
