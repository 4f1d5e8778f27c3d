"""Walks all commands and HTTP routes at a gateway, and compares the answers with those of an equal cluster's member."""
import os
import re
import subprocess
from collections.abc import Callable
from typing import Any

from harness import BINARY, Node
from resp import RespError
from support.api_stories import operations, story
from support.command_table import Call, all_calls
from support.gateways import behind_gateways
from traits import traits

TRAITS = traits(tier='extended')

Answers = dict[tuple[int, str], Any]

REFERRAL = 'not available through a gateway: connect to a member'
# These are all the commands, apart from those of Sentinel, and all the routes that a gateway refuses.
MEMBER_COMMANDS = set("""
acl|deluser acl|load acl|save acl|setuser cache.state client|pause client|unpause cluster.add cluster.backup
cluster.rebalance cluster.remove cluster.switch cluster.transfer cluster.upgrade lock.watch script|allow script|denied
script|deny""".split())
MEMBER_ROUTES = {'/', '/connections', '/consensus/state', '/console/{file}', '/events', '/permissions', '/raft/state',
                 '/topics/counts'}
# These describe the node or its connections, so only the types of the answers are compared.
LOCAL = set("""
acl|log cache.invalidate cache.stats client|id client|info client|list cluster.groups cluster.nodes info latency|histogram lock.unwatch
slowlog|get slowlog|len /cache/invalidate /cluster /health /metrics /stats""".split())
# These answers, and these fields of any answer, depend on chance, time, the node or log positions. Their structure is compared.
VARYING = set("""
acl|genpass hpttl hrandfield httl object|idletime pttl randomkey session.create spop srandmember time ttl zrandmember""".split())
VARYING_FIELD = re.compile(r'.*(_ms|_at|time.*|token)|changed|client_id|cursor|died|ended|id|idle|inactive|lock_id|node|published|'
                           r'receipt|session|started|version')


def comparable(answer: Any, varies: bool) -> Any:
    """Replaces the values that may differ between two clusters by their types."""
    if isinstance(answer, dict):
        return {name: comparable(value, varies or bool(VARYING_FIELD.fullmatch(str(name))) or (name == 'state' and 'version' in answer))
                for name, value in answer.items()}
    if isinstance(answer, list):
        return [comparable(item, varies) for item in answer]
    return type(answer) if varies else answer


def check_answers_agree(walk: Callable[[], tuple[Answers, Answers]]) -> None:
    """Fails if some answer differs in each of several walks. In one walk, a timer may have fired in only one cluster."""
    def view(name: str, answer: Any) -> Any:
        return type(answer) if name in LOCAL else comparable(answer, name in VARYING)
    agreed: set[tuple[int, str]] = set()
    for _ in range(5):
        ours, theirs = walk()
        agreed |= {key for key in ours if view(key[1], ours[key]) == view(key[1], theirs[key])}
        if agreed == set(ours):
            return
    raise AssertionError('\n'.join(f'{key[1]}: {ours[key]!r:.600} != {theirs[key]!r:.600}' for key in ours if key not in agreed))


def answer_to(node: Node, call: Call) -> Any:
    """Returns the reply to a call, or an error's text in a tuple."""
    with node.client(2 if 'subscribe' in call.name else 3, timeout=60) as client:
        for command in [*call.before, call.words]:
            try:
                answer = client.cmd(*command)
            except RespError as error:
                assert error.word not in ('UNCERTAIN', 'NOREPLICAS', 'LOADING'), (command, error)
                answer = (str(error),)
    return answer


def walk_commands() -> tuple[Answers, Answers]:
    with behind_gateways(0, members=1) as (cluster,), behind_gateways(0, members=1) as (twin,):
        gateway = cluster.gateway()
        with gateway.client() as client:
            calls = [call for call in all_calls(client) if call.name != 'shutdown']
        ours, theirs, refused = {}, {}, set()
        for number, call in enumerate(calls):
            answer = answer_to(gateway, call)
            if isinstance(answer, tuple) and REFERRAL in answer[0]:
                refused.add(call.name)
            else:
                ours[number, call.name], theirs[number, call.name] = answer, answer_to(twin.all[0], call)
        assert {name for name in refused if not name.startswith('sentinel')} == MEMBER_COMMANDS, refused ^ MEMBER_COMMANDS
        assert cluster.all[0].refused('forward') == 0 and not os.path.exists(gateway.data)
    return ours, theirs


def test_every_command_works_or_says_where_to_go() -> None:
    check_answers_agree(walk_commands)


class Recorder:
    """Records a node's answers to story(), which it lets continue after the routes that need a member."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.seen: set[tuple[str, str]] = set()
        self.answers: Answers = {}

    def request(self, method: str, path: str, body: Any = None, template: str | None = None) -> tuple[int, Any]:
        route = template or path.split('?')[0]
        self.seen.add((method, route))
        status, answer = self.node.request(method, path, body, timeout=60)
        if route not in MEMBER_ROUTES:
            self.answers[len(self.answers), route] = answer
        elif self.node.subcommand == 'gateway':
            assert status == 404 and REFERRAL in answer['error'], (route, status, answer)
            return 200, answer
        return status, answer


def walk_routes() -> tuple[Answers, Answers]:
    with behind_gateways(members=1) as (cluster, gateway), behind_gateways(0, members=1) as (twin,):
        ours, theirs = Recorder(gateway), Recorder(twin.all[0])
        story(ours, cluster.all[0])
        story(theirs, None)
        assert ours.seen == {(method, route) for method, route, *_ in operations(gateway.request('GET', '/openapi.json')[1])}
        checks = gateway.request('GET', '/readyz?verbose')[1]
        assert 'group 0: leader n1' in checks and 'disk' not in checks
    return ours.answers, theirs.answers


def test_every_route_works_or_says_where_to_go() -> None:
    check_answers_agree(walk_routes)


def test_the_command_line_works_or_says_where_to_go() -> None:
    shown = {'status': '1 of 1 nodes up', 'cluster upgrade': 'version', 'lock acquire report --ttl 10m': '', 'lock list': 'report',
             'lock run other -- echo held': 'held', 'queue publish mail hello': '', 'queue list': 'mail', 'cache set price 42': '',
             'cache get price': '42', 'cache keys': 'price', 'user list': 'default', 'export keys.rdb --partial': '1 copied'}
    refused = ['lock watch report', 'cache state price', 'backup all', 'backup --follow archive', 'switch']
    with behind_gateways(members=1) as (cluster, gateway):
        for line in [*shown, *refused]:
            done = subprocess.run([os.path.abspath(BINARY), '--nodes', f'127.0.0.1:{gateway.resp}', *line.split()],
                                  cwd=cluster.base, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)
            assert (done.returncode == 0) == (line in shown) and shown.get(line, REFERRAL) in done.stdout + done.stderr, done
