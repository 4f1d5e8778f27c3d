"""Starts blocking commands, and waits until they are blocked."""
import contextlib
import re

from harness import Cluster, wait_for, wait_raised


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
