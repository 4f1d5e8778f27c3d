/* The state of one run of `synaxis init`. init.c decides which machines the cluster has and keeps its secrets, and
 * folders.c derives the machines' folders from them. Functions that return false have printed the reason. */
#ifndef SYN_CLI_INIT_INIT_H
#define SYN_CLI_INIT_INIT_H

#include "cli/init/machines.h"
#include "cli/security/keygen.h"
#include "tls/cert_generate.h"

/* The file with the operator's settings for all nodes. */
#define COMMON_FILE "nodes.conf"

struct init {
    const struct cli *cli;
    const char *dir;
    struct machines machines;
    struct machines before; /* These are the machines that were listed when the run began. */
    struct tls_pem_pair ca; /* The key is empty if it is kept elsewhere. */
    struct buf password, gateway_secret, metrics_password, common;
};

/* Gives the file DIR/NAME this text atomically, unless it has that text already. */
bool init_write(const struct init *in, const char *dir, const char *name, slice_t text, mode_t mode);
/* Checks the settings that the nodes and standbys would get, that nodes would accept every certificate, and
 * that no edit of prometheus.yml would be lost. */
bool init_check_folders(const struct init *in);
/* Writes prometheus/prometheus.yml, and keeps the operator's part of it. */
bool init_write_prometheus_file(const struct init *in);
/* Creates or updates the folders of all machines and of Prometheus. It issues the missing certificates, or with --renew
 * all of them. */
bool init_write_folders(const struct init *in);
/* Deletes the files that init writes for the machine, and its folder if nothing else is in it. */
bool init_remove_folder(const struct init *in, const struct machine *m);

#endif
