"""A producer and a consumer group of librdkafka that run beside a suite's faults, without a restart."""

import subprocess
import threading
from pathlib import Path

from host import TIMEOUT_S, WORK, eventually, expect, run

PAUSE_S = 0.05


class Traffic:
    """The clients have default settings, except for idempotence, which is the default in Java."""

    def __init__(self, admin_folder: Path, topic: str) -> None:
        # With -E, kcat outlives a broken connection. It still exits with 1 if a record is not acknowledged.
        self.kcat = ["env", "-C", str(admin_folder), "kcat", "-F", "librdkafka.properties", "-E"]
        self.topic, self.sent, self.is_ending = topic, 0, threading.Event()
        self.output = WORK / "consumed"
        with open(WORK / "kcat.log", "ab") as log, self.output.open("wb") as output:
            produce = ["-P", "-t", topic, "-K", ":", "-X", "enable.idempotence=true"]
            self.producer = subprocess.Popen([*self.kcat, *produce], stdin=subprocess.PIPE, stderr=log)
            consume = ["-G", "traffic", "-u", "-q", "-f", "%k\n", "-X", "auto.offset.reset=earliest", topic]
            self.consumer = subprocess.Popen([*self.kcat, *consume], stdout=output, stderr=log)
        self.feeder = threading.Thread(target=self.feed, daemon=True)
        self.feeder.start()

    @staticmethod
    def record(number: int) -> str:
        return f"{number}:{number:0500}"

    def feed(self) -> None:
        assert self.producer.stdin
        with self.producer.stdin as pipe:
            while not self.is_ending.wait(PAUSE_S):
                pipe.write(f"{self.record(self.sent)}\n".encode())
                pipe.flush()
                self.sent += 1

    def await_delivery(self) -> None:
        """Waits until the group has every record that was sent so far."""
        sent = set(map(str, range(self.sent)))
        eventually(lambda: expect(sent - set(self.output.read_text().split()), set()), self.producer, self.consumer)

    def finish(self) -> int:
        """Checks that every record was acknowledged, and is stored once and in order. Returns their number."""
        self.await_delivery()
        self.is_ending.set()
        self.feeder.join()
        expect(self.producer.wait(TIMEOUT_S), 0)
        rows = [line.split() for line in run(*self.kcat, "-C", "-t", self.topic, "-e", "-f", "%p %k:%s\n").splitlines()]
        expect(sorted(record for _, record in rows), sorted(map(self.record, range(self.sent))))
        for partition in {partition for partition, _ in rows}:
            numbers = [int(record.split(":")[0]) for at, record in rows if at == partition]
            expect(numbers, sorted(numbers))
        self.consumer.terminate()
        self.consumer.wait(TIMEOUT_S)
        return self.sent
