"""Starts blocking commands, and waits until they are blocked."""
import contextlib
import re

from harness import Cluster, retry, wait_for, wait_raised


@contextlib.contextmanager
def started(count=3, env=None, kind=Cluster, **options):
    with kind(count, env, **options) as cluster:
        wait_raised(cluster)
        yield cluster


def info(node, section, field):
    with node.client() as client:
        return int(re.search(field + r':(\d+)', client.cmd('INFO', section))[1])


def wait_blocked(node, count):
    wait_for(f'{count} blocked clients at {node.name}', lambda: info(node, 'clients', 'blocked_clients') == count)


def waits(client, who):
    """Returns whether CLIENT LIST shows the client with ID `who` as blocked."""
    return re.search(r' flags=\S*b', client.cmd('CLIENT', 'LIST', 'ID', who))


def confirm_topic(nodes, topic):
    """Makes each node read the topic's row, so that its blocked consumers count as older than a deletion that follows."""
    for node in nodes:
        with node.client() as client:
            retry(client.cmd, 'QUEUE.INFO', topic)
