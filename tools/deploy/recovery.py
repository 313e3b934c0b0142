"""Runs the commands of docs/operate/recovery.md, as written, after each loss that it describes."""

from collections.abc import Iterator

import lost_nodes
import lost_site
from guide import Runbook
from host import expect
from kafka_tools import install_script
from machines import World


def checks() -> Iterator[str]:
    page, world = Runbook("docs/operate/recovery.md"), World()
    install_script("kafka-leader-election.sh", "org.apache.kafka.tools.LeaderElectionCommand")
    yield from lost_nodes.checks(page, world)
    yield from lost_site.promote_and_return(page, world)
    yield from lost_site.restore(page, world)
    expect(page.unused(), [])
    yield "every command of the page has run"
