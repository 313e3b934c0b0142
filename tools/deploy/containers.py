"""Stands in for a container engine: a network, volumes, and containers of the image of `cargo xtask dist`."""

import contextlib
import itertools
import socket
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from host import WORK, Process, run, sh, spawn, stop
from name_server import serve_names
from runtimes import Sandbox, image

GATEWAY = "10.77.0.1"
HOSTS = WORK / "hosts"


def create_bridge() -> None:
    sh("ip link add bridge0 type bridge; ip address add $1/24 dev bridge0; ip link set bridge0 up", GATEWAY)


class Network:
    """A bridge. Containers find each other through DNS, and the suite finds them in its hosts file."""

    def __init__(self) -> None:
        create_bridge()
        self.servers: list[socket.socket] = []
        self.numbers = itertools.count(2)
        self.addresses: dict[str, str] = {}
        self.publish_name("localhost", "127.0.0.1")
        run("mount", "--bind", HOSTS, "/etc/hosts")
        serve_names(GATEWAY, self.addresses.get)
        self.files = {f"/etc/{name}": WORK / f"container-{name}" for name in ("hosts", "resolv.conf")}
        self.files["/etc/hosts"].write_text("127.0.0.1 localhost\n")
        self.files["/etc/resolv.conf"].write_text(f"nameserver {GATEWAY}\n")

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
        # In place and never truncated, because clients read it through its mount at any time.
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


def volume(name: str, owner: str | None = None) -> Path:
    """A directory that belongs to `owner`, or to the image's user."""
    path = WORK / "volumes" / name
    path.mkdir(parents=True, exist_ok=True)
    run("chown", owner or image().user, path)
    return path


class Container:
    """A running container. Each one has a new address."""

    def __init__(
        self,
        network: Network,
        name: str,
        environment: Mapping[str, str],
        mounts: Mapping[str, Path],
        arguments: Sequence[str] | None = None,
    ) -> None:
        namespace, self.address = network.attach()
        network.publish_name(name, self.address)
        self.sandbox = Sandbox(Path("/run/netns", namespace), environment, {**network.files, **mounts})
        command = [*image().settings["Entrypoint"], *(arguments or image().settings["Cmd"])]
        self.process: Process = spawn(name, self.sandbox.command(command))

    def execute(self, *command: str, stdin: str = "") -> str:
        """Runs a command with the container's network and mounts, also after the node has stopped."""
        return run(*self.sandbox.command(command), stdin=stdin)

    def check_health(self) -> None:
        self.execute(*image().settings["Healthcheck"]["Test"][1:])

    def stop(self) -> None:
        stop(self.process)
