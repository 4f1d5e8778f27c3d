#!/usr/bin/env python3
"""Generates the plain manifests in deploy/kubernetes from the Helm chart.

  tools/codegen/manifests.py [DIRECTORY]

Without DIRECTORY, it also copies the alert rules and dashboards of docker/monitoring into the chart. Helm reads no files
outside a chart, and a checkout on Windows has no symbolic links.

It needs helm, which `tools/setup.sh helm` installs.
"""
import os
import pathlib
import re
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
HEADER = '# Generated from deploy/helm/synaxis by tools/codegen/manifests.py. docs/kubernetes.md explains how to use it.\n'
# Each variant has a folder, so that the operator chooses one.
VARIANTS = {'tls': 'tls.secret=synaxis-tls', 'no-tls': 'unsafe.noTls=true'}
# `kubectl apply -f` does not descend into jobs/, whose file is applied on demand.
FILES = ('statefulset.yaml', 'services.yaml', 'disruption-budget.yaml', 'network-policy.yaml', 'upgrade-role.yaml', 'backup.yaml',
         'jobs/upgrade.yaml')


def render(helm: str, values: str) -> dict[str, list[str]]:
    """Returns the chart's YAML documents by the name of their template."""
    command = [helm, 'template', 'synaxis', str(ROOT / 'deploy/helm/synaxis'), '--set', f'backup.enabled=true,upgrade.finalize=false,{values}']
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(done.stderr)
    documents: dict[str, list[str]] = {}
    parts = re.split(r'^---\n# Source: synaxis/templates/(.*)\n', done.stdout, flags=re.M)
    for template, text in zip(parts[1::2], parts[2::2]):
        documents.setdefault(template, []).append(text.strip() + '\n')
    return documents


def copy_monitoring() -> None:
    source, files = ROOT / 'docker/monitoring', ROOT / 'deploy/helm/synaxis/files'
    shutil.copyfile(source / 'rules/synaxis.yml', files / 'rules.yml')
    shutil.rmtree(files / 'dashboards')
    shutil.copytree(source / 'grafana/dashboards', files / 'dashboards')


def main() -> None:
    if len(sys.argv) == 1:
        copy_monitoring()
    helm = shutil.which('helm', path=f"{ROOT}/.run/tools{os.pathsep}{os.environ.get('PATH', '')}")
    if helm is None:
        sys.exit('helm is not installed: run tools/setup.sh helm')
    target = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else ROOT / 'deploy/kubernetes'
    for variant, values in VARIANTS.items():
        documents = render(helm, values)
        for name in FILES:
            path = target / variant / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(HEADER + '---\n'.join(documents[path.name]), encoding='utf-8')


if __name__ == '__main__':
    main()
