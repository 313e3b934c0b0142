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


class Command(str):
    """A command of a page, with the output that the page shows for it."""

    sample = ""

    def missing_from(self, printed: str) -> list[str]:
        """The lines of the sample that the command has not printed, whatever their quantities, times and ids."""

        def shape(text: str) -> str:
            return " ".join(re.sub(r"[\w-]{22,}|\d[\d.,:TZ-]*( ([KMG]iB|B|s|min)\b)?", "#", text).split())

        shown = [line.strip() for line in self.sample.splitlines()]
        return [line for line in shown if line != "..." and shape(line) not in shape(printed)]


class Runbook:
    """Hands out the commands of a page one by one, each section's in order.

    A command is a fenced block, an indented line, or `millrace ...` in a sentence. The text of a link only names one.
    An indented line that begins with `$` is a command whose output follows.
    """

    FORMS = re.compile(
        r"^ *```\w*\n((?s:.*?))^ *```"
        r"|^( {4,})\$ (.*)((?:\n+\2(?!\$ ).*)*)"
        r"|^ {4,}(\S.*)"
        r"|(?<!\[)`(millrace\s[^`]+)`",
        re.MULTILINE,
    )

    def __init__(self, page: str) -> None:
        self.commands: dict[str, list[Command]] = {}
        for section in split_at_headings(page):
            for fenced, _, prompted, sample, indented, inline in self.FORMS.findall(section):
                command = Command(fenced or prompted or indented or " ".join(inline.split()))
                command.sample = sample
                self.commands.setdefault(section.split("\n")[0], []).append(command)

    def take(self, heading: str, phrase: str = "") -> Command:
        """The section's next command that has this phrase."""
        for command in self.commands.get(heading, []):
            if phrase in command:
                self.commands[heading].remove(command)
                return command
        raise LookupError(f"the page has no further command with {phrase!r} under {heading!r}")

    def unused(self) -> list[str]:
        return [command for commands in self.commands.values() for command in commands]
