#!/usr/bin/env python3
"""Writes the Grafana dashboards as JSON files.

Usage: tools/codegen/dashboards.py [FOLDER]      the default is docker/monitoring/grafana/dashboards

Afterwards, tools/codegen/manifests.py updates the copies in the Helm chart.

dashboards_panels.py defines what the panels show, and this script defines their appearance. In a query, {@} selects the
clusters and nodes chosen at the top of the dashboard. {#} selects only the clusters; it is for queries that need all
nodes, such as whether a group has a leader. Gateways that are scraped count only in the metrics of ALSO_OF_GATEWAYS.
"""
import json
import re
import sys
from dataclasses import dataclass, field
from pathlib import Path

from dashboards_panels import DASHBOARDS, VIA_GATEWAYS, Panel, Row

Json = dict[str, object]
FOLDER = Path(__file__).resolve().parents[2] / 'docker/monitoring/grafana/dashboards'
SOURCE: Json = {'type': 'prometheus', 'uid': '$datasource'}
CLUSTERS = 'cluster=~"$cluster",namespace=~"$namespace",job=~"$job"'
SELECT = {'{@': '{' + CLUSTERS + ',instance=~"$instance"', '{#': '{' + CLUSTERS}
SERIES = re.compile(r'(?:\b(?:rate|increase)\()?(synaxis_\w+)\{[^}]*\}(?:\[[^]]*\]\))?')
# The members show these figures for a gateway that reports to them, so its own series would count them again.
NOT_REPORTED = 'unless on (cluster, namespace, job, instance) synaxis_reports_to_members == 1'
ALSO_OF_GATEWAYS = {'synaxis_requests_total': NOT_REPORTED, 'synaxis_operation_latency_seconds_bucket': NOT_REPORTED,
                    'synaxis_tls_chain_expiry_timestamp_seconds': NOT_REPORTED, 'synaxis_connections': '',
                    **dict.fromkeys(VIA_GATEWAYS.values(), '')}
NO_GATEWAYS = 'unless on (cluster, namespace, job, instance) synaxis_is_gateway == 1'
COLUMNS = 24
NEUTRAL, GREEN, ORANGE, RED = 'text', 'green', 'orange', 'red'
UNKNOWN = 'Unknown'


@dataclass(frozen=True)
class PanelStyle:
    """The Grafana settings of one type of panel."""
    options: Json
    custom: Json = field(default_factory=dict)
    instant: bool = False
    color: str = 'palette-classic'


LEGEND: Json = {'calcs': [], 'displayMode': 'list', 'placement': 'bottom', 'showLegend': True}
HIDDEN: Json = {**LEGEND, 'showLegend': False}
TOOLTIP: Json = {'mode': 'multi', 'sort': 'desc'}
STYLES = {
    'timeseries': PanelStyle({'legend': LEGEND, 'tooltip': TOOLTIP}, {'fillOpacity': 10, 'lineWidth': 1, 'showPoints': 'never', 'spanNulls': False}),
    # A range query would keep showing the last value from before an outage, so a single number uses an instant query.
    'stat': PanelStyle({'colorMode': 'value', 'graphMode': 'none', 'justifyMode': 'auto', 'orientation': 'auto', 'percentChangeColorMode': 'standard',
                        'reduceOptions': {'calcs': ['last'], 'fields': '', 'values': False}, 'showPercentChange': False, 'textMode': 'auto',
                        'wideLayout': True}, instant=True, color='thresholds'),
    'state-timeline': PanelStyle({'legend': HIDDEN, 'tooltip': TOOLTIP, 'mergeValues': True, 'rowHeight': 0.8, 'showValue': 'never'},
                                 {'fillOpacity': 80, 'lineWidth': 0}, color='thresholds'),
    'table': PanelStyle({'cellHeight': 'sm', 'frameIndex': 0, 'showHeader': True}, {'align': 'auto', 'cellOptions': {'type': 'auto'}, 'inspect': False},
                        instant=True, color='thresholds'),
}


def expression(query: str) -> str:
    for short, selection in SELECT.items():
        query = query.replace(short, selection)
    return query


def target(ref: int, query: str, legend: str, kind: str) -> Json:
    style = STYLES[kind]
    query = SERIES.sub(lambda found: f'({found[0]} {ALSO_OF_GATEWAYS.get(found[1], NO_GATEWAYS)})', query)
    return {'datasource': SOURCE, 'editorMode': 'code', 'expr': expression(query), 'format': 'table' if kind == 'table' else 'time_series',
            'instant': style.instant, 'legendFormat': legend, 'range': not style.instant, 'refId': chr(ord('A') + ref)}


def thresholds(bounds: tuple[float, ...]) -> Json:
    """Returns the colour steps: green below the first bound, orange below the second, and red from there on.

    With a single bound, the colour goes from green directly to red. Grafana draws missing data in the colour of the
    first step, so that step is neutral. A panel without bounds makes no judgement and has only that step.
    """
    colors = (ORANGE, RED) if len(bounds) > 1 else (RED,)
    steps: list[Json] = [{'color': NEUTRAL, 'value': None}]
    if bounds:
        steps.append({'color': GREEN, 'value': 0})
    return {'mode': 'absolute', 'steps': steps + [{'color': color, 'value': bound} for color, bound in zip(colors, bounds)]}


def mappings(words: dict[str, tuple[str, str]]) -> list[Json]:
    """Converts {value: (text, colour)} to Grafana value mappings. The value 'N+' matches N and all larger values."""
    made: list[Json] = []
    for index, (value, (text, color)) in enumerate(words.items()):
        result: Json = {'color': color, 'index': index, 'text': text}
        if value.endswith('+'):
            made.append({'type': 'range', 'options': {'from': float(value[:-1]), 'to': None, 'result': result}})
        else:
            made.append({'type': 'value', 'options': {value: result}})
    return made


def columns(names: dict[str, str]) -> list[Json]:
    """Returns the transformations that make a table show only these labels, in this order and with these headings."""
    keep = '|'.join(names)
    return [{'id': 'filterFieldsByName', 'options': {'include': {'pattern': f'^({keep})$'}}},
            {'id': 'organize', 'options': {'excludeByName': {}, 'indexByName': {name: i for i, name in enumerate(names)}, 'renameByName': names}}]


def panel(number: int, made: Panel, at: Json) -> Json:
    style = STYLES[made.kind]
    stacking: Json = {'stacking': {'group': 'A', 'mode': 'normal'}} if made.stacked else {}
    defaults: Json = {'color': {'mode': style.color}, 'custom': {**style.custom, **stacking}, 'mappings': mappings(made.words),
                      'thresholds': thresholds(made.bounds), 'unit': made.unit}
    if made.kind == 'timeseries':
        defaults['min'] = 0
    if made.kind == 'stat':
        unknown = {'color': NEUTRAL, 'index': len(made.words), 'text': UNKNOWN}
        defaults['mappings'] = [*mappings(made.words), {'type': 'special', 'options': {'match': 'null+nan', 'result': unknown}}]
        defaults['noValue'] = UNKNOWN
    if made.kind == 'table':
        defaults['noValue'] = made.nothing
    result: Json = {'id': number, 'type': made.kind, 'title': made.title, 'description': made.text, 'datasource': SOURCE, 'gridPos': at,
                    'fieldConfig': {'defaults': defaults, 'overrides': []}, 'options': style.options,
                    'targets': [target(i, query, legend, made.kind) for i, (query, legend) in enumerate(made.queries)]}
    if made.columns:
        result['transformations'] = columns(made.columns)
    return result


def variable(name: str, label: str, of: str, query: str) -> Json:
    everything: Json = {'selected': True, 'text': 'All', 'value': '$__all'}
    return {'name': name, 'label': label, 'type': 'query', 'datasource': SOURCE, 'query': {'query': query, 'refId': of}, 'refresh': 2, 'sort': 1,
            'includeAll': True, 'allValue': '.*', 'multi': True, 'current': everything, 'options': []}


VARIABLES: list[Json] = [
    {'name': 'datasource', 'label': 'Prometheus', 'type': 'datasource', 'query': 'prometheus', 'refresh': 1, 'current': {'text': '', 'value': ''},
     'options': []},
    variable('cluster', 'Cluster', 'cluster', 'label_values(synaxis_build_info, cluster)'),
    variable('namespace', 'Namespace', 'namespace', 'label_values(synaxis_build_info{cluster=~"$cluster"}, namespace)'),
    variable('job', 'Job', 'job', 'label_values(synaxis_build_info{cluster=~"$cluster",namespace=~"$namespace"}, job)'),
    variable('instance', 'Node', 'instance', expression('label_values(synaxis_build_info{#}, instance)')),
]


def dashboard(name: str) -> Json:
    """Builds a dashboard, placing its panels from left to right and wrapping at the width of the grid."""
    title, text, contents = DASHBOARDS[name]
    panels: list[Json] = []
    x = y = height = 0
    for part in contents:
        if isinstance(part, Row) or x + part.width > COLUMNS:
            x, y, height = 0, y + height, 0
        if isinstance(part, Row):
            at = {'x': 0, 'y': y, 'w': COLUMNS, 'h': 1}
            panels.append({'id': len(panels) + 1, 'type': 'row', 'title': part.title, 'collapsed': False, 'gridPos': at, 'panels': []})
            y += 1
            continue
        panels.append(panel(len(panels) + 1, part, {'x': x, 'y': y, 'w': part.width, 'h': part.height}))
        x, height = x + part.width, max(height, part.height)
    links: list[Json] = [{'asDropdown': False, 'icon': 'external link', 'includeVars': True, 'keepTime': True, 'tags': ['synaxis'], 'targetBlank': False,
                          'title': 'Synaxis', 'tooltip': '', 'type': 'dashboards', 'url': ''}]
    return {'uid': f'synaxis-{name}', 'title': title, 'description': text, 'tags': ['synaxis'], 'schemaVersion': 39, 'version': 1, 'editable': True,
            'graphTooltip': 1, 'refresh': '30s', 'time': {'from': 'now-1h', 'to': 'now'}, 'timezone': 'browser', 'links': links,
            'templating': {'list': VARIABLES}, 'panels': panels}


def main() -> None:
    folder = Path(sys.argv[1]) if len(sys.argv) > 1 else FOLDER
    folder.mkdir(parents=True, exist_ok=True)
    for name in DASHBOARDS:
        (folder / f'{name}.json').write_text(json.dumps(dashboard(name), indent=1) + '\n')


if __name__ == '__main__':
    main()
