"""Embeds files in a C source file, as the array `const struct page TABLE[]` (src/nodes/doors/http_page.h).

Usage: embed_pages.py OUTPUT TABLE FILE...
"""
import os
import sys


def main(target: str, table: str, sources: list[str]) -> None:
    with open(target, 'w', encoding='ascii') as out:
        out.write('#include "nodes/doors/http_page.h"\n')
        names = []
        for number, source in enumerate(sources):
            with open(source, 'rb') as stream:
                data = stream.read()
            out.write(f'static const unsigned char page_{number}[] = {{\n')
            for at in range(0, len(data), 24):
                out.write(''.join(f'{byte},' for byte in data[at:at + 24]) + '\n')
            out.write('0};\n')
            names.append(f'    {{"{os.path.basename(source)}", page_{number}, {len(data)}}},\n')
        out.write(f'const struct page {table}[] = {{\n' + ''.join(names) + '    {"", 0, 0},\n};\n')


main(sys.argv[1], sys.argv[2], sys.argv[3:])
