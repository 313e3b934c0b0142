"""Runs each release's tests of the Rust and the C client against the libraries of the working tree.

    python3 .ci/released_clients.py [CRATE]...

rustc compiles the tests against the shared debug build, because a cargo project would build the broker again.
"""

import io
import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
CRATES = ("millrace-client", "millrace-c")
TEST_SECONDS_MAX = 600


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=REPOSITORY, check=True, stdout=subprocess.PIPE, text=True).stdout


def releases_of(crate: str) -> dict[str, str]:
    """The commit of each release that has the crate."""
    listed = re.findall(r"pub const COMMITS[^=]*=[^;]*", (REPOSITORY / "tools/xtask/src/releases.rs").read_text())[0]
    commits = enumerate(re.findall(r'"(\w+)"', listed), 1)
    return {f"0.{minor}": commit for minor, commit in commits if output("git", "ls-tree", commit, f"net/{crate}")}


def read_differences() -> dict[str, str]:
    """Maps "CRATE RELEASE TEST" to the text that its failure must contain."""
    differences = {}
    for line in (REPOSITORY / ".ci/client-differences").read_text().splitlines():
        if line and not line.startswith("#"):
            case, failure = line.split(" :: ", 1)
            crate, releases, test = case.split()
            differences.update({f"{crate} {release} {test}": failure for release in releases.split(",")})
    return differences


def build_libraries(crate: str) -> list[str]:
    """Returns the options with which rustc finds the libraries of the crate's own tests."""
    packages = ("--package=unify", f"--package={crate}")
    build = ("cargo", "test", "--quiet", "--locked", "--no-run", "--test=integration", *packages)
    messages = map(json.loads, output(*build, "--message-format=json-render-diagnostics").splitlines())
    artifacts = [message for message in messages if message["reason"] == "compiler-artifact"]
    libraries = {it["target"]["name"]: file for it in artifacts for file in it["filenames"] if file.endswith(".rlib")}
    # Cargo gives each crate a folder of its own, procedural macros too.
    folders = {Path(file).parent for it in artifacts for file in it["filenames"]}
    search_paths = [f"-Ldependency={folder}" for folder in sorted(folders)]
    return [*search_paths, *(f"--extern={name}={file}" for name, file in libraries.items())]


def compile_tests(crate: str, commit: str, options: list[str], work: Path) -> Path:
    archive = subprocess.check_output(["git", "archive", f"{commit}:net/{crate}"], cwd=REPOSITORY)
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extractall(work)
    main = work / "tests/main.rs"
    # That module compares generated files, which is no behaviour. The stage `c-abi` checks released headers.
    main.write_text(main.read_text().replace("mod header;", ""))
    # Up to 0.5, the mock broker advertises version 13 of Produce, but its responses lack that version's topic ids.
    for mock in work.glob("tests/mock/brokers.rs"):
        response = "TopicProduceResponse::default()"
        mock.write_text(mock.read_text().replace(response, f"{response}.with_topic_id(topic.topic_id)"))
    output("rustc", "--edition=2024", "--test", "--cap-lints=allow", main, "-o", work / "integration", *options)
    return work / "integration"


def run_test(binary: Path, test: str) -> str | None:
    """Returns the output of a test that fails."""
    try:
        done = subprocess.run(
            [binary, "--exact", test],
            cwd=binary.parent,
            capture_output=True,
            text=True,
            timeout=TEST_SECONDS_MAX,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return f"no result within {TEST_SECONDS_MAX} s"
    return done.stdout + done.stderr if done.returncode else None


def run_release(crate: str, commit: str, options: list[str]) -> dict[str, str | None]:
    with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor(os.cpu_count()) as pool:
        binary = compile_tests(crate, commit, options, Path(work))
        tests = re.findall(r"^(\S+): test$", output(binary, "--list"), re.MULTILINE)
        return dict(zip(tests, pool.map(partial(run_test, binary), tests)))


def find_problem(failure: str | None, intended: str | None) -> str | None:
    if intended is None:
        return failure
    if failure is None:
        return "it passes; remove it from .ci/client-differences"
    return None if intended in failure else f"its failure lacks `{intended}`\n{failure}"


def main(crates: list[str]) -> int:
    # A property test would print a backtrace for each step of its shrinking.
    os.environ["RUST_BACKTRACE"] = "0"
    differences = read_differences()
    problems: dict[str, str | None] = {}
    for crate in crates:
        options = build_libraries(crate)
        for release, commit in releases_of(crate).items():
            results = run_release(crate, commit, options)
            print(f"{crate} {release}: {sum(map(bool, results.values()))} of {len(results)} tests differ", flush=True)
            for test, failure in results.items():
                case = f"{crate} {release} {test}"
                problems[case] = find_problem(failure, differences.pop(case, None))
    problems.update({case: "it is listed, but does not exist" for case in differences if case.split()[0] in crates})

    failed = {case: problem for case, problem in problems.items() if problem}
    for case, problem in failed.items():
        print(f"FAILED: {case}: {problem}")
    print(f"{len(problems) - len(failed)} passed, {len(failed)} failed")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or list(CRATES)))
