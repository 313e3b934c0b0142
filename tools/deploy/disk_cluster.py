"""The disks suite's cluster: secured hosts from `cluster init` whose drives are real mounts, and its topics."""

import json
import re
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from clusters import FOLDER, ask
from containers import Network
from host import WORK, Failure, eventually, expect, expect_mention, run, sh, stop
from loop_disks import MIB, Disk
from remote_hosts import ENVIRONMENT, RemoteHost, type_command

RESERVE_BYTES = 16 * MIB
SETTINGS = (
    f"millrace.disk.reserve.bytes={RESERVE_BYTES}",
    f"millrace.wal.file.bytes={2 * MIB}",
    f"millrace.memory.bytes={256 * MIB}",
    "millrace.checkpoint.interval.ms=2000",
    "millrace.shards=1",
    "offsets.topic.num.partitions=3",
    "remote.log.storage.system.enable=true",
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

    def stop(self) -> None:
        stop(self.node)

    def log(self) -> str:
        return (WORK / f"{self.name}.log").read_text()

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


class Cluster:
    """Its profile is the current one. `log_dirs` is the line for the nodes' files."""

    def __init__(self, network: Network, hosts: dict[str, str], log_dirs: str) -> None:
        store = sh("store=$(mktemp -d -p $1); chown millrace $store; echo $store", WORK).strip()
        settings = " ".join(f"--set {line}" for line in (log_dirs, f"millrace.remote.url=file://{store}", *SETTINGS))
        type_command(f"rm -rf {FOLDER}; millrace cluster init {' '.join(hosts)} {settings}")
        self.nodes = [Node(network, name, file_system) for name, file_system in hosts.items()]
        for node in self.nodes:
            type_command(f"scp -r {FOLDER}/hosts/{node.name} root@{node.name}:")
            node.type(f"sh {node.name}/install.sh")
            node.start()
        # Unlike profile.properties, this file does not make destructive commands ask first.
        profile = self.nodes[0].name
        type_command(f"millrace profile set {profile} --command-config {FOLDER}/admin/client.properties")
        type_command(f"millrace profile use {profile}")
        self.await_health()

    def await_health(self) -> None:
        """Also waits for restarted nodes, which the others may not have missed yet."""

        def check() -> None:
            for node in self.nodes:
                node.type("curl -sf http://127.0.0.1:9644/ready")
            type_command("millrace cluster health")

        eventually(check, *(node.node for node in self.nodes))

    def await_problem(self, kind: str) -> None:
        def check() -> None:
            report = json.loads(type_command("millrace cluster health -o json 2>/dev/null || true") or "{}")
            if kind not in [problem["kind"] for problem in report.get("problems", [])]:
                raise Failure(f"health does not report {kind}: {report}")

        eventually(check, self.nodes[0].node)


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
