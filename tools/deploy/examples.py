"""Runs the applications of docs/examples against a node."""

from collections.abc import Iterator

from host import BINARY, REPOSITORY, SMALL_JVM, eventually, expect_records, lines, run, spawn, stop


def checks() -> Iterator[str]:
    node = spawn("node", [BINARY, "dev", "--shards", "1", "--data", "data"])
    eventually(lambda: run(BINARY, "topic", "create", "orders", "--partitions", "3"), node)
    produced: list[str] = []

    def produce(prefix: str) -> None:
        produced.append(lines(prefix, 20))
        run(BINARY, "produce", "orders", stdin=produced[-1])

    for example in sorted((REPOSITORY / "docs/examples").iterdir()):
        topic = f"orders-{example.name}"
        run(BINARY, "topic", "create", topic)

        def check_output(topic: str = topic) -> None:
            output = run(BINARY, "consume", topic, "--isolation", "read_committed")
            expect_records(output, "".join(produced).upper())

        produce(f"before-{example.name}")
        classes = f"{example}/target/classes:{example}/target/dependency/*"
        application = spawn(example.name, ["java", *SMALL_JVM, "-cp", classes, "example.Uppercase", "localhost:9092"])
        eventually(check_output, node, application)
        produce(f"during-{example.name}")
        eventually(check_output, node, application)
        application.kill()
        application.wait()
        yield f"{example.name} transforms stored and new records, each once"
    stop(node)
