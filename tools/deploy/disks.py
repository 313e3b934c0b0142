"""Runs the procedures of docs/operate/disks.md, as written, on real mounts and beside a client's traffic.

`DISKS_PARTS` names the parts to run, separated by spaces; the default is all.
"""

from collections.abc import Iterator

from clusters import FOLDER
from disk_cluster import Cluster
from disk_repairs import corrupt_records, full_disk, offline_replica, single_node
from disk_replacement import failed_drive, only_disk, single_replica, use_drives
from guide import Runbook
from host import choose_parts, expect, expect_mention, sh
from remote_hosts import ROOTS, prepare, type_command
from traffic import PARTITIONS, Traffic

HOSTS = {"host-a": "ext4", "host-b": "xfs", "host-c": "ext4"}
# Each part leaves the cluster as it found it, except for the last.
CLUSTER_PARTS = (use_drives, failed_drive, single_replica, full_disk, offline_replica, corrupt_records, only_disk)


def checks() -> Iterator[str]:
    known = [part.__name__ for part in (*CLUSTER_PARTS, single_node)]
    chosen = choose_parts("DISKS_PARTS", known)
    page, network = Runbook("docs/operate/disks.md"), prepare()
    # Running nodes then see each mount and unmount, and their open files make an unmount fail.
    sh("mkdir $1; mount --bind $1 $1; mount --make-shared $1", ROOTS)
    log_dirs = page.take("Use several drives")

    cluster = Cluster(network, HOSTS, log_dirs)
    expect_mention(type_command(page.take("Disks")), "healthy")
    expect(type_command(page.take("Disks")).count("online"), 9)
    type_command(f"millrace topic create payments --partitions {PARTITIONS}")
    traffic = Traffic(FOLDER / "admin", "payments")
    yield "three secured nodes run on three mounted drives each"
    for part in CLUSTER_PARTS:
        if part.__name__ in chosen:
            yield from part(page, cluster)
            traffic.await_delivery()
    yield f"all {traffic.finish()} records of the client were acknowledged, consumed, and stored once and in order"
    for node in cluster.nodes:
        node.stop()

    if single_node.__name__ in chosen:
        yield from single_node(Cluster(network, {"host-d": "ext4"}, log_dirs))
    if chosen == known:
        expect(page.unused(), [])
        yield "every command of the page has run"
