"""Undoes the compression of an archive's files, and measures it."""
import ctypes
import struct
from pathlib import Path

from harness import Cluster
from support.archiver import Archiver
from support.programs import check_program, javascript

RECORD_BYTES_MAX = 16 << 20


def uncompressed(path: str | Path) -> bytes:
    """Returns a finished segment or base, with each compressed record replaced by the record inside it."""
    decompress = ctypes.CDLL('libzstd.so.1').ZSTD_decompress
    room = ctypes.create_string_buffer(RECORD_BYTES_MAX)
    records = []
    with open(path, 'rb') as stream:
        while head := stream.read(5):
            kind, length = struct.unpack('<cI', head)
            rest = stream.read(length + 4)
            if kind == b'Z':
                size = decompress(room, ctypes.c_size_t(len(room)), rest, ctypes.c_size_t(length))
                assert size > 0, f'{path} does not decompress'
                records.append(ctypes.string_at(room, size))
            else:
                records.append(head + rest)
    return b''.join(records)


def sizes(paths: list[str]) -> tuple[int, int]:
    """Returns the bytes of these files as they are, and uncompressed."""
    return sum(Path(path).stat().st_size for path in paths), sum(len(uncompressed(path)) for path in paths)


def archive_jobs(cluster: Cluster, archiver: Archiver, count: int, rate: int) -> tuple[int, int]:
    """Archives small BullMQ jobs, and returns the sizes() of the segments."""
    url = f'redis://127.0.0.1:{cluster.nodes[0].resp}'
    with archiver:
        archiver.catch_up()
        check_program(javascript('bullmq_paced.mjs', str(count), str(rate)), 'completed', url=url, seconds=90 + count // rate)
        archiver.stop()
    return sizes(archiver.files('log-*'))
