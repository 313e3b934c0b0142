"""Paths, processes and bounded waits."""

import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
BINARY = Path(os.environ["MILLRACE_BIN"])
TARGET = Path(os.environ["TARGET_DIR"])
WORK = Path(os.environ["WORK_DIR"])
TIMEOUT_S = 600
SMALL_JVM = ("-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData")

Word = str | Path
Process = subprocess.Popen[bytes]


class Failure(Exception):
    """A command has failed, or a result is not the expected one."""


def run(*command: Word, stdin: str = "", env: Mapping[str, str] | None = None) -> str:
    """The standard output of a command that must succeed."""
    done = subprocess.run(command, input=stdin, env=env, text=True, capture_output=True, timeout=TIMEOUT_S, check=False)
    if done.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))} exited with {done.returncode}: {done.stderr}{done.stdout}")
    return done.stdout


def sh(script: str, *arguments: Word) -> str:
    return run("sh", "-ec", script, "sh", *arguments)


def overlay_system_directories() -> None:
    sh("mkdir layers; mount -t tmpfs layers layers")
    for name in ("usr", "etc", "var", "opt"):
        script = "mkdir $2 $2.work; mount -t overlay -o lowerdir=$1,upperdir=$2,workdir=$2.work overlay $1"
        sh(script, f"/{name}", WORK / "layers" / name)


def spawn(name: str, command: Sequence[Word], env: Mapping[str, str] | None = None) -> Process:
    """Starts a process whose output is shown if the suite fails."""
    with open(WORK / f"{name}.log", "ab") as log:
        return subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def stop(process: Process) -> None:
    """Sends SIGTERM to a node, which must exit cleanly."""
    process.terminate()
    expect(process.wait(TIMEOUT_S), 0)


def expect(actual: object, expected: object) -> None:
    if actual != expected:
        raise Failure(f"expected {expected!r:.200}, got {actual!r:.200}")


def expect_mention(text: str, *phrases: str) -> None:
    for phrase in phrases:
        if phrase not in text:
            raise Failure(f"expected {phrase!r} in: {text}")


def expect_failure(words: str, action: Callable[[], object]) -> None:
    try:
        action()
    except Failure as failure:
        if words in str(failure):
            return
        raise
    raise Failure(f"expected a failure that mentions {words!r}")


def eventually(check: Callable[[], object], *needed: Process) -> None:
    """Repeats a check until it passes. Gives up early if a process that it needs has exited."""
    began = time.monotonic()
    while True:
        try:
            check()
            return
        except Failure:
            waited = time.monotonic() - began
            if waited > TIMEOUT_S or any(process.poll() is not None for process in needed):
                raise
            time.sleep(min(0.2 + waited / 5, 4))


def choose_parts(variable: str, known: list[str]) -> list[str]:
    """The parts of a suite that this environment variable names, separated by spaces, or else all."""
    chosen = os.environ.get(variable, "").split() or known
    expect([name for name in chosen if name not in known], [])
    return chosen


def lines(prefix: str, count: int) -> str:
    return "".join(f"{prefix}-{number}\n" for number in range(count))


def expect_records(consumed: str, *produced: str) -> None:
    """Each record once, in any order. A consumed line ends with the record's value."""
    expect(sorted(line.split()[-1] for line in consumed.splitlines()), sorted("".join(produced).split()))
