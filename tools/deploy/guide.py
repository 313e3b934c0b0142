"""The fenced code blocks of a page of the manual."""

import re
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Block:
    language: str
    text: str


def sections(page: str) -> dict[str, list[Block]]:
    """The blocks under each heading that has any. `page` is a path from the root of the repository."""
    text = (Path(__file__).resolve().parents[2] / page).read_text()
    found: dict[str, list[Block]] = {}
    for section in re.split(r"^##+ ", text, flags=re.MULTILINE):
        for language, body in re.findall(r"^```(\w+)\n(.*?)^```", section, re.DOTALL | re.MULTILINE):
            found.setdefault(section.split("\n")[0], []).append(Block(language, body))
    return found
