"""`synaxis cluster add`, `remove`, `transfer` and `upgrade`: waiting, repeating, timing out and failing over."""
import json
import subprocess

from harness import CALM, SLOW, Cluster, cluster_version, needs_one_program, needs_raft, released, wait_for, wait_raised
from support.growth import groups_of, newcomers
from support.layouts import typed, types_of
from support.status import command, fill, run
from traits import traits

TRAITS = traits(tier='full')


class Waiting:
    """A `synaxis cluster ... --wait` that runs in the background."""

    def __init__(self, nodes, *words):
        arguments = command(nodes, 'cluster', *words, '--wait', '--timeout', f'{int(60 * SLOW)}s')
        self.process = subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def reports(self, text):
        """Reads progress lines until one contains `text`."""
        seen = []
        for line in self.process.stderr:
            seen.append(line)
            if text in line:
                return
        raise AssertionError(f'it ended without reporting {text!r}: {seen} {self.process.stdout.read()}')

    def result(self):
        out, err = self.process.communicate()
        assert self.process.returncode == 0, (out, err)
        return out


def fails(nodes, code, text, *words):
    done = run(nodes, 'cluster', *words)
    assert done.returncode == code and text in done.stderr and done.stdout == '', done


def result(nodes, *words):
    done = run(nodes, 'cluster', *words, '--json')
    assert done.returncode == 0, done
    return json.loads(done.stdout)


def replicas_by_leaders(nodes):
    """Returns {name: kind} of each group's replicas, for the groups that these nodes lead."""
    rows = wait_for('leaders', lambda: [group for node in nodes for group in groups_of(node) if group['role'] == 'LEADER'])
    return [{replica[1]: replica[3] for replica in group['replicas']} for group in rows]


@traits(tier='extended')
def test_transfer_and_refusals():
    needs_raft('it chooses its primary itself')
    with Cluster(3, env=CALM) as cluster:
        nodes, target = cluster.all, cluster.followers()[0]
        told = result(nodes, 'transfer', '0', target.name, '--wait')
        assert told['done'] and told['message'] == f'{target.name} leads group 0', told
        assert 'group 0: leading in term' in target.log()
        wait_raised(cluster)
        assert result(nodes, 'upgrade')['changed'] is False
        assert result(nodes, 'add', f'n2@127.0.0.1:{nodes[1].peer}')['changed'] is False
        fails(nodes, 1, 'n2 is already a member', 'add', f'n2@127.0.0.1:{nodes[1].resp}')
        fails(nodes, 1, 'n2 is already a member', 'add', f'n9@127.0.0.1:{nodes[1].peer}')
        fails(nodes, 2, 'cluster add', 'add', 'n4@127.0.0.1:port')
        fails(nodes, 1, 'the members are n1, n2, n3', 'remove', 'n22', '--wait')
        fails(nodes, 1, 'there is no group 99', 'transfer', '99', 'n1')
        fails(nodes, 2, 'not the number of a group', 'transfer', 'n1', '0')
        for node in nodes:
            node.kill()
        fails(nodes, 3, 'no node could be reached', 'remove', 'n1', '--timeout', '200ms')
        fails(nodes, 124, 'timed out: no node answers', 'upgrade', '--wait', '--timeout', '200ms')


@traits(tier='default')
def test_refusals_of_the_server():
    needs_raft('its members are fixed')
    with Cluster(1, env={'REQUIREPASS': 'secret'}) as cluster:
        fails(cluster.all, 1, 'NOAUTH', 'remove', 'n1', '--wait')
        fails(cluster.all, 1, 'the last member cannot be removed', 'remove', 'n1', '--wait', '--password', 'secret')


def test_add_and_remove_wait_through_a_leader_change():
    needs_raft('its members are fixed')
    with Cluster(3, sharded=True) as cluster:
        fill(cluster.all[0])
        new, = newcomers(cluster, ['n4'])
        address, leader = f'n4@127.0.0.1:{new.peer}', cluster.leader()
        assert result([leader], 'add', address)['changed'] is True
        fails([leader], 124, 'n4 is a member, but is not connected', 'add', address, '--wait', '--timeout', '1s')
        with Waiting([leader], 'add', address) as adding:
            adding.reports('is not connected')
            leader.kill()  # It is the only node that the command was given.
            adding.reports(f'{leader.name} is down')
            new.start()
            rest = [node for node in cluster.all if node is not leader]
            with Waiting(rest[:1], 'remove', leader.name) as removing:
                assert 'it can be stopped' in removing.result()
            assert 'n4 is a member, is ready' in adding.result()
        assert all(group == {node.name: 'voter' for node in rest} for group in replicas_by_leaders(rest))
        for words in (('add', address), ('remove', leader.name)):
            told = result(rest, *words, '--wait')
            assert told['done'] and not told['changed'], told

        # The command outlives the node that it removes, and that node may be killed as soon as it ends.
        gone, *rest = rest
        assert result([gone], 'remove', gone.name, '--wait')['done']
        gone.kill()
        assert all(gone.name not in group for group in replicas_by_leaders(rest))
        assert run(rest, 'cache', 'get', '{k3}3').stdout.count('x') == 200000


def restart_with_this_program(cluster, node):
    assert node.terminate(30) == 0
    node.start()
    cluster.wait_ready()


def upgrade_from(release, cluster):
    for node in cluster.all:
        node.start(release)
    cluster.wait_ready()
    first, *others = cluster.all
    fails([first], 1, 'still running an older program: n1 (0.', 'upgrade')
    restart_with_this_program(cluster, first)
    before = cluster_version(first)
    with Waiting([first], 'upgrade') as upgrading:
        for node in others:
            upgrading.reports(f'still running an older program: {node.name} (0.')
            assert cluster_version(first) == before
            restart_with_this_program(cluster, node)
        said = upgrading.result()
    assert {f'the cluster runs at version {cluster_version(node)}\n' for node in cluster.all} == {said}, said
    assert cluster_version(first) > before
    assert result(cluster.all, 'upgrade', '--wait')['changed'] is False


def test_upgrade_waits_for_the_nodes_with_an_older_program():
    needs_raft('the next test covers it')
    needs_one_program('this test has its own')
    with Cluster(3, start=False) as cluster:
        upgrade_from(released(), cluster)


def test_under_pbft_only_upgrade_applies():
    needs_one_program('this test has its own')
    with Cluster(4, pbft=True, start=False) as cluster:
        upgrade_from(released(), cluster)
        for words in (('add', 'n5@127.0.0.1:1'), ('remove', 'n1'), ('transfer', '0', 'n2')):
            fails(cluster.all, 1, 'the members are fixed', *words, '--wait')


@traits(tier='default')
def test_add_waits_until_the_node_serves_something():
    needs_raft('its members are fixed')
    with typed({'n1': 'lock_manager', 'n2': 'queue_node,cache_node'}) as cluster:
        first = cluster.all[0]
        # This type fits no group, so the member list shows it as empty, like a type that is not recorded yet.
        new, = newcomers(cluster, ['n3'], {'NODE_TYPE': 'queue_node'})
        with Waiting([first], 'add', f'n3@127.0.0.1:{new.peer}') as adding:
            adding.reports('is not connected')
            new.start()
            adding.reports('serves nothing yet')
            new.kill()
            new.env['NODE_TYPE'] = 'queue_node,cache_node'
            new.start()
            assert 'n3 is a member, is ready' in adding.result()
        assert types_of(first)['n3'] == 'queue_node,cache_node'
        assert {'n2': 'voter', 'n3': 'voter'} in replicas_by_leaders(cluster.all)
        assert result([first], 'remove', 'n2', '--wait')['done']
