#!/usr/bin/env python3
"""Checks that the prose of the guide and of the internals stays within their word budgets.

Usage: tools/docs/check_words.py [--pages] [--root FOLDER]

The guide is README.md and docs/*.md, except the pages that the Reference section of mkdocs.yml lists by name. Headings
and the text of tables count. Fenced code blocks, HTML comments and bare punctuation do not.
"""
import argparse
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
GUIDE_WORDS = 40_000
INTERNALS_WORDS = 70_000
NOT_PROSE = re.compile(r'^ *```.*?^ *```|<!--.*?-->', re.M | re.S)
REFERENCE_SECTION = re.compile(r'^( *)- Reference:.*\n(?P<entries>(?:\1 .*\n)*)', re.M)


def count_words(text: str) -> int:
    return sum(1 for word in NOT_PROSE.sub('', text).split() if re.search(r'\w', word))


def guide_pages(root: pathlib.Path) -> list[pathlib.Path]:
    """Returns the pages of the guide. Patterns in mkdocs.yml are ignored, so a page that it does not name counts."""
    section = REFERENCE_SECTION.search((root / 'mkdocs.yml').read_text('utf-8'))
    if not section:
        sys.exit('mkdocs.yml has no Reference section, which says what is not part of the guide')
    reference = {root / name for name in re.findall(r'docs/[\w.-]+\.md', section['entries'])}
    return [root / 'README.md', *sorted(set(root.glob('docs/*.md')) - reference)]


def main() -> int:
    parser = argparse.ArgumentParser(description='Checks the word budgets of the manual.')
    parser.add_argument('--pages', action='store_true', help='also print the count of each page')
    parser.add_argument('--root', type=pathlib.Path, default=ROOT, metavar='FOLDER', help='the repository to check')
    args = parser.parse_args()
    parts = [('guide', guide_pages(args.root), GUIDE_WORDS),
             ('internals', sorted(args.root.glob('docs/internals/**/*.md')), INTERNALS_WORDS)]
    exceeded = False
    for part, pages, budget in parts:
        counts = {page: count_words(page.read_text('utf-8')) for page in pages}
        if args.pages:
            for page, count in counts.items():
                print(f'{count:7,} {page.relative_to(args.root)}')
        total = sum(counts.values())
        print(f'{part}: {total:,} of {budget:,} words' + (f', {total - budget:,} too many' if total > budget else ''))
        exceeded |= total > budget
    return 1 if exceeded else 0


if __name__ == '__main__':
    sys.exit(main())
