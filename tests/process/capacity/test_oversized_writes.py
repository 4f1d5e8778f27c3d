"""A refusal says if the write is larger than its database's whole limit, so that a client need not wait in vain."""
from typing import Any

from harness import CALM, Cluster, expect_error, needs_one_program, retry, wait_for, wait_raised
from resp import RespError
from support.gateways import behind_gateways
from support.memory import connect
from support.transactions import pipeline
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

NEVER = 'is larger than that whole limit'
MIB = 1 << 20


def refusal(client: Any, *command: object) -> str:
    """Returns the text of the command's OOM or FULL, or an empty string after deleting what it has stored."""
    try:
        retry(client.cmd, *command)
    except RespError as error:
        assert error.word in ('OOM', 'FULL'), error.text
        return error.text
    client.cmd('DEL', command[1])
    return ''


def check_oversized_writes(client: Any) -> None:
    """The client's database may use 2 MiB for its keys."""
    wait_for('the limit to apply', lambda: NEVER in refusal(client, 'SET', 'key', 'x' * 5 * MIB))
    part = 'x' * 800_000
    for command in (('HSET', 'key', 'field', 'x' * 5 * MIB),
                    ('MSET', 'a', part, 'b', part, 'c', part, 'd', part, 'e', part),
                    ('MSET', *(word for i in range(100_000) for word in (i, 1))),
                    ('SETRANGE', 'key', 5 * MIB, 'x'),
                    ('EVAL', "return redis.call('SETRANGE', KEYS[1], 5000000, 'x')", 1, 'key')):
        assert refusal(client, *command).count(NEVER) == 1, command[0]
    replies = pipeline(client, [('MULTI',), *(('SET', i, part) for i in range(5)), ('EXEC',)])
    assert replies[-1].word == 'EXECABORT' and replies[-1].text.count(f'; the transaction {NEVER}') == 1, replies
    replies = pipeline(client, [('MULTI',), ('SETRANGE', 'key', 5 * MIB, 'x'), ('EXEC',)])
    assert NEVER in str(replies), replies

    client.cmd('SET', 'ballast', part * 2)
    for command in ('SET', 'key', part), ('SET', 'key', part * 2), ('SETRANGE', 'key', 800_000, 'x'):
        text = refusal(client, *command)
        assert text.startswith('OOM command not allowed') and NEVER not in text, text


def test_a_quota_for_keys() -> None:
    needs_one_program('refusals say whether they are permanent', since=13)
    with Cluster(1, env=CALM) as cluster:
        wait_raised(cluster)
        node = cluster.nodes[0]
        client = connect(node, 3)
        client.cmd('CONFIG', 'SET', 'maxmemory-db3', '2mb')
        check_oversized_writes(client)
        text = expect_error('OOM', client.cmd, 'SETRANGE', 'key', 5 * MIB, 'x')
        assert text.endswith(f'(database 3, keys); its limit is the quota maxmemory-db3; the write {NEVER}'), text
        status, body = node.request('PUT', '/value/key?db=3', 'x' * 5 * MIB)
        assert status == 507 and NEVER in str(body), body


@traits(pbft=False)
def test_the_memory_of_the_nodes_through_a_gateway() -> None:
    needs_one_program('refusals say whether they are permanent', since=13)
    with behind_gateways(members=1, env={'CACHE_MEMORY': '2mb'}) as (cluster, gateway):
        check_oversized_writes(connect(gateway, 0))
        assert NEVER in refusal(connect(cluster.nodes[0], 0), 'SET', 'key', 'x' * 5 * MIB)


def test_a_quota_for_the_disk() -> None:
    needs_one_program('refusals say whether they are permanent', since=13)
    with Cluster(1, env=CALM) as cluster:
        wait_raised(cluster)
        client = connect(cluster.nodes[0], 3)
        client.cmd('CONFIG', 'SET', 'disk-db3', '500kb')
        client.cmd('SET', 'ballast', 'x' * 600_000)
        wait_for('the disk to be full', lambda: refusal(client, 'SET', 'key', 'x' * 1000))
        for command in ('SET', 'key'), ('QUEUE.PUBLISH', 'jobs'):
            assert NEVER in refusal(client, *command, 'x' * 800_000) and NEVER not in refusal(client, *command, 'x' * 1000)
        assert NEVER in refusal(client, 'SET', 'key', 'x' * 5 * MIB)
