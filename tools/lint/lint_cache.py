"""Remembers which C files were clean, so that lint.py checks a file again only after it or one of its headers has changed."""
import hashlib
import os
import pathlib
import re
from collections.abc import Iterable

INCLUDE = re.compile(rb'^\s*#\s*include\s+"([^"]+)"', re.M)


class CleanFiles:
    """A set of content hashes, stored in the file `path`. A change of `settings` makes every file count as changed."""

    def __init__(self, root: str, path: str, sources: Iterable[str], settings: bytes) -> None:
        self.path = pathlib.Path(path)
        self.settings = settings
        self.clean = set(self.path.read_text(encoding='ascii').split()) if self.path.exists() else set()
        texts = {name: pathlib.Path(root, name).read_bytes() for name in sources}
        self.digests = {name: hashlib.sha256(text).digest() for name, text in texts.items()}
        by_basename: dict[str, list[str]] = {}
        for name in texts:
            by_basename.setdefault(os.path.basename(name), []).append(name)

        # The include paths differ between targets, so a file depends on every source that an #include line could mean.
        def candidates(include: str) -> list[str]:
            suffix = '/' + include.split('./')[-1]
            return [name for name in by_basename.get(os.path.basename(include), []) if f'/{name}'.endswith(suffix)]
        self.includes = {name: [header for include in INCLUDE.findall(text) for header in candidates(include.decode())] for name, text in texts.items()}

    def key(self, name: str) -> str:
        """Returns a hash of the settings, the file, and all that it includes directly or indirectly."""
        reached, pending = {name}, [name]
        while pending:
            new = set(self.includes[pending.pop()]) - reached
            reached |= new
            pending += new
        parts = [self.settings, name.encode(), *(each.encode() + self.digests[each] for each in sorted(reached))]
        return hashlib.sha256(b'\0'.join(parts)).hexdigest()

    def is_clean(self, name: str) -> bool:
        return name in self.digests and self.key(name) in self.clean

    def store(self, names: Iterable[str]) -> None:
        """Replaces the stored set by these files, with the contents that they had when this object was created."""
        self.path.write_text('\n'.join(self.key(name) for name in names if name in self.digests), encoding='ascii')
