"""Translates the templates of the generated manual pages (tools/docs/pages) to C, for tools/docs/gen_docs.c.

Usage: page_templates.py OUTPUT TEMPLATE...

NAME.md.in becomes the function page_NAME(), which appends the page to a buffer. In a template, `{{size EXPRESSION}}`
becomes the call `put_size(out, EXPRESSION)`, and likewise for the other functions of tools/docs/page_parts.h. The
compiler therefore supplies the value of each constant, and rejects the name of one that does not exist.
"""
import pathlib
import re
import sys

# The headers that declare the constants which the templates use.
HEADERS = ('page_parts.h', 'consensus/pbft/pbft_msg.h', 'nodes/cache_node/machine/cache_sm.h',
           'nodes/replicated/engine/execution.h', 'nodes/node.h',
           'nodes/keyspace/host/message_backlog.h', 'nodes/queue_node/group_queue.h', 'lua/scripts.h',
           'utils/bounds.h', 'utils/config.h', 'utils/database.h', 'utils/limits.h')


def literal(text: str) -> str:
    return '"' + ''.join(chr(b) if 32 <= b < 127 and chr(b) not in '"\\?' else f'\\{b:03o}' for b in text.encode()) + '"'


def function(template: pathlib.Path) -> str:
    calls = []
    for line in template.read_text('utf-8').splitlines(keepends=True):
        for text, name, argument in re.findall(r'(.*?)(?:\{\{(\w+) ?(.*?)\}\}|\Z)', line, re.S):
            if text:
                calls.append(f'buf_append_str(out, {literal(text)})')
            if name == 'origin':
                argument += ', ' + literal(template.name)
            if name:
                calls.append(f'put_{name}(out{", " if argument else ""}{argument})')
    page = template.name.removesuffix('.md.in').replace('-', '_')
    return f'void page_{page}(struct buf *out)\n{{\n' + ''.join(f'    {call};\n' for call in calls) + '}\n'


def main(target: str, templates: list[str]) -> None:
    includes = ''.join(f'#include "{header}"\n' for header in HEADERS)
    pathlib.Path(target).write_text(includes + ''.join(function(pathlib.Path(name)) for name in templates), 'ascii')


main(sys.argv[1], sys.argv[2:])
