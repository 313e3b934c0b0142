"""Checks that programs compiled against a released C header run on the library of the working tree."""

import os
import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from host import (
    BINARY,
    REPOSITORY,
    WORK,
    eventually,
    expect,
    expect_failure,
    expect_mention,
    expect_records,
    lines,
    run,
    sh,
    spawn,
    stop,
)

RELEASES = {"0.4": "d312d99e", "0.5": "c6ad39c7"}
SONAME = "libmillrace.so.0"
# Callers allocate these, or step through arrays of them. The other structures may grow at their end.
FIXED_STRUCTURES = ("millrace_header", "millrace_partition")
# Edits of a header that would break programs, and the name that the comparison must report for each.
BREAKS = (
    ("MILLRACE_UNKNOWN = 3", "MILLRACE_UNKNOWN = 4", "MILLRACE_UNKNOWN"),
    ("#define MILLRACE_NOW -1", "#define MILLRACE_NOW 0", "MILLRACE_NOW"),
    ("uint64_t commit_id;", "int64_t added; uint64_t commit_id;", "commit_id"),
    ("uint64_t token;", "uint32_t token;", "token"),
    ("} millrace_header;", "int added; } millrace_header;", "millrace_header"),
    ("typedef uint32_t millrace_topic;", "typedef int32_t millrace_topic;", "millrace_topic"),
    ("int64_t *lag)", "int32_t *lag)", "millrace_lag"),
    ("millrace_pause(", "millrace_suspend(", "millrace_pause"),
)


def assertions_of(released_header: Path) -> str:
    """A program that compiles and links only with all constants, types, fields and functions of that header."""
    text = re.sub(r"//.*", "", released_header.read_text())
    functions = re.findall(r"^(\w[\w *]*?\b(millrace_\w+)\([^)]*\);)", text, re.MULTILINE)
    expect(len(functions), len(re.findall(r"millrace_\w+\(", text)))
    # Taken before the functions are declared again, so that the new header must declare them too.
    source = [f"void *functions[] = {{{', '.join(name for _, name in functions)}}};"]
    # C accepts a second declaration only if it has the same type.
    source += [declaration for declaration, _ in functions] + re.findall(r"typedef \w+_t \w+;", text)
    facts = [f"{name} == {value}" for name, value in re.findall(r"(MILLRACE_(?!VERSION)\w+) (?:= )?(-?\d+)", text)]
    for fields, new in re.findall(r"typedef struct \{([^}]*)\} (\w+);", text):
        old = f"struct released_{new}"
        source.append(f"{old} {{{fields}}};")
        for field in re.findall(r"(\w+);", fields):
            facts.append(f"offsetof({old}, {field}) == offsetof({new}, {field})")
            facts.append(f"__builtin_types_compatible_p(typeof((({old} *)0)->{field}), typeof((({new} *)0)->{field}))")
        if new in FIXED_STRUCTURES:
            facts.append(f"sizeof({old}) == sizeof({new}) && _Alignof({old}) == _Alignof({new})")
    source += [f'_Static_assert({fact}, "{fact}");' for fact in facts]
    return "\n".join([*source, "int main(void) { return 0; }"])


def compare(assertions: str, header: str) -> None:
    # The header must still compile in the standards that released programs use.
    run("cc", "-std=gnu11", "-xc", "-", "-o", "assertions", "-Lnew/lib", "-lmillrace", stdin=header + assertions)


def build(compiler: str, source: Path, header: Path) -> Path:
    """A program records only the library's name and symbols, so the released library is not needed to link it."""
    program = source.with_suffix("")
    run(*compiler.split(), "-I", header.parent, source, "-o", program, "-Lnew/lib", "-lmillrace")
    expect_mention(run("readelf", "-d", program), f"[{SONAME}]")
    return program


def fill_orders(program: Path) -> None:
    node = spawn("node", [BINARY, "dev", "--shards", "1"])
    for topic in ("orders", "fills"):
        eventually(partial(run, BINARY, "topic", "create", topic, "--partitions", "3"), node)
    run(BINARY, "produce", "orders", stdin=lines("order", 100))
    matcher = spawn("matcher", [program, "bootstrap=127.0.0.1:9092"])
    fills = partial(run, BINARY, "consume", "fills", "--isolation", "read_committed")
    eventually(lambda: expect_records(fills(), lines("filled:order", 100)), node, matcher)
    stop(matcher)
    stop(node)


def checks() -> Iterator[str]:
    sh("mkdir new; tar -xf dist/*.tar.gz -C new --strip-components=1")
    os.environ["LD_LIBRARY_PATH"] = str(WORK / "new/lib")
    new_header = Path("new/include/millrace.h").read_text()
    for release, commit in RELEASES.items():
        old = WORK / release
        sh('mkdir "$3"; git -C "$1" archive "$2" net/millrace-c tools/deploy | tar -x -C "$3"', REPOSITORY, commit, old)
        header = old / "net/millrace-c/include/millrace.h"
        assertions = assertions_of(header)
        compare(assertions, new_header)
        yield f"the header and the library keep every constant, field and function of {release}"

        for before, after, name in BREAKS:
            expect_failure(name, partial(compare, assertions, header.read_text().replace(before, after)))
        compare(assertions, new_header.replace("} millrace_event;", "int added; } millrace_event;"))
        yield "that comparison rejects each kind of break, and accepts a field at the end of an event"

        # Released programs keep the standards that they were written in.
        contract = build("cc -std=gnu11", old / "tools/deploy/c_contract.c", header)
        expect_mention(run(contract, "/run/contract.sock"), "Broken pipe")
        fill_orders(build("c++ -std=c++17", old / "net/millrace-c/examples/matcher.cpp", header))
        yield f"the C and C++ programs of {release}, compiled with its header, run on the new library"
