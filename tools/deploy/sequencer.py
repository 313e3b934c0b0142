"""Runs the manual's sequencer through kills, freezes and rival primaries. librdkafka writes and checks the records."""

import json
import signal
import subprocess
import threading
from collections.abc import Iterator
from itertools import accumulate

from c_client import BOOTSTRAP, millrace, start_nodes
from guide import Runbook
from host import TIMEOUT_S, WORK, Process, eventually, expect, expect_failure, expect_mention, run, sh, spawn

KCAT = ("kcat", "-q", "-b", BOOTSTRAP)


def read(topic: str) -> list[str]:
    return run(*KCAT, "-C", "-t", topic, "-e").splitlines()


def follow_the_manual() -> list[Process]:
    page = Runbook("docs/develop/sequencer.md")
    for _ in range(3):
        sh(page.take("Run it").replace("/usr/share", "prefix/share"))
    start, produce, consume = (page.take("Run it") for _ in range(3))
    pair = [spawn("sequencer", ["sh", "-c", f"exec {start}"]) for _ in range(2)]
    sh(produce)
    eventually(lambda: expect(sh(f"{consume} | cut -f 5"), "0 0 100\n1 1 70\n"), *pair)
    expect_failure("another writer has claimed the partition", lambda: millrace("produce", "ledger", stdin="x\n"))
    expect(page.unused(), [])
    return pair


def await_progress(sequencers: list[Process]) -> None:
    seen: list[int] = []

    def check() -> None:
        seen.append(int(run(*KCAT, "-Q", "-t", "ledger:0:-1").split()[-1]))
        expect(seen[-1] > seen[0] + 200, True)

    eventually(check, *sequencers)


def inject_faults(nodes: dict[int, Process], pair: list[Process], timeout_ms: str) -> None:
    def freeze(process: Process) -> None:
        process.send_signal(signal.SIGSTOP)
        await_progress(pair)
        process.send_signal(signal.SIGCONT)
        await_progress(pair)

    def leader() -> int:
        return int(json.loads(millrace("topic", "describe", "ledger", "-o", "json"))["partitions"][0]["leader"])

    for _ in range(2):
        pair.pop(0).kill()
        await_progress(pair)
        pair.append(spawn("sequencer", ["./sequencer", BOOTSTRAP, timeout_ms]))
    for process in (*pair, nodes[leader()]):
        freeze(process)
    victim = leader()
    nodes[victim].kill()
    nodes[victim].wait()
    await_progress(pair)
    start_nodes(nodes, victim)


def checks(nodes: dict[int, Process]) -> Iterator[str]:
    pair = follow_the_manual()
    yield "the commands of the sequencer's page run"

    producer = subprocess.Popen([*KCAT, "-P", "-E", "-t", "trades"], stdin=subprocess.PIPE, bufsize=0)
    is_done = threading.Event()

    def trade() -> None:
        # kcat reads its input in blocks.
        while producer.stdin and not is_done.wait(0.005):
            producer.stdin.write(b"".join(b"%-300d\n" % quantity for quantity in (7, -3, 11, 1)))

    trader = threading.Thread(target=trade, daemon=True)
    trader.start()
    # With the shortest timeout, a primary that is alive is replaced again and again.
    for timeout_ms in ("200", "10"):
        inject_faults(nodes, pair, timeout_ms)
    is_done.set()
    trader.join()
    producer.communicate(timeout=TIMEOUT_S)
    entries = [f"{at} {at} {position}" for at, position in enumerate(accumulate(map(int, read("trades"))))]
    eventually(lambda: expect(read("ledger"), entries), *pair)
    log = (WORK / "sequencer.log").read_text()
    expect_mention(log, "does not hold the partition's claim")
    yield f"{len(entries)} trades have one entry each, in order, after {log.count('primary at')} takeovers"
    for process in pair:
        process.kill()
