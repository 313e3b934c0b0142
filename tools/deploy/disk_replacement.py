"""The disks suite's drives that are added, removed, fail and are replaced."""

from collections.abc import Iterator

from clusters import ask
from disk_cluster import Cluster, Node, Topic, drives
from guide import Runbook
from host import TIMEOUT_S, eventually, expect, expect_failure, expect_mention
from loop_disks import Disk
from remote_hosts import type_command

BACKED_UP = "-c millrace.backup.interval.ms=86400000"
SEVERAL = "One of several drives"


def replica_counts() -> dict[str, int]:
    return {drive: row["replicas"] for drive, row in drives(1).items()}


def use_drives(page: Runbook, cluster: Cluster) -> Iterator[str]:
    node, orders = cluster.nodes[0], Topic("orders", [1, 2, 3])
    orders.write_segments(2)
    type_command(page.take("Use several drives"))
    before = replica_counts()
    type_command("millrace topic create spread --partitions 6")
    eventually(lambda: expect(sum(replica_counts().values()), sum(before.values()) + 6))
    expect(replica_counts()["b"], before["b"])
    type_command("millrace topic delete spread")
    type_command(page.take("Use several drives"))
    expect(node.disk_of("orders-0"), node.disks["c"])
    orders.check()
    yield "a cordoned drive gets no new replicas, and a replica moves to another drive"

    type_command(page.take("Remove a drive"))
    node.restart_with("a", "c")
    node.swap_disk("b")
    cluster.await_health()
    orders.check()
    node.type("install -d -o millrace -g millrace -m 750 /mnt/b/millrace")
    node.restart_with("a", "b", "c")
    cluster.await_health()
    type_command("millrace drive uncordon 1 /mnt/b/millrace")
    expect(replica_counts()["b"], 0)
    orders.check()
    orders.delete()
    yield "an emptied drive is removed, and a new one is added"


def fail_drive(cluster: Cluster, node: Node) -> None:
    log = node.log()
    node.disks["b"].fail()
    node.await_log("log directory is offline", log)
    cluster.await_problem("offline-replicas")


def failed_drive(page: Runbook, cluster: Cluster) -> Iterator[str]:
    create, wait, move = (page.take(SEVERAL) for _ in range(3))
    orders = Topic("orders", [1, 2, 3])

    def lose_replica(node_id: int) -> Node:
        type_command(f"{move} {node_id} /mnt/b/millrace --topic orders")
        orders.write_segments(1)
        fail_drive(cluster, cluster.nodes[node_id - 1])
        expect(drives(node_id)["b"]["state"], "offline")
        orders.write_segments(1)
        return cluster.nodes[node_id - 1]

    def check_replica(node_id: int) -> None:
        type_command(wait)
        type_command(f"millrace partition transfer-leader orders 0 --to {node_id}")
        orders.check()

    for node_id in (1, 2):
        node = lose_replica(node_id)
        node.swap_disk("b")
        node.type(create)
        check_replica(node_id)
        yield f"a failed drive with {node.file_system} is unmounted and replaced without a restart"

    disk = lose_replica(3).disks["b"]
    eventually(disk.unmount)
    disk.mount(disk.path)
    check_replica(3)
    orders.delete()
    yield "a failed drive is mounted again"


def add_old_drive(cluster: Cluster, old: Disk) -> None:
    old.mount(cluster.nodes[0].root / "mnt/old")
    cluster.nodes[0].restart_with("a", "b", "c", "old")
    cluster.await_health()


def remove_old_drive(cluster: Cluster, old: Disk) -> None:
    type_command("millrace drive empty 1 /mnt/old/millrace")
    cluster.nodes[0].restart_with("a", "b", "c")
    old.unmount()
    cluster.await_health()


def single_replica(page: Runbook, cluster: Cluster) -> Iterator[str]:
    node, orders = cluster.nodes[0], Topic("orders", [1], BACKED_UP)
    restore, *discard = (page.take("Partitions without another replica") for _ in range(4))

    def replace_drive() -> Disk:
        type_command("millrace drive move 1 /mnt/b/millrace --topic orders")
        orders.write_segments(2)
        type_command("millrace backup now")
        fail_drive(cluster, node)
        log, old = node.log(), node.swap_disk("b")
        node.type("install -d -o millrace -g millrace -m 750 /mnt/b/millrace")
        node.await_log("no other replica has them", log)
        expect_failure("orders-0", lambda: type_command("millrace cluster health"))
        return old

    old = replace_drive()
    add_old_drive(cluster, old)
    remove_old_drive(cluster, old)
    orders.check()
    yield "a partition without another replica gets all its records back from a replaced drive"

    old = replace_drive()
    type_command(restore)
    type_command("\n".join(discard))
    orders.check(suffix=".restored")
    end = len(orders.records)
    orders.write()
    orders.check(end)
    yield "the backup has the records of a lost drive, and their partition continues at its end offset"

    add_old_drive(cluster, old)
    strays, delete = (page.take("Delete stray directories") for _ in range(2))
    eventually(lambda: expect_mention(type_command(strays), "/mnt/old/millrace/orders-0."))
    [stray] = [row["path"] for row in ask(strays) if row["path"].startswith("/mnt/old/millrace/orders-0.")]
    node.type(f"grep -q orders-0-xxx {stray}/*.log")
    expect_failure(stray, lambda: type_command("millrace drive empty 1 /mnt/old/millrace"))
    type_command(delete.replace(delete.split()[-1], stray))
    remove_old_drive(cluster, old)
    orders.check(end)
    orders.delete()
    orders.delete(".restored")
    yield "the discarded records return as a stray, which keeps its drive in use until it is deleted"


def only_disk(page: Runbook, cluster: Cluster) -> Iterator[str]:
    stop_service, recover, start_service, wait = (page.take("The node's only disk") for _ in range(4))
    node = cluster.nodes[-1]
    orders = Topic("orders", [3, 1, 2])
    type_command("millrace drive empty 3 /mnt/b/millrace; millrace drive empty 3 /mnt/c/millrace")
    node.restart_with("a")
    cluster.await_health()
    orders.write_segments(2)
    node.disks["a"].fail()
    expect(node.node.wait(TIMEOUT_S), 74)
    orders.write()
    yield "a node whose only disk fails exits with 74, and its partitions continue"

    node.type(stop_service)
    node.swap_disk("a")
    node.type("install -d -o millrace -g millrace -m 750 /mnt/a/millrace")
    eventually(lambda: type_command(f"{recover} --allow-data-loss"), cluster.nodes[0].node)
    node.type(start_service)
    node.start()
    type_command(wait)
    expect(sorted(ask("millrace cluster info")["voters"]), [1, 2, 3])
    type_command("millrace partition transfer-leader orders 0 --to 3")
    orders.check()
    yield "the node rejoins under its id, and regains its vote and all records"
