/* Implements gateway_credentials.h. */
#include "nodes/base_node/gateways/gateway_credentials.h"

#include "communication/peer_auth.h"
#include "nodes/base_node/members.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/node_state.h"
#include "nodes/service_calls.h"
#include "utils/alloc.h"

#include <stdio.h>

enum { SECRET_BYTES = 256, RELINK_INTERVAL_MS = 1000, WARNING_INTERVAL_MS = 60 * 1000 };

/* What all members that share one of the gateway's secrets demand. */
struct keyed_rule {
    char secret[SECRET_BYTES];
    struct login_rule rule;
};

struct gateway_credentials {
    struct keyed_rule rules[2]; /* These are for the current secret and for the previous one. */
    /* The passwords that clients have logged in with, of which a rule accepts two. Digests under different secrets
     * cannot be compared, so only the text shows that a login survives a rotation. A free slot has the tag 0. */
    struct used_password {
        char text[SECRET_BYTES];
        uint32_t tag;
    } used[2];
    uint32_t last_tag;
    bool is_secret_known; /* Some member has had the current secret. */
    uint64_t relink_ms;
    uint64_t warn_ms; /* The earliest time of the next warning that no member has the current secret. */
};

/* --- Logins */

static bool rule_accepts(const struct login_rule *rule, const char *secret, slice_t password)
{
    char digest[PASSWORD_DIGEST_BYTES];
    if (!rule->needs_password) {
        return true;
    }
    password_digest(secret, password, digest);
    return secret_equal(slice_str(rule->digests[0]), slice_str(digest)) ||
           secret_equal(slice_str(rule->digests[1]), slice_str(digest));
}

static bool is_accepted(const struct node *n, slice_t password)
{
    const struct keyed_rule *k = n->as_gateway->credentials->rules;
    return rule_accepts(&k[0].rule, k[0].secret, password) && rule_accepts(&k[1].rule, k[1].secret, password) &&
           rule_accepts(&n->as_gateway->own_login, "", password);
}

uint32_t gateway_check_password(const struct node *n, slice_t password)
{
    struct gateway_credentials *c = n->as_gateway->credentials;
    if (!is_accepted(n, password)) {
        return 0;
    }
    for (size_t i = 0; i < 2; i++) {
        if (c->used[i].tag != 0 && secret_equal(slice_str(c->used[i].text), password)) {
            return c->used[i].tag;
        }
    }
    struct used_password *slot = &c->used[c->used[0].tag != 0];
    snprintf(slot->text, sizeof slot->text, "%.*s", (int)password.len, (const char *)password.ptr);
    slot->tag = ++c->last_tag;
    return slot->tag;
}

bool gateway_password_is_revoked(const struct node *n, uint32_t tag)
{
    const struct used_password *used = n->as_gateway->credentials->used;
    return tag != 0 && tag != used[0].tag && tag != used[1].tag;
}

/* Restricts `rule` to the passwords that `other` accepts too. */
static void intersect(struct login_rule *rule, const struct login_rule *other)
{
    if (!rule->needs_password) {
        *rule = *other;
    }
    for (size_t i = 0; i < 2 && other->needs_password; i++) {
        if (strcmp(rule->digests[i], other->digests[0]) != 0 && strcmp(rule->digests[i], other->digests[1]) != 0) {
            rule->digests[i][0] = '\0';
        }
    }
}

/* Returns the rule whose digests are keyed with `secret`, or NULL if the member does not have that secret. */
static const struct login_rule *rule_under(const struct cluster_description *d, const char *secret)
{
    char check[PASSWORD_DIGEST_BYTES];
    password_digest(secret, SLICE_LIT(""), check);
    return strcmp(check, d->key_checks[0]) == 0   ? &d->login[0]
           : strcmp(check, d->key_checks[1]) == 0 ? &d->login[1]
                                                  : NULL;
}

/* Adds a member's rule to `rules`. Returns false if the member has neither of the gateway's secrets. */
static bool add_rule(struct node *n, const struct cluster_description *d, struct keyed_rule rules[2])
{
    const char *secrets[] = {n->opt.gateway.secret, n->opt.gateway.secret_old};
    for (size_t i = 0; i < 2; i++) {
        const struct login_rule *rule = rule_under(d, secrets[i]);
        if (rule != NULL) {
            memcpy(rules[i].secret, secrets[i], SECRET_BYTES);
            intersect(&rules[i].rule, rule);
            n->as_gateway->credentials->is_secret_known |= i == 0;
            return true;
        }
    }
    return false;
}

static void enforce(struct node *n, const struct keyed_rule rules[2])
{
    struct gateway_credentials *c = n->as_gateway->credentials;
    bool is_open =
        !rules[0].rule.needs_password && !rules[1].rule.needs_password && !n->as_gateway->own_login.needs_password;
    bool closes = !is_open && n->opt.requirepass[0] == '\0', revokes = false;
    memcpy(c->rules, rules, sizeof c->rules);
    /* A gateway's doors only test whether this option is empty. */
    snprintf(n->opt.requirepass, sizeof n->opt.requirepass, "%s", is_open ? "" : "required");
    for (size_t i = 0; i < 2; i++) {
        if (c->used[i].tag != 0 && !is_accepted(n, slice_str(c->used[i].text))) {
            c->used[i] = (struct used_password){0};
            revokes = true;
        }
    }
    if (closes || revokes) {
        doors_end_revoked_logins(n, closes);
    }
}

void gateway_credentials_begin(struct node *n, const struct cluster_description *d)
{
    struct keyed_rule rules[2] = {0};
    n->as_gateway->credentials = xcalloc(1, sizeof *n->as_gateway->credentials);
    n->as_gateway->own_login = login_rule_of(&n->opt, "");
    if (d != NULL && !add_rule(n, d, rules)) {
        rules[0].rule.needs_password = d->login[0].needs_password; /* This rule accepts no password. */
    }
    enforce(n, rules);
}

void gateway_update_logins(struct node *n)
{
    struct keyed_rule rules[2] = {0};
    struct cluster_description d;
    bool is_known = false;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        /* Nobody updates the settings of a removed member. */
        if (!gateway_description_of(n, i, &d) || !node_is_member(n, n->peers[i].member.id)) {
            continue;
        }
        if (add_rule(n, &d, rules)) {
            is_known = true;
        } else {
            links_drop(n, &n->peers[i], "its GATEWAY_SECRET differs");
        }
    }
    if (is_known) {
        enforce(n, rules);
    }
}

/* --- Rotation */

void gateway_set_secret(struct node *n, const char *secret)
{
    struct gateway_options *o = &n->opt.gateway;
    struct gateway_credentials *c = n->as_gateway->credentials;
    /* A value that no member ever had, such as a mistyped one, does not displace the secret that works. */
    if (c != NULL && c->is_secret_known) {
        c->is_secret_known = false;
        memcpy(o->secret_old, o->secret, sizeof o->secret);
    }
    if (c != NULL) {
        c->warn_ms = 0;
    }
    snprintf(o->secret, sizeof o->secret, "%s", secret);
    for (uint32_t i = 0; i < n->n_peers; i++) {
        n->as_gateway->members[i].uses_old_secret = true;
    }
}

void gateway_credentials_duty(struct node *n)
{
    struct gateway_credentials *c = n->as_gateway->credentials;
    struct gateway_options *o = &n->opt.gateway;
    struct cluster_description d;
    gateway_update_logins(n);
    if (!c->is_secret_known && o->secret_old[0] != '\0' && members_linked(n) > 0 && n->now_ms >= c->warn_ms) {
        c->warn_ms = n->now_ms + WARNING_INTERVAL_MS;
        node_log(n, LOG_WARN, ABOUT(SETTINGS),
                 "no linked member accepts the secret in GATEWAY_SECRET_FILE, and the previous one works only until "
                 "this gateway restarts: correct the file, or give the members the new secret");
    }
    bool is_rotated = members_linked(n) == n->opt.n_members;
    for (uint32_t i = 0; i < n->n_peers; i++) {
        if (peer_linked(&n->peers[i]) && n->as_gateway->members[i].uses_old_secret) {
            is_rotated = false;
            if (n->now_ms >= c->relink_ms && gateway_description_of(n, i, &d) && rule_under(&d, o->secret) != NULL) {
                c->relink_ms = n->now_ms + RELINK_INTERVAL_MS;
                links_drop(n, &n->peers[i], "the next link will use the new GATEWAY_SECRET");
            }
        }
    }
    if (is_rotated && o->secret_old[0] != '\0') {
        memset(o->secret_old, 0, sizeof o->secret_old);
        node_log(n, LOG_INFO, ABOUT(SETTINGS), "all links use the new GATEWAY_SECRET");
    }
}
