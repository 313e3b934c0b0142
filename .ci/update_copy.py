"""Makes the gate's cached copy of the source equal to a clone: update_copy.py CLONE COPY.

Cargo rebuilds a crate only if one of its files is newer than the last build. A file whose content changes therefore
gets the current time, whatever its time in the clone, and an equal file is left alone. Nothing is remembered between
runs, so an interrupted update needs no repair. The caller holds the copy's lock.
"""

import os
import shutil
import stat
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

BUILDS = Path("target")
BUILD_GIB_MAX = 20


def git(clone: Path, *arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=clone, stdout=subprocess.PIPE, check=True).stdout


def source_files(clone: Path) -> set[Path]:
    """The files that git does not ignore, committed or not."""
    listed = git(clone, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split(b"\0")
    names = (Path(os.fsdecode(name)) for name in listed)
    return {name for name in names if (clone / name).is_file() and not name.is_relative_to(BUILDS)}


def remove(path: Path) -> None:
    if stat.S_ISDIR(path.lstat().st_mode):
        shutil.rmtree(path)
    else:
        path.unlink()


def remove_all_but(copy: Path, files: set[Path]) -> None:
    """Also removes what earlier runs have written outside the builds."""
    folders = {folder for file in files for folder in file.parents}
    for folder in sorted(folders):
        (copy / folder).mkdir(parents=True, exist_ok=True)
        for path in (copy / folder).iterdir():
            name = folder / path.name
            if name != BUILDS and (path.is_symlink() or name not in (folders if path.is_dir() else files)):
                remove(path)


def affected_by_new(file: Path, files: set[Path]) -> set[Path]:
    """Cargo watches only the files that the last build has read. These compile differently once `file` exists."""
    if file.name in ("clippy.toml", ".clippy.toml"):
        return {other for other in files if other.suffix == ".rs" and other.is_relative_to(file.parent)}
    # A module with both forms of file name is an error.
    return files & {Path(f"{file.parent}.rs") if file.name == "mod.rs" else file.with_suffix("") / "mod.rs"}


def update_file(source: Path, copy: Path) -> None:
    """Follows a symbolic link, because Cargo would not notice that it points to another, older file."""
    content = source.read_bytes()
    if not copy.exists() or copy.read_bytes() != content:
        # A new file, so that a shell which is still reading the old one is not disturbed.
        copy.unlink(missing_ok=True)
        copy.write_bytes(content)
    shutil.copymode(source, copy)


def files_below(folder: Path) -> Iterator[tuple[str, os.stat_result]]:
    for parent, _, names in os.walk(folder):
        for name in names:
            yield name, os.lstat(os.path.join(parent, name))


def discard(build: Path, reason: str) -> None:
    """Renames the folder first: Cargo would trust the remains of an interrupted removal."""
    print(f"removing {build}: {reason}")
    remove(build.rename(build.with_name(f"discarded-{time.time_ns()}")))


def prune_builds(builds: Path, bytes_max: int) -> None:
    for interrupted in list(builds.glob("discarded-*")):
        remove(interrupted)
    sizes: dict[Path, int] = {}
    for build in list(builds.glob("*")):
        files = list(files_below(build))
        # Cargo dates this file at the start of each compilation. An edit made now would look older than that build.
        if any(name == "invoked.timestamp" and status.st_mtime > time.time() for name, status in files):
            discard(build, "the clock has gone back since it was built")
        else:
            sizes[build] = sum(status.st_blocks * 512 // status.st_nlink for _, status in files)
    # Cargo never deletes outdated artifacts, and the largest folder has the most of them.
    while sum(sizes.values()) > bytes_max:
        largest = max(sizes, key=sizes.__getitem__)
        discard(largest, f"the cached builds exceed {bytes_max >> 30} GiB")
        del sizes[largest]


def update(clone: Path, copy: Path) -> None:
    files = source_files(clone)
    remove_all_but(copy, files)
    prune_builds(copy / BUILDS, int(os.environ.get("GATE_CACHE_GIB") or BUILD_GIB_MAX) << 30)
    for new in [name for name in files if not (copy / name).exists()]:
        for name in affected_by_new(new, files):
            (copy / name).unlink(missing_ok=True)
    for name in files:
        update_file(clone / name, copy / name)
    # Stages that ask git read the clone's index and history.
    (copy / ".git").write_bytes(b"gitdir: " + git(clone, "rev-parse", "--absolute-git-dir"))


if __name__ == "__main__":
    update(Path(sys.argv[1]), Path(sys.argv[2]))
