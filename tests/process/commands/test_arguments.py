"""No command ignores an argument that it does not understand. The list of commands comes from the running server."""
import re

from harness import CALM, Cluster, expect_error, wait_raised
from resp import RespError, encode
from support.command_table import all_calls
from traits import traits

JUNK = 'no-such-option'


def keywords(syntax):
    return set(re.findall(r'\b[A-Z][A-Z-]+\b', syntax))


def wrong_calls(call, all_keywords):
    """Yields the call with junk in place of each keyword, and with junk or another command's option appended."""
    own = keywords(call.syntax)
    for at, word in enumerate(call.words[1:], 1):
        if word in own or (at == 1 and '|' in call.name):
            yield [*call.words[:at], JUNK, *call.words[at + 1:]]
    if call.open_ended:
        return
    foreign = sorted(all_keywords - own) if call.arity < 0 and '|' not in call.name else []
    for word in (JUNK, *foreign):
        yield [*call.words, word]
        yield [*call.words, word, '1']


def replies(node, calls):
    """Sends the calls on a new connection, and returns the replies with errors as values."""
    with node.client(timeout=60) as client:
        client.send(b''.join(encode(*words) for words in calls))
        return [client.read() for _ in calls]


@traits(tier='extended')
def test_every_command_refuses_arguments_that_it_does_not_know():
    with Cluster(1, env={**CALM, 'REQUEST_TIMEOUT': '30000'}) as cluster, cluster.nodes[0].client() as client:
        wait_raised(cluster)
        node, calls, accepted = cluster.nodes[0], all_calls(client), {}
        all_keywords = set().union(*(keywords(call.syntax) for call in calls))
        for call in calls:
            if call.name in ('quit', 'shutdown'):
                continue  # These have their own tests, because a wrongly accepted call would end this one.
            replies(node, call.before)
            wrong = list(wrong_calls(call, all_keywords))
            for words, reply in zip(wrong, replies(node, wrong)):
                if not (isinstance(reply, RespError) and reply.word == 'ERR'):
                    accepted.setdefault(call.name, []).append(' '.join(words))
            if 'admin' not in call.flags:
                replies(node, [call.words])  # Later examples depend on what this call creates.
        listed = '\n'.join(f'{lines[:4]} ({len(lines)} in all)' for lines in accepted.values())
        assert not accepted, f'answer these with ERR, or add the option to the syntax in the command\'s row:\n{listed}'


def test_numbers_that_change_nothing_are_still_checked():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        for line in ('WAIT x 0', 'WAIT 0 x', 'SLOWLOG GET x', 'MODULE LOAD m', 'QUIT now'):
            expect_error('ERR', client.cmd, *line.split())


def test_shutdown_stops_the_node_only_when_it_is_asked_to():
    with Cluster(1) as cluster, cluster.nodes[0].client() as client:
        node = cluster.nodes[0]
        assert expect_error('ERR', client.cmd, 'SHUTDOWN', 'ABORT') == 'ERR No shutdown in progress.'
        for options in (JUNK, 'NOW ABORT', 'SAVE NOSAVE', f'NOSAVE {JUNK}'):
            assert expect_error('ERR', client.cmd, 'SHUTDOWN', *options.split()) == 'ERR syntax error'
        assert 'shutting down' not in node.log()
        assert client.cmd('SHUTDOWN', 'NOSAVE', 'NOW', 'FORCE') == 'OK'
        assert node.wait() == 0
