"""A small cluster from `cluster init` and `install.sh`, and the operator's commands against it."""

import json
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Protocol

from clusters import FOLDER
from host import WORK, Failure, Process, eventually, run, sh
from remote_hosts import ENVIRONMENT, RemoteHost, type_command


class Machine(Protocol):
    """A host of a cluster. Killing `node` cuts its power."""

    name: str
    node: Process

    def type(self, command: str) -> str: ...
    def start(self) -> None: ...
    def set_link(self, state: str) -> None: ...
    def boot(self) -> None: ...
    def discard(self) -> None: ...


SMALL = ("millrace.shards=1", f"millrace.memory.bytes={256 << 20}", "offsets.topic.num.partitions=3")


def new_store() -> list[str]:
    """The settings for an empty object store, which all hosts and the operator reach."""
    store = sh("store=$(mktemp -d -p $1); chown millrace $store; echo $store", WORK).strip()
    return ["remote.log.storage.system.enable=true", f"millrace.remote.url=file://{store}"]


def init_command(hosts: Sequence[RemoteHost], settings: Sequence[str]) -> str:
    options = " ".join(f"--set {line}" for line in (*SMALL, *settings))
    return f"millrace cluster init {' '.join(host.name for host in hosts)} {options}"


class SecuredCluster[Host: Machine]:
    """Installs the folder that `cluster init` has written for these hosts. Its profile becomes the current one."""

    # Makes destructive commands ask first.
    PROFILE = "profile.properties"

    def __init__(self, nodes: Sequence[Host], folder: Path = FOLDER, profile: str = "prod") -> None:
        self.nodes, self.folder, self.profile = list(nodes), folder, profile
        for node in self.nodes:
            self.install(node)
        type_command(f"millrace profile set {profile} --command-config {folder}/admin/{self.PROFILE}")
        type_command(f"millrace profile use {profile}")
        self.await_health()

    def __getitem__(self, node_id: int) -> Host:
        return self.nodes[node_id - 1]

    def install(self, node: Host) -> None:
        type_command(f"scp -r {self.folder}/hosts/{node.name} root@{node.name}:")
        node.type(f"sh {node.name}/install.sh")
        node.start()

    def type(self, command: str) -> str:
        """All that the operator sees of a command that must succeed."""
        return self.output(f"exec 2>&1\n{command}")

    def output(self, command: str, stdin: str = "") -> str:
        return run("bash", "-ec", command, stdin=stdin, env={**ENVIRONMENT, "MILLRACE_PROFILE": self.profile})

    def ask(self, command: str) -> Any:
        return json.loads(self.output(f"{command} -o json"))

    def await_health(self) -> None:
        """Also waits for restarted nodes, which the others may not have missed yet."""

        def check() -> None:
            for node in self.nodes:
                node.type("curl -sf http://127.0.0.1:9644/ready")
            self.type("millrace cluster health")

        eventually(check, *(node.node for node in self.nodes))

    def await_problem(self, kind: str) -> None:
        def check() -> None:
            report = json.loads(self.output("millrace cluster health -o json || true") or "{}")
            if kind not in [problem["kind"] for problem in report.get("problems", [])]:
                raise Failure(f"health does not report {kind}: {report}")

        eventually(check, self.nodes[0].node)

    def cut_power(self, *node_ids: int) -> None:
        """To these hosts at once, or else to all. The network goes first, so that no peer sees a connection close."""
        lost = [self[node_id] for node_id in node_ids] or self.nodes
        for node in lost:
            node.set_link("down")
        for node in lost:
            node.node.kill()
            node.node.wait()

    def boot(self, *node_ids: int) -> None:
        """These hosts, or else all."""
        for node in [self[node_id] for node_id in node_ids] or self.nodes:
            node.boot()
        self.await_health()

    def discard(self) -> None:
        for node in self.nodes:
            node.discard()
        shutil.rmtree(self.folder)


Site = SecuredCluster[RemoteHost]
