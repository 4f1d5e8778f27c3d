"""Workers of all four client APIs wait while their database is full, and blame no job for it."""
import contextlib

from harness import wait_for
from libraries.scenarios.drivers import APIS
from libraries.scenarios.stage import happens, on_every_api, play, steady_node
from resp import RespError
from support.c_client import addresses
from traits import traits

TRAITS = traits(tier='extended', pbft=True)

# A commit stores the payload.
LARGE = 'x' * 200_000
OVERSIZED = 'x' * 800_000


class Quota:
    """Moves a stage to a database of its own, which a quota makes full."""

    def __init__(self, stage):
        self._raw, self._database = stage.raw, APIS.index(stage.api) + 1
        stage.connect(f'redis://{addresses(stage.relay)}/{self._database}')
        stage.raw.cmd('SELECT', self._database)
        stage.raw.cmd('SET', 'ballast', 'x' * 1_000_000)

    def _refuses(self):
        try:
            self._raw.cmd('SET', 'probe', 'x' * 1000)
        except RespError as error:
            return error.word == 'OOM'
        self._raw.cmd('DEL', 'probe')
        return False

    def _use_overdraft(self):
        grow = "#!lua flags=allow-oom\nreturn redis.call('SETRANGE', 'ballast', redis.call('STRLEN', 'ballast') + 1200000, 'x')"
        with contextlib.suppress(RespError):  # An earlier attempt may have used it already.
            self._raw.cmd('EVAL', grow, 0)

    def shrink_below(self, size):
        """Gives the database a quota of half that size, and uses up its overdraft."""
        self._raw.cmd('CONFIG', 'SET', f'maxmemory-db{self._database}', size // 2)
        wait_for('the quota to apply', self._refuses)
        self._use_overdraft()

    def impose(self):
        self._raw.cmd('CONFIG', 'SET', f'maxmemory-db{self._database}', '900kb')
        wait_for('the database to be full', self._refuses)
        self._use_overdraft()

    def lift(self):
        self._raw.cmd('CONFIG', 'SET', f'maxmemory-db{self._database}', 0)


def warnings(stage, text):
    return [line for line in stage.call('logged') if text in line]


def test_a_commit_waits_for_room_beyond_its_time_limit_and_its_visibility_timeout():
    @on_every_api
    def scenario(stage):
        quota = Quota(stage)
        for duration in stage.attempts('a commit that outlasts a full database'):
            stage.create(LARGE, max_deliveries=1, visibility=duration)
            quota.impose()
            worker = stage.work(time_limit=duration)
            handler = worker.handler(deliveries=1)
            commit = handler.commit(f'{stage.name}:done')
            waited = not happens(commit.results.qsize, duration + 1000)
            quota.lift()
            if commit.status('OK OOM EXECABORT STALERECEIPT UNKNOWN') == 'OK' and waited and not handler.lost():
                break
        handler.end()
        worker.stop()
        stage.wait_for_messages()
        assert stage.raw.cmd('HVALS', f'{stage.name}:done') == ['1']
        assert warnings(stage, 'OOM')


def test_a_commit_waits_for_room_after_execabort():
    def scenario(stage):
        quota = Quota(stage)
        stage.create(LARGE, max_deliveries=1)
        quota.impose()
        worker = stage.work()
        handler = worker.handler(deliveries=1)
        commit = handler.commit(f'{stage.name}:done')
        wait_for('the commit to be repeated', lambda: len(stage.relay.sent('EXEC')) >= 2)
        quota.lift()
        commit.status('OK')
        handler.end()
        worker.stop()

    with steady_node() as (node, _):
        play(scenario, node)


def fail_with_an_oversized_commit(stage):
    Quota(stage).shrink_below(len(OVERSIZED))
    stage.create(OVERSIZED, 'small', max_deliveries=1)
    worker = stage.work()
    for payload, status in (OVERSIZED, 'OOM EXECABORT'), ('small', 'OK'):
        handler = worker.handler(payload, 1)
        handler.commit(f'{stage.name}:done').status(status)
        stage.raw.cmd('DEL', 'ballast')
        handler.end()
    stage.wait_for_messages(dead=1)
    worker.stop()


def test_a_commit_that_is_larger_than_the_whole_quota_fails_its_job():
    with steady_node() as (node, _):
        play(fail_with_an_oversized_commit, node)


def test_a_stop_returns_the_message_of_a_waiting_commit():
    @on_every_api
    def scenario(stage):
        quota = Quota(stage)
        stage.create(LARGE, max_deliveries=1)
        quota.impose()
        for how in 'throw', 'return':
            worker, attempts = stage.work(), len(stage.relay.sent('EXEC'))
            handler = worker.handler(deliveries=1)
            commit = handler.commit(f'{stage.name}:done')
            wait_for('the commit to be repeated', lambda attempts=attempts: len(stage.relay.sent('EXEC')) >= attempts + 2)
            worker.interrupt()
            commit.status('OOM EXECABORT STOPPED')
            handler.end(how, reason='the commit failed')
            worker.result()
            stage.wait_for_messages(ready=1, waiting=1)
        assert stage.raw.cmd('EXISTS', f'{stage.name}:done') == 0


def test_a_handler_that_fails_for_lack_of_room_uses_up_no_delivery():
    def scenario(stage):
        quota = Quota(stage)
        stage.create('job', max_deliveries=2)
        quota.impose()
        worker, write = stage.work(), stage.begin('set', key=stage.name, value=LARGE)
        write.result('OOM')
        worker.handler('job', 1).end('rethrow', call=write)
        worker.handler('job', 1).end()
        worker.stop()
        stage.wait_for_messages()

    with steady_node() as (node, _):
        play(scenario, node, apis=[api for api in APIS if api != 'c'])


def test_a_job_that_finds_no_room_goes_behind_the_others():
    def scenario(stage):
        quota = Quota(stage)
        job, _ = stage.create('job', 'other', max_deliveries=2)
        quota.impose()
        worker, write = stage.work(), stage.begin('set', key=stage.name, value=LARGE)
        write.result('OOM')
        worker.handler('job', 1).end('rethrow', call=write)
        other = worker.handler('other', 1)
        assert 'OOM' in stage.queue('state', id=job)[-1]
        worker.interrupt()
        other.end()
        worker.result()

    with steady_node() as (node, _):
        play(scenario, node, apis=[api for api in APIS if api != 'c'])


def test_a_worker_outlasts_the_refusal_of_its_requests_for_messages():
    @on_every_api
    def scenario(stage):
        for code in 'LIMIT', 'OOM', 'FULL':
            stage.rename()
            stage.create('job', max_deliveries=1)
            with stage.relay.refusing('QUEUE.CONSUME', f'{code} there is no room for {stage.name}'):
                worker = stage.work()
                wait_for('repeated requests', lambda: sum(words[0] == stage.name for words in stage.relay.sent('QUEUE.CONSUME')) >= 3)
            worker.handler('job', 1).end()
            worker.stop()
            stage.wait_for_messages()
            assert warnings(stage, f'no room for {stage.name}')


def test_an_acknowledgement_is_repeated_until_there_is_room():
    def scenario(stage):
        stage.create('job', max_deliveries=1)
        worker = stage.work()
        with stage.relay.refusing('QUEUE.ACK', 'FULL the disk is full'):
            worker.handler('job', 1).end()
            wait_for('repeated acknowledgements', lambda: len(stage.relay.sent('QUEUE.ACK')) >= 3)
        stage.wait_for_messages()
        worker.stop()

    with steady_node() as (node, _):
        play(scenario, node)
