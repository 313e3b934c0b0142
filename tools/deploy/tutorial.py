"""Runs the commands and programs of docs/start.md, as written, except the installation of Millrace.

`run` has created the projects in the working directory, with tutorial_projects.py.
"""

from collections.abc import Iterator

from host import BINARY, WORK, Process, eventually, expect, run, spawn, stop
from reader import Reader
from tutorial_projects import LANGUAGES, PAGE, Project


def start_broker(reader: Reader) -> Process:
    reader.unused.discard("Start a broker")
    node = spawn("node", ["bash", "-c", f"exec {reader.blocks['Start a broker']}"], reader.environment)
    eventually(lambda: run(BINARY, "topic", "list", "-b", "127.0.0.1:9092"), node)
    return node


def checks() -> Iterator[str]:
    reader = Reader(PAGE)
    node = start_broker(reader)
    log = ["0 hello from the shell\n"]
    expect(reader.follow("Write and read a record").endswith("hello from the shell\n"), True)
    yield "the command line writes and reads a record"

    positions: dict[str, int] = {}

    def run_program(language: str) -> None:
        """It must print its own record, after those that its group has not read yet."""
        project = Project.of(language)
        log.append(f"{len(log)} hello from {language}\n")
        output = reader.type(f"cd {WORK / project.folder}\n{project.run}")
        expect(output, "".join(log[positions.get(language, 0) :]))
        positions[language] = len(log)

    for language in LANGUAGES:
        reader.unused.remove(language)
        run_program(language)
        run_program(language)
        yield f"{language} writes a record and reads the topic, and a second run continues from there"

    groups = reader.follow("See what happened").split()
    expect([name for name in LANGUAGES if f"{name.lower()}-app" not in groups], [])
    expect(reader.unused, set())
    stop(node)
    node = start_broker(reader)
    run_program(LANGUAGES[0])
    stop(node)
    yield "the groups are listed, and records and positions survive a restart"
