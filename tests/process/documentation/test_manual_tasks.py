"""Builds the shop of docs/tasks.md from the page's own blocks, and runs it in Python and Node.js."""
import contextlib
import os
import re
import subprocess
from collections.abc import Iterator, Sequence

from harness import BINARY, ROOT, Skip
from libraries.test_node_client import one_node
from libraries.test_node_tasks import compile_strictly, project, run, worker_command
from support.manual_examples import PYTHON, read
from support.manual_pages import examples
from support.python_client_help import PATIENCE
from test_drivers import node_modules
from traits import traits

TRAITS = traits(tier='extended')

PAGE = read('docs/tasks.md')
PYTHON_WORKER = (PYTHON, '-m', 'synaxis', 'worker', 'shop:app')
PYTHON_CUSTOMER = """
import shop

assert shop.charge.enqueue(7).result(60) == 'paid'
assert shop.charge_all([8, 9, 0]).result(60) == '1 of 3 charges have failed'
first = shop.product_changed(7)
assert shop.product_changed(7).id == shop.reindex.options(unique='7').enqueue(8).id == first.id
assert first.status().state == 'delayed' and first.promote()
first.result(60)
assert shop.product_changed(7).id != first.id
shop.export.enqueue(2).result(60)
assert {each.name for each in shop.app.queue().schedules()} == {'shop.nightly_report', 'logo'}
"""
NODE_CUSTOMER = """
import assert from 'node:assert/strict';
import { app, exportPages, productChanged } from './shop.mjs';

const first = await productChanged(7);
assert.equal((await productChanged(7)).id, first.id);
await first.promote();
await first.result();
await (await exportPages.enqueue(2)).result();
assert.deepEqual((await (await app.queue()).schedules()).map(({ name }) => name), ['nightlyReport']);
"""
DATES = """
import { Tasks } from 'synaxis';
HOOKS
app.task('tomorrow', { queue: 'node' }, (time, price) => [new Date(time.getTime() + 86_400_000), price]);
await app.work({ untilEmpty: true });
"""
PYTHON_DATES = """
import subprocess

job = app.remote('tomorrow', queue='node').enqueue(datetime.fromisoformat('2030-05-01T12:00+02:00'), Decimal('0.10'))
subprocess.run(['node', 'dates.mjs'], check=True)
assert job.result(60) == [datetime.fromisoformat('2030-05-02T10:00+00:00'), Decimal('0.10')]
"""
# A TypeScript user declares the types of the examples' own variables and progress, and changes nothing else.
ANNOTATIONS = {
    '(order) => console': '(order: number) => console', 'function (order)': 'function (order: number)',
    'chargeAll(orders)': 'chargeAll(orders: number[])', '(product) =>': '(product: number) =>', '(pages)': '(pages: number)',
    'progress = []': 'progress: number[] = []', 'lastProgress()': 'lastProgress<number>()',
    '(name, kind, parent, action)': "(name: string, kind: SpanKind, parent: import('@opentelemetry/api').Context, action: () => Promise<unknown>)"}


def blocks(comment: str) -> list[str]:
    """Returns the code blocks that follow a comment with this ending."""
    found = re.findall(rf'{re.escape(comment)} -->\n```\w+\n(.*?)```', PAGE, re.S)
    assert found, comment
    return found


def files() -> dict[str, str]:
    named = {name: blocks(f'runs it as {name}')[0] for name in ('test_shop.py', 'shop.mjs', 'order.mjs', 'shop.test.mjs')}
    values, = (example.code for example in examples(PAGE) if 'encode=' in example.code)
    return {**named, 'shop.py': '\n'.join([blocks('test_python_task_workers runs it')[0], *blocks('adds it to shop.py')]),
            'customer.py': PYTHON_CUSTOMER, 'customer.mjs': NODE_CUSTOMER, 'dates.py': values + PYTHON_DATES,
            'dates.mjs': DATES.replace('HOOKS', blocks('runs it as dates.mjs')[0])}


def environment(nodes: str = '') -> dict[str, str]:
    return {'SYNAXIS_NODES': nodes, 'PYTHONPATH': f'{ROOT}/clients/python', 'PYTHONUNBUFFERED': '1', 'PYTHONDONTWRITEBYTECODE': '1'}


@contextlib.contextmanager
def shop() -> Iterator[tuple[str, dict[str, str]]]:
    """Yields a folder with the page's files, and an environment that names a new server."""
    with one_node() as node, project(files()) as folder:
        yield folder, environment(f'127.0.0.1:{node.resp}')


def serve(worker: Sequence[str], customers: list[tuple[str, ...]], folder: str, env: dict[str, str]) -> str:
    """Runs programs beside a worker. Returns their output, followed by that of all jobs."""
    with subprocess.Popen(worker, env={'PATH': os.environ['PATH'], **env}, cwd=folder, text=True, stdout=subprocess.PIPE) as process:
        try:
            said = ''.join(run(*customer, env=env, cwd=folder) for customer in customers)
            process.terminate()
            said += process.communicate(timeout=PATIENCE)[0]
        finally:
            process.kill()
    return said + run(*worker, '--until-empty', env=env, cwd=folder)  # A receipt may still have been waiting.


def check_log(log: str, failure: str) -> None:
    """Checks what the shop's tasks have printed. The debounce must have kept the first call's arguments."""
    assert sorted(re.findall(r'receipt for order (\d+)', log)) == ['7', '8', '9'], log
    assert re.findall(r'indexing product (\d+)', log) == ['7'] and re.findall(r'exporting page (\d+)', log) == ['0', '1'], log
    assert f'{failure} has failed: no such order' in log, log


def test_the_shops_unit_tests_pass_without_a_server() -> None:
    if subprocess.run([PYTHON, '-c', 'import pytest'], capture_output=True, check=False).returncode:
        raise Skip('pytest is not installed: run tools/setup.sh frameworks')
    with project(files()) as folder:
        assert '4 passed' in run(PYTHON, '-m', 'pytest', env=environment(), cwd=folder)
        assert 'pass 3' in run('node', '--test', 'shop.test.mjs', env=environment(), cwd=folder)


@traits(tier='full')
def test_the_node_examples_compile_as_strict_typescript() -> None:
    sources = {name: text for name, text in files().items() if name in ('shop.mjs', 'order.mjs', 'shop.test.mjs')}
    sources['dates.mjs'] = "import { Tasks } from 'synaxis';\n" + blocks('runs it as dates.mjs')[0]
    sources['traced.mjs'] = "import { app } from './shop.mjs';\n" + blocks('test_node_tasks runs it')[0]
    assert len(sources) == PAGE.count('```js\n')
    for plain, typed in ANNOTATIONS.items():
        sources = {name.replace('.mjs', '.mts'): text.replace(plain, typed) for name, text in sources.items()}
    with project(sources) as folder:
        os.symlink(f'{node_modules()}/node_modules/@opentelemetry', f'{folder}/node_modules/@opentelemetry')
        compile_strictly(folder, *sources)


def test_the_python_shop_and_the_shells_commands() -> None:
    with shop() as (folder, env):
        check_log(serve(PYTHON_WORKER, [(PYTHON, 'customer.py')], folder, env), 'shop.charge[0]')
        commands = ''.join(blocks('test_manual_tasks runs it'))
        said = run('bash', '-ec', commands.replace('synaxis ', f'{os.path.abspath(BINARY)} '), env=env, cwd=folder)
        assert re.search(r'^arguments ', said, re.M) and 'no such order' in said and said.endswith('\n1\n'), said


def test_the_node_shop() -> None:
    with shop() as (folder, env):
        log = serve(worker_command('shop.mjs'), [('node', 'order.mjs'), ('node', 'customer.mjs')], folder, env)
    check_log(log, 'charge(0)')
    shown = re.findall(r'\); // (.*)', files()['order.mjs'])
    assert len(shown) == 2 and log.splitlines()[:2] == shown, log


def test_the_hooks_of_both_languages_exchange_values() -> None:
    with shop() as (folder, env):
        run(PYTHON, 'dates.py', env=env, cwd=folder)
