"""Follows the manual on three emulated hosts, through faults and an upgrade, while clients run."""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from clusters import FOLDER, THREE, ask, console
from containers import Network
from disk_cluster import Topic, drives
from guests import SLOTS, Guest, prepare
from guide import Runbook
from host import WORK, choose_parts, eventually, expect, expect_mention, run
from procedures import follow
from remote_hosts import type_command
from secured_cluster import SecuredCluster
from traffic import PARTITIONS, Traffic

# The file system and the CPUs of each host. A second CPU, and so a second shard, more than doubles the cost of a guest.
HARDWARE = (("ext4", 2), ("ext4", 1), ("xfs", 1))
SETTINGS = (
    "--set log.dirs=/mnt/a/millrace,/mnt/b/millrace --set log.retention.check.interval.ms=5000"
    # Each node in turn has to keep the leadership that the checks give it.
    " --set auto.leader.rebalance.enable=false"
    # Emulated AES is so slow that a large batch would cause an election.
    " --set ssl.cipher.suites=TLS_CHACHA20_POLY1305_SHA256"
)
# Enough to bypass the WAL in every release.
LARGE_BYTES = 250_000
AWAIT_HEALTH = "millrace cluster health --wait 600"


def page(name: str) -> Runbook:
    return Runbook(f"docs/operate/{name}.md")


def install_package(guest: Guest, packages: Path) -> None:
    guest.type("rm -rf target; mkdir -p target/dist")
    type_command(f"scp {packages}/*.deb root@{guest.name}:target/dist")
    guest.type(page("deployment").take("Installing on a host", "dpkg"))


def set_up(guest: Guest, packages: Path) -> None:
    """Mounts the drives of a new host, and installs the package."""
    line = page("clusters").take("Addresses, racks and drives", "nofail")
    for drive in SLOTS:
        guest.format_drive(drive)
        own = line.replace("=a ", f"={drive} ").replace("/mnt/a", f"/mnt/{drive}")
        guest.type(f"echo '{own}' >>/etc/fstab")
    guest.type("systemctl daemon-reload; mount -a")
    install_package(guest, packages)


def stop_service(guest: Guest) -> None:
    guest.type("systemctl stop millrace")
    eventually(lambda: expect_mention(guest.log(), "Stopped millrace.service"))


def check_log(guest: Guest) -> None:
    """The node has run, and neither it nor the kernel has crashed. Begins a new log."""
    expect_mention(guest.log(), "Started millrace.service")
    expect(re.findall(r".*(?:panicked|millrace.service: Failed|Call Trace).*", guest.log()), [])
    (WORK / f"{guest.name}.log").unlink()


class Cluster(SecuredCluster[Guest]):
    """Three hosts with these packages, small records that flow all the time, and a topic of large batches."""

    def __init__(self, network: Network, packages: Path) -> None:
        guests = [Guest(network, name, *hardware) for name, hardware in zip(THREE, HARDWARE)]
        for guest in guests:
            set_up(guest, packages)
        # The nodes' own release writes their files.
        run("dpkg", "-x", *packages.glob("*.deb"), packages / "unpacked")
        type_command(f"{packages}/unpacked/usr/bin/{page('clusters').take('Three secured hosts')} {SETTINGS}")
        super().__init__(guests)
        self.type(f"millrace topic create orders --partitions {PARTITIONS}")
        self.traffic, self.large = Traffic(FOLDER / "admin", "orders", pause_s=0.25), Topic("large", [1, 2, 3])
        self.load()

    def load(self) -> None:
        """Shows that every partition accepts and delivers records."""
        self.large.write(2, LARGE_BYTES)
        self.traffic.await_delivery()

    def lead(self, node_id: int) -> None:
        """Makes the node lead every partition of the load."""
        for topic, count in (("large", 1), ("orders", PARTITIONS)):
            for partition in range(count):
                eventually(partial(self.type, f"millrace partition transfer-leader {topic} {partition} --to {node_id}"))

    def check_replicas(self, *node_ids: int) -> None:
        """The cluster heals, and each of these nodes serves every acknowledged record."""
        self.await_health()
        for node_id in node_ids:
            self.lead(node_id)
            self.load()
            self.large.check()
            self.traffic.check_stored(self.traffic.acknowledged())

    def restart_in_maintenance(self, node_id: int, step: str) -> None:
        """Follows "Restart a cluster", with this step on the host in place of the restart."""
        steps = [it.replace(" 3", f" {node_id}") for it in page("maintenance").commands["Restart a cluster"]]
        before, enable, restart, _, after, disable = steps
        guest = self[node_id]
        earlier = guest.service("InvocationID")
        # The command fails if the slow guests take more than 3 s for a new connection.
        eventually(lambda: self.type(f"{before}\n{enable}"))
        guest.type(restart.replace("systemctl restart millrace", step))
        eventually(lambda: expect(guest.service("InvocationID") in (earlier, ""), False), guest.node)
        self.await_health()
        self.type(f"{after}\n{disable}")

    def finish(self) -> int:
        """Ends the load and the hosts. Returns the number of small records."""
        self.check_replicas(1, 2, 3)
        count = self.traffic.finish()
        for guest in self.nodes:
            stop_service(guest)
            check_log(guest)
        self.discard()
        return count


def boots(cluster: Cluster) -> Iterator[str]:
    cluster.lead(3)
    cluster.restart_in_maintenance(3, "systemd-run --on-active=1 systemctl reboot")
    cluster.check_replicas(3)
    yield "a host in maintenance reboots, and its node starts by itself"

    for node_ids in ((3,), (1, 2, 3)):
        cluster.large.write(2, LARGE_BYTES)
        cluster.cut_power(*node_ids)
        if len(node_ids) == 1:
            cluster.await_problem("fenced-nodes")
            cluster.load()
        cluster.boot(*node_ids)
        cluster.check_replicas(*node_ids)
        yield f"a power cut of {len(node_ids)} of 3 hosts loses no acknowledged record"


def replace_drive(cluster: Cluster, node_id: int, drive: str) -> None:
    guest, disks = cluster[node_id], page("disks")
    eventually(lambda: expect(drives(node_id)[drive]["state"], "offline"), guest.node)
    cluster.await_problem("offline-replicas")
    cluster.load()
    process = guest.service("InvocationID")
    guest.await_success(f"! findmnt /mnt/{drive} || umount /mnt/{drive}")
    guest.plug_new_drive(drive)
    guest.await_success(f"findmnt /mnt/{drive} || mount /mnt/{drive}")
    guest.type(disks.take("One of several drives", "install").replace("/mnt/b", f"/mnt/{drive}"))
    cluster.type(disks.take("One of several drives", "health"))
    expect((drives(node_id)[drive]["state"], guest.service("InvocationID")), ("online", process))
    cluster.check_replicas(node_id)


def unplugged_drives(cluster: Cluster) -> Iterator[str]:
    for node_id, drive in ((1, "a"), (3, "b")):
        guest = cluster[node_id]
        cluster.lead(node_id)
        process = guest.service("InvocationID")
        guest.unplug_drive(drive)
        replace_drive(cluster, node_id, drive)
        expect(guest.service("InvocationID"), process)
        yield f"a drive with {guest.file_system} is unplugged and replaced without a restart"

    cluster.cut_power(2)
    del cluster[2].drives["a"]
    cluster[2].boot()
    cluster[2].await_success("systemctl is-active millrace")
    replace_drive(cluster, 2, "a")
    yield "a host boots without one of its drives, serves from the other, and takes a new one"


def skewed_clocks() -> list[str]:
    warnings = ask(AWAIT_HEALTH)["warnings"]
    return [warning["message"].split(":")[0] for warning in warnings if warning["kind"] == "clock-skew"]


def clock_steps(cluster: Cluster) -> Iterator[str]:
    """The step forward is longer than the retention of the topics."""
    for step, back in (("+30 days", "-30 days"), ("-30 minutes", "+30 minutes")):
        cluster.lead(2)
        cluster[2].type(f"date -s '{step}'")
        eventually(lambda: expect(skewed_clocks(), ["node 2 (host-b)"]))
        cluster.check_replicas(2)
        cluster[2].type(f"date -s '{back}'")
        eventually(lambda: expect(skewed_clocks(), []))
        cluster.check_replicas(2)
        yield f"health names a clock that is stepped by {step}, and its node keeps and serves all records"


def lost_host(cluster: Cluster) -> Iterator[str]:
    recovery = page("recovery")
    cluster.cut_power(3)
    check_log(cluster[3])
    cluster.await_problem("fenced-nodes")
    for phrase in ("--dry-run", "--yes"):
        follow(cluster, recovery, "Lost nodes", phrase)
    cluster[3].boot()
    eventually(lambda: expect(cluster[3].service("ExecMainStatus"), "78"), cluster[3].node)
    expect((cluster[3].service("ActiveState"), cluster[3].service("NRestarts")), ("failed", "0"))
    yield "a host that was given up boots again, and systemd leaves its node stopped"

    cluster.cut_power(3)
    (WORK / "host-c.log").unlink()
    cluster[3].replace_hardware()
    set_up(cluster[3], WORK / "new")
    for phrase in ("scp", "install.sh", "health"):
        follow(cluster, recovery, "Lost nodes", phrase)
    cluster.check_replicas(3)
    yield "a new host takes its place"


def faults(network: Network) -> Iterator[str]:
    cluster = Cluster(network, WORK / "new")
    for guest in cluster.nodes:
        expect_mention(guest.type("journalctl -u millrace"), "I/O backend: io_uring")
        expect(len(console(guest.name, "overview")[1]["nodes"]), 3)
    yield f"the package and install.sh form a secured cluster on Linux {cluster[1].type('uname -r').strip()}"
    for events in (boots, unplugged_drives, clock_steps, lost_host):
        yield from events(cluster)
    yield f"every node has all {cluster.finish()} records once and in order, and none has crashed"


def upgrade(network: Network) -> Iterator[str]:
    cluster = Cluster(network, WORK / "old")
    yield f"a cluster runs {cluster[1].type('millrace --version').strip()}"
    old_format = ask("millrace cluster info")["format_version"]
    latest = int(page("upgrades").take("Upgrade a cluster", "info").sample.split("format version")[1].split()[0])
    expect(old_format < latest, True)
    for node_id, guest in enumerate(cluster.nodes, 1):
        expect(ask("millrace cluster info")["format_version"], old_format)
        process = guest.service("InvocationID")
        install_package(guest, WORK / "new")
        expect(guest.service("InvocationID"), process)
        cluster.restart_in_maintenance(node_id, "systemctl restart millrace")
        cluster.check_replicas(node_id)
    eventually(lambda: expect(ask("millrace cluster info")["format_version"], latest))
    yield f"the new package upgrades it host by host from format version {old_format} to {latest}"
    cluster.cut_power()
    cluster.boot()
    yield f"after a power cut, every node has all {cluster.finish()} records once and in order"


def checks() -> Iterator[str]:
    # .ci/parts.sh names these parts too.
    parts, network = {"faults": faults, "upgrade": upgrade}, prepare()
    for name in choose_parts("HOSTS_PARTS", list(parts)):
        yield from parts[name](network)
