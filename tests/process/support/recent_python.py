"""Finds the Python that tools/setup.sh installs with libraries which are newer than Debian's."""
import os
import subprocess

from harness import ROOT, Skip


def recent_python(*modules: str) -> str:
    """Returns the path of a Python that can import these modules, or skips the test."""
    python = os.path.join(ROOT, '.run', 'tools', 'recent-python.env', 'bin', 'python')
    imports = 'import ' + ', '.join(modules)
    for candidate in python, '/usr/bin/python3':
        if os.path.exists(candidate) and subprocess.run([candidate, '-c', imports], capture_output=True).returncode == 0:
            return candidate
    raise Skip(f'no Python has {", ".join(modules)}: install micromamba, and run tools/setup.sh recent-python')
