"""Small volumes for the brokers. They are file systems in memory, and go away with the mount namespace of the run."""

import shutil
from collections.abc import Iterable
from pathlib import Path

from processes import output_of
from streams import MIB, Stream

# For the catalogue, its reserve, and the stream of Kafka's groups.
OTHER_FILES_BYTES = 8 * MIB


def size_for(streams: Iterable[Stream]) -> int:
    """A volume holds one replica of each shard beside the open shared file, the space for settling and the margin: 1/32 each."""
    records = sum(stream.record_bytes() for stream in streams)
    return ((records + OTHER_FILES_BYTES) * 32 // 29 // MIB + 1) * MIB


def mount(folder: Path, size: int) -> None:
    folder.mkdir(parents=True)
    output_of(["mount", "-t", "tmpfs", "-o", f"size={size},mode=700", "volume", folder])


def free_bytes(folder: Path) -> int:
    return shutil.disk_usage(folder).free


def files(folder: Path) -> dict[Path, int]:
    """The space that each file takes. The broker may remove files meanwhile."""
    while True:
        try:
            return {path.relative_to(folder): path.stat().st_blocks * 512 for path in sorted(folder.rglob("*")) if path.is_file()}
        except FileNotFoundError:
            continue
