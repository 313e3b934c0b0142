"""The code blocks and commands of a page of the manual."""

import re
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Block:
    language: str
    text: str


def split_at_headings(page: str) -> list[str]:
    """`page` is a path from the root of the repository."""
    text = (Path(__file__).resolve().parents[2] / page).read_text()
    return re.split(r"^##+ ", text.removeprefix("# "), flags=re.MULTILINE)


def sections(page: str) -> dict[str, list[Block]]:
    """The fenced blocks under each heading that has any."""
    found: dict[str, list[Block]] = {}
    for section in split_at_headings(page):
        for language, body in re.findall(r"^```(\w+)\n(.*?)^```", section, re.DOTALL | re.MULTILINE):
            found.setdefault(section.split("\n")[0], []).append(Block(language, body))
    return found


class Runbook:
    """Hands out the commands of a page one by one, each section's in order.

    A command is a fenced block, an indented line, or `millrace ...` in a sentence. The text of a link only names one.
    """

    FORMS = re.compile(r"^ *```\w*\n((?s:.*?))^ *```|^ {4,}(\S.*)|(?<!\[)`(millrace\s[^`]+)`", re.MULTILINE)

    def __init__(self, page: str) -> None:
        self.commands: dict[str, list[str]] = {}
        for section in split_at_headings(page):
            for fenced, indented, inline in self.FORMS.findall(section):
                command = fenced or indented or " ".join(inline.split())
                self.commands.setdefault(section.split("\n")[0], []).append(command)

    def take(self, heading: str) -> str:
        if not self.commands.get(heading):
            raise LookupError(f"the page has no further command under {heading!r}")
        return self.commands[heading].pop(0)

    def unused(self) -> list[str]:
        return [command for commands in self.commands.values() for command in commands]
