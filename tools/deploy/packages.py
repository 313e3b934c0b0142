"""Installs the Debian package and the tarball, and runs each one's unit as systemd would.

The system directories are overlays that end with the suite.
"""

import os
import shlex
import socket
from collections.abc import Iterator
from pathlib import Path

from host import (
    BINARY,
    TARGET,
    TIMEOUT_S,
    expect,
    expect_records,
    lines,
    overlay_system_directories,
    run,
    sh,
    spawn,
    stop,
)

DIST = TARGET / "dist"
PATH = "/usr/local/bin:/usr/sbin:/usr/bin"
CONFIGURATION = Path("/etc/millrace/server.properties")


def check_files(prefix: Path) -> None:
    binary = prefix / "bin/millrace"
    expect(sh("PATH=$1; command -v millrace", PATH).strip(), str(binary))
    expect(run(binary, "--version"), run(BINARY, "--version"))
    expect(".symtab" in run("readelf", "--sections", binary), False)
    expect("--partitions" in run("man", "millrace-topic-create", env={"PATH": PATH, "LC_ALL": "C"}), True)
    completions = prefix / "share/bash-completion/completions/millrace"
    run("bash", "-ec", f"source {completions}; complete -p millrace")
    run("zsh", "-fc", "autoload -U compinit; compinit -D; [[ $_comps[millrace] = _millrace ]]")
    run("systemd-analyze", "verify", prefix / "lib/systemd/system/millrace.service")


def serve(prefix: Path, topic: str) -> None:
    """Starts the unit's command as its user, and produces as soon as it has notified."""
    text = (prefix / "lib/systemd/system/millrace.service").read_text()
    unit = dict(line.split("=", 1) for line in text.splitlines() if "=" in line and line[0] != "#")
    expect(unit["Type"], "notify")
    command = shlex.split(unit["ExecStart"])
    expect(command[0], str(prefix / "bin/millrace"))
    address = f"/run/notify-{topic}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(address)
        os.chmod(address, 0o777)
        manager.settimeout(TIMEOUT_S)
        user = ["setpriv", "--reuid", unit["User"], "--regid", unit["Group"], "--clear-groups"]
        node = spawn(topic, [*user, *command], {"PATH": PATH, "NOTIFY_SOCKET": address})
        expect(manager.recv(4096).splitlines()[0], b"READY=1")
    records = lines(topic, 100)
    run("millrace", "produce", topic, stdin=records, env={"PATH": PATH})
    expect_records(run("millrace", "consume", topic, env={"PATH": PATH}), records)
    stop(node)


def checks() -> Iterator[str]:
    sums = sh("cd $1; sha256sum --check SHA256SUMS", DIST)
    tarball, deb, _image = (DIST / line.split(":")[0] for line in sums.splitlines())
    overlay_system_directories()

    # Minimal systems are configured to skip man pages.
    install = ["dpkg", "--no-triggers", "--path-include=*", "--install", str(deb)]
    run(*install)
    check_files(Path("/usr"))
    serve(Path("/usr"), "deb")
    yield "the Debian package installs, and its unit produces and consumes"

    edited = CONFIGURATION.read_text() + "num.partitions=2\n"
    CONFIGURATION.write_text(edited)
    run(*install)
    expect(CONFIGURATION.read_text(), edited)
    run("dpkg", "--no-triggers", "--purge", "millrace")
    left = [Path("/usr/bin/millrace"), CONFIGURATION, Path("/var/lib/millrace/meta.properties")]
    expect([path.exists() for path in left], [False, False, True])
    yield "an upgrade keeps the configuration, and a purge keeps the data"

    run(
        "tar",
        "-xf",
        tarball,
        "-C",
        "/usr/local",
        "--strip-components=1",
        "--no-overwrite-dir",
        "--keep-directory-symlink",
    )
    run("install", "-D", "-m", "644", "/usr/local/share/millrace/server.properties", CONFIGURATION)
    check_files(Path("/usr/local"))
    serve(Path("/usr/local"), "tarball")
    yield "the tarball installs, and its unit produces and consumes"
