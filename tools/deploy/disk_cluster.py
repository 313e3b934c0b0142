"""The disks suite's cluster: secured hosts from `cluster init` whose drives are real mounts, and its topics."""

import json
import re
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from clusters import FOLDER, ask
from containers import Network
from host import eventually, expect, expect_mention, run
from loop_disks import MIB, Disk
from remote_hosts import ENVIRONMENT, RemoteHost, type_command
from secured_cluster import SecuredCluster, init_command, new_store

RESERVE_BYTES = 16 * MIB
SETTINGS = (
    f"millrace.disk.reserve.bytes={RESERVE_BYTES}",
    f"millrace.wal.file.bytes={2 * MIB}",
    "millrace.checkpoint.interval.ms=2000",
)


class Node(RemoteHost):
    """A host with a disk at /mnt/a, /mnt/b and /mnt/c."""

    def __init__(self, network: Network, name: str, file_system: str) -> None:
        super().__init__(network, name)
        self.file_system = file_system
        self.disks: dict[str, Disk] = {}
        for drive in "abc":
            self.mount_new_disk(drive)

    def mount_new_disk(self, drive: str) -> None:
        self.disks[drive] = Disk(self.file_system, self.root / "mnt" / drive)

    def swap_disk(self, drive: str) -> Disk:
        """Mounts a new disk in place of a failed one, and returns the failed disk."""
        failed = self.disks[drive]
        eventually(failed.unmount)
        self.mount_new_disk(drive)
        return failed

    def configure(self, key: str, value: str) -> None:
        file = self.root / "etc/millrace/server.properties"
        file.write_text(re.sub(f"(?m)^{re.escape(key)}=.*", f"{key}={value}", file.read_text()))

    def restart_with(self, *drives: str) -> None:
        self.configure("log.dirs", ",".join(f"/mnt/{drive}/millrace" for drive in drives))
        self.stop()
        self.start()

    def await_log(self, phrase: str, after: str) -> None:
        """`after` is an earlier state of the log."""
        eventually(lambda: expect_mention(self.log()[len(after) :], phrase), self.node)

    def directory(self, partition: str) -> Path:
        """A partition's directory, on whichever drive it is. The node creates it with the first flush."""
        pattern = f"mnt/*/millrace/{partition}"
        eventually(lambda: expect(len(list(self.root.glob(pattern))), 1))
        return next(self.root.glob(pattern))

    def disk_of(self, partition: str) -> Disk:
        return self.disks[self.directory(partition).parents[1].name]


class Cluster(SecuredCluster[Node]):
    """`log_dirs` is the line for the nodes' files."""

    # Unlike profile.properties, this file does not make destructive commands ask first.
    PROFILE = "client.properties"

    def __init__(self, network: Network, hosts: dict[str, str], log_dirs: str) -> None:
        nodes = [Node(network, name, file_system) for name, file_system in hosts.items()]
        type_command(f"rm -rf {FOLDER}; {init_command(nodes, [log_dirs, *new_store(), *SETTINGS])}")
        super().__init__(nodes, profile=nodes[0].name)


def drives(node_id: int) -> dict[str, Any]:
    """A node's rows of `drive list`, by the name of their mount point."""
    return {Path(row["directory"]).parent.name: row for row in ask(f"millrace drive list --node {node_id}")}


class Topic:
    """A topic with one partition on these nodes, and the acknowledged records that it must have."""

    def __init__(self, name: str, replicas: Sequence[int], options: str = "") -> None:
        self.name = name
        self.records: list[str] = []
        type_command(f"millrace topic create {name} -p 1 -r {len(replicas)} -c segment.bytes={MIB} {options}")
        type_command(f"millrace partition move {name} 0 --to {','.join(map(str, replicas))}")

    def write(self, count: int = 10, size: int = 100, age_days: int = 0) -> None:
        values = [f"{self.name}-{len(self.records) + index}-".ljust(size, "x") for index in range(count)]
        timestamp = int(time.time() - age_days * 86400) * 1000
        text = "".join(json.dumps({"value": value, "timestamp": timestamp}) + "\n" for value in values)
        run("millrace", "produce", self.name, "--input", "json", stdin=text, env=ENVIRONMENT)
        self.records += values

    def write_segments(self, count: int, age_days: int = 0) -> None:
        """Fills about this many segments with large batches, and adds small ones, which go through the WAL."""
        self.write(4 * count, 250_000, age_days)
        self.write(age_days=age_days)

    def check(self, start: int = 0, suffix: str = "", options: str = "") -> None:
        """A consumer gets exactly the records from the offset `start` on."""
        read = type_command(f"millrace consume {self.name}{suffix} --format '%o=%s\\n' {options} 2>consume.log")
        expect(read.split(), [f"{offset}={value}" for offset, value in enumerate(self.records)][start:])

    def leader(self) -> object:
        return ask(f"millrace topic describe {self.name}")["partitions"][0]["leader"]

    def delete(self, suffix: str = "") -> None:
        type_command(f"millrace topic delete {self.name}{suffix}")
