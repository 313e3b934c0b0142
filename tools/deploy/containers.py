"""Stands in for a container engine: runs the image's commands as its user, in a chroot with a network of its own.

The files, user, command and health check come from deploy/Containerfile. The libraries and the few programs of the
base image are the host's, and the RUN steps are not executed.
"""

import contextlib
import itertools
import json
import shutil
import socket
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from host import BINARY, REPOSITORY, WORK, Process, Word, run, sh, spawn, stop

BASE_PROGRAMS = ("sh", "sed", "curl")
HOSTS = WORK / "hosts"


class Image:
    """The last stage of the Containerfile."""

    def __init__(self) -> None:
        stage = (REPOSITORY / "deploy/Containerfile").read_text().rsplit("\nFROM ", 1)[1]
        steps = [line.split(" ", 1) for line in stage.splitlines() if line[:1].isupper()]
        last = {name: argument for name, argument in steps}
        self.user = last["USER"]
        self.entrypoint: list[str] = json.loads(last["ENTRYPOINT"])
        self.arguments: list[str] = json.loads(last["CMD"])
        self.health_check: list[str] = json.loads(last["HEALTHCHECK"].split(" CMD ")[1])
        self.files = {f"/usr/bin/{name}": Path(shutil.which(name) or name) for name in BASE_PROGRAMS}
        for words in (argument.split() for name, argument in steps if name == "COPY"):
            self.files[words[-1]] = BINARY if words[0] == "--from=build" else REPOSITORY / words[0]


class Network:
    """A bridge, with a hosts file in place of DNS."""

    def __init__(self) -> None:
        sh("ip link add bridge0 type bridge; ip address add 10.77.0.1/24 dev bridge0; ip link set bridge0 up")
        self.servers: list[socket.socket] = []
        self.numbers = itertools.count(2)
        self.addresses = {"localhost": "127.0.0.1"}
        self.publish_name("localhost", "127.0.0.1")
        run("mount", "--bind", HOSTS, "/etc/hosts")

    def attach(self) -> tuple[str, str]:
        """A new network namespace, and its address."""
        number = next(self.numbers)
        namespace, address = f"host{number}", f"10.77.0.{number}"
        sh(
            "ip netns add $1; ip link add $1 type veth peer name eth0 netns $1; ip link set $1 master bridge0 up; "
            "ip -n $1 address add $2/24 dev eth0; ip -n $1 link set eth0 up; ip -n $1 link set lo up",
            namespace,
            address,
        )
        return namespace, address

    def publish_name(self, name: str, address: str) -> None:
        self.addresses[name] = address
        text = "".join(f"{address} {name}\n" for name, address in self.addresses.items())
        # In place and never truncated, because nodes read it through their mounts at any time.
        HOSTS.touch()
        with HOSTS.open("r+") as file:
            file.write(text.ljust(4096, "\n"))

    def publish_port(self, listen: tuple[str, int], name: str, port: int) -> None:
        """Forwards connections to a port of the container with this name."""
        server = socket.create_server(listen)
        self.servers.append(server)

        def accept() -> None:
            while True:
                try:
                    client, _ = server.accept()
                except OSError:
                    return
                try:
                    node = socket.create_connection((self.addresses[name], port))
                except OSError:
                    client.close()
                    continue
                for pair in ((client, node), (node, client)):
                    threading.Thread(target=copy, args=pair, daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def unpublish_ports(self) -> None:
        while self.servers:
            with self.servers.pop() as server:
                server.shutdown(socket.SHUT_RDWR)


def copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)


def volume(name: str, owner: str) -> Path:
    path = WORK / "volumes" / name
    path.mkdir(parents=True, exist_ok=True)
    run("chown", owner, path)
    return path


class Container:
    """A running container. Each one has a new root directory and a new address."""

    def __init__(
        self,
        network: Network,
        name: str,
        environment: Mapping[str, str],
        mounts: Mapping[str, Path],
        arguments: Sequence[str] | None = None,
    ) -> None:
        self.image = Image()
        namespace, self.address = network.attach()
        network.publish_name(name, self.address)
        root = WORK / namespace
        files = {**self.image.files, "/etc/hosts": HOSTS, "/dev/null": Path("/dev/null")}
        libraries = {path: Path(path) for path in ("/usr/lib", "/lib", "/lib64") if Path(path).exists()}
        for path, source in {**libraries, **files, "/proc": Path("/proc"), **mounts}.items():
            point = root / path.lstrip("/")
            (point if source.is_dir() else point.parent).mkdir(parents=True, exist_ok=True)
            if not source.is_dir():
                point.touch()
            run("mount", "--bind", "-o", "rw" if path in mounts else "ro", source, point)
        (root / "bin").symlink_to("usr/bin")
        (root / "etc/nsswitch.conf").write_text("hosts: files\n")
        self.prefix: list[Word] = ["nsenter", f"--net=/run/netns/{namespace}"]
        self.prefix += ["chroot", f"--userspec={self.image.user}", root]
        self.environment = {"PATH": "/usr/sbin:/usr/bin", **environment}
        command = [*self.prefix, *self.image.entrypoint, *(arguments or self.image.arguments)]
        self.process: Process = spawn(name, command, self.environment)

    def execute(self, *command: str, stdin: str = "") -> str:
        return run(*self.prefix, *command, stdin=stdin, env=self.environment)

    def check_health(self) -> None:
        self.execute(*self.image.health_check)

    def stop(self) -> None:
        stop(self.process)
