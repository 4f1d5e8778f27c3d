"""set() and delete() of all four client APIs succeed, exactly once, when their requests and replies are lost."""
import contextlib
import itertools
import threading
from collections.abc import Callable
from typing import Any

from harness import CALM, needs_one_program, needs_raft, wait_for
from libraries.scenarios.drivers import APIS, LONG, PATIENCE
from libraries.scenarios.relay import Held
from libraries.scenarios.stage import Stage, on_every_api, play, steady_node
from support.c_client import addresses
from support.gateways import behind_gateways
from support.layouts import started
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

TOMBSTONES = 32768  # A Raft group knows the version of this many deleted keys.


def lose_replies(stage: Stage, function: str, count: int = 1, meanwhile: Callable[[], Any] = lambda: None,
                 status: str = 'OK', **options: Any) -> None:
    """Calls `set` or `delete`, and loses `count` replies that report success. `meanwhile` runs before the first loss."""
    command = {'set': 'SET', 'delete': 'DEL'}[function]
    reply, call = stage.relay.hold_reply(command), stage.begin(function, key=stage.name, **options)
    reply.wait()
    meanwhile()
    for _ in range(count - 1):
        reply, previous = stage.relay.hold_reply(command), reply
        previous.lose()
        reply.wait()
    reply.lose()
    call.result(status)


def survives_lost_replies(stage: Stage) -> None:
    for count in 1, 3:  # The first call is the client's first write.
        lose_replies(stage, 'set', count, value=count)
        assert stage.raw.cmd('GET', stage.name) == str(count)
        for _ in 'present', 'absent':
            lose_replies(stage, 'delete', count)
            assert not stage.raw.cmd('EXISTS', stage.name)


def test_a_write_survives_lost_replies() -> None:
    on_every_api(survives_lost_replies)


def test_a_write_survives_lost_replies_of_a_gateway() -> None:
    needs_raft('PBFT has no gateways')
    with behind_gateways() as (_, gateway):
        play(survives_lost_replies, gateway)


def test_a_user_who_may_not_read_learns_that_a_write_was_done() -> None:
    @on_every_api
    def scenario(stage: Stage) -> None:
        stage.raw.cmd('ACL', 'SETUSER', stage.api, 'on', '>secret', '~*', '+set', '+del')
        stage.connect(f'redis://{stage.api}:secret@{addresses(stage.relay)}')
        survives_lost_replies(stage)


def lose_request(stage: Stage, name: str, is_executed: bool) -> Held:
    """Holds the next such command. With `is_executed`, the node executes it just before the client's resend."""
    request = stage.relay.hold_request('DEL' if name == 'DELEX' else name)

    def before_request(sent: str) -> None:
        if is_executed and sent == name and request.arrived.is_set() and not request.passes.done():
            request.deliver()

    stage.relay.before_request = before_request
    return request


def test_a_write_with_an_outdated_mark_survives_the_loss_of_its_request_or_refusal() -> None:
    @on_every_api
    def scenario(stage: Stage) -> None:
        for is_executed in True, False:
            for name, function, options in ('SET', 'set', {'value': 'same', 'ttl': LONG}), ('DELEX', 'delete', {}):
                stage.raw.cmd('SET', stage.name, 'same')
                request = lose_request(stage, name, is_executed)
                lose_replies(stage, function, **options)
                assert stage.raw.cmd('PTTL', stage.name) > 0 if options else not stage.raw.cmd('EXISTS', stage.name)
                if not is_executed:
                    stage.raw.cmd('SET', stage.name, 'later')
                    request.deliver()
                    assert stage.raw.cmd('GET', stage.name) == 'later'


def test_a_write_is_not_repeated_after_its_value_has_gone() -> None:
    @on_every_api
    def scenario(stage: Stage) -> None:
        def expire() -> None:
            wait_for('the key to expire', lambda: not stage.raw.cmd('EXISTS', stage.name))
            stage.raw.cmd('SET', stage.name, 'later')

        lose_replies(stage, 'set', meanwhile=expire, value='brief', ttl=1)
        assert stage.raw.cmd('GET', stage.name) == 'later'
        lose_replies(stage, 'set', meanwhile=lambda: stage.raw.cmd('DEL', stage.name), value='x' * (3 << 20))
        assert not stage.raw.cmd('EXISTS', stage.name)


def test_a_write_is_not_repeated_after_its_writer_was_forgotten() -> None:
    script = """local mark = redis.call('SET', KEYS[1], 1, 'SINCE', 0)[2]
        for i = 1, 100000 do mark = redis.call('SET', KEYS[1], 1, 'SINCE', mark .. '/1/' .. KEYS[1] .. i)[2] end"""

    with steady_node() as (node, raw):
        everyone = threading.Barrier(len(APIS), lambda: raw.cmd('EVAL', script, 1, 'flood'), PATIENCE)

        def scenario(stage: Stage) -> None:
            def forget() -> None:
                stage.raw.cmd('SET', stage.name, 'later')
                everyone.wait()

            lose_replies(stage, 'set', meanwhile=forget, status='UNKNOWN', value='mine')
            assert stage.raw.cmd('GET', stage.name) == 'later'

        play(scenario, node)


def test_a_fenced_write_that_was_done_succeeds_although_its_lock_has_a_new_holder() -> None:
    @on_every_api
    def scenario(stage: Stage) -> None:
        lock = stage.lock().granted()
        command = 'SET', stage.name, 'new', 'FENCE', stage.name, lock.token + 1
        lose_replies(stage, 'set', meanwhile=lambda: stage.raw.cmd(*command), value='old', fence=lock)
        assert stage.raw.cmd('GET', stage.name) == 'new'


def test_concurrent_writes_of_one_client_do_not_hide_each_other() -> None:
    @on_every_api
    def scenario(stage: Stage) -> None:
        first, others = f'{stage.name}:first', [f'{stage.name}:{number}' for number in range(20)]
        stage.call('set', key=first, value='old')
        reply, calls = stage.relay.hold_reply(('SET', first)), [stage.begin('set', key=first, value='mine')]
        reply.wait()
        calls += [stage.begin('set', key=key, value='mine') for key in others]
        wait_for('the other writes', lambda: stage.raw.cmd('EXISTS', *others) == len(others))
        stage.raw.cmd('DEL', first, *others)
        reply.lose()
        for call in calls:
            call.result()
        assert not stage.raw.cmd('EXISTS', first, *others)


def test_deletions_of_other_keys_do_not_fail_a_write() -> None:
    script = "for i = 0, ARGV[1] do redis.call('SET', 'other:' .. i, 1) redis.call('DEL', 'other:' .. i) end"

    def scenario(stage: Stage) -> None:
        stage.raw.cmd('SET', stage.name, 'old')  # The first attempt is refused, which leaves one more with SINCE.
        stage.raw.cmd('DEL', stage.name)

        def lose_second_request(name: str) -> None:
            if name == 'SET' and len(stage.relay.sent('SET')) == 2:
                stage.relay.hold_request('SET')
                stage.raw.cmd('EVAL', script, 0, TOMBSTONES)

        stage.relay.before_request = lose_second_request
        lose_replies(stage, 'set', value='new')
        assert stage.raw.cmd('GET', stage.name) == 'new' and len(stage.relay.sent('SET')) >= 5

    with steady_node() as (node, _):
        for api in APIS:  # The deletions for one API would also refuse the attempts of the others.
            play(scenario, node, apis=[api])


def abandon(stage: Stage, function: str, conflicts: int, **options: Any) -> Held | None:
    """Lets a write meet this many conflicts, delays its next attempt, and refuses the others until the library gives
    up. Returns the delayed attempt, or None if the library gave up before it, as it may on a stalled machine."""
    name, command = {'set': ('SET', 'SET'), 'delete': ('DELEX', 'DEL')}[function]
    sent, held, interfering = itertools.count(), [], threading.Lock()

    def before_request(sending: str) -> None:
        with interfering:
            if sending != name or stage.relay.before_request is not before_request:
                return
            if next(sent) < conflicts:
                stage.raw.cmd('SET', stage.name, 'rival')
            elif not held:
                held.append(stage.relay.hold_request(command))
            elif len(held) == 1:
                held.append(outage.enter_context(stage.relay.refusing(name, 'LOADING the node is not ready')))

    with contextlib.ExitStack() as outage:
        stage.relay.before_request = before_request
        stage.begin(function, key=stage.name, **options).status('UNKNOWN UNAVAILABLE')
        with interfering:
            stage.relay.before_request = lambda _: None
    return held[0] if held else None


def abandoned_writes_are_void(stage: Stage, login: str = '') -> None:
    for case in ('set', 2, 'set'), ('set', 2, 'delete'), ('delete', 2, 'set'), ('set', 0, 'delete'):
        first, conflicts, second = case
        for timeout in stage.attempts('a delayed write'):
            url = f'redis://{login}{addresses(stage.relay)}'
            if stage.begin('connect', nodes=url, timeout=timeout).status('OK UNAVAILABLE') != 'OK':
                continue
            # Provoke a refusal, which must not make the client give up its guard. If it is late, try again.
            if login and stage.begin('delete', key='forbidden').status('DENIED UNAVAILABLE UNKNOWN') != 'DENIED':
                continue
            if late := abandon(stage, first, conflicts, **{'value': 'late'} if first == 'set' else {}):
                break
        call_until_done(stage, second, **{'value': 'later'} if second == 'set' else {})
        late.deliver()
        assert stage.raw.cmd('GET', stage.name) == ('later' if second == 'set' else None), case
    assert not stage.relay.sent('DEL')


def test_an_abandoned_write_cannot_undo_a_later_one() -> None:
    needs_one_program('epochs need cluster version 13', since=13)
    on_every_api(abandoned_writes_are_void)


def test_the_writes_of_a_user_without_delex_stay_in_order() -> None:
    needs_one_program('epochs need cluster version 13', since=13)

    @on_every_api
    def scenario(stage: Stage) -> None:
        stage.raw.cmd('ACL', 'SETUSER', stage.api, 'on', '>secret', f'~{stage.api}*', '+set', '+del', '+@transaction')
        abandoned_writes_are_void(stage, f'{stage.api}:secret@')
        stage.raw.cmd('ACL', 'SETUSER', stage.api, '-delex')
        stage.connect(f'redis://{stage.api}:secret@{addresses(stage.relay)}')
        assert 'delex' in stage.begin('delete', key=stage.name).result('DENIED')[0]


@traits(tier='full')
def test_writes_stay_in_order_where_streams_are_stored_apart() -> None:
    needs_one_program('epochs need cluster version 13', since=13)
    with started(env=CALM) as (cluster, _):
        play(abandoned_writes_are_void, cluster.nodes[0])


def call_until_done(stage: Stage, function: str, **options: Any) -> None:
    wait_for('the later write', lambda: stage.begin(function, key=stage.name, **options).status('OK UNKNOWN UNAVAILABLE') == 'OK')


def test_a_write_of_a_busy_key_survives_lost_replies() -> None:
    needs_one_program('epochs need cluster version 13', since=13)

    @on_every_api
    def scenario(stage: Stage) -> None:
        stage.relay.before_request = lambda name: name == 'SET' and stage.raw.cmd('APPEND', stage.name, '+')
        lose_replies(stage, 'set', value='mine')
        assert stage.raw.cmd('GET', stage.name) == 'mine+'  # The resend has not been executed.
