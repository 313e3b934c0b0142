"""Uses the result of `cargo xtask library` from outside projects, with CMake and Maven, and runs the sequencer."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import sequencer
from c_abi import RELEASES
from c_client import BOOTSTRAP, NODES, Gateway, millrace, start_cluster
from host import REPOSITORY, SMALL_JVM, WORK, expect, expect_failure, expect_mention, run, sh, spawn, stop
from reader import install_millrace

PREFIX = WORK / "prefix"
SHARE = PREFIX / "share/millrace"
JAVA = ("java", *SMALL_JVM, "--enable-native-access=ALL-UNNAMED")
PROJECT = f"""\
cmake_minimum_required(VERSION 4.4)
project(user CXX)
set(CMAKE_CXX_STANDARD 23)
find_package(millrace ${{WANTED}} REQUIRED)
foreach(library millrace static)
  add_executable(with-${{library}} {SHARE}/examples/matcher.cpp)
  target_link_libraries(with-${{library}} millrace::${{library}})
endforeach()
"""


def compare_java_with_the_header() -> None:
    header = re.sub(r"//.*", "", (PREFIX / "include/millrace.h").read_text())
    java = {path.stem: path.read_text() for path in (SHARE / "java/src/main/java/millrace").iterdir()}

    def letters(types: str) -> str:
        return "".join("l" if re.search(r"\*|64_t|size_t", it) else "i" for it in types.split(",") if it != "void")

    functions = re.findall(r"^(\w[\w *]*?) ?\bmillrace_(\w+)\(([^)]*)\);", header, re.MULTILINE)
    declared = {(name, f"{letters(arguments)}:{letters(result) or 'v'}") for result, name, arguments in functions}
    expect(declared ^ set(re.findall(r'bind\("(\w+)", "(.*)"\)', java["Native"])), set())
    used = re.findall(r"(?:Native\.|invoke\()([A-Z_]+)\b", "".join(java.values()))
    expect({name.upper() for name, _ in declared} - set(used), set())
    constants = set(re.findall(r"MILLRACE_(?!VERSION)(\w+) (?:= )?(-?\d+)", header))
    expect(constants ^ set(re.findall(r"(\w+) = (-?\d+);", java["Millrace"])), set())

    layout = dict(re.findall(r"(\w+) = (\d+);", java["Layout"].lower()))
    facts = [f"sizeof(millrace_{name}) == {layout.pop(name)}" for name in ("partition", "header")]
    for fields, name in re.findall(r"typedef struct \{([^}]*)\} millrace_(\w+);", header):
        for field in re.findall(r"(\w+);", fields):
            facts.append(f"offsetof(millrace_{name}, {field}) == {layout.pop(f'{name}_{field}')}")
    expect(layout, {})
    run("cc", "-fsyntax-only", "-xc", "-", stdin=header + "".join(f'_Static_assert({it}, "{it}");' for it in facts))


def create_topics(*topics: str) -> None:
    for topic in topics:
        millrace("topic", "create", topic, "--partitions", "1", "--config", "millrace.conditional.append=allowed")


def run_released_test(release: str, jar: str) -> None:
    """The test gets topics, a group and a transactional id of its own."""
    source = run("git", "-C", REPOSITORY, "show", f"{RELEASES[release]}:tools/deploy/java_user/src/main/java/User.java")
    Path("User.java").write_text(re.sub(r'"(input|output|java)"', rf'"\1-{release}"', source))
    create_topics(f"input-{release}", f"output-{release}")
    run(*JAVA, "-cp", jar, "User.java", BOOTSTRAP)


def checks() -> Iterator[str]:
    os.environ["PATH"] = f"{os.environ['JAVA_HOME']}/bin:{install_millrace()}"
    os.environ.update(HOME=str(WORK), LD_LIBRARY_PATH=f"{PREFIX}/lib", PKG_CONFIG_PATH=f"{PREFIX}/lib/pkgconfig")
    compare_java_with_the_header()
    yield "Java has every function, constant and field of the header, with the same layout"

    Path("CMakeLists.txt").write_text(PROJECT)
    configure = f"cmake -S . -B build -DCMAKE_PREFIX_PATH={PREFIX} -DWANTED="
    expect_failure("compatible", lambda: sh(f"{configure}99"))
    sh(f"{configure}0.4; cmake --build build")
    expect_mention(run("readelf", "-d", "build/with-millrace"), "[libmillrace.so.0]")
    yield "CMake checks the version, and links both libraries"

    nodes = start_cluster()
    create_topics("input", "output", "orders", "fills")
    jar = (WORK / "classpath").read_text()
    version = run(*JAVA, "-cp", f"{jar}:java_user/target/classes", "User", BOOTSTRAP).strip()
    expect(Path(jar).name, f"millrace-client-{version}.jar")
    yield "a Maven project uses the artifact, which allocates nothing per record"

    # Release 0.4 has no Java artifact.
    for release in sorted(RELEASES.keys() - {"0.4"}):
        run_released_test(release, jar)
        yield f"the Java test of {release} passes on the new artifact"

    matcher = spawn("matcher", ["build/with-static", f"bootstrap={BOOTSTRAP}"])
    gateway = Gateway(f"{' '.join(JAVA)} {SHARE}/examples/Gateway.java bootstrap={BOOTSTRAP}")
    gateway.type("buy 100\n")
    gateway.finish(matcher)
    stop(matcher)
    yield "the examples run from the same directory"

    yield from sequencer.checks(nodes)
    for node in NODES:
        nodes[node].kill()
