"""A node without a majority refuses commands, a refused command has no effect, and no acknowledged write is lost."""
import itertools
from typing import Any

from harness import RETRY_WORDS, Cluster, Node, expect_error, retry, wait_for, wait_raised
from proxy import ProxiedCluster
from resp import as_map

ENV = {'GROUPS': '1', 'REQUEST_TIMEOUT': '500ms'}
PATIENCE_S = 60


def ask(node: Node, *command: str) -> Any:
    """Repeats a command until it succeeds, so it must be harmless to run it twice."""
    with node.client(timeout=PATIENCE_S) as client:
        return retry(client.cmd, *command, timeout=PATIENCE_S, words=(*RETRY_WORDS, 'UNCERTAIN'))


def refused_name(node: Node, command: str, *arguments: str) -> str:
    """Sends the command with ever new names, and returns the first that is refused. Earlier ones may only be UNCERTAIN."""
    names = (f'name{number}' for number in itertools.count())
    with node.client(timeout=PATIENCE_S) as client:
        def attempt() -> str:
            name = next(names)
            error = expect_error('NOQUORUM NOREPLICAS LOADING UNCERTAIN', client.cmd, command, name, *arguments)
            return '' if error.startswith('UNCERTAIN') else name
        return str(wait_for(f'{command} to be refused', attempt, PATIENCE_S))


def refused_key_and_lock(node: Node) -> tuple[str, str]:
    return refused_name(node, 'SET', 'value'), refused_name(node, 'LOCK.ACQUIRE', 'EXCLUSIVE', 'OWNER', 'ann', 'TTL', '600000')


def check_absent(node: Node, key: str, lock: str) -> None:
    assert ask(node, 'GET', key) is None
    assert as_map(ask(node, 'LOCK.INFO', lock))['state'] == 'FREE'


def test_commands_fail_until_a_majority_is_back() -> None:
    with Cluster(3, ENV) as cluster:
        wait_raised(cluster)
        survivor = cluster.leader()
        first, second = (node for node in cluster.nodes if node is not survivor)
        ask(survivor, 'SET', 'acknowledged', 'before')
        first.kill()
        second.kill()
        refused = refused_key_and_lock(survivor)
        cluster.wait_ready([first.start()])
        ask(survivor, 'SET', 'again', 'after')
        assert ask(first, 'MGET', 'acknowledged', 'again') == ['before', 'after']
        check_absent(first, *refused)


def test_only_the_majority_of_a_partition_continues() -> None:
    with ProxiedCluster(3, ENV) as cluster:
        wait_raised(cluster)
        cut_off = cluster.leader()
        other = next(node for node in cluster.nodes if node is not cut_off)
        cluster.proxy.isolate(cut_off.name)
        refused = refused_key_and_lock(cut_off)
        ask(other, 'SET', 'acknowledged', 'meanwhile')
        cluster.proxy.heal()
        assert ask(cut_off, 'GET', 'acknowledged') == 'meanwhile'
        check_absent(cut_off, *refused)
