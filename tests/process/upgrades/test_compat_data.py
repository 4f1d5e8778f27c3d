"""The data directories of earlier releases (tests/compat) open at the lowest version that is served, give the recorded replies, and accept new work."""
from harness import Skip
from support.compat_data import agree, data_sets, open_stored, shared_names, speaker, upgraded
from support.upgrades import converse, raise_version, start_at_the_floor, upgrade_cluster
from traits import traits

TRAITS = traits(tier='full', on_disk=True, starts_first=True)


def delete_shared_strings(cluster, stage):
    """Checks that deleting a string leaves the stream of the same name."""
    say, shared = speaker(cluster.nodes[0]), shared_names(stage)
    assert shared
    for database, name in sorted(shared):
        say('SELECT', database)
        messages = say('QUEUE.PEEK', name, 0, 0, 'COUNT', 10)
        assert say('DEL', name) == 1 and say('TYPE', name) != 'string', name
        assert messages and say('QUEUE.PEEK', name, 0, 0, 'COUNT', 10) == messages, name
    # The fast path of FLUSHDB must not take the other databases' streams that have no key.
    others = sorted((database, name) for database, name in shared if database != 0)
    for database in sorted({database for database, _ in others}):
        say('SELECT', database)
        for key in say('KEYS', '*'):
            say('DEL', key)
    say('SELECT', 0)
    say('FLUSHDB')
    for database, name in others:
        say('SELECT', database)
        length = say('XLEN', name)
        say('XADD', name, '*', 'f', 'v')
        assert length > 0 and say('TYPE', name) == 'stream' and say('XLEN', name) == length + 1, name


def upgrade_streams(name):
    """Reads a data set before the upgrade, and lets its clients continue their work after it."""
    paths = data_sets(name)
    assert paths
    for path in paths:
        cluster, (stored, continued) = open_stored(path)
        with cluster:
            start_at_the_floor(cluster)
            agree(cluster, {**upgraded(stored), 'do': []}, f'{path}, before CLUSTER.UPGRADE')
            raise_version(cluster, stored, continued)
            delete_shared_strings(cluster, continued)


def hold_conversations(name):
    paths = data_sets(name)
    if not paths:
        raise Skip(f'no release left a data set {name!r}')
    for path in paths:
        converse(path)


def test_stored_by_one_node():
    hold_conversations('one')


@traits(tier='extended')
def test_stored_by_three_nodes():
    hold_conversations('three')


@traits(long_timeout=True)
def test_stored_by_a_cluster_whose_members_changed():
    hold_conversations('members')


@traits(tier='extended')
def test_stored_under_pbft():
    hold_conversations('pbft')


@traits(tier='extended')
def test_all_types_of_keys():
    hold_conversations('engine')


@traits(long_timeout=True)
def test_all_types_of_keys_under_pbft():
    hold_conversations('engine_pbft')


def test_all_types_of_keys_in_a_redis_store():
    hold_conversations('engine_redis')


@traits(tier='extended')
def test_a_replay_stops_at_the_limits_of_its_version():
    hold_conversations('limits')


def test_a_replay_stops_at_the_limits_of_its_version_under_pbft():
    hold_conversations('limits_pbft')


@traits(tier='extended')
def test_a_replay_keeps_the_pauses_of_its_version():
    hold_conversations('pauses')


@traits(long_timeout=True)
def test_a_replay_keeps_the_pauses_of_its_version_under_pbft():
    hold_conversations('pauses_pbft')


def replay_log(name, shared=()):
    """Compares the state after a replay with the one that the release had when it wrote the log (compat_logs.py).

    `shared` is the database and the name, if any, of a string that hides a stream once streams are keys. That stream is
    compared after the string has been deleted.
    """
    [path] = data_sets(name)
    cluster, [stage] = open_stored(path)
    hidden = [(command, reply) for command, reply in stage['ask'] if shared and command[:4] == ['SELECT', shared[0], 'XRANGE', shared[1]]]
    with cluster:
        start_at_the_floor(cluster)
        agree(cluster, upgraded(stage, {shared} if shared else None), path)
        upgrade_cluster(cluster)
        agree(cluster, upgraded(stage, {shared} if shared else None), f'{path}, after CLUSTER.UPGRADE')
        if shared:
            say, (database, key) = speaker(cluster.nodes[0]), shared
            say('SELECT', database)
            assert say('DEL', key) == 1 and say('XLEN', key) > 0
            agree(cluster, {'ask': hidden, 'do': []}, f'{path}, without the string')


@traits(tier='default')
def test_the_log_of_version_1_is_replayed():
    replay_log('log_version_1')


@traits(tier='extended')
def test_the_log_of_scripts_and_transactions_is_replayed():
    replay_log('log_directed', (5, 's'))


@traits(tier='extended')
def test_the_log_of_random_commands_is_replayed():
    replay_log('log_random', (2, 't'))


@traits(tier='extended')
def test_the_log_of_version_8_without_the_engine_is_replayed():
    replay_log('log_version_8')


@traits(tier='extended')
def test_the_log_of_an_adoption_of_streams_is_replayed():
    replay_log('log_adoption')


def test_streams_are_upgraded():
    upgrade_streams('streams')


def test_streams_are_upgraded_under_pbft():
    upgrade_streams('streams_pbft')


def test_streams_are_upgraded_in_a_redis_store():
    upgrade_streams('streams_redis')


def test_streams_are_used_before_the_upgrade():
    hold_conversations('streams')
