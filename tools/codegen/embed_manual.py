"""Embeds the manual in a C source file: every page directly in DOCS, and the SVG diagrams that those pages show.

Usage: embed_manual.py OUTPUT DEPFILE DOCS

DEPFILE names the directory as well as the files, so that the build notices a page that is added or removed.
"""
import pathlib
import re
import sys

from embed_pages import embed


def main(target: str, depfile: str, docs: pathlib.Path) -> None:
    pages = sorted(docs.glob('*.md'))
    shown = {name for page in pages for name in re.findall(r'\]\((images/[\w-]+\.svg)\)', page.read_text('utf-8'))}
    files = pages + [path for path in sorted(docs.glob('images/*.svg')) if str(path.relative_to(docs)) in shown]
    embed(target, 'pages', {str(path.relative_to(docs)): str(path) for path in files})
    inputs = [str(path).replace(' ', '\\ ') for path in [docs, *docs.glob('images'), *files]]
    pathlib.Path(depfile).write_text(f'{target}: {" ".join(inputs)}\n', 'utf-8')


main(sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3]))
