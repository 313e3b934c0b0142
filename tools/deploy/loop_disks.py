"""Real file systems on loop devices, which can fill up and fail."""

import fcntl
import itertools
import os
import shutil
import struct
from pathlib import Path

from host import WORK, run, sh

MIB = 1 << 20
# The ioctl of ext4 and XFS after which all I/O fails, and its flag that drops unwritten data.
SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2


class Disk:
    """A new file system in a sparse file, mounted at `path`."""

    numbers = itertools.count()

    def __init__(self, kind: str, path: Path) -> None:
        self.image = WORK / f"disk-{next(self.numbers)}.img"
        sh("truncate -s 512M $2; mkfs.$1 -q $2", kind, self.image)
        self.mount(path)

    def mount(self, path: Path) -> None:
        self.path = path
        # A device that is in use is detached when its last user has gone, even if the suite is killed.
        script = "mkdir -p $2; loop=$(losetup --find --show $1); trap 'losetup -d $loop' EXIT; mount $loop $2"
        sh(script, self.image, path)

    def unmount(self) -> None:
        """Fails while a node has an open file on the disk."""
        run("umount", self.path)

    def fail(self) -> None:
        """The disk works again once it is mounted again."""
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(descriptor)

    def free_bytes(self) -> int:
        return shutil.disk_usage(self.path).free

    def fill(self, free_bytes: int) -> None:
        """Takes all other space, as another program would."""
        filler = self.path / "filler"
        filler.touch()
        length = self.free_bytes() - free_bytes
        if length > 0:
            run("fallocate", "--offset", str(filler.stat().st_size), "--length", str(length), filler)

    def remove_filler(self) -> None:
        (self.path / "filler").unlink()
