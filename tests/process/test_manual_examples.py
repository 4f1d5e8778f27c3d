"""Runs the examples in README.md and docs/, and checks the pages' references. manual_examples.py has the notation."""
import contextlib
import glob
import os
import re

from harness import ROOT, Skip
from manual_examples import examples, read, type_on_own_cluster
from test_drivers import node_modules

TYPED = {'README.md',
         *(f'docs/{name}.md' for name in 'cache choose clients commands http locks migrate operating promises queues redis transactions users'.split())}


def typed(page, **options):
    complaints = type_on_own_cluster(read(page), **options)
    assert not complaints, f'{page}, ' + f'\n{page}, '.join(complaints)


def test_readme():
    typed('README.md')


def test_cache():
    typed('docs/cache.md')


def test_choose():
    typed('docs/choose.md')


def test_clients():
    modules = None
    with contextlib.suppress(Skip):  # Without npm, the examples in the other languages still run.
        modules = os.path.join(node_modules(), 'node_modules')
    typed('docs/clients.md', modules=modules)


def test_commands():
    typed('docs/commands.md')


def test_http():
    typed('docs/http.md')


def test_locks():
    typed('docs/locks.md')


def test_migrate():
    typed('docs/migrate.md')


def test_operating():
    typed('docs/operating.md')


def test_queues():
    typed('docs/queues.md')


def test_redis():
    typed('docs/redis.md')


def test_promises():
    typed('docs/promises.md')


def test_users():
    typed('docs/users.md')


def test_transactions():
    typed('docs/transactions.md')


def test_every_page_with_examples_is_tested():
    pages = ['README.md', *(os.path.relpath(path, ROOT) for path in glob.glob(f'{ROOT}/docs/*.md'))]
    on_three_machines = {'docs/install.md', 'docs/backup.md'}  # tests/packages/e2e.py types these.
    assert {page for page in pages if examples(read(page))} == TYPED | on_three_machines


def test_links_lead_somewhere():
    pages = [f'{ROOT}/README.md', *glob.glob(f'{ROOT}/docs/**/*.md', recursive=True)]
    links = [(page, link) for page in pages for link in re.findall(r'\]\((?!http|#)([^)#\s]+)', read(page))]
    lost = [(os.path.relpath(page, ROOT), link) for page, link in links if not os.path.exists(os.path.join(os.path.dirname(page), link))]
    assert len(links) > 100 and not lost, lost


def test_walks_through_the_source_name_each_file_once():
    stories = re.findall(r'\n## (One .*?)\n(.*?)(?=\n## )', read('docs/internals/architecture.md'), re.S)
    assert [name for name, _ in stories] == ['One LOCK.ACQUIRE', 'One QUEUE.PUBLISH', 'One missed GET', 'One INCR']
    for name, text in stories:
        named = re.findall(r'`([\w/]+\.c)`', text)
        lost = [file for file in named if not any(os.path.exists(f'{ROOT}/src/{room}{file}') for room in ('', 'nodes/'))]
        assert len(named) > 3 and not lost and len(set(named)) == len(named), (name, lost, named)


def test_metrics_that_pages_name_are_there():
    known = set(re.findall(r'\| `(synaxis_\w+)`', read('docs/metrics.md')))
    for page in glob.glob(f'{ROOT}/docs/*.md'):
        named = {re.sub('_bucket$', '', name) for name in re.findall(r'synaxis_[a-z_]+[a-z]\b(?!-)', read(page))} - {'synaxis_version'}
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
