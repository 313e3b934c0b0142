"""Hosts that QEMU emulates, each with Debian's kernel, systemd, sshd and two NVMe drives.

A guest's only link is to the suite's bridge. The operator reaches it with the real `ssh` and `scp`.
"""

import itertools
import json
import shlex
import shutil
import socket
from pathlib import Path

from containers import Network
from host import TARGET, TIMEOUT_S, WORK, Failure, Process, eventually, run, sh, spawn
from remote_hosts import install_program, type_command

IMAGE = TARGET / "deploy/guest"
# A login takes a guest several seconds, so commands share one.
SSH_OPTIONS = f"""IdentityFile {IMAGE}/key
BatchMode yes
StrictHostKeyChecking no
UserKnownHostsFile /dev/null
LogLevel ERROR
KexAlgorithms curve25519-sha256
ConnectTimeout 60
ControlMaster auto
ControlPersist yes
ControlPath {WORK}/login-%h
"""
# The slot of each drive on the PCI bus, by its mount point below /mnt.
SLOTS = {"a": 8, "b": 9}
# QEMU emulates vector instructions slowly, so programs are faster on a CPU without most of them.
CPU = "qemu64"
KERNEL_OPTIONS = (
    "root=LABEL=root console=ttyS0 loglevel=5 net.ifnames=0 systemd.journald.forward_to_console=1"
    # Any other clock takes a system call and an emulated device for each reading.
    " tsc=reliable mitigations=off"
)
SERIAL_NUMBERS = itertools.count()


def prepare() -> Network:
    """Gives the operator `millrace`, and the login to the guests."""
    install_program()
    # The user's own settings could lead to a login on a real host of the same name.
    sh("[ ! -d ~root/.ssh ] || mount -t tmpfs ssh ~root/.ssh")
    Path("/etc/ssh/ssh_config").write_text(SSH_OPTIONS)
    return Network()


class Guest:
    """A host that is switched on. `node` is its emulator, whose log has the guest's journal."""

    def __init__(self, network: Network, name: str, file_system: str, cpus: int) -> None:
        self.name, self.file_system, self.cpus, self.number = name, file_system, cpus, next(network.numbers)
        self.address, self.link, self.root = f"10.77.0.{self.number}", f"tap{self.number}", WORK / "guests" / name
        sh("ip tuntap add $1 mode tap; ip link set $1 master bridge0", self.link)
        network.publish_name(name, self.address)
        self.drives: dict[str, str] = {}
        self.node: Process
        self.replace_hardware()

    def replace_hardware(self) -> None:
        """Switches on a host with a new system disk and blank drives, at the same address."""
        shutil.rmtree(self.root, ignore_errors=True)
        self.root.mkdir(parents=True)
        run("qemu-img", "create", "-f", "qcow2", "-b", IMAGE / "root.img", "-F", "raw", self.root / "system")
        self.drives = {drive: self.new_drive() for drive in SLOTS}
        self.boot()

    def new_drive(self) -> str:
        serial = f"drive{next(SERIAL_NUMBERS)}"
        run("qemu-img", "create", "-f", "qcow2", "-o", "cluster_size=4k", self.root / serial, "20G")
        return serial

    def image_options(self, name: str) -> dict[str, object]:
        # QEMU keeps the map of new blocks in its memory until the guest flushes the drive. Killing it therefore loses
        # those blocks, as a power cut loses a write cache. The suite's own host need not flush.
        file = {"driver": "file", "filename": str(self.root / name), "cache": {"no-flush": True}}
        return {"driver": "qcow2", "node-name": name, "file": file, "cache-clean-interval": 0}

    def nvme_options(self, drive: str) -> dict[str, object]:
        serial = self.drives[drive]
        return {"driver": "nvme", "id": serial, "serial": serial, "drive": serial, "addr": f"{SLOTS[drive]:x}"}

    def boot(self) -> None:
        self.log_out()
        self.set_link("up")
        kernel = f"{KERNEL_OPTIONS} ip={self.address}:::255.255.255.0::eth0:off systemd.hostname={self.name}"
        options = [
            *("-nodefaults", "-display", "none", "-serial", "stdio", "-cpu", CPU, "-smp", str(self.cpus)),
            *("-m", "1G", "-kernel", f"{IMAGE}/vmlinuz", "-initrd", f"{IMAGE}/initrd.img", "-append", kernel),
            *("-qmp", f"unix:{self.root}/monitor,server,nowait", "-device", "virtio-rng"),
            *("-netdev", f"tap,id=net,ifname={self.link},script=no,downscript=no"),
            *("-device", f"virtio-net,netdev=net,romfile=,mac=52:54:00:00:00:{self.number:02x}"),
            *("-blockdev", json.dumps(self.image_options("system")), "-device", "virtio-blk,drive=system"),
        ]
        for drive, serial in self.drives.items():
            options += ["-blockdev", json.dumps(self.image_options(serial))]
            options += ["-device", json.dumps(self.nvme_options(drive))]
        self.node = spawn(self.name, ["qemu-system-x86_64", *options])

    def monitor(self, command: str, arguments: dict[str, object]) -> None:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(TIMEOUT_S)
            connection.connect(str(self.root / "monitor"))
            for request in ({"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments}):
                connection.sendall(json.dumps(request).encode())
            responses = (it for it in map(json.loads, connection.makefile()) if "return" in it or "error" in it)
            for response in itertools.islice(responses, 2):
                if "error" in response:
                    raise Failure(f"QEMU has rejected {command}: {response}")

    def type(self, command: str) -> str:
        return type_command(f"ssh root@{self.name} {shlex.quote(f'set -e; {command}')}")

    def log_out(self) -> None:
        """A login does not notice that its host has lost power."""
        sh("ssh -O exit root@$1 || true", self.name)

    def await_success(self, command: str) -> None:
        eventually(lambda: self.type(command), self.node)

    def start(self) -> None:
        """systemd starts the node."""

    def set_link(self, state: str) -> None:
        run("ip", "link", "set", self.link, state)

    def device(self, drive: str) -> str:
        return f"/dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_{self.drives[drive]}"

    def format_drive(self, drive: str) -> None:
        self.await_success(f"test -e {self.device(drive)}")
        self.type(f"mkfs.{self.file_system} -q -L {drive} {self.device(drive)}; mkdir -p /mnt/{drive}")

    def unplug_drive(self, drive: str) -> None:
        """Removes the drive while it is mounted and in use."""
        self.monitor("device_del", {"id": self.drives[drive]})
        self.await_success(f"test ! -e {self.device(drive)}")
        del self.drives[drive]

    def plug_new_drive(self, drive: str) -> None:
        self.drives[drive] = self.new_drive()
        self.monitor("blockdev-add", self.image_options(self.drives[drive]))
        self.monitor("device_add", self.nvme_options(drive))
        self.format_drive(drive)

    def service(self, name: str) -> str:
        """A property of the node's unit."""
        return self.type(f"systemctl show millrace --value -p {name}").strip()

    def log(self) -> str:
        return (WORK / f"{self.name}.log").read_text(errors="replace")

    def discard(self) -> None:
        self.node.kill()
        self.node.wait()
        run("ip", "link", "delete", self.link)
        shutil.rmtree(self.root)
