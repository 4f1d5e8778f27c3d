/* Tests that leaderships, the Sentinel master's role and cached copies stay away from a node with bad links, a crash
 * loop or a wrong clock (peers/link_health.h). That node is the preferred leader and the first master. */
#include "four_nodes.h"

#include "nodes/base_node/peers/admin_requests.h"
#include "nodes/base_node/peers/peer_table.h"
#include "nodes/cache_node/coherence/cache_msg.h"
#include "nodes/node_state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

enum { BOUND_MS = 5000, PROMPT_MS = 20, STALL_MS = 230, FLOW_MS = 170, EVERYONE = -1 };

static struct four *f;
static int sick, healthy;

static void configure(int n, struct node_options *options)
{
    options->resp_port = (uint16_t)(7000 + n);
    options->cache_short_lease_ms = 400;
}

static int leader(void)
{
    return (int)four_node(f, healthy)->groups[0].leader - 1;
}

static int master(void)
{
    return (int)master_choice_confirmed(four_node(f, healthy)) - 1;
}

static void start(struct four *cluster, bool with_sentinel)
{
    f = cluster;
    four_run(f, BOUND_MS);
    sick = leader();
    healthy = (sick + 1) % FOUR;
    if (with_sentinel) {
        four_ask(f, healthy, 0, "SENTINEL MASTERS");
        four_run(f, 100);
        assert_int_equal(master(), sick);
    }
}

static void assert_warning(int n, const char *expected)
{
    char found[128] = "";
    sscanf(strstr(four_ask(f, n, 3, "INFO synaxis"), "node_warning:"), "node_warning:%127[^\r]", found);
    assert_string_equal(found, expected);
}

static void assert_write_takes_at_most(uint64_t ms)
{
    four_send(f, healthy, 0, "SET key value");
    four_run(f, ms);
    assert_string_equal(four_take(f, healthy, 0), "+OK\r\n");
}

static void hold(int peer, bool held)
{
    for (int n = 0; n < FOUR; n++) {
        four_hold(f, sick, n, held && (peer == EVERYONE || peer == n));
    }
}

/* Stalls the sick node's frames again and again, too briefly for a link to close, while a client writes. */
static void lose_packets(int peer, uint64_t ms)
{
    for (uint64_t at = 0; at < ms; at += 10) {
        hold(peer, at % (STALL_MS + FLOW_MS) < STALL_MS);
        four_send(f, healthy, 1, "HINCRBY hash field 1");
        four_run(f, 10);
    }
    hold(peer, false);
    four_take(f, healthy, 1);
}

static void a_node_with_lossy_links_gives_up_its_roles(void **state)
{
    (void)state;
    for (int pbft = 0; pbft < 2; pbft++) {
        start(pbft ? four_start_with(configure) : four_start_raft_with(configure), true);
        lose_packets(EVERYONE, BOUND_MS);
        assert_true(leader() >= 0 && leader() != sick && master() >= 0 && master() != sick);
        assert_warning(sick, "has unreliable links to the other nodes");
        assert_warning(healthy, "");
        assert_string_equal(four_ask(f, sick, 0, "GET key"), "$-1\r\n");
        hold(EVERYONE, true);
        assert_write_takes_at_most(PROMPT_MS);
        four_stop(f);
    }
}

static void delays_shorter_than_a_retransmission_move_no_leadership(void **state)
{
    (void)state;
    enum { JITTER_MS = 180 };
    start(four_start_raft_with(configure), false);
    for (uint64_t at = 0; at < BOUND_MS; at += 10) {
        hold(healthy, at % (JITTER_MS + FLOW_MS) < JITTER_MS);
        four_send(f, sick, 1, "HINCRBY hash field 1");
        four_run(f, 10);
    }
    assert_int_equal(leader(), sick);
    assert_warning(sick, "");
    four_stop(f);
}

static void leadership_returns_later_after_each_relapse(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), false);
    for (int relapses = 0; relapses < 2; relapses++) {
        lose_packets(healthy, BOUND_MS);
        assert_true(leader() != sick && leader() != healthy);
        assert_non_null(strstr(four_ask(f, sick, 3, "INFO synaxis"), "has an unreliable link to"));
        uint64_t term = four_node(f, healthy)->groups[0].term;
        lose_packets(healthy, BOUND_MS);
        assert_int_equal(four_node(f, healthy)->groups[0].term, term);
        four_run(f, 15000);
        assert_warning(sick, "");
        assert_int_equal(leader() == sick, relapses == 0);
    }
    four_run(f, 60000);
    assert_int_equal(leader(), sick);
    four_stop(f);
}

static void a_leader_that_one_node_cannot_reach_hands_over(void **state)
{
    (void)state;
    for (int outgoing = 0; outgoing < 2; outgoing++) {
        start(four_start_raft_with(configure), true);
        four_hold(f, outgoing ? sick : healthy, outgoing ? healthy : sick, true);
        four_run(f, BOUND_MS);
        for (int i = 0; i < 100; i++) {
            assert_write_takes_at_most(PROMPT_MS);
            four_run(f, 200);
        }
        four_stop(f);
    }
}

static void a_crash_loop_stops_disturbing_the_others(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), false);
    for (int crashes = 0; crashes < 7; crashes++) {
        bool tracks = crashes == 6;
        four_ask(f, sick, 0, tracks ? "HELLO 3" : "PING");
        four_ask(f, sick, 0, tracks ? "CLIENT TRACKING ON" : "PING");
        assert_int_equal(four_ask(f, sick, 0, "GET key")[0], '$');
        assert_int_equal(leader() == sick, crashes < 2);
        assert_warning(sick, crashes < 3 ? "" : "keeps restarting");
        four_kill(f, sick);
        assert_write_takes_at_most(crashes < 3 ? 2500 : tracks ? 400 + PROMPT_MS : PROMPT_MS);
        four_restart(f, sick);
        four_run(f, BOUND_MS);
    }
    four_run(f, 10000);
    assert_warning(sick, "");
    assert_int_equal(leader(), sick);
    four_stop(f);
}

static void a_node_with_a_wrong_clock_gives_up_its_roles(void **state)
{
    (void)state;
    for (int ahead = 0; ahead < 2; ahead++) {
        start(four_start_raft_with(configure), true);
        four_set_clock(f, sick, ahead ? 60000 : -60000);
        uint64_t id_ms = strtoull(strchr(four_ask(f, sick, 0, "XADD stream * field value"), '\n'), NULL, 10);
        assert_in_range(id_ms, four_node(f, healthy)->wall_ms - 100, four_node(f, healthy)->wall_ms + 100);
        for (int i = 0; i < 3; i++) {
            four_run(f, BOUND_MS);
            assert_true(leader() != sick && master() != sick);
        }
        assert_warning(sick, ahead ? "has a wrong clock (60 s ahead)" : "has a wrong clock (60 s behind)");
        assert_warning(healthy, "");
        four_set_clock(f, sick, 0);
        four_run(f, 200);
        assert_warning(sick, "");
        four_stop(f);
    }
}

static void pauses_dead_nodes_and_common_clock_steps_blame_nobody(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), true);
    uint64_t term = four_node(f, sick)->groups[0].term;
    for (int n = 0; n < FOUR; n++) {
        four_set_clock(f, n, 60000);
    }
    for (uint64_t ms = 50; ms < 550; ms += 13) {
        four_pause(f, healthy, true);
        four_send(f, sick, 1, "HINCRBY hash field 1");
        four_run(f, ms);
        four_pause(f, healthy, false);
        four_run(f, FLOW_MS);
        assert_warning(healthy, "");
    }
    four_pause(f, (sick + 2) % FOUR, true);
    four_run(f, BOUND_MS);
    assert_int_equal(four_node(f, sick)->groups[0].term, term);
    assert_int_equal(master(), sick);
    four_stop(f);
}

static void a_dead_node_does_not_outrank_one_whose_links_keep_breaking(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), false);
    four_kill(f, (sick + 2) % FOUR);
    four_run(f, BOUND_MS);
    for (int breaks = 0; breaks < 6; breaks++) {
        four_cut(f, sick, true);
        four_run(f, 100);
        assert_false(four_node(f, sick)->link_health.shunned);
        four_cut(f, sick, false);
        four_run(f, 2000);
    }
    assert_warning(sick, "has unreliable links to the other nodes");
    four_stop(f);
}

static void an_outdated_report_does_not_prevent_a_handover(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), false);
    for (int n = 2; n < FOUR; n++) {
        four_hold(f, healthy, (sick + n) % FOUR, true);
    }
    four_run(f, BOUND_MS);
    four_hold(f, healthy, sick, true);
    four_run(f, BOUND_MS);
    for (int n = 2; n < FOUR; n++) {
        four_hold(f, healthy, (sick + n) % FOUR, false);
    }
    four_run(f, BOUND_MS);
    assert_true(leader() >= 0 && leader() != sick);
    assert_write_takes_at_most(PROMPT_MS);
    four_stop(f);
}

static void breaks_in_quick_succession_count_once(void **state)
{
    (void)state;
    for (int spread = 0; spread < 2; spread++) {
        start(four_start_raft_with(configure), false);
        struct node *n = four_node(f, sick);
        for (int breaks = 0; breaks < 5; breaks++) {
            link_health_on_link_down(n, &n->peers[0]);
            link_health_on_link_up(n, &n->peers[0], false);
            four_run(f, spread ? 100 : 1);
        }
        four_run(f, 1000);
        assert_int_equal(n->peers[0].health.unreliable, spread);
        four_stop(f);
    }
}

static struct node_peer *peer_at(int n, int peer)
{
    return node_peer_of(four_node(f, n), (node_id_t)peer + 1);
}

/* Makes node n find its link to the sick node unreliable. */
static void blame_link(int n)
{
    peer_at(n, sick)->health.disruptions = (struct incidents){.count = 3, .last_ms = four_node(f, n)->now_ms};
}

static void followers_replace_a_leader_whose_handover_stalls(void **state)
{
    (void)state;
    for (int bad_links = 1; bad_links < FOUR; bad_links += 2) {
        start(four_start_raft_with(configure), false);
        for (int n = 1; n < FOUR; n++) { /* Short stalls lengthen each follower's election timeout. */
            for (uint64_t ms = 90; ms <= 270; ms += 90) {
                hold((sick + n) % FOUR, true);
                four_run(f, ms);
                hold(EVERYONE, false);
                four_run(f, FLOW_MS);
            }
        }
        hold(EVERYONE, true);
        for (int n = 1; n <= bad_links; n++) {
            blame_link((sick + n) % FOUR);
        }
        four_run(f, 350);
        assert_true(leader() >= 0);
        assert_int_equal(leader() == sick, bad_links == 1);
        four_stop(f);
    }
}

static void a_finding_bypasses_the_stalled_link_only_under_raft(void **state)
{
    (void)state;
    for (int pbft = 0; pbft < 2; pbft++) {
        start(pbft ? four_start_with(configure) : four_start_raft_with(configure), false);
        four_hold(f, healthy, sick, true);
        blame_link(healthy);
        four_run(f, 400);
        assert_int_equal(peer_at(sick, healthy)->health.unreliable, !pbft);
        four_stop(f);
    }
}

static void a_stall_just_before_a_break_counts(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), false);
    hold(healthy, true);
    four_run(f, 500);
    hold(healthy, false);
    four_run(f, 1);
    assert_int_equal(peer_at(healthy, sick)->health.disruptions.count, 0);
    four_cut(f, healthy, true);
    four_run(f, 1);
    assert_int_equal(peer_at(healthy, sick)->health.disruptions.count, 1);
    four_stop(f);
}

static void leadership_returns_only_after_a_repaired_link_was_tested(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), false);
    hold(healthy, true);
    four_hold(f, healthy, sick, true);
    four_run(f, BOUND_MS);
    hold(healthy, false);
    four_hold(f, healthy, sick, false);
    four_run(f, 2500);
    assert_true(leader() >= 0 && leader() != sick);
    four_run(f, 2500);
    assert_int_equal(leader(), sick);
    four_stop(f);
}

static void a_late_request_of_a_lossy_node_gets_a_short_lease(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), false);
    int home = sick;
    sick = (home + 2) % FOUR;
    four_ask(f, sick, 0, "GET key");
    blame_link(home);
    blame_link(healthy);
    four_run(f, 300);
    struct buf request = {0};
    cache_msg_put(&request, &(struct cache_msg){.kind = CACHE_MSG_LEASE,
                                                .epoch = four_node(f, home)->groups[0].term,
                                                .txn = four_node(f, sick)->now_ms,
                                                .version = 2000});
    four_say(f, sick, home, &(struct peer_msg){.kind = PEER_CACHE, .u.cache.messages = buf_slice(&request)});
    buf_fini(&request);
    four_run(f, PROMPT_MS);
    hold(EVERYONE, true);
    assert_write_takes_at_most(400 + PROMPT_MS);
    four_stop(f);
}

static void shortening_a_lease_allows_no_stale_read(void **state)
{
    (void)state;
    for (uint64_t ms = 700; ms <= 2800; ms += 700) {
        start(four_start_raft_with(configure), false);
        int home = sick;
        sick = (home + 2) % FOUR;
        four_ask(f, sick, 0, "HELLO 3");
        four_ask(f, sick, 0, "CLIENT TRACKING ON");
        four_ask(f, sick, 0, "GET key");
        blame_link(home);
        blame_link(healthy);
        for (uint64_t at = 0; at < ms; at++) {
            four_node(f, sick)->link_health.avoids_copies = false; /* It keeps asking for full leases. */
            four_run(f, 1);
        }
        four_cut(f, sick, true);
        assert_string_equal(four_ask(f, healthy, 0, "SET key value"), "+OK\r\n");
        assert_non_null(strstr(four_take(f, sick, 0), "invalidate"));
        assert_string_not_equal(four_ask(f, sick, 0, "GET key"), "_\r\n");
        four_stop(f);
    }
}

static void start_with_lossy_follower(void)
{
    start(four_start_raft_with(configure), false);
    int home = sick;
    sick = (home + 2) % FOUR;
    blame_link(home);
    blame_link(healthy);
    four_run(f, 1000);
    assert_warning(sick, "has unreliable links to the other nodes");
}

static void reads_at_a_lossy_node_delay_no_writer(void **state)
{
    (void)state;
    static const char *const READS[] = {"MGET key {key}2", "EXISTS key {key}2", "CACHE.LEASE key"};
    for (size_t i = 0; i < sizeof READS / sizeof READS[0]; i++) {
        start_with_lossy_follower();
        assert_int_not_equal(four_ask(f, sick, 0, READS[i])[0], '-');
        four_run(f, 100);
        hold(EVERYONE, true);
        assert_write_takes_at_most(PROMPT_MS);
        four_stop(f);
    }
}

static void a_lossy_node_notices_a_fill_and_tracks_it(void **state)
{
    (void)state;
    for (int tracks = 0; tracks < 2; tracks++) {
        start_with_lossy_follower();
        four_ask(f, sick, 0, "HELLO 3");
        four_ask(f, sick, 0, tracks ? "CLIENT TRACKING ON" : "PING");
        four_ask(f, healthy, 0, "CACHE.LEASE key");
        four_send(f, sick, 0, "CACHE.LEASE key WAIT 5000");
        four_run(f, 100);
        four_ask(f, healthy, 0, "SET key filled");
        four_run(f, 100);
        const char *hit = four_take(f, sick, 0);
        assert_non_null(strstr(hit, "filled"));
        assert_null(strstr(hit, "version\r\n:0"));
        assert_write_takes_at_most(PROMPT_MS);
        assert_int_equal(strstr(four_take(f, sick, 0), "invalidate") != NULL, tracks);
        four_stop(f);
    }
}

static void rare_stalls_and_breaks_move_no_leadership(void **state)
{
    (void)state;
    start(four_start_raft_with(configure), false);
    uint64_t term = four_node(f, sick)->groups[0].term;
    for (uint64_t ms = 200; ms <= 1200; ms += 200) {
        hold(healthy, true);
        four_run(f, ms);
        hold(healthy, false);
        four_run(f, 12000);
        assert_int_equal(four_node(f, sick)->groups[0].term, term);
    }
    four_stop(f);
}

static void false_and_malformed_reports_depose_no_primary(void **state)
{
    (void)state;
    start(four_start_with(configure), true);
    /* The report accuses the primary of every fault. Every second one announces more findings than it has. */
    uint8_t report[] = {SERVICE_ADMIN, ADMIN_LINKS, 0, 0, 0, 0, 0, 1, (uint8_t)(sick + 1), 0, 0, 0, UINT8_MAX};
    struct peer_msg m = {.kind = PEER_FORWARD,
                         .u.forward = {.kind = FORWARD_ADMIN, .payload = slice_of(report, sizeof report)}};
    for (int ms = 0; ms < BOUND_MS; ms++) {
        report[7] = ms % 2 == 0 ? 1 : UINT8_MAX;
        four_say(f, healthy, sick, &m);
        four_run(f, 1);
        assert_false(four_node(f, sick)->link_health.standing.keeps_restarting);
    }
    assert_true(leader() == sick && master() == sick);
    four_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_with_lossy_links_gives_up_its_roles),
        cmocka_unit_test(leadership_returns_later_after_each_relapse),
        cmocka_unit_test(a_leader_that_one_node_cannot_reach_hands_over),
        cmocka_unit_test(a_crash_loop_stops_disturbing_the_others),
        cmocka_unit_test(a_node_with_a_wrong_clock_gives_up_its_roles),
        cmocka_unit_test(pauses_dead_nodes_and_common_clock_steps_blame_nobody),
        cmocka_unit_test(a_dead_node_does_not_outrank_one_whose_links_keep_breaking),
        cmocka_unit_test(an_outdated_report_does_not_prevent_a_handover),
        cmocka_unit_test(breaks_in_quick_succession_count_once),
        cmocka_unit_test(followers_replace_a_leader_whose_handover_stalls),
        cmocka_unit_test(a_finding_bypasses_the_stalled_link_only_under_raft),
        cmocka_unit_test(a_stall_just_before_a_break_counts),
        cmocka_unit_test(leadership_returns_only_after_a_repaired_link_was_tested),
        cmocka_unit_test(a_late_request_of_a_lossy_node_gets_a_short_lease),
        cmocka_unit_test(shortening_a_lease_allows_no_stale_read),
        cmocka_unit_test(reads_at_a_lossy_node_delay_no_writer),
        cmocka_unit_test(a_lossy_node_notices_a_fill_and_tracks_it),
        cmocka_unit_test(delays_shorter_than_a_retransmission_move_no_leadership),
        cmocka_unit_test(rare_stalls_and_breaks_move_no_leadership),
        cmocka_unit_test(false_and_malformed_reports_depose_no_primary),
    };
    return cmocka_run_group_tests_name("link_health", tests, NULL, NULL);
}
