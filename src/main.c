/* The `synaxis` program: the server, the simulator, or the command line tool. */
#include "cli/backup/cli_offline.h"
#include "cli/cli.h"
#include "io/offline/offline_node.h"
#include "io/offline/restore_backup.h"
#include "io/offline/archive_standby.h"
#include "io/server.h"
#include "io/startup/static_build.h"
#include "nodes/base_node/membership/cluster_version.h"
#include "sim.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    /* A socket or a data file must not get the number of a closed standard stream, or it would receive our output.
     * The placeholder can be neither read nor written. */
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0 && open("/", O_PATH | O_CLOEXEC) != fd) {
            return CLI_FAILED;
        }
    }
    static_build_init();
    cli_reorder(argc, argv);
    if (argc > 1 && (strcmp(argv[1], "server") == 0 || strcmp(argv[1], "gateway") == 0)) {
        return server_main(argc - 2, argv + 2, strcmp(argv[1], "gateway") == 0);
    }
    if (argc > 1 && strcmp(argv[1], "sim") == 0) {
        return sim_main(argc - 1, argv + 1);
    }
    return cli_main(argc, argv,
                    &(struct cli_offline){.inspect = inspect_directory,
                                          .restore = restore_backup,
                                          .contact_standby = standby_contact,
                                          .rescue = rescue_directory,
                                          .node_can_start = standby_node_can_start,
                                          .read_settings = server_settings,
                                          .dump_keys = dump_backup_keys,
                                          .newest_cluster_version = CLUSTER_VERSION_NEWEST});
}
