"""Follows a guide as a reader would: types its shell blocks, as written, into one shell."""

import os
import subprocess
import threading

from guide import sections
from host import BINARY, TIMEOUT_S, WORK, Failure

# First on the shell's PATH.
PROGRAMS = WORK / "bin"


def install_millrace() -> str:
    """Returns the reader's PATH."""
    PROGRAMS.mkdir()
    (PROGRAMS / "millrace").symlink_to(BINARY)
    return f"{PROGRAMS}:{os.environ['PATH']}"


class Reader:
    END = "end of the block:"

    def __init__(self, page: str) -> None:
        scripts = {
            heading: "".join(block.text for block in blocks if block.language == "sh")
            for heading, blocks in sections(page).items()
        }
        self.blocks = {heading: script for heading, script in scripts.items() if script}
        self.unused = set(self.blocks)
        self.environment = {**os.environ, "PATH": install_millrace()}
        pipe = subprocess.PIPE
        self.shell = subprocess.Popen(
            "bash", stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, env=self.environment, text=True
        )

    def type(self, commands: str) -> str:
        """The output of commands that must all succeed in time."""
        assert self.shell.stdin
        self.shell.stdin.write(f"failed=0; trap failed=1 ERR\n{{ {commands}\n}} </dev/null\necho {self.END}$failed\n")
        self.shell.stdin.flush()
        lines: list[str] = []
        # A command that hangs keeps the pipe open even if the shell is killed, so a thread reads it.
        thread = threading.Thread(target=self.read_block, args=[lines], daemon=True)
        thread.start()
        thread.join(TIMEOUT_S)
        if lines[-1:] != [f"{self.END}0\n"]:
            raise Failure(f"{commands} {'timed out' if thread.is_alive() else 'failed'}: {''.join(lines)}")
        return "".join(lines[:-1])

    def read_block(self, lines: list[str]) -> None:
        assert self.shell.stdout
        for line in self.shell.stdout:
            lines.append(line)
            if line.startswith(self.END):
                return

    def follow(self, heading: str) -> str:
        self.unused.discard(heading)
        return self.type(self.blocks[heading])
