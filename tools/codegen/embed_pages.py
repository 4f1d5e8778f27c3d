"""Embeds files in a C source file, as the array `const struct page TABLE[]` (src/nodes/doors/http/http_page.h).

Usage: embed_pages.py OUTPUT TABLE FILE...
"""
import os
import sys


def embed(target: str, table: str, sources: dict[str, str]) -> None:
    """Writes the array `table` to the file `target`. `sources` maps the name of each page to its file."""
    with open(target, 'w', encoding='ascii') as out:
        out.write('#include "nodes/doors/http/http_page.h"\n')
        names = []
        for number, (name, source) in enumerate(sources.items()):
            with open(source, 'rb') as stream:
                data = stream.read()
            out.write(f'static const unsigned char page_{number}[] = {{\n')
            for at in range(0, len(data), 24):
                out.write(''.join(f'{byte},' for byte in data[at:at + 24]) + '\n')
            out.write('0};\n')
            names.append(f'    {{"{name}", page_{number}, {len(data)}}},\n')
        out.write(f'const struct page {table}[] = {{\n' + ''.join(names) + '    {"", 0, 0},\n};\n')


if __name__ == '__main__':
    embed(sys.argv[1], sys.argv[2], {os.path.basename(path): path for path in sys.argv[3:]})
