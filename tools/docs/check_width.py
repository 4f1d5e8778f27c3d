#!/usr/bin/env python3
"""Checks that the prose of Markdown files fits 120 columns.

Usage: tools/docs/check_width.py [FILE...]      the default is every Markdown file in the repository

Code blocks, table rows and one-line comments are exempt, and so is a line with a single word, such as a long link.
"""
import os
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
COLUMNS = 120
EXEMPT = re.compile(r'\s*(\|.*|<!--.*-->|([-*>] |\d+\. )?(\S*\[[^\]]*\])?\S+)')


def markdown_files() -> list[pathlib.Path]:
    found = []
    for folder, folders, names in os.walk(ROOT):
        folders[:] = [name for name in folders if not name.startswith(('build', '.git', '.run', 'node_modules'))]
        found += [pathlib.Path(folder, name) for name in names if name.endswith('.md')]
    return sorted(found)


def long_lines(text: str) -> list[int]:
    """Returns the numbers of the lines of prose that are too long."""
    numbers, in_code = [], False
    for number, line in enumerate(text.split('\n'), 1):
        in_code ^= line.lstrip().startswith('```')
        if len(line) > COLUMNS and not in_code and not EXEMPT.fullmatch(line):
            numbers.append(number)
    return numbers


def main(names: list[str]) -> int:
    paths = [pathlib.Path(name) for name in names] or markdown_files()
    findings = [f'{os.path.relpath(path)}:{number}: the line is longer than {COLUMNS} columns'
                for path in paths for number in long_lines(path.read_text('utf-8'))]
    print(*findings, f'width: {len(paths)} files, {len(findings)} findings', sep='\n')
    return 1 if findings else 0


if __name__ == '__main__':
    sys.exit(main(sys.argv[1:]))
