"""A client with CLIENT TRACKING never keeps a stale reply of a stream command, whichever way the node has read it."""
from harness import Cluster, needs_one_program, needs_raft, retry, wait_for, wait_raised
from support.gateways import behind_gateways
from support.layouts import started
from traits import traits

TRAITS = traits(tier='extended')

OTHERS = [f'other{i}' for i in range(70)]
READS = (('XREAD', 'STREAMS', '@', 0), ('XREAD', 'STREAMS', '@', '9-0'), ('XREAD', 'BLOCK', 1, 'STREAMS', '@', 0),
         ('XREAD', 'BLOCK', 1, 'STREAMS', '@', '$'), ('XREAD', 'STREAMS', *OTHERS, '@', *[0] * 71),
         ('XREAD', 'STREAMS', '{a}', '{b}', '{c}', '@', 0, 0, 0, 0), ('XRANGE', '@', '-', '+'), ('XREVRANGE', '@', '+', '-'),
         ('XLEN', '@'))
# The stream is absent, short, or too long for one run of the command.
ENTRIES = ((), ('v',), ('v' * 900_000,) * 3)


def check_reads(node, writer, *options):
    needs_one_program('older nodes do not track every read of a stream', since=13)
    cases = [(read, values) for read in READS for values in ENTRIES]
    with node.client(proto=3, timeout=60) as reader:
        reader.cmd('CLIENT', 'TRACKING', 'ON', *options)
        for number, (read, values) in enumerate(cases):
            key = f'stream{len(options)}.{number}'
            for i, value in enumerate(values):
                retry(writer.cmd, 'XADD', key, f'1-{i}', 'f', value)
            retry(reader.cmd, *(key if word == '@' else word for word in read))
            reader.pushes.clear()  # These preceded the reply, so the client keeps that.
            retry(writer.cmd, 'XADD', key, '10-0', 'f', 'new')
            wait_for(f'an invalidation after {read[:5]} of {len(values)} entries',
                     lambda key=key: reader.cmd('PING') and any(keys is None or key in keys for _, keys in reader.pushes))
            writer.cmd('DEL', key)


def test_every_read_of_a_stream_is_invalidated():
    needs_raft('PBFT has no CLIENT TRACKING')
    with Cluster(1, env={'KEYSPACE': 'sharded', 'GROUPS': '3'}) as cluster, cluster.nodes[0].client() as writer:
        wait_raised(cluster)
        check_reads(cluster.nodes[0], writer)


@traits(tier='full')
def test_every_read_of_a_stream_is_invalidated_through_a_gateway():
    needs_raft('PBFT has no CLIENT TRACKING')
    with behind_gateways() as (cluster, gateway), cluster.nodes[0].client(timeout=60) as writer:
        for node in gateway, *cluster.nodes[1:2]:
            check_reads(node, writer)
            check_reads(node, writer, 'BCAST')


@traits(tier='full')
def test_every_read_of_a_stream_on_queue_nodes_is_invalidated():
    needs_raft('PBFT has no CLIENT TRACKING')
    with started() as (cluster, writer):
        check_reads(cluster.nodes[0], writer)
        check_reads(cluster.nodes[0], writer, 'BCAST')
