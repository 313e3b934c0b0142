"""The recovery suite's application: its topics, group, schemas and access rules, and checks that they survive."""

import json
from typing import Any

from host import WORK, eventually, expect, expect_failure, lines
from machines import LOGIN_PORT, Machine

AS_ADMIN = f"--bootstrap localhost:{LOGIN_PORT} --sasl-user admin --sasl-password admin-secret"
AS_ALICE = f"--bootstrap localhost:{LOGIN_PORT} --sasl-user alice --sasl-password alice-secret"


class Topic:
    """A topic, and the acknowledged records that each partition must have."""

    def __init__(self, at: Machine, name: str, partitions: int, options: str = "") -> None:
        at.type(f"millrace topic create {name} --partitions {partitions} {options}")
        self.name = name
        self.records: list[list[str]] = [[] for _ in range(partitions)]

    def write(self, at: Machine, label: str, *partitions: int) -> str:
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

    def check(self, at: Machine, *partitions: int) -> None:
        """These partitions, or else all, have exactly their records, at the same offsets."""
        for index in partitions or range(len(self.records)):
            read = at.output(f"millrace consume {self.name} --partition {index} --format '%o=%s\\n'")
            expect(read.split(), [f"{offset}={value}" for offset, value in enumerate(self.records[index])])

    def consume_in_group(self, at: Machine) -> str:
        return at.output(f"millrace consume {self.name} --group trading --format '%s\\n'")

    def column(self, at: Machine, field: str) -> list[Any]:
        return [row[field] for row in at.ask(f"millrace topic describe {self.name}")["partitions"]]


def register_schema(at: Machine, subject: str) -> None:
    fields = [{"name": "id", "type": "long"}]
    (WORK / "schema.avsc").write_text(json.dumps({"type": "record", "name": subject, "fields": fields}))
    at.type(f"millrace schema register {subject} schema.avsc {AS_ADMIN}")


def create_user(at: Machine) -> None:
    at.output("millrace user set alice", "alice-secret\n")


def create_settings(at: Machine) -> None:
    """A user who may only read `orders`, through a role; its quota; and two schemas."""
    create_user(at)
    at.type("millrace role add traders alice")
    at.type("millrace acl add --allow Role:traders --consumer --topic orders --group trading")
    at.type("millrace quota set --user alice consumer_byte_rate=10485760")
    register_schema(at, "order")
    register_schema(at, "payment")

    def check() -> None:
        expect([name for name in ("acl", "role", "quota", "schema") if not settings(at)[name]], [])

    eventually(check, at.node)


def settings(at: Machine) -> dict[str, object]:
    return {name: at.ask(f"millrace {name} list {AS_ADMIN}") for name in ("acl", "role", "quota", "schema")}


def check_settings(at: Machine, expected: dict[str, object]) -> None:
    for name, actual in settings(at).items():
        expect(actual, expected[name])


def check_access(at: Machine, orders: Topic) -> None:
    """The user logs in, and the ACLs decide what it may do."""
    expect(at.output(f"millrace consume orders --partition 0 --format '%s\\n' {AS_ALICE}").split(), orders.records[0])
    expect_failure("AUTHORIZATION_FAILED", lambda: at.output(f"millrace produce orders {AS_ALICE}", "denied\n"))
