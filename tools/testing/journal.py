"""Records the outcome and the times of each test and step as it ends, so that ./test --resume can omit what has passed.

The journal has one JSON object on each line. A run discards the lines of other source trees.
"""
import contextlib
import hashlib
import json
import os
import pathlib
import subprocess
import threading
import uuid
from dataclasses import asdict

from results import Outcome

WHOLE_STEP = ''  # the name of the test in a record that describes all tests of a step


def digest(*values: object) -> str:
    return hashlib.sha256(repr(values).encode()).hexdigest()[:16]


def tree_identity(root: str) -> str:
    """Returns a digest that changes with any file that git does not ignore. Without git, it is different at every call.

    It covers the files' times, because an edit that was undone may have been in place while some tests ran.
    """
    try:
        listed = subprocess.run(['git', 'ls-files', '-z', '--cached', '--others', '--exclude-standard'], cwd=root, check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError):
        return uuid.uuid4().hex
    paths = [os.path.join(root, name) for name in os.fsdecode(listed.stdout).split('\0') if name]
    files = {path: os.lstat(path) for path in paths if os.path.lexists(path)}
    return digest(sorted((path, status.st_size, status.st_mode, status.st_mtime_ns) for path, status in files.items()))


class Journal:
    """The outcomes of all runs on the source tree at `root`. A step's `key` must cover whatever else decides its results."""

    def __init__(self, root: str) -> None:
        self.path = pathlib.Path(root, '.run', 'test-journal.jsonl')
        self.lock = threading.Lock()
        self.tree = tree_identity(root)
        self.passed: dict[str, dict[str, int]] = {}
        lines = self.path.read_text('utf-8', 'replace').splitlines() if self.path.exists() else []
        kept = []
        for line in lines:
            with contextlib.suppress(ValueError):  # An interruption can leave half a line.
                if (record := json.loads(line))['tree'] == self.tree:
                    self.remember(record['key'], record['test'], record['passed'])
                    kept.append(line + '\n')
        self.path.parent.mkdir(exist_ok=True)
        self.path.write_text(''.join(kept), 'utf-8')

    def remember(self, key: str, test: str, passed: int) -> None:
        tests = self.passed.setdefault(key, {})
        if passed:
            tests[test] = passed
        else:
            tests.pop(test, None)
            tests.pop(WHOLE_STEP, None)

    def passed_earlier(self, key: str) -> dict[str, int]:
        """Maps the step's tests whose latest outcome before this run was a pass to their numbers of cases."""
        return self.passed.get(key, {})

    def record(self, step: str, key: str, outcome: Outcome) -> None:
        with self.lock, self.path.open('a', encoding='utf-8') as stream:
            stream.write(json.dumps({'step': step, **asdict(outcome), 'key': key, 'tree': self.tree}) + '\n')
