"""Control groups for the suites that start containers.

As a program, runs its arguments in a new child of the current group, and removes it afterwards with all that a
runtime has created in it. The limits of the caller's group thus apply to every container.
"""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path("/sys/fs/cgroup")


def hierarchies() -> list[tuple[str, Path, str]]:
    """The controllers, the mount point and the current group of each. Version 2 lists no controllers."""
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    found = []
    for _, point, kind, options, *_ in map(str.split, Path("/proc/self/mounts").read_text().splitlines()):
        for controllers, group in groups.items():
            is_first_version = kind == "cgroup" and set(controllers.split(",")) <= set(options.split(","))
            if (is_first_version or (kind, controllers) == ("cgroup2", "")) and Path(point).is_relative_to(ROOT):
                found.append((controllers, Path(point), group))
    return found


def mount_own_view() -> None:
    """Replaces /sys with the view of the current namespaces, in which the current group is the root."""
    mounts = hierarchies()
    commands = [["umount", "--lazy", "/sys"], ["mount", "-t", "sysfs", "sysfs", "/sys"]]
    if all(point != ROOT for _, point, _ in mounts):
        commands.append(["mount", "-t", "tmpfs", "cgroups", str(ROOT)])
    for controllers, point, _ in mounts:
        kind = ["-t", "cgroup", "-o", controllers] if controllers else ["-t", "cgroup2"]
        commands.append(["mount", "-o", "X-mount.mkdir", *kind, "cgroup", str(point)])
    for command in commands:
        subprocess.run(command, check=True)


def main() -> int:
    created: list[Path] = []

    def enter() -> None:
        for group in created:
            (group / "cgroup.procs").write_text("0")

    try:
        for controllers, point, current in hierarchies():
            group = point / current.lstrip("/") / f"millrace-deploy-{os.getpid()}"
            if os.access(group.parent, os.W_OK):
                group.mkdir()
                created.append(group)
                for name in ("cpuset.cpus", "cpuset.mems") if "cpuset" in controllers else ():
                    (group / name).write_text((group.parent / name).read_text())
        return subprocess.run(sys.argv[1:], preexec_fn=enter, check=False).returncode
    finally:
        for group in created:
            for directory, _, _ in os.walk(group, topdown=False):
                os.rmdir(directory)


if __name__ == "__main__":
    sys.exit(main())
