"""Runs docs/develop/telemetry-pipeline.md as written, and compares the tables with the topics row by row.

`run` has saved the page's files and installed its programs in the working directory, with telemetry_project.py.
"""

import os
import re
from collections import Counter
from collections.abc import Iterator

from host import BINARY, SMALL_JVM, WORK, Failure, eventually, expect, overlay_system_directories, run, sh
from reader import Reader
from telemetry_project import INSTALL, PAGE

NODES = (1, 2, 3)
BOOTSTRAP = ",".join(f"127.0.0.{node}:9092" for node in NODES)
TOPICS = {"telemetry.logs": "logs", "telemetry.spans": "otlp_spans"}
# Prints each row of a table as `millrace consume` prints the record that it was made from.
PRINT_ROWS = """
import base64, json, sys
from tables import catalog
for row in catalog.load_table(sys.argv[1]).scan().to_arrow().to_pylist():
    position = row.pop("kafka_partition"), row.pop("kafka_offset")
    print(*position, base64.b64encode(row.get("otlp") or json.dumps(row).encode()).decode())
"""


def report(reader: Reader) -> list[int]:
    """The rows and orders of `logs`, and the rows and spans of `spans`."""
    return [int(number) for number in re.findall(r"(\d+) (?:rows|orders|spans)", reader.follow("Read the tables"))]


def orders_so_far() -> int:
    # The application is a background job, which may not have created its output yet.
    output = WORK / "orders.jsonl"
    return output.read_text().count("\n") if output.exists() else 0


def await_new_orders(reader: Reader) -> None:
    """Waits until both tables have more orders than the application has handled by now."""
    handled = orders_so_far()

    def check() -> None:
        _, orders, _, spans = report(reader)
        if min(orders, spans) <= handled:
            raise Failure(f"the tables have {orders} orders and {spans} spans, and need more than {handled}")

    eventually(check)


def read_topic(topic: str) -> Counter[str]:
    options = ["--bootstrap", BOOTSTRAP, "--format", r"%p %o %s\n", "--value-encoding", "base64"]
    return Counter(run(BINARY, "consume", topic, *options).splitlines())


def compare(table: str, records: Counter[str]) -> None:
    """The table has each record once, and nothing else."""
    rows = Counter(run(".venv/bin/python", "-c", PRINT_ROWS, table).splitlines())
    expect({"missing": list(records - rows), "surplus": list(rows - records)}, {"missing": [], "surplus": []})


def checks() -> Iterator[str]:
    # Unpacked but not configured, so that no service starts, and over any log daemon of the host.
    overlay_system_directories()
    sh("dpkg --unpack --no-triggers --force-conflicts debs/*.deb")
    os.environ.update(HOME=str(WORK), JAVA_TOOL_OPTIONS=" ".join(SMALL_JVM))
    reader = Reader(PAGE)
    reader.unused.remove(INSTALL)
    for heading in ("Start the cluster", "Create the tables", "Start the sink", "Send logs and traces"):
        reader.follow(heading)
    await_new_orders(reader)
    yield "logs from syslog-ng and spans over gRPC reach their Iceberg tables"

    reader.follow("Kill the leader")
    await_new_orders(reader)
    reader.follow("Restart the node")
    yield "both tables grow while the killed leader is down"

    # The other nodes have the senders' connections, or the sink's coordinators and control topics.
    first = int(reader.type("echo $leader"))
    for node in NODES:
        if node != first:
            reader.type(f'leader={node}; kill -9 "${{nodes[leader]}}"')
            await_new_orders(reader)
            reader.follow("Restart the node")
    yield "so they do after a kill of each other node"

    orders = int(reader.follow("Compare").split()[0])
    eventually(lambda: expect(report(reader)[1::2], [orders, orders]))
    yield f"each of the {orders} orders has its log line and its span in the tables"

    topics = {table: read_topic(topic) for table, topic in TOPICS.items()}

    def compare_tables() -> None:
        for table, records in topics.items():
            compare(table, records)

    eventually(compare_tables)
    reader.follow("Stop")
    compare_tables()
    expect(reader.unused, set())
    logs, exports = (records.total() for records in topics.values())
    yield f"each record is in its table exactly once: {logs} log lines and {exports} exports"
