"""Follows the procedures of a page on a secured cluster, and compares what they print with what the page shows."""

import re
from collections.abc import Callable, Iterator

from containers import Network
from guide import Command, Runbook
from host import Failure, choose_parts, expect
from remote_hosts import prepare
from secured_cluster import Machine, SecuredCluster, Site

TIME = r"\d{4}-\d\d-\d\dT[\d:.]+Z"


def follow[Host: Machine](
    at: SecuredCluster[Host], page: Runbook, heading: str, phrase: str = "", options: str = "", time: str = ""
) -> str:
    """Types a command of the page, and compares its output with the page's. `time` replaces the example's time."""
    command = page.take(heading, phrase)
    return expect_sample(command, at.type(f"{re.sub(TIME, time, command) if time else command} {options}"))


def expect_sample(command: Command, printed: str) -> str:
    if missing := command.missing_from(printed):
        raise Failure(f"the page shows {missing}, but {command} has printed:\n{printed}")
    return printed


def rejection(at: Site, command: str) -> str:
    """All that the operator sees of a command that must exit with 1."""
    return at.type(f"status=0; {command} || status=$?; test $status = 1")


def run_parts(path: str, variable: str, *parts: Callable[[Runbook, Network], Iterator[str]]) -> Iterator[str]:
    """Runs the parts of a page's suite that the environment variable names. Each part has clusters of its own."""
    known = {part.__name__: part for part in parts}
    chosen, page, network = choose_parts(variable, list(known)), Runbook(path), prepare()
    for name in chosen:
        yield from known[name](page, network)
    if chosen == list(known):
        expect(page.unused(), [])
        yield "every command of the page has run"


def words(table: str) -> str:
    return " ".join(table.split())


def expect_no_warning(printed: str) -> None:
    expect([line for line in printed.splitlines() if "warning" in line.lower()], [])
