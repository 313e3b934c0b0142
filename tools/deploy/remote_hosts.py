"""Hosts that an operator reaches with `ssh` and `scp`, each with its own network and directories.

Those two programs and `systemctl` are stand-ins. A node runs the unit's command as the unit's user.
A host has none of the operator's profiles.
"""

import shlex
import shutil
from pathlib import Path

from containers import Network
from host import BINARY, REPOSITORY, WORK, Process, expect_mention, overlay_system_directories, run, sh, spawn, stop
from reader import PROGRAMS

ROOTS = WORK / "roots"
OWN = "/etc/millrace /etc/systemd/system /var/lib/millrace /mnt"
STAND_INS = {
    "ssh": f"""cd "{ROOTS}/${{1#root@}}/home"; shift
export HOME=$PWD; unset MILLRACE_PROFILE
exec ip netns exec "$(cat ../namespace)" sh -ec 'for dir in {OWN}; do mount --rbind ..$dir $dir; done; eval "$0"' "$*"
""",
    "scp": f'host=${{3#root@}}; cp "$1" "$2" "{ROOTS}/${{host%:}}/home"',
    "systemctl": 'echo "$*" >>/etc/systemd/system/calls',
}
UNIT = REPOSITORY / "deploy/millrace.service"
ENVIRONMENT = {"PATH": f"{PROGRAMS}:/usr/sbin:/usr/bin", "HOME": str(WORK)}


def install_program() -> None:
    overlay_system_directories()
    sh("touch /usr/bin/millrace; mount --bind $1 /usr/bin/millrace", BINARY)


def prepare() -> Network:
    """Installs what the package does, for all hosts at once."""
    install_program()
    sh(f"mkdir -p {OWN} /usr/lib/systemd/system; cp $1 /usr/lib/systemd/system", UNIT)
    run("sh", REPOSITORY / "deploy/debian/postinst", "configure")
    PROGRAMS.mkdir()
    (PROGRAMS / "java").symlink_to(sh("command -v java").strip())
    for name, script in STAND_INS.items():
        (PROGRAMS / name).write_text(f"#!/bin/sh -e\n{script}\n")
        (PROGRAMS / name).chmod(0o755)
    network = Network()
    sh("ip address add fd77::1/64 dev bridge0 nodad")
    return network


def type_command(command: str) -> str:
    """All that the operator sees of a command that must succeed."""
    return run("bash", "-ec", f"exec 2>&1\n{command}", env=ENVIRONMENT)


class RemoteHost:
    """A host with the package installed. `address` is its name or its IP address."""

    def __init__(self, network: Network, address: str) -> None:
        self.name = address.replace(":", "_")
        self.root = Path(ROOTS, self.name)
        self.namespace, own = network.attach()
        add = ["ip", "-n", self.namespace, "address", "add", "dev", "eth0"]
        run(*add, f"fd77::1:{own.split('.')[-1]}/64", "nodad")
        if ":" in address:
            run(*add, f"{address}/64", "nodad")
        elif address[0].isdigit():
            run(*add, f"{address}/24")
        else:
            network.publish_name(address, own)
        self.install_package()
        self.node: Process

    def install_package(self) -> None:
        for directory in ["/home", *OWN.split(), "/mnt/a", "/mnt/b"]:
            (self.root / directory[1:]).mkdir(parents=True)
        (self.root / "namespace").write_text(self.namespace)
        shutil.copy(REPOSITORY / "deploy/server.properties", self.root / "etc/millrace")

    def type(self, command: str) -> str:
        return type_command(f"ssh root@{self.name} {shlex.quote(command)}")

    def start(self) -> None:
        """Does what `systemctl` has been asked to do."""
        expect_mention(self.type("cat /etc/systemd/system/calls"), "daemon-reload\nenable --now --no-block millrace")
        unit = dict(line.split("=", 1) for line in UNIT.read_text().splitlines() if "=" in line)
        command = f"exec setpriv --reuid {unit['User']} --regid {unit['Group']} --clear-groups {unit['ExecStart']}"
        self.node = spawn(self.name, [PROGRAMS / "ssh", self.name, command], ENVIRONMENT)

    def stop(self) -> None:
        stop(self.node)

    def log(self) -> str:
        return (WORK / f"{self.name}.log").read_text()

    def set_link(self, state: str) -> None:
        run("ip", "link", "set", self.namespace, state)

    def boot(self) -> None:
        self.set_link("up")
        self.start()

    def wipe(self) -> None:
        """Replaces a host that is switched off with an empty one at the same address."""
        shutil.rmtree(self.root)
        self.install_package()
        self.set_link("up")

    def discard(self) -> None:
        self.node.kill()
        self.node.wait()
        sh("ip link delete $1; ip netns delete $1", self.namespace)
        shutil.rmtree(self.root)
