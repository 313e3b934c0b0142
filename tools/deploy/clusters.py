"""Runs the commands of "Three secured hosts" in docs/operate/clusters.md, as written."""

import base64
import json
import shutil
import ssl
from collections.abc import Iterator, Mapping, Sequence
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from guide import Runbook
from host import eventually, expect, expect_failure, expect_mention, sh
from kafka_tools import install_script
from remote_hosts import RemoteHost, prepare, type_command

FOLDER = Path("millrace-cluster")
THREE = ("host-a", "host-b", "host-c")
# An RSA root, an encrypted P-384 intermediate, and roots with keys in OpenSSL's older formats.
AUTHORITIES = """
openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj '/C=CH/O=Acme, Inc./CN=root' -keyout root.key -out root.pem
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-384 -passout pass:secret -days 60 -subj /CN=issuing \
  -CA root.pem -CAkey root.key -addext keyUsage=critical,keyCertSign -keyout issuing.key -out issuing.pem -text
cat root.pem issuing.pem >chain.pem
openssl ecparam -genkey -name prime256v1 -out ec.key
openssl req -x509 -key ec.key -subj /CN=ec -addext 'nameConstraints=critical,permitted;DNS:example.com' -out ec.pem
openssl genrsa -traditional -out rsa.key 2048
openssl req -new -key rsa.key -subj /CN=rsa -out rsa.csr
echo basicConstraints=CA:TRUE >ca.ext
openssl x509 -req -in rsa.csr -key rsa.key -extfile ca.ext -out rsa.pem
"""


def ask(command: str) -> Any:
    return json.loads(type_command(f"{command} -o json 2>/dev/null"))


def expect_rejection(words: str, command: str) -> None:
    expect_failure(words, lambda: type_command(command))


def console(host: str, route: str, logs_in: bool = True) -> tuple[int, Any]:
    """The status and the JSON that a browser gets which trusts only the cluster's authority."""
    password = sh("sed -n s/^sasl.password=//p $1", FOLDER / "admin/librdkafka.properties").strip()
    login = {"Authorization": "Basic " + base64.b64encode(f"admin:{password}".encode()).decode()}
    connection = HTTPSConnection(host, 8080, timeout=60, context=ssl.create_default_context(cafile=FOLDER / "ca.pem"))
    connection.request("GET", f"/api/{route}", headers=login if logs_in else {})
    with connection.getresponse() as response:
        return response.status, json.load(response)


class Operator:
    def __init__(self) -> None:
        self.network = prepare()
        install_script("kafka-topics.sh", "org.apache.kafka.tools.TopicCommand")
        self.page: Mapping[str, Sequence[str]] = Runbook("docs/operate/clusters.md").commands
        self.init, self.copy, self.install, *self.usage = self.page["Three secured hosts"]
        self.hosts: list[RemoteHost] = []

    def set_up(self, init: str, addresses: Sequence[str], folder: Path = FOLDER) -> None:
        type_command(init)
        steps = f"{self.copy}\n{self.install}".replace(str(FOLDER), str(folder))
        for address in addresses:
            host = RemoteHost(self.network, address)
            printed = type_command(steps.replace("host-a", host.name))
            expect([line for line in printed.splitlines() if line.startswith("advice")], [])
            host.type(f"rm -r {host.name}")
            expect(host.type("stat -c %a /etc/millrace/node.pem /etc/millrace/server.properties"), "640\n640\n")
            expect(host.type("systemd-analyze verify millrace.service"), "")
            host.start()
            self.hosts.append(host)

    def use(self, first: str = "host-a") -> None:
        *_, consumed, java, librdkafka = [type_command(line.replace("host-a", first)) for line in self.usage]
        expect_mention(consumed, "first event")
        expect_mention(java, "orders")
        expect_mention(librdkafka, "first event")
        self.expect_health()

    def expect_health(self) -> None:
        expect(ask("millrace cluster health --wait 60")["warnings"], [])
        expect(len(ask("millrace cluster info")["brokers"]), len(self.hosts))

    def watch(self) -> None:
        for host in self.hosts:
            name = host.name.replace("_", ":")
            expect(console(name, "overview", logs_in=False)[0], 401)
            expect(len(console(name, "overview")[1]["nodes"]), len(self.hosts))
        [top] = self.page["Watch the cluster"]
        report = ask(top)
        expect((report["notes"], len({shard["node"] for shard in report["shards"]})), ([], len(self.hosts)))
        expect([topic["bytes_in_per_second"] for topic in report["topics"] if topic["topic"] == "orders"], [0])

    def give_up(self, node: int) -> None:
        self.hosts[node - 1].node.kill()
        self.hosts[node - 1].node.wait()
        eventually(lambda: type_command(f"millrace cluster recover --lost-nodes {node} --yes"))

    def renew(self, options: str = "") -> None:
        renew, *steps = self.page["Renew the certificates"]
        type_command(f"{renew} {options}")
        for host in self.hosts:
            type_command("\n".join(steps).replace("host-a", host.name))

        def check() -> None:
            for host in self.hosts:
                issued = (FOLDER / "hosts" / host.name / "node.pem").read_text()
                expect(ssl.get_server_certificate((host.name, 9092)) in issued, True)

        eventually(check, *(host.node for host in self.hosts))
        self.expect_health()

    def discard(self) -> None:
        while self.hosts:
            self.hosts.pop().discard()
        shutil.rmtree(FOLDER)


def three_hosts(operator: Operator) -> Iterator[str]:
    operator.set_up(operator.init, THREE)
    operator.use()
    operator.hosts[0].type("runuser -u millrace -- millrace check --data /var/lib/millrace")
    yield "three hosts form a healthy cluster for the profile, Java and librdkafka"

    operator.watch()
    expect(ask("millrace debug bundle bundle.tgz")["errors"], [])
    expect(sh("tar -xzOf bundle.tgz | grep -c ^millrace_node_info"), "3\n")
    yield "the console needs TLS and a login under each host's name, and top and a bundle have every node's metrics"

    expect_rejection("already exists", operator.init)
    type_command(f"{operator.copy}\n{operator.install}")
    wrong = f"scp -r {FOLDER}/hosts/host-b root@host-a:; ssh root@host-a sh host-b/install.sh"
    expect_rejection("nothing was changed", wrong)
    yield "the steps can be repeated, and another host's folder does not replace a node"

    add, *balance = operator.page["Add a host"]
    operator.set_up(add, ["host-d"])
    type_command("\n".join(balance))
    operator.expect_health()
    operator.hosts[3].type("ls -d /var/lib/millrace/orders-*")
    yield "a fourth host joins and gets replicas"

    operator.renew()
    yield "running nodes present renewed certificates"

    expect_rejection("run its install.sh again", add)
    operator.give_up(4)
    steps = f"{operator.copy}\n{operator.install}".replace("host-a", "host-d")
    operator.hosts[3].type("rm -r /var/lib/millrace/*")
    expect_rejection("only partly emptied", steps)
    operator.hosts[3].type("rm -r /var/lib/millrace/.millrace")
    file = FOLDER / "hosts/host-d/server.properties"
    text = file.read_text()
    file.write_text(text.replace("=/var/lib/millrace", '="/var/lib/millrace"'))
    expect_rejection("without quotes", steps)
    file.write_bytes(text.replace("\n", "\r").encode())
    type_command(steps)
    operator.hosts[3].start()
    type_command("millrace cluster wait --profile prod --bootstrap host-d:9092")
    operator.expect_health()
    yield "an emptied host rejoins under its id, from a file with CR line ends"

    expect_mention(type_command("millrace profile show"), "host-d:9092")
    operator.give_up(4)
    type_command("\n".join(operator.page["Retire a host"]))
    expect("host-d" in type_command(f"millrace profile show; cat {FOLDER}/admin/*.properties"), False)
    expect_mention(type_command("millrace consume orders"), "first event")
    yield "the client settings list an added host until it is retired"

    while operator.hosts:
        operator.hosts.pop().discard()
    [rebuild] = operator.page["Rebuild a lost site"]
    operator.set_up(rebuild, rebuild.split()[3:6], Path("site2"))
    sh("sed -i 's/^bootstrap.servers=.*/bootstrap.servers=host-x:9092/' $1/admin/*.properties", FOLDER)
    operator.use("host-x")
    operator.watch()
    yield "the lost site's client settings work at a rebuilt site, with only another address"


def own_authority(operator: Operator) -> Iterator[str]:
    sh(AUTHORITIES)
    for name in ("root", "ec", "rsa"):
        type_command(f"millrace cluster init a.example.com --dir {name} --ca-cert {name}.pem --ca-key {name}.key")
        sh("openssl verify -purpose sslserver -CAfile $1.pem $1/hosts/a.example.com/node.pem", name)
    [init] = operator.page["Use your own authority"]
    expect_rejection("MILLRACE_CA_PASSWORD", init)
    init = f"MILLRACE_CA_PASSWORD=secret {init}"
    expect_rejection("does not reach a root", init.replace("chain.pem", "issuing.pem"))
    expect_rejection("no certificate matches", init.replace("issuing.key", "ec.key"))
    expect_rejection("nameConstraints", f"{operator.init} --ca-cert ec.pem --ca-key ec.key")
    yield "OpenSSL's RSA and EC authorities sign, and unusable ones are rejected"

    operator.set_up(init, THREE)
    operator.use()
    expiry = "openssl x509 -noout -enddate -in $1"
    expect(sh(expiry, FOLDER / "hosts/host-a/node.pem"), sh(expiry, "issuing.pem"))
    operator.renew("--ca-cert root.pem --ca-key root.key")
    yield "a cluster runs below an intermediate authority, and is renewed by the root"


def addresses_and_drives(operator: Operator) -> Iterator[str]:
    init, _ = operator.page["Addresses, racks and drives"]
    operator.set_up(init, init.split()[3:6])
    operator.use("[fd77::13]")
    operator.watch()
    for host in operator.hosts:
        host.type("ls /mnt/a/millrace/meta.properties /mnt/b/millrace/meta.properties")
    yield "a name, an IPv4 and an IPv6 address form a cluster with racks and two drives each"

    first = operator.hosts[0]
    first.type("mv /mnt/b/millrace /mnt/b/away")
    expect_rejection("is missing", f"{operator.copy}\n{operator.install}".replace("host-a", first.name))
    first.type("test ! -e /mnt/b/millrace")
    yield "repeating the steps does not replace a drive that is not mounted"


def other_sizes(operator: Operator) -> Iterator[str]:
    for names in (THREE[:1], (*THREE, "host-d", "host-e")):
        if operator.hosts:
            operator.discard()
        operator.set_up(f"millrace cluster init {' '.join(names)}", names)
        operator.use()
    yield "one host and five hosts form clusters"


def checks() -> Iterator[str]:
    operator = Operator()
    for scenario in (three_hosts, own_authority, addresses_and_drives, other_sizes):
        yield from scenario(operator)
        operator.discard()
