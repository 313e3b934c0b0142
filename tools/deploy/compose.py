"""The Compose files: validated by Compose, and run in containers of the image."""

import json
import os
from collections.abc import Iterator
from typing import Any

from containers import Container, Network, volume
from engines import DOCKER_HOST, hide_host_state, is_installed, start_containerd, start_docker
from host import BINARY, REPOSITORY, WORK, eventually, expect, expect_failure, expect_records, lines, run
from runtimes import image, runtime

RECORDS = lines("order", 100)


class Project:
    """The services of one Compose file, with their ports published."""

    def __init__(self, network: Network, file: str) -> None:
        config = json.loads(
            run("docker-compose", "-f", REPOSITORY / "deploy/compose" / file, "config", "--format=json")
        )
        self.network = network
        self.services: dict[str, Any] = config["services"]
        for name, service in self.services.items():
            expect(
                (service["build"]["context"], service["build"]["dockerfile"]), (str(REPOSITORY), "deploy/Containerfile")
            )
            for port in service["ports"]:
                network.publish_port((port["host_ip"], int(port["published"])), name, port["target"])

    def start(self, name: str) -> Container:
        service = self.services[name]
        mounts = {mount["target"]: volume(mount["source"]) for mount in service["volumes"]}
        return Container(self.network, name, service["environment"], mounts)

    def up(self) -> list[Container]:
        nodes = [self.start(name) for name in self.services]
        for node in nodes:
            eventually(node.check_health, node.process)
        return nodes


def docker_checks() -> Iterator[str]:
    hide_host_state()
    start_containerd()
    run(*start_docker(), "load", "--input", image().archive)
    variables = {"DOCKER_HOST": DOCKER_HOST, "DOCKER_CONFIG": f"{WORK}/docker-client", "MILLRACE_IMAGE": image().name}
    for file, address in [("single.yaml", "millrace:19092"), ("cluster.yaml", "node-3:19092")]:

        def compose(*words: str, file: str = file) -> str:
            return run("docker-compose", "-f", REPOSITORY / "deploy/compose" / file, *words, env=os.environ | variables)

        compose("up", "--no-build", "--wait")
        run(BINARY, "cluster", "health", "--wait", "300")
        run(BINARY, "produce", "orders", stdin=RECORDS)
        service = address.split(":")[0]
        expect_records(compose("exec", "-T", service, "millrace", "consume", "orders", "-b", address), RECORDS)
        compose("down")
        yield f"Docker runs {file} with the loaded image, and finds its nodes healthy"


def checks() -> Iterator[str]:
    network = Network()
    (node,) = Project(network, "single.yaml").up()
    run(BINARY, "produce", "orders", stdin=RECORDS)
    expect_records(node.execute("millrace", "consume", "orders", "-b", "millrace:19092"), RECORDS)
    node.stop()
    network.unpublish_ports()
    yield "single.yaml serves the host and other services"

    cluster = Project(network, "cluster.yaml")
    nodes = cluster.up()
    run(BINARY, "cluster", "health", "--wait", "300")
    run(BINARY, "topic", "create", "orders", "--partitions", "3")
    run(BINARY, "produce", "orders", stdin=RECORDS)
    nodes[0].stop()
    eventually(lambda: expect_records(run(BINARY, "consume", "orders", "-b", "localhost:9093"), RECORDS))
    yield "cluster.yaml serves the host while one node is down"

    for node in nodes[1:]:
        node.stop()
    alone = cluster.start("node-1")
    eventually(lambda: expect_failure("503", alone.check_health), alone.process)
    nodes = [alone, cluster.start("node-2"), cluster.start("node-3")]
    for node in nodes:
        eventually(node.check_health, node.process)
    expect_records(alone.execute("millrace", "consume", "orders", "-b", "node-3:19092"), RECORDS)
    yield "a node without a majority is unhealthy, and new containers continue from the volumes"

    for node in nodes:
        node.stop()
    network.unpublish_ports()
    if runtime() != "chroot" and is_installed("containerd") and is_installed("dockerd"):
        yield from docker_checks()
