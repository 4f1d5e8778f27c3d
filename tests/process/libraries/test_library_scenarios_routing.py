"""All four client APIs send their commands to the leaders, and write a key in one round trip."""
import contextlib
import itertools
import threading

from harness import CALM, Cluster, needs_raft, wait_for, wait_raised
from libraries.scenarios.drivers import APIS, LONG, PATIENCE, program
from libraries.scenarios.relay import Relay
from libraries.scenarios.stage import on_every_api, play, steady_node
from support.c_client import addresses, fault, faulty_cluster, leader_first
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

USER = {'SYNAXIS_USER': 'app', 'SYNAXIS_PASSWORD': 'secret'}


def needs_routes():
    needs_raft('no node attracts clients')


def connect(stage, nodes):
    """Connects through a relay for each node, so that no address is one that the cluster knows."""
    relays = {node.name: Relay(node) for node in nodes}
    stage.connect(addresses(*relays.values()))
    return relays


def receivers(relays, command, action):
    """Returns the names of the nodes that receive such a command during the action."""
    before = {name: len(relay.sent(command)) for name, relay in relays.items()}
    action()
    return {name for name, relay in relays.items() if len(relay.sent(command)) > before[name]}


def leader_of(stage, key):
    return stage.raw.cmd('CACHE.STATE', key)['home']


def surveys(relay):
    return sum('ROUTES' in arguments for arguments in relay.sent('HELLO'))


def wait_until_locks_go_to_the_leader(stage, relays):
    def lock_ten_times():
        for _ in range(10):
            stage.lock().granted().release()

    def go_to_leader(action):
        return receivers(relays, 'LOCK.ACQUIRE', action) == {leader_of(stage, 'any')}

    wait_for('locks to go to the leader',
             lambda: go_to_leader(lambda: stage.lock().granted().release()) and go_to_leader(lock_ten_times), 60)


def test_each_group_gets_its_commands_at_its_leader():
    needs_routes()

    def scenario(stage):
        relays = connect(stage, cluster.all)
        tags = {leader_of(stage, tag): tag for tag in (f'{{{number}}}' for number in range(40))}
        actions = {'SET': lambda: stage.begin('set', key=stage.name, value='v').status('OK UNKNOWN'),
                   'DELEX': lambda: stage.begin('delete', key=stage.name).status('OK UNKNOWN'),
                   'LOCK.RELEASE': lambda: stage.lock().granted().release(),
                   'QUEUE.PUBLISH': lambda: stage.publish('m')}

        def all_go_to_leaders():
            for (command, action), tag in itertools.product(actions.items(), tags.values()):
                stage.name = f'{tag}{stage.api}-{command}'
                if receivers(relays, command, action) != {leader_of(stage, tag)}:
                    return False
            return True

        def logins():
            return sum(len(relay.sent('HELLO')) - surveys(relay) for relay in relays.values())

        wait_for('a round at the leaders without a new connection', lambda: [logins(), all_go_to_leaders()] == [logins(), True], 60)

    with Cluster(3, sharded=True) as cluster:
        wait_raised(cluster)
        cluster.settle_leaders()
        play(scenario, cluster.all[0], connect=False)


def follow_through(kind):
    """A user who may only lock follows the leader. Holders and waiters outlast its failure."""
    needs_routes()

    def scenario(stage):
        relays = connect(stage, nodes[::-1])
        held = stage.begin('lock', name=f'held-{stage.api}', ttl=LONG).granted()
        wait_until_locks_go_to_the_leader(stage, relays)
        waiter = stage.begin('lock', name=f'held-{stage.api}', ttl=LONG)
        failure.wait(2 * PATIENCE)
        wait_for('another leader', lambda: leader_of(stage, 'any') not in (None, nodes[0].name))
        wait_until_locks_go_to_the_leader(stage, relays)
        held.release()
        waiter.granted().release()

    for api in APIS:  # The others must not wait at the barrier while a library is compiled.
        program(api)
    with faulty_cluster() as cluster, contextlib.ExitStack() as faults:
        cluster.settle_leaders()
        nodes = leader_first(cluster)
        with nodes[0].client() as client:
            client.cmd('ACL', 'SETUSER', 'app', 'on', '>secret', '~*', '+lock.acquire', '+lock.renew', '+lock.release')
        failure = threading.Barrier(len(APIS), lambda: faults.enter_context(fault(cluster, nodes[0], kind)))
        play(scenario, nodes[-1], connect=False, env=USER)


def test_clients_follow_the_successor_of_a_killed_leader():
    follow_through('kill')


def test_clients_follow_the_successor_of_a_frozen_leader():
    follow_through('freeze')


def test_clients_follow_the_successor_of_a_leader_that_is_cut_off():
    follow_through('partition')


def test_renewals_and_workers_move_to_the_leader():
    needs_routes()

    def scenario(stage):
        relays = connect(stage, leader_first(cluster)[::-1])
        stage.create()
        worker, lock = stage.work(), stage.lock(ttl=6000).granted()

        def works_at_the_leader():
            stage.publish('job')
            worker.handler().end()
            relay = relays[leader_of(stage, 'any')]
            return relay.sent('QUEUE.CONSUME') and relay.sent('QUEUE.ACK')

        wait_for('a renewal at the leader', lambda: relays[leader_of(stage, 'any')].sent('LOCK.RENEW') or lock.lost(), 60)
        wait_for('a job at the leader', works_at_the_leader, 60)
        worker.stop()
        wait_for('the consumers to leave', lambda: not stage.members(), 60)

    with Cluster(3) as cluster:
        wait_raised(cluster)
        cluster.settle_leaders()
        play(scenario, cluster.all[0], connect=False)


def stays_at(first, other, has_decided):
    """Returns a scenario in which no command goes to `other`. A stalled machine may cause a failover, so it retries."""
    def cycle(stage, second):
        """A failover to another cluster loses the lock, which stays taken in the first one."""
        lock = stage.lock().granted()
        if lock.driver.begin('release', lock=lock).status('OK LOCK_LOST') == 'LOCK_LOST':
            assert second.sent('LOCK.ACQUIRE') or second.sent('LOCK.RELEASE')
            stage.rename()

    def scenario(stage):
        for _ in stage.attempts('that the client stays'):
            relays = Relay(first), Relay(other)
            stage.connect(addresses(*relays))
            wait_for('surveys', lambda relays=relays: cycle(stage, relays[1]) or
                     has_decided(*relays) or relays[1].sent('LOCK.ACQUIRE'), 60)
            for _ in range(20):
                cycle(stage, relays[1])
            if not relays[1].sent('LOCK.ACQUIRE'):
                break
    return scenario


def test_a_client_stays_at_its_gateway():
    needs_routes()
    with behind_gateways(members=1, env=CALM) as (cluster, gateway):
        play(stays_at(gateway, cluster.all[0], lambda own, _: surveys(own)), gateway, connect=False)


def test_the_leader_of_another_cluster_attracts_no_client():
    needs_routes()
    with Cluster(3) as cluster, steady_node() as (foreign, _):
        wait_raised(cluster)
        cluster.settle_leaders()
        follower = leader_first(cluster)[-1]
        play(stays_at(follower, foreign, lambda _, other: surveys(other)), follower, connect=False)


def test_a_client_keeps_to_the_first_address_of_a_leader():
    needs_routes()
    with steady_node() as (node, _):
        play(stays_at(node, node, lambda _, other: surveys(other)), node, connect=False)


def test_a_write_is_one_command():
    @on_every_api
    def scenario(stage):
        for value in range(5):
            stage.call('set', key=stage.name, value='old')
            stage.call('set', key=stage.name, value=value)
            assert stage.raw.cmd('GET', stage.name) == str(value)
            stage.raw.cmd('SET', 'unrelated', value)
            stage.call('delete', key=stage.name)
            assert not stage.raw.cmd('EXISTS', stage.name)
        assert [len(stage.relay.sent(command)) for command in ('SET', 'DELEX', 'WATCH', 'MULTI')] == [10, 5, 0, 0]
        stage.raw.cmd('SET', stage.name, 'of a rival')
        stage.call('set', key=stage.name, value='mine')
        assert stage.raw.cmd('GET', stage.name) == 'mine'
        assert ['SINCE' in arguments for arguments in stage.relay.sent('SET')] == [True] * 12


def test_a_write_that_never_arrived_is_resent():
    @on_every_api
    def scenario(stage):
        request = stage.relay.hold_request('SET')
        stage.call('set', key=stage.name, value='token')
        assert stage.raw.cmd('GETDEL', stage.name) == 'token'
        request.deliver()
        assert not stage.raw.cmd('EXISTS', stage.name)


def test_a_rival_cannot_starve_a_write():
    @on_every_api
    def scenario(stage):
        stage.relay.before_request = lambda name: name in ('SET', 'DELEX', 'DEL') and stage.raw.cmd('SET', stage.name, 'rival')
        stage.call('set', key=stage.name, value='mine')
        assert stage.raw.cmd('GET', stage.name) == 'mine'
        stage.call('delete', key=stage.name)
        assert not stage.raw.cmd('EXISTS', stage.name)


def late_writes_are_void(stage):
    for command, function, options in ('SET', 'set', {'value': 'late'}), ('DEL', 'delete', {}):
        stage.call(function, key=stage.name, **options)
        assert stage.raw.cmd('GET', stage.name) == options.get('value')
        request = stage.relay.hold_request(command)
        stage.begin(function, key=stage.name, **options).status('OK UNKNOWN')
        stage.raw.cmd('SET', stage.name, 'of a rival')
        request.deliver()
        assert stage.raw.cmd('GET', stage.name) == 'of a rival'


def test_a_late_write_does_not_undo_that_of_another_client():
    on_every_api(late_writes_are_void)


def test_a_delete_is_not_repeated_when_its_resend_is_denied():
    @on_every_api
    def scenario(stage):
        stage.raw.cmd('ACL', 'SETUSER', stage.api, 'on', '>secret', '~*', '+@all')
        stage.connect(f'redis://{stage.api}:secret@{addresses(stage.relay)}')
        reply, call = stage.relay.hold_reply('DEL'), stage.begin('delete', key=stage.name)
        reply.wait()
        stage.raw.cmd('SET', stage.name, 'later')
        stage.raw.cmd('ACL', 'SETUSER', stage.api, '-delex')
        reply.lose()
        call.result('UNKNOWN')
        assert stage.raw.cmd('GET', stage.name) == 'later'
