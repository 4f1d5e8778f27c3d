#!/usr/bin/env python3
"""Writes the panels of the Grafana dashboards as a JavaScript module for the console.

Usage: console_boards.py OUTPUT

The console always shows the whole cluster and uses its own window for rates, so this script removes Grafana's cluster
and node selectors and its rate interval from the queries.
"""
import json
import sys

from dashboards_panels import DASHBOARDS, Panel, Row


def query(text: str) -> str:
    for selection in ('{@,', '{#,'):
        text = text.replace(selection, '{')
    return text.replace('{@}', '').replace('{#}', '').replace('[$__rate_interval]', '')


def part(made: Panel | Row) -> dict[str, object]:
    if isinstance(made, Row):
        return {'row': made.title}
    return {'title': made.title, 'text': made.text, 'queries': [(query(text), legend) for text, legend in made.queries], 'unit': made.unit, 'kind': made.kind,
            'stacked': made.stacked, 'bounds': made.bounds, 'words': made.words}


def main(target: str) -> None:
    boards = [{'name': name, 'title': title, 'text': text, 'panels': [part(made) for made in panels]} for name, (title, text, panels) in DASHBOARDS.items()]
    with open(target, 'w', encoding='utf-8') as out:
        out.write(f'export const boards = {json.dumps(boards, separators=(",", ":"))};\n')


if __name__ == '__main__':
    main(sys.argv[1])
