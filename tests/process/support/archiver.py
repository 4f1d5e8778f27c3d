"""Runs `synaxis backup --follow`, and reads its files independently of the program."""
import glob
import os
import struct
import subprocess
import time

from harness import BINARY, wait_for


def mark_times(segment):
    """Returns the Unix time in ms of each complete mark in a segment."""
    times = []
    with open(segment, 'rb') as stream:
        while len(head := stream.read(5)) == 5:
            kind, length = struct.unpack('<cI', head)
            if kind != b'M':
                stream.seek(length + 4, os.SEEK_CUR)
            elif len(body := stream.read(length + 4)) == length + 4:
                times.append(struct.unpack_from('<Q', body)[0])
    return times


class Archiver:
    """An archiver of a cluster, which runs within a `with` block. faults.Faults accepts it in place of a node."""

    def __init__(self, cluster, *options, name='archive', binary=BINARY):
        self.name, self.binary, self.env, self.proc = name, binary, {}, None
        self.path = self.data = os.path.join(cluster.base, name)
        addresses = ','.join(f'127.0.0.1:{node.resp}' for node in cluster.nodes)
        self.words = ['backup', '--follow', self.path, '--nodes', addresses, *cluster.nodes[0].tls_options(), *options]

    def __enter__(self):
        return self.start()

    def __exit__(self, kind, *_):
        self.kill()
        if kind is not None:
            print(f'--- {self.name} log\n{self.log()[-2000:]}')

    def start(self):
        with open(self.path + '.log', 'ab') as log:
            # pylint: disable-next=consider-using-with
            self.proc = subprocess.Popen([self.binary, *self.words], stdout=log, stderr=log, env={**os.environ, **self.env})
        return self

    def kill(self):
        self.proc.kill()
        self.proc.wait()

    def stop(self):
        self.proc.terminate()
        assert self.proc.wait(60) == 0

    def log(self):
        with open(self.path + '.log', encoding='utf-8') as log:
            return log.read()

    def files(self, pattern):
        return sorted(glob.glob(os.path.join(self.path, pattern)))

    def _mark_after(self, time_ms):
        def find():
            assert self.proc.poll() is None, self.log()
            newest = max((t for segment in self.files('log-*')[-2:] for t in mark_times(segment)), default=0)
            return self.files('base-*') and newest > time_ms and newest
        return wait_for('a mark and a base', find, timeout=60)

    def catch_up(self):
        """Waits until the archive has a base and all earlier writes. Returns the time of such a mark, in ms."""
        # The first mark that is dated later may have been requested earlier.
        return self._mark_after(self._mark_after(time.time() * 1000))
