"""Causes the failures that a lock's owner can meet."""
import contextlib
import signal

from harness import wait_for


@contextlib.contextmanager
def no_majority(cluster, awake):
    """Freezes all nodes except `awake`, so that nothing can commit."""
    others = [node for node in cluster.nodes if node is not awake]
    for node in others:
        node.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for node in others:
            node.signal(signal.SIGCONT)


def hang_up(node, client):
    clients = f'synaxis_connections{{node_id="{node.name}",door="resp"}}'
    before = node.metric(clients)
    client.close()
    wait_for('the node to see it', lambda: node.metric(clients) < before)
