"""Implements the rules of check_structure.py that need the whole tree. Each rule reports one kind of problem:

  undefined  A header declares a function that no source file defines.
  unused     A function casts a parameter to void, although it is never used as a callback with a fixed signature.
  constant   A constant of an anonymous enum is never used.
  label      A comment in src/ or sim/ cites a label such as K8 that is not defined in docs/, in
             tools/testing/mutants.py, or in a comment that states an invariant.
  protocol   Code in src/ or sim/, outside src/consensus/, calls a protocol-specific function such as raft_step().
"""
import collections
import re
from collections.abc import Callable, Iterable, Mapping

Found = Callable[[str, int, str, str], None]

COMMENT = re.compile(r'/\*.*?\*/', re.S)
DECLARED = re.compile(
    r'^(?!static|typedef|extern|return)(?:[\w*]+[ *]+)+?(\w+)\([^;{}()]*(?:\([^;{}()]*\)[^;{}()]*)*\)(?:\s*__attribute__\(\(.*?\)\)+)?;', re.M)
DEFINED = re.compile(r'^(?!static\b)(?:[\w*]+[ *]+)+?(\w+)\(', re.M)
FUNCTION = re.compile(r'^(?:static )?\w[\w *]*?\b(\w+)\(([^;{}]*)\)\n\{\n((?:.*\n)*?)\}\n', re.M)
LABEL = re.compile(r'\b([A-Z]{1,2}\d{1,2})[a-z]?\b')
EXPLAINED = re.compile(r'(?:^|[.:;*(\n]) *([A-Z]{1,2}\d{1,2}):? +(?=[a-z(])', re.M)
KEYS = {'src/io/security/node_keys.c', 'src/io/security/node_keys.h'}  # may call a protocol, to pass it its keys
PROTOCOL = re.compile('src/consensus/([^/]+)/')
ANONYMOUS_ENUM = re.compile(r'^enum \{(.*?)\}', re.M | re.S)
NO_LABELS = {'C11', 'C17', 'C99', 'F1'}  # C standards and a keyboard key


def strip_comments(text: str) -> str:
    """Removes the comments from C source, preserving line numbers."""
    return COMMENT.sub(lambda comment: '\n' * comment.group(0).count('\n'), text)


def check_declared(sources: Mapping[str, str], found: Found) -> None:
    defined = {name for path, text in sources.items() if path.endswith('.c') for name in DEFINED.findall(strip_comments(text))}
    for path, text in sources.items():
        if path.endswith('.h'):
            for match in DECLARED.finditer(strip_comments(text)):
                if match.group(1) not in defined:
                    found(path, strip_comments(text)[:match.start()].count('\n') + 1, 'undefined', f'{match.group(1)}() is declared and defined nowhere')


def check_parameters(sources: Mapping[str, str], found: Found) -> None:
    passed_on = set(re.findall(r'\b([a-z]\w+)\b(?!\()', '\n'.join(strip_comments(text) for text in sources.values())))
    for path, text in sources.items():
        for match in FUNCTION.finditer(text) if path.endswith('.c') and not path.startswith('tests/') else ():
            name, parameters, body = match.groups()
            for unused in re.findall(r'\(void\)(\w+)[;,]', body):
                if name not in passed_on and '#if' not in body and re.search(rf'\b{unused}\b', parameters):
                    found(path, text[:match.start()].count('\n') + 1, 'unused', f'{name}() takes {unused} for nobody')


def check_constants(sources: Mapping[str, str], found: Found) -> None:
    everything = '\n'.join(strip_comments(text) for text in sources.values())
    uses = collections.Counter(re.findall(r'\b[A-Z]\w+\b', everything))
    pasted = tuple(re.findall(r'\b([A-Z]\w*)##', everything))
    for path, text in sources.items():
        for match in ANONYMOUS_ENUM.finditer(strip_comments(text)):
            for name in re.findall(r'\b([A-Z]\w+) =', match.group(1)):
                if uses[name] == 1 and not (pasted and name.startswith(pasted)):
                    found(path, strip_comments(text)[:match.start()].count('\n') + 1, 'constant', f'{name} is used nowhere')


def check_labels(sources: Mapping[str, str], texts: Iterable[str], found: Found) -> None:
    known = {label for text in texts for label in LABEL.findall(text)} | NO_LABELS
    for text in sources.values():
        for comment in COMMENT.findall(text):
            known.update(EXPLAINED.findall(comment))
    for path, text in sources.items():
        for comment in COMMENT.finditer(text):
            for match in LABEL.finditer(comment.group(0)):
                if match.group(1) not in known:
                    found(path, text[:comment.start() + match.start()].count('\n') + 1, 'label', f'{match.group(1)} is explained nowhere')


def check_protocols(sources: Mapping[str, str], found: Found) -> None:
    names = {folder.group(1) for path in sources if (folder := PROTOCOL.match(path))}
    for path, text in sources.items():
        asked = names and not path.startswith('src/consensus/') and path not in KEYS
        for match in re.finditer(rf'\b(?:{"|".join(names)})_\w+(?=\()', strip_comments(text)) if asked else ():
            found(path, strip_comments(text)[:match.start()].count('\n') + 1, 'protocol', f'{match.group()}() is for src/consensus/ alone: consensus.h asks it')


def check(files: Mapping[str, str], found: Found) -> None:
    """Runs all rules. `files` maps every path in the tree to its text, and `found` receives each violation."""
    code = {path: text for path, text in files.items() if path.endswith(('.c', '.h'))}
    check_declared(code, found)
    check_parameters(code, found)
    check_constants(code, found)
    own = {path: text for path, text in code.items() if path.startswith(('src/', 'sim/'))}
    check_protocols(own, found)
    check_labels(own, [text for path, text in files.items() if path.startswith('docs/') or path == 'tools/testing/mutants.py'], found)
