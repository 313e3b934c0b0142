"""Creates the projects of docs/start.md with the page's own commands and programs.

    tutorial_projects.py DIRECTORY [LANGUAGE]...

These steps download the clients, so they run before the suite enters its network namespace. .ci/lint checks the
programs in the same projects.
"""

import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from guide import sections

PAGE = "docs/start.md"
LANGUAGES = ("Python", "Java", "Go", "Rust")


@dataclass(frozen=True)
class Project:
    """The three blocks of one language's section."""

    folder: str
    setup: str
    program: str
    run: str

    @staticmethod
    def of(language: str) -> Project:
        setup, program, run = sections(PAGE)[language]
        return Project(f"orders-{language.lower()}", setup.text, program.text, run.text)

    def create(self, parent: Path) -> None:
        subprocess.run(["bash", "-ec", self.setup], cwd=parent, check=True, stdout=subprocess.DEVNULL)
        # The first line is a comment that names the file.
        (parent / self.folder / self.program.split()[1]).write_text(self.program)


if __name__ == "__main__":
    for name in sys.argv[2:] or LANGUAGES:
        Project.of(name).create(Path(sys.argv[1]))
