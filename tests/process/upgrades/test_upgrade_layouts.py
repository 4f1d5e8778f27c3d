"""Clusters of every NODE_TYPE layout are upgraded from older releases under load, keep their data, and then use the command engine."""
from harness import Cluster, needs_one_program, released, wait_raised
from support.all_clients import Clients
from support.compat_contents import FAR
from support.compat_data import agree, answer, restart, services_of, speaker, steady
from support.compat_engine import CACHE, LAYOUTS, QUEUE, check_engine_is_used
from support.compat_streams import add_stream, in_database, stream_questions
from support.upgrades import OVERLAPPING, node_types, replace_all, start_as, upgrade_cluster
from traits import traits

TRAITS = traits(tier='full', long_timeout=True)

PLACES = [(0, '{a}'), (0, '{b}'), (0, '{c}'), (1, '')]


def has_streams_apart(layout):
    """Returns whether the cluster has both keys and streams, on different sets of nodes."""
    queue, cache = ([service in services for services in layout] for service in (QUEUE, CACHE))
    return any(queue) and any(cache) and queue != cache


def fill_place(say, prefix, layout):
    """Stores streams in every state that the layout allows, and returns the commands that read them."""
    streams, questions = ['events', 'emptied', 'new'], []
    for name in streams[:2]:
        add_stream(say, prefix + name)
    say('XTRIM', prefix + 'emptied', 'MAXLEN', 0)
    say('XGROUP', 'CREATE', prefix + 'new', 'readers', '$', 'MKSTREAM')
    if any(CACHE in services for services in layout):
        for name in ('expiring', 'old name', 'deleted'):
            add_stream(say, prefix + name)
        say('EXPIREAT', prefix + 'expiring', FAR)
        say('RENAME', prefix + 'old name', prefix + 'renamed')
        say('DEL', prefix + 'deleted')
        streams += ['expiring', 'renamed']
        questions += [[command, prefix + name] for name in (*streams, 'old name', 'deleted') for command in ('TYPE', 'PTTL', 'EXISTS')]
    if has_streams_apart(layout):
        add_stream(say, prefix + 'shared')
        say('SET', prefix + 'shared', 'the string')
        streams.append('shared')
        questions += [['GET', prefix + 'shared'], ['TYPE', prefix + 'shared']]
    return questions + [question for name in streams for question in stream_questions(prefix + name)]


def fill(cluster, layout):
    """Fills the cluster, and returns a stage (compat_data.py) with the replies that it gives now."""
    say, questions = speaker(cluster.nodes[0]), []
    for database, prefix in PLACES if QUEUE in services_of(*cluster.nodes) else []:
        say('SELECT', database)
        questions += in_database(database, fill_place(say, prefix, layout))
    with cluster.nodes[0].client(proto=3) as client:
        return {'ask': [(command, steady(command, answer(client, command), {})) for command in questions], 'do': []}


def upgrade(release, layout, env=None, pbft=False):
    needs_one_program('it starts an earlier release itself')
    print(f'{release}: {layout}')
    groups = 2 * min(3, len({tuple(services) for services in layout}))
    with Cluster(len(layout), env={'GROUPS': str(groups), **(env or {})}, per_node=node_types(layout), start=False, pbft=pbft) as cluster:
        start_as(cluster, released(release))
        wait_raised(cluster)
        stored = fill(cluster, layout)
        with Clients(cluster.nodes, light=True) as clients:
            clients.go_on('the start', 10)
            replace_all(cluster)
            clients.go_on('the upgrade of all nodes', 10)
            upgrade_cluster(cluster)
            clients.go_on('CLUSTER.UPGRADE', 30)
            clients.check()
        agree(cluster, stored, 'after the upgrade')
        restart(cluster)
        agree(cluster, stored, 'after a restart')
        check_engine_is_used(speaker(cluster.nodes[-1]), services_of(*cluster.nodes), '{a}events')


def test_three_node_types():
    upgrade('68e3423', OVERLAPPING)


def test_three_node_types_from_version_6():
    upgrade('a027c02', OVERLAPPING, {'CACHE_WRITE_POLICY': 'back'})


def test_layouts_with_one_node_type():
    for layout in LAYOUTS.values():
        if len(layout) == 1:
            upgrade('68e3423', 3 * layout)


def test_layouts_with_several_node_types():
    for layout in LAYOUTS.values():
        if len(layout) > 1:
            upgrade('68e3423', layout, {'KEYSPACE': 'sharded'})


def test_no_cache_from_version_6():
    upgrade('a027c02', 3 * LAYOUTS['no_cache'])


def test_no_cache_under_pbft():
    upgrade('68e3423', 4 * LAYOUTS['no_cache'], pbft=True)
