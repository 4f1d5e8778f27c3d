"""Tasks in Node.js, and their worker command. The cases that need one process are in node/tasks.mjs."""
import contextlib
import json
import os
import pathlib
import select
import signal
import subprocess
import tempfile

from harness import BINARY, ROOT, SLOW
from libraries.test_library_releases import LAST_RELEASE, node_of
from libraries.test_node_client import one_node
from support import node_library
from support.manual_examples import PYTHON
from support.recipes import manual
from support.upgrades import stop
from test_drivers import node_modules
from traits import traits

TRAITS = traits(tier='extended')

SHOP = """
const app = new Tasks();
const greet = app.task('greet', { queue: 'mail' }, (name) => `hello ${name}`);
const hold = app.task('hold', async function () {
  const released = new Promise((resolve) => process.once('SIGUSR2', resolve));
  console.log(`attempt ${this.attempt}`);
  await released;
  this.chain(greet, 'bob');
});
"""
TYPED = """
import { type Job, Tasks } from 'synaxis';
import { runTask } from 'synaxis/testing';

const app = new Tasks();
const resize = app.task('resize', { retries: 5 }, async (url: string, size?: { width: number }) => ({ url, size, at: new Date().toJSON() }));
app.task('upload', function (url: string) {
  this.chain(resize, url);
  this.chain(resize.options({ delay: 1 }), url, { width: this.attempt });
  // @ts-expect-error
  this.chain(resize, 1);
  // @ts-expect-error
  this.chain(resize);
  // @ts-expect-error
  this.chain(resize, url, { width: 1 }, 'more');
});
export async function use(): Promise<string> {
  // @ts-expect-error
  await resize.enqueue(1);
  // @ts-expect-error
  await resize.enqueue();
  // @ts-expect-error
  resize.prepare(1);
  // @ts-expect-error
  await runTask(resize, 1);
  const count = app.task('count', function () { return this.batch?.failed ?? 0; });
  const jobs = await app.enqueueMany([resize.prepare('a')], { then: count.prepare() });
  const typed: [string, number, string] = [(await jobs[0].result()).url, await jobs.last.result(), (await runTask(resize, 'a')).result.url];
  await app.enqueueMany([resize.prepare('a'), count.prepare()]);
  // @ts-expect-error
  await resize.options({ delay: 1 }).enqueue('a', { height: 1 });
  // @ts-expect-error
  resize.options({ every: 100 }).schedule('logo', 1);
  // @ts-expect-error
  resize.options({ attempts: 1 });
  // @ts-expect-error
  await app.remote<[number]>('other').enqueue('a');
  // @ts-expect-error
  const wrong: Job<number> = await resize.enqueue('a');
  return (await (await resize.enqueue('a', { width: 1 })).result()).at;
}
"""
TRACED = """
import { NodeTracerProvider } from '@opentelemetry/sdk-trace-node';
import * as api from '@opentelemetry/api';
import { DeadLetter, Tasks } from 'synaxis';

const onEnd = (span) => console.log(JSON.stringify([span.name, span.spanContext(), span.parentSpanContext ?? null, span.status.code]));
new NodeTracerProvider({ spanProcessors: [{ onStart() {}, onEnd }] }).register();
const app = new Tasks({ logger: { warn() {} } });
const mail = app.task('mail', () => api.propagation.getActiveBaggage()?.getEntry('tenant').value === 'acme' && Promise.reject(new DeadLetter()));
const charge = app.task('charge', async function () {
  await this.progress(1);
  this.chain(mail);
});
HOOKS
const tenant = api.propagation.setBaggage(api.context.active(), api.propagation.createBaggage({ tenant: { value: 'acme' } }));
await (process.argv[2] ? api.context.with(tenant, () => charge.enqueue()) : app.work({ untilEmpty: true }));
"""
# This is what TypeScript makes of `export default`. The interval stands for a pool of connections.
PARENT = """
Object.defineProperty(exports, '__esModule', { value: true });
const app = exports.default = new (require('synaxis').Tasks)({ retries: 0 });
const sleepIn = (script) => new Promise(() => require('child_process').spawn('sh', ['-c', script], { stdio: 'inherit' }));
app.task('convert', (fifo) => sleepIn(`sleep 3600 >${fifo} & wait`));
app.task('report', () => console.log('.'.repeat(1 << 20)));
app.task('echo', async function () {
  process.kill(process.pid, 'SIGTERM');
  await require('events').once(process, 'SIGTERM');
  process.kill(process.pid, 'SIGTERM');
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100);
  await require('events').once(process, 'SIGTERM');
});
if (process.env.POOL) setInterval(() => {}, 1000);
process.once('beforeExit', async () => console.log(await require('timers/promises').setTimeout(20, 'flushed')));
"""
# Each side enqueues for the other, runs the other's jobs, and reads the outcomes that the other has stored.
NODE_SIDE = """
import assert from 'node:assert/strict';
import { Tasks } from 'synaxis';

const app = new Tasks({ queue: 'node', backoff: 0, logger: { warn() {} } });
const divide = app.remote('divide', { queue: 'python' });
app.task('pad', function (text, { width }) {
  this.progress('padding');
  this.chain(divide.options({ retries: 1, timeLimit: Infinity }), 1, 0);
  return text.padStart(width);
});
app.task('broken', () => Promise.reject(new RangeError('too wide')));
const good = await divide.enqueue(1, 4);
assert.equal((await app.remote('pad', { id: 'ü' }).enqueue()).id, 'node:0:0');
await app.work({ untilEmpty: true });
assert.equal(await good.result(), 0.25);
const { state, attempts, progress, error, startedAt } = await app.job('python:0:1').wait();
assert.deepEqual([state, attempts, progress, error.type, startedAt > 0], ['failed', 2, [1, 0], 'ZeroDivisionError', true]);
assert.equal((await app.job('node:0:2').status()).state, 'cancelled');
"""
PYTHON_SIDE = """
import subprocess, threading, synaxis

app = synaxis.Tasks(queue='python', backoff=0)

@app.task
def divide(a, b):
    synaxis.current_job().progress([a, b])
    return a / b

good = app.remote('pad', queue='node', id='ü').enqueue('Zürich', width=8)
bad = app.remote('broken', queue='node', retries=1, time_limit=None).enqueue()
assert app.remote('broken', queue='node').enqueue().cancel()
stop = threading.Event()
threading.Thread(target=app.work, kwargs={'stop': stop}).start()
try:
    subprocess.run(['node', 'side.mjs'], check=True)
finally:
    stop.set()
assert (good.result(), good.status().progress, good.status().task) == ('  Zürich', 'padding', 'pad')
status = bad.wait()
assert (status.state, status.attempts, str(status.error)) == ('failed', 2, 'RangeError: too wide') and status.finished_at, status
"""
# Python enqueues first. Node.js then adds to that, and runs its own queue, whose jobs Python's last step waits for.
NODE_BATCH = """
import assert from 'node:assert/strict';
import { Tasks } from 'synaxis';

const app = new Tasks({
  queue: 'node', logger: { warn() {} },
  encode: (date) => date.toJSON && { $date: date.toJSON().slice(0, 10) }, decode: (object) => (object.$date ? new Date(object.$date) : object),
});
const next = app.task('calendar.next', (day) => new Date(day.getTime() + 86_400_000));
const count = app.task('count', function () { return this.batch; });
assert.equal((await count.options({ unique: 'ü' }).enqueue()).id, 'node:0:0');
await assert.rejects(app.job('python:0:0').result(), { code: 'BADRESULT', reason: /result\\[0\\] is an integer beyond/ });
const big = app.remote('big', { queue: 'python' });
await app.enqueueMany([next.prepare(new Date(0))], { then: app.remote('summary', { queue: 'python' }).prepare(new Date(0)) });
assert.throws(() => big.prepare(2 ** 63), RangeError);
await app.work({ untilEmpty: true });
"""
PYTHON_BATCH = """
import datetime, subprocess, synaxis

app = synaxis.Tasks(queue='python', encode=lambda day: {'$date': day.isoformat()},
                    decode=lambda found: datetime.date.fromisoformat(found['$date']) if '$date' in found else found)

@app.task
def big():
    return [2**53 + 1]

@app.task
def summary(day):
    return [day.year, synaxis.current_job().batch.size]

count, following = app.remote('count', queue='node'), app.remote('next', queue='node')
count.options(unique='ü').enqueue()
big.enqueue()
app.work(until_empty=True)
jobs = app.enqueue_many([following.prepare(datetime.date(2024, 2, 28)), following.prepare(2**53 + 1)], then=count.prepare())
subprocess.run(['node', 'side.mjs'], check=True)
app.work(until_empty=True)
assert (jobs[0].result(), jobs.last.result()) == (datetime.date(2024, 2, 29), {'size': 2, 'failed': 1})
assert 'args[0] is an integer beyond' in str(jobs[1].status().error)
assert app.job('python:0:1').result() == [1970, 1]
"""


def run(*command, env=None, cwd=None, status=0):
    """Returns the output of a program, which must end by itself."""
    done = subprocess.run(command, env={'PATH': os.environ['PATH'], **(env or {})}, cwd=cwd, capture_output=True, text=True,
                          timeout=60 * SLOW, check=False)
    assert done.returncode == status, f'{command} ended with {done.returncode}: {done.stdout}{done.stderr}'
    return done.stdout + done.stderr


def tasks_node():
    return one_node()


def run_case(node, name):
    assert run('node', f'{ROOT}/tests/process/node/tasks.mjs', node_library.build(), f'127.0.0.1:{node.resp}', name) == 'done\n'


def run_cases(*names):
    with tasks_node() as node:
        for name in names:
            run_case(node, name)


@contextlib.contextmanager
def project(files):
    """Yields a folder with these files, in which the library is installed."""
    with tempfile.TemporaryDirectory() as folder:
        node_library.link(folder)
        for name, text in files.items():
            pathlib.Path(folder, name).write_text(text, 'utf-8')
        yield folder


def worker_command(*arguments):
    return ['node', f'{node_library.build()}/dist/worker_command.js', *arguments]


@contextlib.contextmanager
def worker(folder, env, *arguments):
    with subprocess.Popen(worker_command(*arguments), env={'PATH': os.environ['PATH'], **env}, cwd=folder, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        try:
            yield process
        finally:
            process.kill()


def read_until(process, text):
    assert any(text in line for line in process.stdout), f'the worker has ended without printing {text!r}'


def test_any_process_reads_a_jobs_progress_and_result():
    run_cases('outcomes')


def test_tasks_and_calls_set_their_queue_priority_delay_and_schedule():
    run_cases('options')


def test_a_job_fails_after_its_own_number_of_attempts():
    run_cases('failures', 'backoff', 'crashes')


def test_waiting_for_a_deployment_costs_no_attempt():
    run_cases('deployment')


def test_an_id_belongs_to_its_task_and_a_job_can_be_rescheduled():
    run_cases('ids')


def test_a_worker_checks_its_topic_when_it_starts():
    run_cases('start')


def test_a_name_finds_one_task_and_values_arrive_equal_in_a_clean_context():
    run_cases('names', 'values', 'contexts')


def test_every_failure_is_logged_and_a_final_one_reaches_the_hook():
    run_cases('finalFailures', 'thrownValues')


def test_a_job_that_may_crash_runs_without_the_jobs_of_other_queues():
    run_cases('neighbours')


def test_unique_jobs_and_batches():
    run_cases('unique', 'batches')


def test_many_jobs_take_few_round_trips_and_are_stored_once():
    run_cases('many')


def test_a_worker_defines_its_further_schedules_concurrently():
    run_cases('manySchedules')


def test_a_long_job_resumes_and_tasks_can_be_tested_without_a_server():
    run_cases('resuming', 'withoutServer')


def test_chained_jobs_commit_only_with_the_acknowledgement():
    run_cases('chains')


def test_results_travel_with_shared_acknowledgements_on_any_topic():
    run_cases('sharedAcknowledgements', 'spreadTopic')


def test_a_job_that_an_operator_removes_has_a_true_state():
    run_cases('operators')


def test_jobs_and_records_of_the_last_release_are_usable_and_keys_are_not_needed():
    run_cases('oldRecords')


def test_a_write_that_can_never_fit_fails_its_job():
    run_cases('oversized')


def test_an_older_cluster_is_named_as_the_reason():
    with node_of(LAST_RELEASE) as node:
        run_case(node, 'tooOld')


@traits(tier='full')
def test_a_cluster_whose_version_is_not_raised_is_named_as_the_reason():
    with node_of(LAST_RELEASE) as node:
        stop(node)
        node.start(BINARY)
        run_case(node, 'tooOld')


def test_an_error_in_decode_counts_as_an_error_of_the_task():
    run_cases('failedDecode')


def test_a_thousand_calls_of_enqueue_or_status_share_a_connection():
    run_cases('manyCalls')


def test_hooks_surround_publishing_and_handling():
    run_cases('hooks')


def test_mistakes_get_errors_that_name_them():
    run_cases('wrongArguments')


def compile_strictly(folder, *names):
    modules = f'{node_library.build()}/node_modules'
    run('node', f'{modules}/typescript/bin/tsc', '--strict', '--noEmit', '--module', 'node16', '--target', 'es2022', '--lib', 'es2022',
        '--skipLibCheck', '--typeRoots', f'{modules}/@types', '--types', 'node', *names, cwd=folder)


def test_wrong_arguments_do_not_compile():
    with project({'typed.mts': TYPED}) as folder:
        compile_strictly(folder, 'typed.mts')


def test_the_command_serves_several_queues_and_stops_gracefully():
    files = {'shop.mjs': f"import {{ Tasks }} from 'synaxis';{SHOP}export {{ app }};",
             'shop.cjs': f"const {{ Tasks }} = require('synaxis');{SHOP}module.exports = {{ app, hold }};"}
    with tasks_node() as node, project(files) as folder:
        env = {'SYNAXIS_NODES': f'127.0.0.1:{node.resp}'}

        def script(code):
            return run('node', '-e', f"const {{ app, hold }} = require('./shop.cjs'); ({code}).then(console.log)", env=env, cwd=folder)

        assert script('hold.enqueue().then((job) => job.id)') == 'tasks:0:0\n'
        with worker(folder, env, 'shop.cjs:app', '--grace', '0', '--visibility', '7200.5') as process:
            read_until(process, 'attempt 1')
            state = script("app.client.command(['QUEUE.STATE', 'tasks', 'GROUP', 'tasks', 'ID', 'tasks:0:0']).then(String)").split(',')
            assert 3_600_000 < int(state[state.index('remaining_ms') + 1]) <= 7_200_500
            process.terminate()
            assert process.wait(60 * SLOW) == 1
        with worker(folder, env, 'shop.mjs', '--grace', '3600') as process:
            read_until(process, 'attempt 1')  # The interruption has used up no attempt.
            process.terminate()
            read_until(process, 'stopping')
            process.send_signal(signal.SIGUSR2)
            assert process.wait(60 * SLOW) == 0
        assert script("app.job('mail:0:0').status().then((status) => status.state)") == 'ready\n'
        assert 'serving mail, tasks' in run(*worker_command('shop.cjs', '--until-empty'), env=env, cwd=folder)
        assert script("app.job('mail:0:0').result()") == 'hello bob\n'
        assert "exports no Tasks as 'hold'" in run(*worker_command('shop.cjs:hold'), cwd=folder, status=2)
        assert '--concurrency' in run(*worker_command('shop.cjs', '--concurrency', 'many'), cwd=folder, status=2)
        assert '--visibility: use 0.1 to 86400' in run(*worker_command('shop.cjs', '--visibility', '0'), cwd=folder, status=2)


def enqueue(folder, env, call):
    run('node', '-e', f"require('./parent.cjs').default.{call}", env=env, cwd=folder)


def test_the_command_takes_an_echo_for_one_stop_and_flushes():
    with tasks_node() as node, project({'parent.cjs': PARENT}) as folder:
        env = {'SYNAXIS_NODES': f'127.0.0.1:{node.resp}'}
        enqueue(folder, env, "remote('report').enqueue().then(() => require('./parent.cjs').default.remote('echo').enqueue())")
        output = run(*worker_command('parent.cjs'), env={**env, 'POOL': '1'}, cwd=folder)
        assert '.' * (1 << 20) + '\nflushed\n' in output and 'unfinished' not in output
        assert '--queues' in run(*worker_command('parent.cjs:default', '--queues', 'a,,b'), cwd=folder, status=2)


def test_a_jobs_subprocesses_end_at_its_time_limit_and_with_the_grace_period():
    with tasks_node() as node, project({'parent.cjs': PARENT}) as folder:
        env = {'SYNAXIS_NODES': f'127.0.0.1:{node.resp}'}
        os.mkfifo(f'{folder}/fifo')
        with worker(folder, env, 'parent.cjs:default', '--grace', '0') as process:
            for limit in (1000 * SLOW, 'Infinity'):
                enqueue(folder, env, f"remote('convert', {{ timeLimit: {limit} }}).enqueue('fifo')")
                with open(f'{folder}/fifo', 'rb') as fifo:  # Only the job's grandchild has the other end.
                    if limit == 'Infinity':
                        process.terminate()
                    assert select.select([fifo], [], [], 30 * SLOW)[0], 'the subprocess is still running'
            assert process.wait(60 * SLOW) == 1


def test_the_manuals_hooks_let_a_trace_span_producer_and_worker():
    program = TRACED.replace('HOOKS', manual('docs/tasks.md', '@opentelemetry/api'))
    with tasks_node() as node, project({'traced.mjs': program}) as folder:
        os.symlink(f'{node_modules()}/node_modules/@opentelemetry', f'{folder}/node_modules/@opentelemetry')
        env = {'SYNAXIS_NODES': f'127.0.0.1:{node.resp}'}
        output = run('node', 'traced.mjs', 'produce', env=env, cwd=folder) + run('node', 'traced.mjs', env=env, cwd=folder)
    spans = [json.loads(line) for line in output.splitlines()]
    names = {own['spanId']: name for name, own, _, _ in spans}
    assert len({own['traceId'] for _, own, _, _ in spans}) == 1
    assert {name: (parent and names[parent['spanId']], status) for name, _, parent, status in spans} == {
        'send charge': (None, 0), 'process charge': ('send charge', 0), 'send mail': ('process charge', 0), 'process mail': ('send mail', 2)}


def run_both_sides(node_side, python_side):
    with tasks_node() as node, project({'side.mjs': node_side, 'side.py': python_side}) as folder:
        env = {'SYNAXIS_NODES': f'127.0.0.1:{node.resp}', 'PYTHONPATH': f'{ROOT}/clients/python', 'PYTHONDONTWRITEBYTECODE': '1'}
        run(PYTHON, 'side.py', env=env, cwd=folder)


def test_python_and_node_run_each_others_tasks_and_read_their_outcomes():
    run_both_sides(NODE_SIDE, PYTHON_SIDE)


def test_python_and_node_share_names_values_unique_jobs_and_batches():
    run_both_sides(NODE_BATCH, PYTHON_BATCH)
