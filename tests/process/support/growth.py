"""Adds nodes to a running cluster."""
from harness import Node, free_port, retry
from resp import as_map


def newcomers(cluster, names, env=None):
    """Returns new, unstarted nodes whose CLUSTER_NODES lists the old and new members (docs/scaling.md)."""
    ports = [free_port() for _ in names]
    members = ','.join([cluster.nodes[0].env['CLUSTER_NODES']] + [f'{name}@127.0.0.1:{port}' for name, port in zip(names, ports)])
    nodes = [Node(name, cluster.base, {'NODE_ID': name, 'CLUSTER_NODES': members, 'RESP_PORT': str(free_port()), 'PEER_PORT': str(port),
                                       'NODE_PORT': str(free_port()), **(env or {})}) for name, port in zip(names, ports)]
    cluster.nodes += nodes
    return nodes


def groups_of(node):
    return [as_map(row) for row in node.client().cmd('CLUSTER.GROUPS')]


def grow(cluster, names, env=None):
    new = newcomers(cluster, names, env)
    for node in new:
        retry(cluster.nodes[0].client().cmd, 'CLUSTER.ADD', f'{node.name}@127.0.0.1:{node.peer}')
    for node in new:
        node.start()
    cluster.wait_ready()
    return new
