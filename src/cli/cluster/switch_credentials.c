/* Checks that the old cluster's clients and gateways could log in to the promoted standby (switch_checks.h). */
#include "cli/backup/cli_offline.h"
#include "cli/cli.h"
#include "cli/cluster/switch_checks.h"
#include "cli/commands.h"
#include "communication/resp_fields.h"
#include "communication/resp_values.h"
#include "communication/secret_compare.h"
#include "tls/tls_context.h"
#include "utils/config.h"

#include <sodium.h>

enum { ANSWER_MS = 5000 };

static bool is_set(const struct config *c, enum setting s)
{
    return config_text(c, s)[0] != '\0';
}

static bool needs_tls(const struct config *c)
{
    const char *plain = config_text(c, SETTING_TLS_PLAIN);
    return is_set(c, SETTING_TLS_CERT) && strcmp(plain, "clients") != 0 && strcmp(plain, "all") != 0;
}

/* `theirs` and `ours` each hold a secret's current and previous value, blinded by both sides. */
static void check_secret(struct switch_checks *k, const char *name, const char *users, const uint8_t *theirs,
                         const uint8_t *ours)
{
    for (size_t i = 0; i < 2; i++, theirs += COMPARE_POINT_BYTES) {
        if (memcmp(theirs, ours, COMPARE_POINT_BYTES) != 0 &&
            memcmp(theirs, ours + COMPARE_POINT_BYTES, COMPARE_POINT_BYTES) != 0) {
            buf_printf(checks_add(k, i == 0 ? FINDING_FAILED : FINDING_WARNING),
                       "this standby would refuse %s that use the old cluster's %s%s: set it alike, or as %s_OLD",
                       users, name, i == 0 ? "" : "_OLD", name);
            return;
        }
    }
}

/* Returns false if the node does not answer. */
static bool check_secrets(struct switch_checks *k, const struct config *c, struct resp_client *client)
{
    struct secret_comparison s = {0};
    uint8_t theirs[COMPARE_POINTS][COMPARE_POINT_BYTES];
    slice_t reply, argv[] = {SLICE_LIT("CLUSTER.SWITCH"), SLICE_LIT("COMPARE"), slice_of(s.own, sizeof s.own)};
    randombytes_buf(s.key, sizeof s.key);
    secret_compare_begin(
        &s, (const char *[]){config_text(c, SETTING_REQUIREPASS), config_text(c, SETTING_REQUIREPASS_OLD),
                             config_text(c, SETTING_GATEWAY_SECRET), config_text(c, SETTING_GATEWAY_SECRET_OLD)});
    if (resp_call(client, now_ms() + ANSWER_MS, argv, 3, &reply) != CALL_OK || resp_worth_retrying(reply)) {
        return false;
    }
    slice_t ours = resp_field_text(reply, "caller");
    if (ours.len != sizeof s.own || !secret_compare_blind(&s, resp_field_text(reply, "node"), theirs)) {
        buf_append_str(checks_add(k, FINDING_NOT_CHECKED),
                       "REQUIREPASS and GATEWAY_SECRET, because the old node "
                       "refuses this user CLUSTER.SWITCH COMPARE: compare them yourself");
        return true;
    }
    check_secret(k, "REQUIREPASS", "clients", theirs[0], ours.ptr);
    if (resp_map_int(reply, "uses_gateways") != 0) {
        size_t at = 2 * (size_t)COMPARED_GATEWAY_SECRET;
        check_secret(k, "GATEWAY_SECRET", "gateways", theirs[at], ours.ptr + at * COMPARE_POINT_BYTES);
        if (!is_set(c, SETTING_GATEWAY_SECRET) &&
            (is_set(c, SETTING_PEER_SECRET) || is_set(c, SETTING_PEER_KEYS) || is_set(c, SETTING_ACL_FILE))) {
            buf_append_str(checks_add(k, FINDING_FAILED),
                           "this standby requires authentication, so it admits no gateway without GATEWAY_SECRET");
        }
    }
    if (needs_tls(c) && client->wire.tls != NULL && resp_map_int(reply, "needs_tls") == 0) {
        buf_append_str(checks_add(k, FINDING_FAILED),
                       "only the old cluster admits clients without TLS: set TLS_PLAIN alike");
    } else if (needs_tls(c) && strcmp(config_text(c, SETTING_TLS_AUTH_CLIENTS), "yes") == 0 &&
               resp_map_int(reply, "needs_certificate") == 0) {
        buf_append_str(checks_add(k, FINDING_FAILED),
                       "only this standby requires client certificates: set TLS_AUTH_CLIENTS alike");
    }
    return true;
}

/* `old` is the connection to the old cluster, or NULL if that is in plaintext. */
static void check_tls(struct switch_checks *k, const struct config *c, const struct tls *old)
{
    struct tls_files f = {.cert = config_text(c, SETTING_TLS_CERT),
                          .key = config_text(c, SETTING_TLS_KEY),
                          .ca = config_text(c, SETTING_TLS_CA)};
    struct buf why = {0};
    bool has_tls = is_set(c, SETTING_TLS_CERT);
    struct tls_context *own = has_tls && old != NULL ? tls_context_new(TLS_ROLE_PEERS, &f, &why) : NULL;
    enum tls_kinship kin = own != NULL ? tls_context_compare(own, old, &why) : TLS_SAME_CA;
    if (has_tls && old == NULL && !needs_tls(c)) {
        buf_append_str(checks_add(k, FINDING_NOT_CHECKED), "the certificates: add --cacert if the old cluster has TLS");
    } else if (has_tls != (old != NULL)) {
        buf_printf(checks_add(k, FINDING_FAILED),
                   "clients reach the old cluster %s TLS, which this standby would refuse: "
                   "set TLS_CERT and TLS_PLAIN alike",
                   has_tls ? "without" : "with");
    } else if (kin == TLS_UNTRUSTED) {
        buf_printf(checks_add(k, FINDING_FAILED),
                   "clients and gateways would refuse this standby's TLS_CERT: %.*s; have the old cluster's CA sign it",
                   (int)why.len, (const char *)why.ptr);
    } else if (kin == TLS_DISTRUSTS) { /* A lone node with neither setting may never verify a certificate. */
        buf_printf(checks_add(k, is_set(c, SETTING_TLS_CA) || is_set(c, SETTING_GATEWAY_SECRET) ? FINDING_FAILED
                                                                                                : FINDING_WARNING),
                   "this standby would refuse the gateways' certificates: %.*s; add the old cluster's CA to TLS_CA",
                   (int)why.len, (const char *)why.ptr);
    } else if (kin == TLS_OTHER_CA) {
        buf_append_str(checks_add(k, FINDING_WARNING),
                       "another CA has signed this standby's TLS_CERT: every client and gateway must trust it");
    }
    tls_context_release(own);
    buf_fini(&why);
}

void checks_of_credentials(struct switch_checks *k, struct resp_client *client)
{
    char *argv[8];
    struct config c = {0};
    struct buf why = {0};
    bool is_read = k->cli->offline->read_settings(server_flags(k->cli, argv), argv, &c, &why);
    if (is_read && check_secrets(k, &c, client)) {
        check_tls(k, &c, client->wire.tls);
    } else {
        buf_printf(checks_add(k, FINDING_FAILED), "the secrets and the CA could not be compared, because %s",
                   is_read ? "the old cluster did not answer: try again" : "this node's settings are invalid");
    }
    config_fini(&c);
    buf_fini(&why);
}
