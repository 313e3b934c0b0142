"""A producer and a consumer group of librdkafka that run beside a suite's faults."""

import re
import subprocess
import threading
import zlib
from pathlib import Path

from host import TIMEOUT_S, WORK, Failure, eventually, expect, run

PARTITIONS = 6


class Traffic:
    """The clients use the folder's `librdkafka.properties`, and idempotence, which is the default in Java.

    The topic has `PARTITIONS` partitions and no other producer.
    """

    def __init__(self, folder: Path, topic: str, group: str = "traffic", pause_s: float = 0.05) -> None:
        self.pause_s = pause_s
        # With -E, kcat outlives a broken connection. It still exits with 1 if a record is not acknowledged.
        self.kcat = ["env", "-C", str(folder), "kcat", "-F", "librdkafka.properties", "-E"]
        self.settings, self.topic, self.group, self.sent = folder / "librdkafka.properties", topic, group, 0
        # The numbers of each partition's records, by offset.
        self.history: list[list[int]] = [[] for _ in range(PARTITIONS)]
        self.output, self.reports = WORK / f"{topic}-consumed", WORK / f"{topic}-producer.log"
        self.output.write_text("")
        self.start()

    def start(self) -> None:
        with self.reports.open("wb") as reports:
            produce = ["-P", "-t", self.topic, "-K", ":", "-X", "enable.idempotence=true", "-vv"]
            self.producer = subprocess.Popen([*self.kcat, *produce], stdin=subprocess.PIPE, stderr=reports)
        self.is_ending = threading.Event()
        self.feeder = threading.Thread(target=self.feed, daemon=True)
        self.feeder.start()
        self.start_consumer()

    def start_consumer(self) -> None:
        with open(WORK / f"{self.topic}-consumer.log", "ab") as log, self.output.open("ab") as output:
            consume = ["-G", self.group, "-u", "-q", "-f", "%k\n", "-X", "auto.offset.reset=earliest", self.topic]
            self.consumer = subprocess.Popen([*self.kcat, *consume], stdout=output, stderr=log)

    def stop_consumer(self) -> None:
        """The consumer commits its offsets and leaves the group."""
        self.consumer.terminate()
        self.consumer.wait(TIMEOUT_S)

    @staticmethod
    def record(number: int) -> str:
        return f"{number}:{number:0500}"

    def feed(self) -> None:
        assert self.producer.stdin
        while not self.is_ending.wait(self.pause_s):
            # librdkafka's default partitioner.
            self.history[zlib.crc32(str(self.sent).encode()) % PARTITIONS].append(self.sent)
            try:
                self.producer.stdin.write(f"{self.record(self.sent)}\n".encode())
                self.producer.stdin.flush()
            except BrokenPipeError:
                return  # kcat exits if its topic is deleted. `finish` checks its exit status.
            self.sent += 1

    def stop_feeding(self) -> None:
        self.is_ending.set()
        self.feeder.join()

    def consumed(self) -> list[int]:
        """In the order of their delivery, with repeats."""
        return [int(line) for line in self.output.read_text().split("\n")[:-1]]

    def acknowledged(self) -> list[int]:
        """The offset after each partition's last record that was acknowledged to the present producer."""
        ends = [0] * PARTITIONS
        for partition, offset in re.findall(r"delivered to partition (\d+) \(offset (\d+)\)", self.reports.read_text()):
            ends[int(partition)] = int(offset) + 1
        return ends

    def sent_ends(self) -> list[int]:
        return [len(numbers) for numbers in self.history]

    def await_delivery(self) -> None:
        """Waits until the group has every record that was sent so far, and a later one in each partition."""
        ends = [end + 1 for end in self.sent_ends()]

        def check() -> None:
            consumed = set(self.consumed())
            expect([len(consumed.intersection(numbers[:end])) for numbers, end in zip(self.history, ends)], ends)

        eventually(check, self.producer, self.consumer)

    def check_stored(self, at_least: list[int], suffix: str = "") -> list[int]:
        """Each partition has its first records once, in order and at their offsets. Returns the end offsets."""
        stored: list[list[str]] = [[] for _ in range(PARTITIONS)]
        for line in run(*self.kcat, "-C", "-t", self.topic + suffix, "-e", "-f", "%p %o=%k:%s\n").splitlines():
            stored[int(line.split()[0])].append(line.split()[1])
        for partition, (rows, numbers, end) in enumerate(zip(stored, self.history, at_least)):
            if len(rows) < end:
                raise Failure(f"{self.topic}{suffix}-{partition} has {len(rows)} of at least {end} records")
            expect(rows, [f"{offset}={self.record(number)}" for offset, number in enumerate(numbers[: len(rows)])])
        return [len(rows) for rows in stored]

    def kill_producer(self) -> None:
        self.stop_feeding()
        self.producer.kill()
        self.producer.wait()

    def kill_consumer(self) -> None:
        self.consumer.kill()
        self.consumer.wait()

    def move_to(self, address: str) -> None:
        """Changes the address in the settings of the stopped clients, and nothing else."""
        self.settings.write_text(re.sub("(?m)^(bootstrap.servers=).*", rf"\g<1>{address}", self.settings.read_text()))

    def resume(self, at_least: list[int]) -> None:
        """Starts the clients after a loss that may have taken the records from these offsets on."""
        ends = self.check_stored(at_least)
        self.history = [numbers[:end] for numbers, end in zip(self.history, ends)]
        self.start()
        self.await_delivery()

    def expect_no_repeats(self, ends: list[int], since: int = 0) -> None:
        """Of the group's deliveries from the index `since` on, none repeats a record before these offsets."""
        consumed = self.consumed()
        earlier = {number for numbers, end in zip(self.history, ends) for number in numbers[:end]}
        first = {number: index for index, number in reversed(list(enumerate(consumed)))}
        expect([it for index, it in enumerate(consumed) if index >= since and it in earlier and first[it] < index], [])

    def finish(self) -> int:
        """Checks that every record was acknowledged, and is stored once and in order. Returns their number."""
        self.await_delivery()
        self.stop_feeding()
        assert self.producer.stdin
        self.producer.stdin.close()
        expect(self.producer.wait(TIMEOUT_S), 0)
        expect(self.acknowledged(), self.sent_ends())
        stored = sum(self.check_stored(self.sent_ends()))
        self.stop_consumer()
        return stored
