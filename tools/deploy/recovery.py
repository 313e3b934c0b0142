"""Runs the commands of docs/operate/recovery.md, as written, after each loss that it describes, while clients run."""

from collections.abc import Iterator

from lost_nodes import lost_majority, lost_node, lost_offsets, lost_replicas
from lost_site import mirror, restore
from procedures import run_parts


def checks() -> Iterator[str]:
    parts = (lost_node, lost_majority, lost_replicas, lost_offsets, mirror, restore)
    return run_parts("docs/operate/recovery.md", "RECOVERY_PARTS", *parts)
