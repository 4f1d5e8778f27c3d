"""Finds the manual's pages and the examples in them. manual_examples.py has the notation, and runs the examples.

catalogue.py imports this module to list the tests, so it must not import harness.
"""
import pathlib
import re
from dataclasses import dataclass, field

ROOT = pathlib.Path(__file__).resolve().parents[3]
FENCE = re.compile(r'^ *```(\w*)$')
COMMENT = re.compile(r'^ *<!-- (varies|soon|not typed|on)(?:: (.*))? -->$')
LANGUAGES = ('sh', 'python', 'js', 'java', 'go', 'c')
# tests/packages/e2e.py runs these pages.
ON_THREE_MACHINES = ('docs/install.md', 'docs/install-by-hand.md', 'docs/backup.md', 'docs/scaling.md', 'docs/standby.md')
# The tests of these pages are in the default tier. The others have the tier of test_manual_examples.py.
QUICK_PAGES = ('docs/queues.md', 'docs/node-client.md', 'docs/python-client.md')


@dataclass
class Example:
    """One runnable block of a page. `reply` is its expected output, or None if the page shows none."""
    line: int
    language: str
    code: str
    reply: str | None = None
    varies: list[str] = field(default_factory=list)
    soon: bool = False
    machines: list[str] = field(default_factory=list)


def examples(text):
    """Returns the runnable blocks of a page, in order."""
    found, notes, block, last = [], {}, None, None
    for number, line in enumerate(text.split('\n'), 1):
        fence, comment = FENCE.match(line), COMMENT.match(line)
        if block is not None and not fence:
            block.append(line)
        elif fence and block is None:
            block, language, begun = [], fence[1], number
        elif fence:
            code = '\n'.join(block)
            if language == 'redis' and 'not typed' in notes:
                notes = {}
            elif language == 'redis':
                found.append(dialogue(begun, block, notes))
            elif language in LANGUAGES and 'not typed' not in notes:
                last = Example(begun, language, code, machines=(notes.get('on') or '').split())
                found.append(last)
            elif not language and last:
                last.reply, last.varies, last.soon = code, (notes.get('varies') or '').split(), 'soon' in notes
            if language or 'not typed' in notes:
                notes = {}
            last = last if language in LANGUAGES else None
            block = None
        elif comment:
            notes[comment[1]] = comment[2]
        elif line.strip():
            last, notes = None, {}
    return found


def dialogue(line, block, notes):
    """Returns the Example for a redis block, which contains both commands and replies."""
    typed = [text[2:] for text in block if text.startswith('> ')]
    reply = '\n'.join(text for text in block if not text.startswith('> '))
    return Example(line, 'redis', '\n'.join(typed), reply, (notes.get('varies') or '').split(), 'soon' in notes)


def tested_pages():
    """Maps the name of a test in test_manual_examples.py to its page, for every page whose examples run on one machine."""
    pages = ['README.md', *sorted(f'docs/{path.name}' for path in ROOT.glob('docs/*.md'))]
    named = {pathlib.Path(page).stem.lower().replace('-', '_'): page for page in pages}
    named |= {f'{library}_readme': f'clients/{library}/README.md' for library in ('node', 'python')}
    return {f'test_{name}': page for name, page in named.items()
            if page not in ON_THREE_MACHINES and examples((ROOT / page).read_text('utf-8'))}
