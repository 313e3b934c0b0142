"""The disks suite's faults on drives that stay in place: full disks, unwritable directories and corrupt files."""

import shutil
from collections.abc import Iterator
from pathlib import Path

from clusters import FOLDER
from disk_cluster import RESERVE_BYTES, Cluster, Topic
from disk_replacement import BACKED_UP
from guide import Runbook
from host import WORK, eventually, expect, expect_failure, run
from loop_disks import MIB, Disk
from remote_hosts import type_command


def segments(directory: Path) -> list[Path]:
    return sorted(directory.glob("*.log"))


def corrupt(file: Path, position: int = 1000) -> None:
    with file.open("r+b") as opened:
        opened.seek(position)
        opened.write(b"corrupt")


def orders_with_old_records(cluster: Cluster) -> Topic:
    """Node 1 leads the topic, and twice the reserve of its records are older than a day."""
    orders = Topic("orders", [1, 2, 3])
    type_command("millrace partition transfer-leader orders 0 --to 1")
    type_command("millrace drive move 1 /mnt/b/millrace --topic orders")
    orders.write_segments(2 * RESERVE_BYTES // MIB, age_days=2)
    eventually(lambda: expect(min(len(segments(node.directory("orders-0"))) for node in cluster.nodes) > 30, True))
    return orders


def full_disk(page: Runbook, cluster: Cluster) -> Iterator[str]:
    trim = page.take("Free a full disk")

    def free(disk: Disk, orders: Topic, first_recent: int) -> None:
        type_command(trim)
        eventually(lambda: expect(disk.free_bytes() > RESERVE_BYTES, True))
        cluster.await_health()
        orders.check(first_recent)

    orders, single = orders_with_old_records(cluster), Topic("single", [1])
    type_command("millrace drive move 1 /mnt/b/millrace --topic single")
    single.write()
    disk, first_recent = cluster.nodes[0].disks["b"], len(orders.records)
    disk.fill(RESERVE_BYTES * 3 // 4)
    cluster.await_problem("full-disks")
    produce_once = f"cd {FOLDER}/admin; echo rejected | kcat -F librdkafka.properties -P -t single -X retries=0"
    # librdkafka's text for KAFKA_STORAGE_ERROR.
    expect_failure("Disk error", lambda: type_command(produce_once))
    single.check()
    eventually(lambda: expect(orders.leader() in (2, 3), True))
    orders.write()
    yield "a full drive among several rejects producers, serves consumers and gives up its leaderships"

    free(disk, orders, first_recent)
    single.write()
    single.check()
    disk.remove_filler()
    orders.delete()
    single.delete()
    yield "a trim frees the drive, and producers resume"

    orders = orders_with_old_records(cluster)
    disk, first_recent = cluster.nodes[1].disk_of("orders-0"), len(orders.records)
    disk.fill(MIB)
    # On a full drive, the node removes the files of the deleted topics at once.
    eventually(lambda: expect(list(cluster.nodes[1].directory("orders-0").parent.glob("*-delete")), []))
    disk.fill(MIB)
    orders.write_segments(3)
    cluster.await_problem("full-disks")
    free(disk, orders, first_recent)
    disk.remove_filler()
    orders.delete()
    yield "a trim frees a follower's drive whose reserve another program has taken"


def offline_replica(_page: Runbook, cluster: Cluster) -> Iterator[str]:
    node, orders = cluster.nodes[0], Topic("orders", [1, 2, 3])
    for remedy, command in (("its permissions are fixed", "chmod u+w"), ("its directory is removed", "rm -r")):
        orders.write_segments(1)
        log, directory = node.log(), node.directory("orders-0")
        run("chmod", "u-w", directory)
        orders.write_segments(2)
        node.await_log("replica is offline", log)
        eventually(lambda: expect(orders.leader() in (2, 3), True))
        run(*command.split(), directory)
        cluster.await_health()
        type_command("millrace partition transfer-leader orders 0 --to 1")
        orders.check()
        yield f"an offline replica returns once {remedy}"
    orders.delete()


def corrupt_records(page: Runbook, cluster: Cluster) -> Iterator[str]:
    transfer, restore, seek, trim = (page.take("Repair corrupt records") for _ in range(4))
    node, orders, ledger = cluster.nodes[0], Topic("orders", [1], BACKED_UP), Topic("ledger", [1, 2, 3])
    # A restore would ask whether it is to load the deleted topic of an earlier part.
    type_command("millrace backup purge orders --all --yes")
    orders.write_segments(3)
    ledger.write_segments(3)
    type_command("millrace backup now")
    # A running node would serve the records from its cache.
    node.stop()
    first, second, third, *_ = segments(node.directory("orders-0"))
    snapshot = shutil.copytree(first.parent, WORK / "snapshot")
    repairable, without_index, *_ = segments(node.directory("ledger-0"))
    intact = shutil.copy(repairable, WORK / "intact")
    for file in (first, second, repairable):
        corrupt(file)
    without_index.with_suffix(".index").unlink()
    node.start()
    cluster.await_health()
    type_command(f"{transfer} ledger 0 --to 1")
    ledger.check()
    eventually(lambda: run("cmp", repairable, intact))
    eventually(lambda: run("test", "-e", without_index.with_suffix(".index")))
    yield "a corrupt segment is repaired from another replica, and a missing index is rebuilt"

    expect_failure("CORRUPT_MESSAGE", lambda: type_command("millrace consume orders >/dev/null"))
    type_command(f"{restore} --server-config {FOLDER}/hosts/host-a/server.properties")
    orders.check(suffix=".restored")
    type_command(f"{seek} billing --topic orders --to {int(third.stem)}")
    orders.check(int(third.stem), options="--group billing")
    yield "records without another replica fail their reads; the backup has them, and a group skips them"

    node.stop()
    run("cp", *snapshot.glob(f"{second.stem}.*"), second.parent)
    node.start()
    cluster.await_health()
    type_command(f"{trim} orders --before {int(second.stem)}")
    orders.check(int(second.stem))
    for topic, suffix in ((orders, ""), (orders, ".restored"), (ledger, "")):
        topic.delete(suffix)
    yield "one corrupt segment is restored from a disk snapshot, and another is trimmed"


def single_node(cluster: Cluster) -> Iterator[str]:
    [node], orders = cluster.nodes, Topic("orders", [1])
    orders.write_segments(2)
    node.stop()
    for drive in node.disks:
        node.type(f"cp -a /mnt/{drive}/millrace snapshot-{drive}")
    node.start()
    cluster.await_health()
    kept = list(orders.records)
    orders.write_segments(1)
    node.stop()
    for drive in node.disks:
        node.type(f"mv /mnt/{drive}/millrace newer-{drive}; cp -a snapshot-{drive} /mnt/{drive}/millrace")
    node.start()
    cluster.await_health()
    orders.records = kept
    orders.write()
    orders.check()
    yield "a single node returns to the time of its disk snapshots"

    node.stop()
    first_copy, _ = sorted(node.root.glob("mnt/*/millrace/.millrace/wal-0"))
    for file in first_copy.iterdir():
        corrupt(file, 0)
    node.start()
    cluster.await_health()
    orders.check()
    yield "a node with a corrupt WAL and checkpoint starts from the copy on another drive"
