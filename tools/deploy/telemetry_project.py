"""Saves the files of docs/develop/telemetry-pipeline.md, and with --install runs the page's installation.

    telemetry_project.py DIRECTORY [--install]

The installation downloads, so it runs before the suite enters its network namespace. .ci/lint checks the saved
programs.
"""

import subprocess
import sys
from pathlib import Path

from guide import sections

PAGE = "docs/develop/telemetry-pipeline.md"
INSTALL = "Install"


def save_files(folder: Path) -> None:
    for blocks in sections(PAGE).values():
        for block in blocks:
            if block.language != "sh":
                # The first line is a comment that names the file.
                (folder / block.text.split()[1]).write_text(block.text)


def install(folder: Path) -> None:
    script = "".join(block.text for block in sections(PAGE)[INSTALL] if block.language == "sh")
    subprocess.run(["bash", "-ec", script], cwd=folder, check=True, stdout=subprocess.DEVNULL)


if __name__ == "__main__":
    save_files(Path(sys.argv[1]))
    if sys.argv[2:] == ["--install"]:
        install(Path(sys.argv[1]))
