"""Runs the commands of docs/operate/migration.md, as written, from Apache Kafka to Millrace and back.

Only the first block, which holds the reader's own addresses and names, is replaced.
"""

import json
from collections.abc import Iterator

from host import BINARY, WORK, eventually, expect, expect_records, lines, run, spawn
from kafka_tools import install_script, java
from reader import Reader

KAFKA, MILLRACE = "127.0.0.1:19092", "127.0.0.1:9092"
RETENTION_MS = "123456789"
KAFKA_PROPERTIES = f"""
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:19093
listeners=PLAINTEXT://{KAFKA},CONTROLLER://127.0.0.1:19093
controller.listener.names=CONTROLLER
log.dirs=kafka
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
"""


def open_guide() -> Reader:
    reader = Reader("docs/operate/migration.md")
    install_script("connect-mirror-maker.sh", "org.apache.kafka.connect.mirror.MirrorMaker")
    reader.unused.remove("Before you begin with MirrorMaker")
    reader.type(f"KAFKA={KAFKA} MILLRACE={MILLRACE} TOPICS='orders payments' GROUP=billing REPLICAS=1")
    return reader


def consume_in_group(at: str) -> str:
    return run("kcat", "-b", at, "-G", "billing", "-X", "auto.offset.reset=earliest", "-e", "-q", "orders")


def describe(at: str) -> tuple[int, dict[str, str]]:
    """The partition count and the configs of `orders`."""
    topic = json.loads(run(BINARY, "topic", "describe", "orders", "-b", at, "-o", "json"))
    return len(topic["partitions"]), topic["configs"]


def migrate(reader: Reader, source: str, target: str, produced: list[str]) -> None:
    """Steps 1 to 4, with a producer and a consumer that run until step 2."""
    reader.follow("1. Start MirrorMaker")
    eventually(lambda: expect_records(run(BINARY, "consume", "orders", "-b", target), *produced))
    produced.append(lines(f"while-mirroring-{source}", 300))
    run(BINARY, "produce", "orders", "-b", source, stdin=produced[-1])
    consume_in_group(source)
    eventually(lambda: expect(reader.follow("2. Stop the producers"), "orders: equal\npayments: equal\n"))

    def check_offsets() -> None:
        rows = [line.split() for line in reader.follow("3. Stop the consumers").splitlines()]
        expect([row[4] for row in rows if row[:1] == ["orders"]], ["0"] * 3)

    eventually(check_offsets)
    reader.follow("4. Switch")
    produced.append(lines(f"after-switching-to-{target}", 300))
    run(BINARY, "produce", "orders", "-b", target, stdin=produced[-1])
    expect_records(consume_in_group(target), produced[-1])
    expect_records(run(BINARY, "consume", "orders", "-b", target), *produced)
    partitions, configs = describe(target)
    expect((partitions, configs.get("retention.ms")), (3, RETENTION_MS))


def checks() -> Iterator[str]:
    (WORK / "kafka.properties").write_text(KAFKA_PROPERTIES)
    run(*java("kafka.tools.StorageTool"), "format", "-t", "bWlsbHJhY2UtY29tcGF0MA", "-c", "kafka.properties")
    kafka = spawn("kafka", [*java("kafka.Kafka"), "kafka.properties"])
    spawn("millrace", [BINARY, "dev", "--shards", "1", "--data", "millrace"])
    orders = ["orders", "--partitions", "3", "--config", f"retention.ms={RETENTION_MS}"]
    eventually(lambda: run(BINARY, "topic", "create", *orders, "-b", KAFKA), kafka)
    run(BINARY, "topic", "create", "payments", "-b", KAFKA)
    produced = [lines("order", 300)]
    for partition in range(3):
        records = "".join(produced[0].splitlines(keepends=True)[partition::3])
        run("kcat", "-b", KAFKA, "-P", "-t", "orders", "-p", str(partition), stdin=records)
    run(BINARY, "produce", "payments", "-b", KAFKA, stdin=lines("payment", 10))
    expect_records(consume_in_group(KAFKA), *produced)

    reader = open_guide()
    reader.follow("From Kafka to Millrace")
    migrate(reader, KAFKA, MILLRACE, produced)
    yield "records, topic configs and group offsets move from Kafka to Millrace"

    alter = ["--alter", "--topic", "orders", "--add-config", "millrace.durability=memory"]
    run(*java("kafka.admin.ConfigCommand"), "--bootstrap-server", MILLRACE, *alter)
    reader.follow("Back to Kafka")
    migrate(reader, MILLRACE, KAFKA, produced)
    expect(reader.unused, set())
    yield "they move back, also for a topic that sets millrace.durability"
