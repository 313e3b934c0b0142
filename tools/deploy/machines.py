"""Machines that each have a network namespace and an /etc/millrace, and that can lose power."""

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from containers import Network
from host import WORK, Process, eventually, expect, overlay_system_directories, run, spawn, stop
from reader import install_millrace

CONFIG = "/etc/millrace/server.properties"
# The page's commands use the plaintext port. Users log in on this one, and at the schema registry.
LOGIN_PORT = 9094
PROPERTIES = """\
process.roles=broker,controller
node.id={id}
controller.quorum.voters={voters}
listeners=PLAINTEXT://:9092,CONTROLLER://:9093,SASL_PLAINTEXT://:{login}
advertised.listeners=PLAINTEXT://{name}:9092,SASL_PLAINTEXT://{name}:{login}
controller.listener.names=CONTROLLER
sasl.enabled.mechanisms=SCRAM-SHA-512
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:admin
millrace.bootstrap.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]
log.dirs={data}
default.replication.factor=3
offsets.topic.num.partitions=5
group.initial.rebalance.delay.ms=0
millrace.registry.listen=0.0.0.0:8081
millrace.shards=1
millrace.memory.bytes=268435456
"""


class World:
    """What all machines share: the network and the installed programs."""

    def __init__(self) -> None:
        overlay_system_directories()
        Path(CONFIG).parent.mkdir(exist_ok=True)
        self.network = Network()
        # Without the caller's variables and profiles, which would give the commands another address.
        self.environment = {"PATH": install_millrace(), "HOME": str(WORK)}


class Machine:
    """Holds one node. It begins switched off."""

    def __init__(self, world: World, name: str, node_id: int) -> None:
        self.name, self.id, self.environment = name, node_id, world.environment
        self.namespace, self.address = world.network.attach()
        world.network.publish_name(name, self.address)
        # `ip netns exec` mounts this directory over /etc/millrace.
        self.config = Path("/etc/netns", self.namespace, "millrace/server.properties")
        self.config.parent.mkdir(parents=True)
        self.enter = ["ip", "netns", "exec", self.namespace]
        self.node: Process

    def start(self) -> None:
        run("ip", "link", "set", self.namespace, "up")
        self.node = spawn(self.name, [*self.enter, "millrace", "start", "--config", CONFIG], self.environment)

    def stop(self) -> None:
        stop(self.node)

    def unplug(self) -> None:
        run("ip", "link", "set", self.namespace, "down")

    def cut_power(self) -> None:
        """The network goes first, so that no peer sees a connection close."""
        self.unplug()
        self.node.kill()
        self.node.wait()

    def log(self) -> str:
        return (WORK / f"{self.name}.log").read_text()

    def type(self, command: str) -> str:
        """All that an operator sees of a command that must succeed."""
        return self.output(f"exec 2>&1\n{command}")

    def output(self, command: str, stdin: str = "") -> str:
        return run(*self.enter, "bash", "-ec", command, stdin=stdin, env=self.environment)

    def ask(self, command: str) -> Any:
        return json.loads(self.output(f"{command} -o json"))


class Site:
    """A cluster. Its name resolves to its first machine."""

    def __init__(self, world: World, name: str, size: int, voters: Sequence[int], properties: str = "") -> None:
        self.world, self.name, self.properties = world, name, properties
        self.machines: dict[int, Machine] = {}
        self.grow(range(1, size + 1), voters)
        world.network.publish_name(name, self[1].address)

    def __getitem__(self, node_id: int) -> Machine:
        return self.machines[node_id]

    def grow(self, ids: Sequence[int], voters: Sequence[int]) -> None:
        """Lists these voters in every file, starts empty nodes, and waits until the cluster is healthy."""
        for node_id in ids:
            self.machines[node_id] = Machine(self.world, f"{self.name}-{node_id}", node_id)
        quorum = ",".join(f"{voter}@{self[voter].name}:9093" for voter in voters)
        for each in self.machines.values():
            text = PROPERTIES.format(id=each.id, name=each.name, voters=quorum, login=LOGIN_PORT, data=WORK / each.name)
            each.config.write_text(text + self.properties)
        self.start(ids)

    def start(self, ids: Iterable[int]) -> None:
        """Starts nodes, and waits until the cluster is healthy."""
        started = [self[node_id] for node_id in ids]
        for machine in started:
            machine.start()
        live = [machine for machine in self.machines.values() if machine.node.poll() is None]

        def check() -> None:
            for machine in started:
                expect(machine.ask("millrace cluster info")["brokers"], [each.id for each in live])
                machine.type("millrace cluster health")

        eventually(check, *(machine.node for machine in live))

    def cut_power(self, *ids: int) -> None:
        """To these machines at once, or else to all."""
        lost = [self[node_id] for node_id in ids or self.machines]
        for machine in lost:
            machine.unplug()
        for machine in lost:
            machine.cut_power()
