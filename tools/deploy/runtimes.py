"""Runs commands in the image of `cargo xtask dist`: under runc if the host allows that, and otherwise in a chroot."""

import copy
import functools
import itertools
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from host import WORK, Failure, Word, run, sh

LAYOUT = WORK / "layout"


class Image:
    """The archive, as umoci validates and unpacks it."""

    def __init__(self) -> None:
        (self.archive,) = (WORK / "dist").glob("*.oci.tar")
        sh("mkdir $2; tar -xf $1 -C $2", self.archive, LAYOUT)
        (entry,) = json.loads((LAYOUT / "index.json").read_text())["manifests"]
        self.tag: str = entry["annotations"]["org.opencontainers.image.ref.name"]
        self.name = f"millrace:{self.tag}"
        run("umoci", "unpack", "--image", f"{LAYOUT}:{self.tag}", WORK / "bundle")
        self.root = WORK / "bundle/rootfs"
        self.runtime_config: dict[str, Any] = json.loads((WORK / "bundle/config.json").read_text())
        self.settings: dict[str, Any] = blob(blob(entry)["config"])["config"]
        self.user: str = self.settings["User"]


def blob(descriptor: Mapping[str, Any]) -> Any:
    return json.loads((LAYOUT / "blobs" / descriptor["digest"].replace(":", "/")).read_text())


@functools.cache
def image() -> Image:
    return Image()


class Sandbox:
    """The image's read-only files and its user, with a network namespace, variables and mounts."""

    numbers = itertools.count()

    def __init__(self, network: Path, environment: Mapping[str, str], mounts: Mapping[str, Path]) -> None:
        self.network = network
        self.variables: list[str] = [*image().settings["Env"], *map("=".join, environment.items())]
        self.mounts = mounts

    def command(self, words: Sequence[str]) -> list[Word]:
        return self.under_runc(words) if runtime().startswith("runc") else self.in_chroot(words)

    def new_directory(self) -> Path:
        directory = WORK / "containers" / f"container-{next(self.numbers)}"
        directory.mkdir(parents=True)
        return directory

    def under_runc(self, words: Sequence[str]) -> list[Word]:
        config = copy.deepcopy(image().runtime_config)
        config["root"] = {"path": str(image().root), "readonly": True}
        # Like a pod of the chart. umoci's limit of open files is far below that of any engine.
        config["process"] |= {
            "terminal": False,
            "args": words,
            "env": self.variables,
            "capabilities": {},
            "rlimits": [],
        }
        for namespace in config["linux"]["namespaces"]:
            if namespace["type"] == "network":
                namespace["path"] = str(self.network)
        config["mounts"] = [mount for mount in config["mounts"] if mount["destination"] not in self.mounts]
        for path, source in self.mounts.items():
            config["mounts"].append({"destination": path, "source": str(source), "options": ["bind"]})
        bundle = self.new_directory()
        (bundle / "config.json").write_text(json.dumps(config))
        return ["runc", "--root", WORK / "runc", "run", "--bundle", bundle, bundle.name]

    def in_chroot(self, words: Sequence[str]) -> list[Word]:
        root = self.new_directory()
        mounts = {"/dev/null": Path("/dev/null"), "/proc": Path("/proc"), **self.mounts}
        for path, source in mounts.items():
            sh(
                'if [ -d "$1" ]; then mkdir -p "$2"; else mkdir -p "${2%/*}"; : >>"$2"; fi',
                source,
                f"{image().root}{path}",
            )
        run("mount", "--bind", "-o", "ro", image().root, root)
        for path, source in mounts.items():
            run("mount", "--bind", source, f"{root}{path}")
        enter = ["nsenter", f"--net={self.network}", "env", "-i", *self.variables]
        return [*enter, "chroot", f"--userspec={image().user}", root, *words]


@functools.cache
def runtime() -> str:
    """The name and version of what runs the containers. It is printed once."""
    try:
        # The host's own programs, so that a broken image cannot pass for a host without containers.
        sh(
            "mkdir -p probe/rootfs; cd probe; runc spec; "
            'sed -i \'s/"terminal": true/"terminal": false/; s/"sh"/"true"/\' config.json; '
            "mount --bind / rootfs; trap 'umount rootfs' EXIT; runc --root $1/runc run probe",
            WORK,
        )
        name = run("runc", "--version").splitlines()[0]
    except Failure as failure:
        print(f"skipped runc: {str(failure).strip()}")
        name = "chroot"
    print(f"containers run under {name}", flush=True)
    return name
