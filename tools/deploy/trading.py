"""The application of the suites `recovery` and `backup`: its sites, topics, clients, schemas and access rules."""

import json
import re
import secrets
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from clusters import FOLDER, THREE
from containers import Network
from host import WORK, eventually, expect, expect_failure, lines
from procedures import TIME
from remote_hosts import RemoteHost, type_command
from secured_cluster import SecuredCluster, Site, init_command, new_store
from traffic import PARTITIONS, Traffic

SETTINGS = ("millrace.registry.listen=0.0.0.0:8081", "group.initial.rebalance.delay.ms=0")
# So long that only `backup now` and a deletion upload.
DAILY_BACKUP = "millrace.backup.interval.ms=86400000"
STORE = f"--server-config {FOLDER}/hosts/host-a/server.properties"
AS_ALICE = "--sasl-user alice --sasl-password alice-secret"


def new_site(
    network: Network, names: Sequence[str] = THREE, settings: Sequence[str] = (), name: str = "", options: str = ""
) -> Site:
    """A cluster with the application's users. `name` is that of its folder and profile, if not the manual's."""
    hosts, folder = [RemoteHost(network, host) for host in names], Path(name or FOLDER)
    type_command(f"{init_command(hosts, [*SETTINGS, *settings])} --dir {folder} {options}")
    site = SecuredCluster(hosts, folder, name or "prod")
    for user in ("alice", "shop"):
        site.output(f"millrace user set {user}", f"{user}-secret\n")
    return site


def backup_settings() -> list[str]:
    return [*new_store(), f"millrace.backup.secrets.key={secrets.token_hex(32)}"]


def store_of(site: Site) -> str:
    return site[1].type("sed -n 's|^millrace.remote.url=file://||p' /etc/millrace/server.properties").strip()


def start_traffic(at: Site, topic: str, options: str = "", group: str = "checkout") -> Traffic:
    """The clients have the generated settings, with the login of a user who may use only this topic and group."""
    at.type(f"millrace topic create {topic} --partitions {PARTITIONS} {options}")
    at.type(f"millrace acl add --allow User:shop --producer --consumer --topic {topic} --group {group}")
    folder = WORK / f"{topic}-clients"
    folder.mkdir(exist_ok=True)
    shutil.copy(at.folder / "ca.pem", folder)
    generated = (at.folder / "admin/librdkafka.properties").read_text()
    login = "sasl.username=shop\nsasl.password=shop-secret\n"
    (folder / "librdkafka.properties").write_text(re.sub("(?m)^sasl.(username|password)=.*\n", "", generated) + login)
    traffic = Traffic(folder, topic, group)
    traffic.await_delivery()
    return traffic


def await_commit(at: Site, traffic: Traffic) -> list[int]:
    """Waits until the group has committed the records that were sent so far, and returns their end offsets."""
    ends = traffic.sent_ends()

    def check() -> None:
        rows = at.ask(f"millrace group describe {traffic.group}")["offsets"]
        expect(sum((row["committed"] or 0) >= ends[row["partition"]] for row in rows), PARTITIONS)

    eventually(check, traffic.consumer)
    return ends


def back_up(at: Site, command: str = "millrace backup now") -> str:
    """Returns the time of the new restore point."""
    [time] = re.findall(TIME, at.type(command))
    return str(time)


def address(site: Site) -> str:
    return ",".join(f"{node.name}:9092" for node in site.nodes)


class Topic:
    """A topic, and the acknowledged records that each partition must have."""

    def __init__(self, at: Site, name: str, partitions: int, options: str = "") -> None:
        at.type(f"millrace topic create {name} --partitions {partitions} {options}")
        self.name = name
        self.records: list[list[str]] = [[] for _ in range(partitions)]

    def write(self, at: Site, label: str, *partitions: int) -> str:
        """Writes ten records to these partitions, or else to each, and returns them."""
        written = ""
        for index in partitions or range(len(self.records)):
            values = lines(f"{label}-{index}", 10)
            keyed = "".join(f"{value}:{value}\n" for value in values.split())
            at.output(f"millrace produce {self.name} --partition {index} --key-separator :", keyed)
            self.records[index] += values.split()
            written += values
        return written

    def give_up(self, label: str) -> None:
        """Expects the loss of the records with this label."""
        self.records = [[value for value in values if not value.startswith(f"{label}-")] for values in self.records]

    def check(self, at: Site, *partitions: int, suffix: str = "") -> None:
        """These partitions, or else all, have exactly their records, at the same offsets."""
        for index in partitions or range(len(self.records)):
            read = at.output(f"millrace consume {self.name}{suffix} --partition {index} --format '%o=%s\\n'")
            expect(read.split(), [f"{offset}={value}" for offset, value in enumerate(self.records[index])])

    def consume_in_group(self, at: Site) -> str:
        return at.output(f"millrace consume {self.name} --group trading --format '%s\\n'")

    def column(self, at: Site, field: str) -> list[Any]:
        return [row[field] for row in at.ask(f"millrace topic describe {self.name}")["partitions"]]


def register_schema(at: Site, subject: str) -> None:
    fields = [{"name": "id", "type": "long"}]
    (WORK / "schema.avsc").write_text(json.dumps({"type": "record", "name": subject, "fields": fields}))
    at.type(f"millrace schema register {subject} schema.avsc")


def create_settings(at: Site) -> None:
    """A role that lets alice only read `orders`, her quota, and two schemas."""
    at.type("millrace role add traders alice")
    at.type("millrace acl add --allow Role:traders --consumer --topic orders --group trading")
    at.type("millrace quota set --user alice consumer_byte_rate=10485760")
    register_schema(at, "order")
    register_schema(at, "payment")

    def check() -> None:
        expect([name for name in ("acl", "role", "quota", "schema") if not settings(at)[name]], [])

    eventually(check, at[1].node)


def settings(at: Site) -> dict[str, object]:
    return {name: at.ask(f"millrace {name} list") for name in ("acl", "role", "quota", "schema")}


def check_settings(at: Site, expected: dict[str, object]) -> None:
    for name, actual in settings(at).items():
        expect(actual, expected[name])


def check_access(at: Site, orders: Topic) -> None:
    """The user logs in, and the ACLs decide what it may do."""
    expect(at.output(f"millrace consume orders --partition 0 --format '%s\\n' {AS_ALICE}").split(), orders.records[0])
    expect_failure("AUTHORIZATION_FAILED", lambda: at.output(f"millrace produce orders {AS_ALICE}", "denied\n"))
