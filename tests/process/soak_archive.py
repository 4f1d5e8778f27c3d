"""The archiver of the soak."""
import lzma
import os
import pathlib
import threading

from harness import Cluster
from support.archiver import Archiver
from support.backups import inspect


class SoakArchiver(Archiver):
    """Compresses closed segments while the cluster needs the disk. The payloads repeat, so this saves nearly all of their space."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.packed = pathlib.Path(self.path + '.packed')
        self.packed.mkdir()
        self.stopping = threading.Event()
        self.packer = threading.Thread(target=self._pack, daemon=True)
        self.packer.start()

    def _pack(self) -> None:
        while not self.stopping.wait(1):
            for segment in map(pathlib.Path, self.files('log-*.segment')[:-2]):
                (self.packed / segment.name).write_bytes(lzma.compress(segment.read_bytes(), check=lzma.CHECK_NONE, preset=1))
                segment.unlink()

    def check_running(self) -> None:
        assert self.proc.poll() is None, f'the archiver exited with {self.proc.returncode}'
        assert 'has a gap' not in self.log(), 'the archive has a gap'

    def verify(self) -> str:
        """Checks the stopped archive, and leaves only its first base, so that a restore replays the whole run. Returns a summary."""
        self.stopping.set()
        self.packer.join()
        for segment in self.packed.iterdir():
            pathlib.Path(self.path, segment.name).write_bytes(lzma.decompress(segment.read_bytes()))
        report = inspect(self.path)
        assert not report['problems'], report
        for base in self.files('base-*')[1:]:
            os.remove(base)
        log_mb = sum(map(os.path.getsize, self.files('log-*'))) / 1e6
        return f"an archive with {log_mb:.0f} MB of entries, no gap, and {len(report['restorable']) - 1} pauses between its marks"
