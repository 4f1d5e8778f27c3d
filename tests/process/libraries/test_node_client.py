"""What is particular to the Node.js library. The cases are in node/library.mjs, and test_library_scenarios*.py have the faults."""
import contextlib
import os
import subprocess

from harness import BINARY, CALM, ROOT, SLOW, Cluster, wait_raised
from support import node_library
from traits import traits

TRAITS = traits(tier='extended')


@contextlib.contextmanager
def one_node(env=None, **options):
    with Cluster(1, env=CALM | (env or {}), **options) as cluster:
        wait_raised(cluster)
        yield cluster.nodes[0]


def run_case(node, *arguments):
    """Runs one case. An unhandled rejection, a warning of leaked listeners or a process that stays alive fails it."""
    command = ['prlimit', '--nofile=512', 'node', f'{ROOT}/tests/process/node/library.mjs', node_library.build(), f'127.0.0.1:{node.resp}', *arguments]
    env = {'PATH': os.environ['PATH'], 'SYNAXIS_TLS_CA': node.env.get('TLS_CA', '')}
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60 * SLOW, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, 'done\n', ''), f'{arguments[0]} ended with {done.returncode}: {done.stderr}'


def run_cases(*names, **options):
    with one_node(**options) as node:
        for name in names:
            run_case(node, name)


def test_a_thousand_locks_are_renewed_on_a_few_connections():
    run_cases('thousandLocks')


def test_a_lock_is_lost_after_a_blocked_event_loop_or_a_suspend():
    with one_node() as node:
        run_case(node, 'blockedEventLoop', str(1000 * SLOW))
        run_case(node, 'suspend')


def test_a_holder_keeps_its_connection_when_the_descriptors_run_out():
    run_cases('noDescriptors')


def test_a_callback_holds_its_lock_until_it_ends():
    run_cases('callbacks')


def test_abort_and_close_end_every_wait_and_let_the_process_exit():
    run_cases('abort', 'close')


def test_tls_checks_names_and_its_connections_can_be_abandoned():
    run_cases('tlsNames', 'abort', 'close', tls=True)


def test_concurrent_cache_calls_share_connections():
    run_cases('cache')


def test_concurrent_calls_share_a_connection_with_those_that_the_server_overlaps():
    run_cases('sharedConnections', 'blockingCommands')


def test_a_refused_commit_executes_nothing_and_harms_no_other_on_its_connection():
    run_cases('sharedCommits')


def test_concurrent_changes_of_messages_share_a_round_trip():
    run_cases('changesByIds')


def test_a_worker_fills_all_its_places_although_handlers_start_in_several_turns():
    run_cases('slowStarts')


def test_a_worker_fetches_and_acknowledges_in_batches():
    run_cases('batches')


def test_a_worker_acknowledges_and_fetches_in_one_write():
    run_cases('sharedWrite')


def test_a_lock_that_is_known_to_be_contended_takes_one_request():
    run_cases('contended')


def test_publishes_stay_in_order_when_they_move_to_the_leader():
    run_cases('orderAcrossLeaders')


def test_every_abnormal_end_of_a_handler_is_a_failed_delivery():
    run_cases('badHandlers')


def test_a_failed_command_of_a_commit_is_thrown_and_leaves_a_dead_letter():
    run_cases('failedCommit')


def test_a_thousand_calls_share_a_connection_on_any_topics():
    run_cases('thousandCalls')


def test_a_refusal_or_a_timeout_ends_only_its_own_wait():
    run_cases('refusedWaiter', 'waitsInAnOutage')


def test_a_finished_job_is_acknowledged_after_its_lease_and_the_clients_timeout():
    run_cases('lateAcknowledgements')


def test_a_message_can_be_unique_or_wait_for_a_batch():
    run_cases('uniqueAndBatches')


def test_a_failure_has_a_stack_trace_and_a_consumer_names_its_process():
    run_cases('traces')


def test_binary_data_arrives_as_bytes_and_no_result_is_silently_emptied():
    run_cases('binaryData', 'emptiedResults')


def test_a_reason_has_the_causes_and_an_aggregate_counts_as_its_most_severe_member():
    run_cases('causes', 'aggregates')


def test_every_sign_of_a_lost_message_appears_without_a_turn_of_the_event_loop():
    run_cases('signsOfLoss')


def test_a_shutdown_uses_up_no_delivery():
    run_cases('shutdown')


def test_acknowledgements_and_renewals_go_out_between_blocking_handlers():
    run_cases('blockingHandlers')


def test_wrong_arguments_are_refused_and_no_error_shows_a_password():
    run_cases('wrongArguments')


def test_a_hung_name_server_takes_only_one_thread():
    run_cases('hungNameServer')


def test_schedules_have_their_zone_and_the_store_of_the_command_line():
    topics = 'plain', '{tag}ged', 'stray}', 'empty{}'
    with one_node() as node:
        run_case(node, 'schedules', *topics)
        for topic in topics:
            subprocess.run([BINARY, 'queue', 'unschedule', topic, 'daily', '--nodes', f'127.0.0.1:{node.resp}', *node.tls_options()], check=True)
