"""Runs the examples in README.md and docs/, and checks the pages' references. manual_examples.py has the notation."""
import contextlib
import functools
import glob
import os
import re

from harness import ROOT, Cluster, Skip
from support import node_library
from support.manual_examples import read, type_on_own_cluster
from support.manual_pages import ON_THREE_MACHINES, examples, tested_pages
from test_drivers import node_modules
from traits import traits

TRAITS = traits(tier='extended')


def run_examples(page):
    modules = None
    if any(example.language == 'js' for example in examples(read(page))):
        with contextlib.suppress(Skip):  # Without npm, the examples in the other languages still run.
            folder = node_modules()
            node_library.link(folder)
            modules = os.path.join(folder, 'node_modules')
    complaints = type_on_own_cluster(read(page), modules=modules)
    assert not complaints, f'{page}, ' + f'\n{page}, '.join(complaints)


# Every page with examples has a test that is named after it, such as test_locks for docs/locks.md.
globals().update({test: functools.partial(run_examples, page) for test, page in tested_pages().items()})


def test_standby_after_a_disaster() -> None:
    """The planned switch ends the old cluster, so the page's disaster needs another one."""
    page, cuts = re.subn(r'(?s)## A planned switch\n.*(?=## After a disaster\n)', '', read('docs/standby-by-hand.md'))
    page, steps = re.subn('<!-- not typed: a test of its own -->', '', page)
    assert cuts and steps
    complaints = type_on_own_cluster(page)
    assert not complaints, '\n'.join(complaints)


def test_steps_can_be_repeated() -> None:
    """A second gateway fails on the first one's port, and a second FLUSHDB is listed in the archive too."""
    for path, step, repetition in (
            ('docs/gateway.md', '## Testing a failure', examples(read('docs/gateway.md'))[0].code + '\nwait $! || true'),
            ('docs/archive.md', '### Finding the time', 'redis-cli -p 7379 SET other 1; redis-cli -p 7379 FLUSHDB\n'
             'until [ $(build/synaxis inspect .run/archive | grep -c FLUSHDB) -ge 2 ]; do sleep 0.1; done')):
        assert step in read(path)
        complaints = type_on_own_cluster(read(path).replace(step, f'```sh\n{repetition}\n```\n{step}'))
        assert not complaints, '\n'.join(complaints)


@traits(tier='default')
def test_the_pages_with_examples_are_found():
    assert {'README.md', 'docs/commands.md', 'docs/locks.md'} <= set(tested_pages().values())
    assert all(examples(read(page)) for page in ON_THREE_MACHINES)


@traits(tier='default')
def test_the_server_has_every_page_and_its_diagrams():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        pages = sorted(os.path.basename(path) for path in glob.glob(f'{ROOT}/docs/*.md'))
        assert re.findall(r'<li><a href="/docs/([^"]+)"', node.request('GET', '/')[1]) == pages
        for contents in ('/docs/', '/docs'):
            assert re.findall(r'<li><a href="/docs/([^"]+)"', node.request('GET', contents)[1]) == pages, contents
        for page in pages:
            for diagram in re.findall(r'\]\((images/[^)]+\.svg)\)', node.request('GET', f'/docs/{page}')[1]):
                assert '<svg' in node.request('GET', f'/docs/{diagram}')[1], (page, diagram)


@traits(tier='default')
def test_links_lead_somewhere():
    pages = [f'{ROOT}/README.md', f'{ROOT}/CHANGELOG.md', *glob.glob(f'{ROOT}/docs/**/*.md', recursive=True)]
    links = [(page, link) for page in pages for link in re.findall(r'\]\((?!http|#)([^)#\s]+)', read(page))]
    lost = [(os.path.relpath(page, ROOT), link) for page, link in links if not os.path.exists(os.path.join(os.path.dirname(page), link))]
    assert len(links) > 100 and not lost, lost


@traits(tier='default')
def test_walks_through_the_source_name_each_file_once():
    stories = re.findall(r'\n## (One .*?)\n(.*?)(?=\n## )', read('docs/internals/architecture.md'), re.S)
    assert [name for name, _ in stories] == ['One HSET', 'One LOCK.ACQUIRE', 'One QUEUE.PUBLISH', 'One missed GET']
    for name, text in stories:
        named = re.findall(r'`([\w/]+\.c)`', text)
        lost = [file for file in named if not any(os.path.exists(f'{ROOT}/src/{room}{file}') for room in ('', 'nodes/'))]
        assert len(named) > 3 and not lost and len(set(named)) == len(named), (name, lost, named)


@traits(tier='default')
def test_metrics_that_pages_name_are_there():
    known = set(re.findall(r'\n- `(synaxis_\w+)`', read('docs/metrics.md')))
    known |= set(re.findall(r'synaxis_\w+', read('src/client/synaxis.h')))  # The C library's names have the same prefix.
    known |= {'synaxis_client', 'synaxis_server'}  # These are the Python library's fixtures for pytest.
    known |= {'synaxis_worker'}  # This is the management command for Django.
    for page in glob.glob(f'{ROOT}/docs/*.md'):
        named = {re.sub('_bucket$', '', name) for name in re.findall(r'\bsynaxis_[a-z_]+[a-z]\b(?!-)', read(page))} - {'synaxis_version'}
        assert named <= known, (page, named - known)


def test_a_page_that_is_wrong_is_noticed():
    page = '''
```sh
redis-cli -p 7379 SET answer 42
redis-cli -p 7389 GET answer
```
```
OK
"{}"
```
```sh
redis-cli -3 -p 7379 LOCK.ACQUIRE a EXCLUSIVE
```
<!-- varies: 17 -->
```
1# "lock_id" => "17"
...
5# "token" => (integer) {}
...
```
'''
    good = type_on_own_cluster(page.format(42, 17))
    assert not good, good
    wrong = type_on_own_cluster(page.format(41, 18))
    assert len(wrong) == 2 and '"41"' in wrong[0] and '"42"' in wrong[0], wrong
