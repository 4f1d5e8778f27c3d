"""Checks the manual as a whole: it builds into a site, its prose fits 120 columns, and limits.md omits no limit."""
import json
import pathlib
import re
import shutil
import subprocess
import tempfile

from harness import ROOT, Skip
from traits import traits

REPOSITORY = pathlib.Path(ROOT)
# These constants of limits.h are not on docs/limits.md, because no request can exceed them or another one states them.
UNLISTED_LIMITS = set('''BATCH_UNITS DEADLOCK_NAMES DUE_PER_ENTRY ERROR_ECHO_BYTES FRAME_BYTES LOG_LINE_BYTES
    LOG_LINES_PER_SECOND LOOSE_LOCKS PARTS_PER_CLAIM REQUEST_BYTES TERM_JUMP TTL_MS_MAX TTL_MS_MIN WAIT_MS_MAX
    REPLY_BYTES SCRIPT_MEMORY_MIB SMALL_STREAM_BYTES STORED_KEY_BYTES WORK_CEILING_MS'''.split())
# Redis' commands meet these only when entries of older cluster versions are replayed.
UNLISTED_LIMITS |= {'CONSUMERS_PER_POSITION', 'ERASED_PER_PARTITION', 'GROUPS_PER_PARTITION', 'UNDO_BYTES', 'UNIT_WORK'}


def build_site(root, site):
    if not shutil.which('mkdocs'):
        raise Skip('MkDocs is not installed: tools/setup.sh site')
    return subprocess.run(['mkdocs', 'build', '--site-dir', site], cwd=root, capture_output=True, text=True, check=False)


def check_width(*files):
    return subprocess.run([REPOSITORY / 'tools/docs/check_width.py', *files], capture_output=True, text=True, check=False)


@traits(tier='extended')
def test_the_site_builds_with_every_page():
    with tempfile.TemporaryDirectory() as site:
        built = build_site(ROOT, site)
        assert built.returncode == 0, built.stderr
        index = json.loads(pathlib.Path(site, 'search/search_index.json').read_text('utf-8'))
    searchable = {entry['location'] for entry in index['docs']}
    pages = {str(path.relative_to(ROOT).with_suffix('.html')).replace('README', 'index')
             for path in [REPOSITORY / 'README.md', *REPOSITORY.glob('docs/**/*.md')]}
    assert pages <= searchable, pages - searchable
    assert 'docs/commands.html#lockacquire' in searchable


@traits(tier='extended')
def test_broken_links_and_remote_images_fail_the_build():
    with tempfile.TemporaryDirectory() as folder:
        root = pathlib.Path(folder)
        (root / 'docs').mkdir()
        settings = (REPOSITORY / 'mkdocs.yml').read_text('utf-8').split('\nnav:')[0].replace('- tools/', f'- {ROOT}/tools/')
        (root / 'mkdocs.yml').write_text(settings + '\nnav: [README.md, docs/*.md]\n')
        (root / 'docs/page.md').write_text('# Page\n\n## `A` / B\n')
        (root / 'README.md').write_text('[good](docs/page.md#a--b) [bad](docs/page.md#c) [lost](docs/lost.md) '
                                        '![remote](https://example.invalid/image.png) [folder](docs)\n')
        built = build_site(root, root / 'site')
    assert built.returncode != 0 and '#a--b' not in built.stderr, built.stderr
    for complaint in ('page.html#c, but that page has no such anchor', 'lost.md', 'image.png from another host'):
        assert complaint in built.stderr, built.stderr


def test_prose_fits_120_columns():
    checked = check_width()
    assert checked.returncode == 0, checked.stdout


def test_only_long_prose_is_reported():
    long = 'word ' * 24 + 'x'
    with tempfile.NamedTemporaryFile('w', suffix='.md') as page:
        print(long[:120], long, f'| {long} |', '```', long, '```', f'- [a link]({"x" * 120})', f'- {long}', sep='\n', file=page, flush=True)
        checked = check_width(page.name)
    assert checked.returncode == 1 and re.findall(r'\.md:(\d+):', checked.stdout) == ['2', '8'], checked.stdout


def test_every_limit_is_documented():
    declared = set(re.findall(r'^(?: +|#define )LIMIT_(\w+)', (REPOSITORY / 'src/utils/limits.h').read_text('utf-8'), re.M))
    listed = set(re.findall(r'\bLIMIT_(\w+)', (REPOSITORY / 'tools/docs/pages/limits.md.in').read_text('utf-8')))
    assert declared - listed == UNLISTED_LIMITS, (declared - listed) ^ UNLISTED_LIMITS
