"""Builds programs against the installed C library, and runs them as the manual says and through leader kills."""

import json
import os
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

from guide import Runbook
from host import (
    REPOSITORY,
    TIMEOUT_S,
    WORK,
    Process,
    eventually,
    expect,
    expect_failure,
    expect_mention,
    expect_records,
    lines,
    overlay_system_directories,
    run,
    sh,
    spawn,
    stop,
)
from reader import PROGRAMS

EXAMPLES = Path("/usr/share/millrace/examples")
NODES = (1, 2, 3)
BOOTSTRAP = ",".join(f"127.0.0.{node}:9092" for node in NODES)
PROPERTIES = """\
process.roles=broker,controller
node.id={id}
controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.2:9093,3@127.0.0.3:9093
listeners=PLAINTEXT://127.0.0.{id}:9092,CONTROLLER://127.0.0.{id}:9093,SASL_SSL://127.0.0.{id}:9094,LOCAL:///run/{id}.sock
controller.listener.names=CONTROLLER
ssl.keystore.location={work}/node.pem
sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512
millrace.bootstrap.scram.users=SCRAM-SHA-256=[name=alice,password=secret];SCRAM-SHA-512=[name=bob,password=secret]
log.dirs={work}/data-{id}
default.replication.factor=3
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
millrace.shards=1
millrace.memory.bytes=536870912
"""
CERTIFICATES = """\
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca -keyout ca.key -out ca.pem
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node -CA ca.pem -CAkey ca.key \
  -addext subjectAltName=IP:127.0.0.1,IP:127.0.0.2,IP:127.0.0.3 -addext basicConstraints=CA:FALSE -keyout key -out crt
cat key crt >node.pem
"""


class Gateway:
    """The Java example, with a pipe as its input."""

    def __init__(self, command: str) -> None:
        self.output = WORK / "fills"
        with self.output.open("wb") as output, open(WORK / "gateway.log", "ab") as log:
            shell = ["sh", "-c", f"exec {command}"]
            self.process = subprocess.Popen(shell, stdin=subprocess.PIPE, stdout=output, stderr=log)
        self.orders: list[str] = []

    def type(self, text: str) -> None:
        assert self.process.stdin
        self.process.stdin.write(text.encode())
        self.process.stdin.flush()
        self.orders += text.splitlines()

    def printed(self) -> list[str]:
        return self.output.read_text().splitlines()

    def await_fills(self, count: int, matcher: Process) -> None:
        eventually(lambda: expect(min(len(self.printed()), count), count), self.process, matcher)

    def finish(self, matcher: Process) -> None:
        """Expects one fill for each order."""
        self.await_fills(len(self.orders), matcher)
        self.process.communicate(timeout=TIMEOUT_S)
        expect(self.process.returncode, 0)
        expect(sorted(self.printed()), sorted(f"filled:{order}" for order in self.orders))


def check_libraries(prefix: Path) -> None:
    """Runs c_contract.c with each library, found through the pkg-config file below `prefix`."""
    ask = ["env", f"PKG_CONFIG_LIBDIR={prefix}/lib/pkgconfig", "pkg-config", "millrace"]
    flags = run(*ask, "--cflags", "--libs", "--static")
    for linked in (f"{flags} -Wl,-rpath,{prefix}/lib", flags.replace("-lmillrace", "-l:libmillrace.a")):
        run("cc", "-std=c23", REPOSITORY / "tools/deploy/c_contract.c", "-o", "contract", *linked.split())
        expect("[libmillrace.so.0]" in run("readelf", "-d", "contract"), "-lmillrace" in linked)
        expect_mention(run("./contract", "/run/contract.sock"), "Broken pipe", run(*ask, "--modversion"))
    header = (prefix / "include/millrace.h").read_text()
    for option, name in (("-Dj", "libmillrace.so"), ("-gj", "libmillrace.a")):
        symbols = run("nm", option, "--defined-only", prefix / "lib" / name).split()
        expect([symbol for symbol in symbols if f"{symbol}(" not in header], [])


def follow_the_manual() -> None:
    page, examples, program = Runbook("docs/develop/c-client.md"), "Run the examples", "Write a program"
    node = spawn("dev", ["sh", "-c", f"exec {page.take(examples)} --shards 1"])
    first = page.take(examples)
    eventually(lambda: sh(first), node)
    sh(page.take(examples))
    sh(page.take(examples))
    matcher = spawn("matcher", ["sh", "-c", f"exec {page.take(examples)}"])
    gateway = Gateway(page.take(examples))
    gateway.type("buy 100\n")
    gateway.finish(matcher)
    stop(matcher)
    source = page.take(program)
    Path("order.c").write_text(source)
    sh(page.take(program))
    expect(sh(page.take(program)), "sell 50\n")
    stop(node)
    function = "void f(millrace_client *client, millrace_topic fills, const millrace_record *order)"
    run("cc", "-Werror", "-fsyntax-only", "-xc", "-", stdin=f"{source}{function} {{{page.take('Exactly once')}}}")
    expect(page.unused(), [])


def millrace(*arguments: str, stdin: str = "") -> str:
    return run("millrace", *arguments, "--bootstrap", BOOTSTRAP, stdin=stdin)


def start_nodes(nodes: dict[int, Process], *ids: int) -> None:
    for node in ids:
        Path(f"{node}.properties").write_text(PROPERTIES.format(id=node, work=WORK))
        nodes[node] = spawn(f"node-{node}", ["millrace", "start", "--config", f"{node}.properties"])
    eventually(lambda: millrace("cluster", "health"), *nodes.values())


def start_cluster() -> dict[int, Process]:
    sh(CERTIFICATES)
    nodes: dict[int, Process] = {}
    start_nodes(nodes, *NODES)
    return nodes


def committed_fills() -> str:
    return millrace("consume", "fills", "--isolation", "read_committed").replace("filled:", "")


def kill_leaders(nodes: dict[int, Process]) -> str:
    """Kills the leader of each topic's first partition while orders flow, and returns those orders."""
    matcher = spawn("matcher", ["./checked-matcher", f"bootstrap={BOOTSTRAP}"])
    gateway = Gateway(f"java --enable-native-access=ALL-UNNAMED {EXAMPLES}/Gateway.java bootstrap={BOOTSTRAP}")
    is_done = threading.Event()

    def type_orders() -> None:
        while not is_done.wait(0.01):
            gateway.type(lines(f"order-{len(gateway.orders)}", 2))

    typist = threading.Thread(target=type_orders, daemon=True)
    typist.start()
    for topic in ("orders", "fills"):
        gateway.await_fills(len(gateway.orders) + 100, matcher)
        leader = json.loads(millrace("topic", "describe", topic, "-o", "json"))["partitions"][0]["leader"]
        nodes[leader].kill()
        nodes[leader].wait()
        gateway.await_fills(len(gateway.orders) + 100, matcher)
        start_nodes(nodes, leader)
    is_done.set()
    typist.join()
    gateway.finish(matcher)
    stop(matcher)
    orders = "".join(f"{order}\n" for order in gateway.orders)
    expect_records(committed_fills(), orders)
    return orders


def match_with(name: str, options: str, transport: str, orders: list[str]) -> None:
    """Starts a matcher, which must continue where the last one has stopped."""
    orders.append(lines(name, 30))
    millrace("produce", "orders", stdin=orders[-1])
    matcher = spawn(name, ["./checked-matcher", *options.split()])
    eventually(lambda: expect_mention(committed_fills(), *orders[-1].splitlines(keepends=True)), matcher)
    stop(matcher)
    expect_records(committed_fills(), *orders)
    expect_mention((WORK / f"{name}.log").read_text(), f"connected by {transport}\n")


def checks() -> Iterator[str]:
    (tarball,), (deb,) = (WORK / "dist").glob("*.tar.gz"), (WORK / "dist").glob("*.deb")
    sh("mkdir unpacked; tar -xf $1 -C unpacked --strip-components=1", tarball)
    check_libraries(WORK / "unpacked")
    yield "the tarball's libraries link, export only their header, and survive a panic and a closed socket"

    overlay_system_directories()
    run("dpkg", "--no-triggers", "--install", deb)
    # The package's program comes first. The compilers stay those of the caller, which may be newer than Debian's.
    PROGRAMS.mkdir()
    (PROGRAMS / "millrace").symlink_to("/usr/bin/millrace")
    os.environ.update(PATH=f"{PROGRAMS}:{os.environ['JAVA_HOME']}/bin:{os.environ['PATH']}", HOME=str(WORK))
    check_libraries(Path("/usr"))
    yield "so do those of the Debian package"

    follow_the_manual()
    yield "the manual's commands and programs run"

    run("javac", "-Xlint:all", "-Werror", "-d", "classes", "-sourcepath", EXAMPLES, EXAMPLES / "Gateway.java")
    sanitizers = "-g -fsanitize=address,undefined -fno-sanitize-recover=all"
    sh(f"c++ -std=c++23 {sanitizers} {EXAMPLES}/matcher.cpp -o checked-matcher $(pkg-config --cflags --libs millrace)")
    nodes = start_cluster()
    for topic in ("orders", "fills"):
        millrace("topic", "create", topic, "--partitions", "3")
    orders = [kill_leaders(nodes)]
    yield "through two leader kills, each order from Java gets one fill from C++ under AddressSanitizer"

    match_with("memory", "bootstrap=unix:/run/1.sock", "tcp shared-memory", orders)
    match_with("socket", "bootstrap=unix:/run/1.sock shared_memory=false", "tcp unix-socket", orders)
    yield "the matcher uses shared memory and a Unix socket"

    secure = "bootstrap=127.0.0.1:9094 ssl.truststore.location=ca.pem sasl_password=secret"
    match_with("alice", f"{secure} sasl_mechanism=SCRAM-SHA-256 sasl_user=alice", "tls", orders)
    match_with("bob", f"{secure} sasl_mechanism=SCRAM-SHA-512 sasl_user=bob", "tls", orders)
    stranger = f"./checked-matcher {secure} sasl_mechanism=SCRAM-SHA-512 sasl_user=eve"
    expect_failure("matcher: authentication failed", lambda: sh(stranger))
    yield "the matcher logs in over TLS"
    for node in nodes.values():
        node.kill()
