"""The image's defaults and the Compose files: validated by Compose, and run on real nodes."""

import json
from collections.abc import Iterator
from typing import Any

from containers import Container, Image, Network, volume
from host import BINARY, REPOSITORY, WORK, eventually, expect, expect_failure, expect_records, lines, run, sh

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
        mounts = {mount["target"]: volume(mount["source"], Image().user) for mount in service["volumes"]}
        return Container(self.network, name, service["environment"], mounts)

    def up(self) -> list[Container]:
        nodes = [self.start(name) for name in self.services]
        for node in nodes:
            eventually(node.check_health, node.process)
        return nodes


def image_checks(network: Network) -> Iterator[str]:
    data = {"/var/lib/millrace": volume("image", Image().user)}
    node = Container(network, "image", {}, data)
    eventually(node.check_health, node.process)
    node.execute("millrace", "produce", "orders", stdin=RECORDS)
    node.stop()
    expect_failure("connect", node.check_health)
    yield "the image runs without variables, and is healthy only while the node serves"

    secrets = WORK / "secrets"
    secrets.mkdir()
    sh(
        "cd $1; echo store-secret >password; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
        "-subj /CN=localhost -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE "
        "-keyout key.pem -out cert.pem; "
        "openssl pkcs12 -export -inkey key.pem -in cert.pem -passout file:password -out node.p12; chmod 644 *",
        secrets,
    )
    variables = {
        "KAFKA_ADVERTISED_LISTENERS": "SSL://localhost:9093",
        "KAFKA_SSL_KEYSTORE_FILENAME": "node.p12",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": "password",
        "KAFKA_SSL_KEY_CREDENTIALS": "password",
        "KAFKA_MILLRACE_HTTP_TLS": "true",
        "KAFKA_MILLRACE_METRICS_LISTEN": ":9700",
    }
    node = Container(network, "image", variables, {**data, "/etc/kafka/secrets": secrets})
    eventually(node.check_health, node.process)
    tls = ["-b", "localhost:9093", "--tls-ca", "/etc/kafka/secrets/cert.pem"]
    expect_records(node.execute("millrace", "consume", "orders", *tls), RECORDS)
    node.stop()
    yield "the TLS variables of the apache/kafka image work, and the health check follows the HTTP port"


def checks() -> Iterator[str]:
    network = Network()
    yield from image_checks(network)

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
