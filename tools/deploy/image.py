"""The image of `cargo xtask dist`: its contents, its entry point, and the engines that load it."""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

from containers import Container, Network, volume
from engines import CTR, hide_host_state, is_installed, podman, start_containerd, start_docker
from host import BINARY, REPOSITORY, WORK, Word, eventually, expect, expect_failure, expect_records, lines, run, sh
from runtimes import image, runtime

RECORDS = lines("order", 100)


def check_matches_containerfile() -> None:
    stage = (REPOSITORY / "deploy/Containerfile").read_text().rsplit("\nFROM ", 1)[1]
    steps = [line.split(" ", 1) for line in stage.splitlines() if line[:1].isupper()]
    last = {name: argument for name, argument in steps}
    options, command = last["HEALTHCHECK"].split(" CMD ")
    health_check: dict[str, object] = {"Test": ["CMD", *json.loads(command)]}
    for name, seconds in re.findall(r"--([\w-]+)=(\d+)s", options):
        health_check[name.title().replace("-", "")] = int(seconds) * 10**9
    expected = {
        "User": last["USER"],
        "Entrypoint": json.loads(last["ENTRYPOINT"]),
        "Cmd": json.loads(last["CMD"]),
        "Volumes": {last["VOLUME"]: {}},
        "ExposedPorts": {f"{port}/tcp": {} for port in last["EXPOSE"].split()},
        "StopSignal": last["STOPSIGNAL"],
        "Healthcheck": health_check,
    }
    for name, value in expected.items():
        expect(image().settings[name], value)
    for words in (argument.split() for name, argument in steps if name == "COPY" and "--from" not in argument):
        run("cmp", REPOSITORY / words[0], f"{image().root}{words[1]}")
    owned = sh("cd $1; find . ! -user 0 -printf '%U:%G /%P\\n' | sort", image().root).splitlines()
    expect(owned, [f"{image().user} {path}" for path in ("/var/lib/kafka/data", "/var/lib/millrace")])


def check_provenance() -> None:
    root = image().root
    for file in sh("cd $1; find usr/bin usr/lib* -type f ! -name 'millrace*'", root).split():
        real = str(Path("/", file).resolve())
        owner = sh("dpkg-query --search $1 $2 2>/dev/null | grep -v diversion", real, real.removeprefix("/usr"))
        package = owner.split(":")[0]
        run("cmp", f"/usr/share/doc/{package}/copyright", root / f"usr/share/doc/{package}/copyright")
        run("grep", "^Version: .", root / "var/lib/dpkg/status.d" / package)
    run("grep", "LESSER GENERAL PUBLIC LICENSE", root / "usr/share/common-licenses/LGPL-2.1")
    public = sh("cat /usr/share/ca-certificates/mozilla/*")
    expect(sorted((root / "etc/ssl/certs/ca-certificates.crt").read_text().split()), sorted(public.split()))


def entry_point_checks(network: Network) -> Iterator[str]:
    data = {"/var/lib/millrace": volume("image")}
    node = Container(network, "image", {}, data)
    eventually(node.check_health, node.process)
    expect(node.execute("millrace", "--version"), run(BINARY, "--version"))
    expect(node.execute("sed", "-n", "s/^Uid://p", "/proc/self/status").split(), ["999"] * 4)
    node.execute("millrace", "produce", "orders", stdin=RECORDS)
    node.stop()
    expect_failure("connect", node.check_health)
    yield f"under {runtime()}, the entry point runs as user 999, and is healthy only while the node serves"

    secrets = WORK / "secrets"
    secrets.mkdir()
    sh(
        "cd $1; echo store-secret >password; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
        "-subj /CN=image -addext subjectAltName=DNS:image -addext basicConstraints=CA:FALSE "
        "-keyout key.pem -out cert.pem; "
        "openssl pkcs12 -export -inkey key.pem -in cert.pem -passout file:password -out node.p12; chmod 644 *",
        secrets,
    )
    variables = {
        "KAFKA_ADVERTISED_LISTENERS": "SSL://image:9093",
        "KAFKA_SSL_KEYSTORE_FILENAME": "node.p12",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": "password",
        "KAFKA_SSL_KEY_CREDENTIALS": "password",
        "KAFKA_MILLRACE_HTTP_TLS": "true",
        "KAFKA_MILLRACE_METRICS_LISTEN": ":9700",
    }
    node = Container(network, "image", variables, {**data, "/etc/kafka/secrets": secrets})
    eventually(node.check_health, node.process)
    consume = ["millrace", "consume", "orders", "-b", "image:9093"]
    expect_records(node.execute(*consume, "--tls-ca", "/etc/kafka/secrets/cert.pem"), RECORDS)
    yield "names resolve through DNS, the TLS variables of apache/kafka work, and the health check follows its port"

    # Without a bundle, the error would be that there are no authorities.
    expect_failure("UnknownIssuer", lambda: node.execute(*consume, "--tls"))
    node.stop()
    yield "clients find the image's certificate authorities"


def check_engine(engine: list[Word], options: list[str], check_health: Callable[[], object]) -> None:
    """The commands of docs/operate/containers.md, with a volume that the engine creates."""

    def start() -> None:
        volume = "--volume=data:/var/lib/millrace"
        run(*engine, "run", "--detach", "--name=node", "--pull=never", "--network=none", volume, *options, image().name)
        eventually(check_health)

    def stop() -> None:
        run(*engine, "stop", "--time=300", "node")
        expect(run(*engine, "inspect", "--format={{.State.ExitCode}}", "node"), "0\n")
        run(*engine, "rm", "node")

    run(*engine, "load", "--input", image().archive)
    start()
    run(*engine, "exec", "--interactive", "node", "millrace", "produce", "orders", stdin=RECORDS)
    stop()
    start()
    expect_records(run(*engine, "exec", "node", "millrace", "consume", "orders"), RECORDS)
    stop()


def engine_checks() -> Iterator[str]:
    hide_host_state()
    if is_installed("podman"):
        # Its default limits may be above those of the caller.
        options = ["--ulimit=host", "--health-cmd=millrace-healthcheck"]
        check_engine(podman(), options, lambda: run(*podman(), "healthcheck", "run", "node"))
        yield f"{run('podman', '--version').strip()} loads and runs the archive"
    if is_installed("containerd"):
        start_containerd()
        run(*CTR, "images", "import", image().archive)
        printed = run(*CTR, "run", "--rm", f"docker.io/library/{image().name}", "version", "millrace", "--version")
        expect(printed, run(BINARY, "--version"))
        yield f"containerd {run('containerd', '--version').split()[2]} imports and runs the archive"
        if is_installed("dockerd"):
            docker, health = start_docker(), "--format={{.State.Health.Status}}"
            options = [f"--security-opt=seccomp={REPOSITORY}/deploy/seccomp-io-uring.json"]
            check_engine(docker, options, lambda: expect(run(*docker, "inspect", health, "node"), "healthy\n"))
            yield f"{run('dockerd', '--version').split(',')[0]} loads and runs the archive"


def checks() -> Iterator[str]:
    expect(f"{image().archive.name}: OK" in sh("cd dist; sha256sum --check SHA256SUMS"), True)
    run("cmp", image().archive, WORK / "again" / image().archive.name)
    yield "the archive is in SHA256SUMS, and a later build with another umask has the same bytes"

    check_matches_containerfile()
    yield "its settings and files are those of the Containerfile"

    check_provenance()
    yield "each program and library has its licence and version, and only public authorities are trusted"

    yield from entry_point_checks(Network())
    if runtime() != "chroot":
        yield from engine_checks()
