"""The Helm chart: linted, rendered, and run in containers of the image as the StatefulSet describes them."""

import json
import re
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from containers import Container, Network, volume
from host import BINARY, REPOSITORY, WORK, eventually, expect, expect_failure, expect_records, lines, run, sh
from runtimes import image

CHART = REPOSITORY / "deploy/helm/millrace"
ADMIN_PASSWORD = "a;b,c=d $e"
ADMIN = ("sh", "/etc/millrace/config/admin")
HOOK_FAILURE = "/var/lib/millrace/.maintenance-failure"
TLS = {"tls": {"secretName": "certificates"}}
SCRAM = {"scram": {"secretName": "passwords"}}

Manifest = dict[str, Any]


def helm(*arguments: str, values: Manifest) -> str:
    values = {"image": {"repository": "millrace"}, "shards": 1, **values}
    return run("helm", *arguments, CHART, "--namespace", "streams", "--values", "-", stdin=json.dumps(values))


class Release:
    """Plays the parts of the kubelet and of the cluster's DNS for the rendered manifests."""

    def __init__(self, network: Network, name: str, values: Manifest) -> None:
        self.network = network
        self.manifests: list[Manifest] = list(yaml.safe_load_all(helm("template", name, values=values)))
        (self.stateful_set,) = self.of_kind("StatefulSet")
        self.template = self.stateful_set["spec"]["template"]
        (self.container,) = self.template["spec"]["containers"]
        self.ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}

    def of_kind(self, kind: str) -> list[Manifest]:
        return [manifest for manifest in self.manifests if manifest["kind"] == kind]

    def pod_name(self, ordinal: int) -> str:
        return f"{self.stateful_set['metadata']['name']}-{ordinal}"

    def host(self, ordinal: int) -> str:
        return f"{self.pod_name(ordinal)}.{self.stateful_set['spec']['serviceName']}.streams.svc.cluster.local"

    def environment(self, ordinal: int) -> dict[str, str]:
        fields = {
            "metadata.name": self.pod_name(ordinal),
            "metadata.labels['apps.kubernetes.io/pod-index']": str(ordinal),
        }
        variables: dict[str, str] = {}
        for entry in self.container["env"]:
            text = entry.get("value") or fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
            variables[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda match: variables[match[1]], text)
        return variables

    def volumes(self, ordinal: int) -> dict[str, Path]:
        pod = self.template["spec"]
        security = pod["securityContext"]
        expect(f"{security['runAsUser']}:{security['runAsGroup']}", image().user)
        (claim,) = self.stateful_set["spec"]["volumeClaimTemplates"]
        paths = {claim["metadata"]["name"]: volume(self.pod_name(ordinal))}
        for entry in pod["volumes"]:
            if "secret" in entry:
                path = WORK / entry["secret"]["secretName"]
                sh(
                    "chown 0:$2 $1/*; chmod $3 $1/*",
                    path,
                    str(security["fsGroup"]),
                    f"{entry['secret']['defaultMode']:o}",
                )
            else:
                (config_map,) = self.of_kind("ConfigMap")
                expect(config_map["metadata"]["name"], entry["configMap"]["name"])
                path = volume(f"{self.pod_name(ordinal)}-config", "0:0")
                for file, text in config_map["data"].items():
                    (path / file).write_text(text)
            paths[entry["name"]] = path
        return {mount["mountPath"]: paths[mount["name"]] for mount in self.container["volumeMounts"]}

    def start(self, ordinal: int) -> Container:
        environment, volumes = self.environment(ordinal), self.volumes(ordinal)
        return Container(self.network, self.host(ordinal), environment, volumes, [*self.container["args"], "--strict"])

    def probe(self, pod: Container, kind: str) -> str:
        request = self.container[kind]["httpGet"]
        url = f"{request['scheme']}://{pod.address}:{self.ports[request['port']]}{request['path']}"
        return run("curl", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*", url)

    def run_pre_stop_hook(self, pod: Container) -> None:
        pod.execute(*self.container["lifecycle"]["preStop"]["exec"]["command"])

    def wait_until_ready(self, *pods: Container) -> None:
        for pod in pods:
            eventually(partial(pod.execute, *self.container["startupProbe"]["exec"]["command"]), pod.process)
        eventually(lambda: [self.probe(pod, "readinessProbe") for pod in pods], *(pod.process for pod in pods))

    def start_all(self) -> list[Container]:
        pods = [self.start(ordinal) for ordinal in range(self.stateful_set["spec"]["replicas"])]
        self.wait_until_ready(*pods)
        return pods


def write_secrets() -> None:
    """The Secrets of docs/operate/kubernetes.md, as directories."""
    names = ",".join(f"DNS:*.{name}-millrace-nodes.streams.svc.cluster.local" for name in ("kafka", "tls"))
    sh(
        "mkdir certificates passwords; key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'; "
        "openssl req -x509 $key -subj /CN=ca -keyout ca.key -out certificates/ca.crt; cd certificates; "
        'openssl req -x509 $key -subj /CN=millrace -CA ca.crt -CAkey ../ca.key -addext "subjectAltName=$1" '
        "-addext basicConstraints=CA:FALSE -keyout tls.key -out tls.crt; cat tls.key tls.crt >tls-combined.pem",
        f"{names},DNS:localhost",
    )
    (WORK / "passwords/admin-password").write_text(ADMIN_PASSWORD)
    (WORK / "passwords/node-password").write_text("between nodes")


def check_references(release: Release) -> None:
    """Selectors match the pods, and named ports exist."""
    labels = release.template["metadata"]["labels"]
    (budget,) = release.of_kind("PodDisruptionBudget")
    expect((budget["spec"]["selector"]["matchLabels"], budget["spec"]["maxUnavailable"]), (labels, 1))
    expect(release.stateful_set["spec"]["selector"]["matchLabels"], labels)
    (monitor,) = release.of_kind("ServiceMonitor")
    monitored = []
    for service in release.of_kind("Service"):
        expect(labels.items() <= service["spec"]["selector"].items(), True)
        expect({port["targetPort"] for port in service["spec"]["ports"]} - release.ports.keys(), set())
        if monitor["spec"]["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items():
            monitored.append(service)
    (headless,) = monitored
    expect(headless["metadata"]["name"], release.stateful_set["spec"]["serviceName"])
    expect(headless["spec"]["publishNotReadyAddresses"], True)
    expect(monitor["spec"]["endpoints"][0]["port"] in {port["name"] for port in headless["spec"]["ports"]}, True)


def secured_cluster_checks(network: Network) -> Iterator[str]:
    addresses = [f"localhost:{31000 + ordinal}" for ordinal in range(3)]
    values = {**TLS, **SCRAM, "serviceMonitor": {"enabled": True}, "external": {"addresses": addresses}}
    values["config"] = {"log.retention.ms": 604_800_000_000}
    values["gateway"] = {"enabled": True, "port": 4317}
    helm("lint", "--strict", values=values)
    release = Release(network, "kafka", values)
    check_references(release)
    yield "the chart passes the linter, and its manifests refer to each other"

    first = release.start(0)
    eventually(lambda: release.probe(first, "livenessProbe"), first.process)
    expect_failure("503", lambda: release.probe(first, "readinessProbe"))
    pods = [first, release.start(1), release.start(2)]
    release.wait_until_ready(*pods)
    yield "a pod is alive at once, and ready when the cluster has formed"

    def client(
        *words: str, at: str = f"{release.host(0)}:9092", password: str = ADMIN_PASSWORD, stdin: str = ""
    ) -> str:
        login = ["--tls-ca", "certificates/ca.crt", "--sasl-user", "admin", "--sasl-mechanism", "SCRAM-SHA-512"]
        return run(BINARY, *words, "-b", at, *login, stdin=stdin, env={"MILLRACE_SASL_PASSWORD": password})

    eventually(lambda: client("cluster", "health"))
    client("topic", "create", "orders", "--partitions", "6")
    produced = [lines("first", 100)]
    client("produce", "orders", stdin=produced[0])
    expect_failure("uthentication", lambda: client("topic", "list", password="wrong"))
    yield "clients log in with TLS and SCRAM from the Secrets"

    url = f"https://{release.host(0)}:{release.ports['gateway']}/topics"
    curl = ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*", "--cacert", "certificates/ca.crt", url]
    expect("orders" in json.loads(run(*curl, "--user", f"admin:{ADMIN_PASSWORD}")), True)
    expect_failure("401", lambda: run(*curl))
    yield "the gateway has the same certificate and users"

    for ordinal in reversed(range(3)):
        pods[ordinal].stop()
        produced.append(lines(f"without-{ordinal}", 100))
        client("produce", "orders", at=f"{release.host((ordinal + 1) % 3)}:9092", stdin=produced[-1])
        pods[ordinal] = release.start(ordinal)
        release.wait_until_ready(pods[ordinal])
    expect_records(client("consume", "orders"), *produced)
    yield "a rolling restart onto new addresses, paced by the readiness probe, loses nothing"

    for ordinal in range(3):
        network.publish_port(("127.0.0.1", 31000 + ordinal), release.host(ordinal), release.ports["external"])
    expect_records(client("consume", "orders", at=addresses[0]), *produced)
    metadata = client("cluster", "nodes", at=addresses[0])
    expect([address for address in addresses if address not in metadata], [])
    for pod in pods:
        pod.stop()
    yield "each pod advertises its own external address"


def in_maintenance(pod: Container) -> list[int]:
    nodes = json.loads(pod.execute(*ADMIN, "cluster", "nodes", "-o", "json"))
    return [node["node"] for node in nodes if node["maintenance"]]


def restart(release: Release, pods: list[Container], ordinal: int) -> None:
    pods[ordinal].stop()
    pods[ordinal] = release.start(ordinal)
    release.wait_until_ready(pods[ordinal])


def failed_hook_checks(network: Network) -> Iterator[str]:
    """The suite `kubernetes` has the cases in which the hooks succeed."""
    release = Release(network, "held", {"config": {"millrace.format.auto.finalize": False}})
    pods = release.start_all()
    expect_failure("needs millrace.format.version 9", lambda: release.run_pre_stop_hook(pods[2]))
    restart(release, pods, 2)
    for pod in pods:
        pod.stop()
    yield "a pod of a cluster whose format version has no maintenance mode restarts without it"

    release = Release(network, "hooks", {**SCRAM, "maintenance": {"waitSeconds": 3}})
    pods = release.start_all()
    release.run_pre_stop_hook(pods[2])
    pods[2].stop()
    expect_failure("majority", lambda: release.run_pre_stop_hook(pods[1]))
    pods[1].stop()
    pods[1:] = [release.start(1), release.start(2)]
    release.wait_until_ready(*pods)
    eventually(lambda: expect(in_maintenance(pods[0]), []))
    expect("majority" in pods[1].execute("cat", HOOK_FAILURE), True)
    yield "the hook of a second pod gives up and keeps the reason, and both return without maintenance"

    def maintenance(verb: str, node: int) -> None:
        eventually(lambda: pods[0].execute(*ADMIN, "cluster", "maintenance", verb, str(node)))

    maintenance("enable", 2)
    expect_failure("node 2 is in maintenance", lambda: release.run_pre_stop_hook(pods[1]))
    maintenance("disable", 2)
    maintenance("enable", 1)
    restart(release, pods, 1)
    expect(in_maintenance(pods[1]), [1])
    maintenance("disable", 1)
    yield "a pod whose hook was rejected does not end a maintenance that an operator began afterwards"

    eventually(lambda: release.run_pre_stop_hook(pods[2]))
    password = WORK / "passwords/admin-password"
    password.write_text("outdated")
    expect_failure("uthentication", lambda: release.run_pre_stop_hook(pods[1]))
    restart(release, pods, 2)
    password.write_text(ADMIN_PASSWORD)
    expect(in_maintenance(pods[0]), [2])
    release.run_pre_stop_hook(pods[2])
    restart(release, pods, 2)
    expect(in_maintenance(pods[2]), [])
    yield "an outdated password keeps no pod from starting, and a later restart ends the maintenance"

    def check_scale(replicas: str) -> str:
        return pods[0].execute("sh", "/etc/millrace/config/scale-check", replicas)

    expect("needs no node" in check_scale("3"), True)
    expect_failure("node 2 is still a metadata voter", lambda: check_scale("2"))
    expect_failure("usage", lambda: check_scale("two"))
    for pod in pods[1:]:
        pod.stop()
    # Until it notices, the last node reports the cluster as it was.
    eventually(lambda: expect_failure("cannot tell", lambda: check_scale("3")))
    pods[0].stop()
    expect_failure("cannot tell", lambda: check_scale("3"))
    yield "the scale check fails for a voter, without a majority, and without any node"


def checks() -> Iterator[str]:
    network = Network()
    write_secrets()
    invalid: list[tuple[str, Manifest]] = [
        ("image.repository", {"image": {}}),
        ("replica", {"replica": 3}),
        ("size", {"storage": {"size": "200GB"}}),
        ("one address for each", {"external": {"addresses": ["a:1"]}}),
        ("the chart sets node.id", {"config": {"node.id": 1}}),
        ("gateway.enabled sets", {"gateway": {"enabled": True}, "config": {"millrace.gateway.listen": ":1"}}),
        ("needs an account", {"rack": {"nodeLabel": "zone"}}),
        ("needs serviceAccount.create", {"serviceAccount": {"name": "a", "annotations": {"role": "b"}}}),
        (
            "sets broker.rack",
            {"rack": {"nodeLabel": "z"}, "serviceAccount": {"name": "a"}, "config": {"broker.rack": "r"}},
        ),
    ]
    for words, values in invalid:
        expect_failure(words, partial(helm, "template", values=values))
    yield "invalid values are rejected by name"

    account = {"create": True, "name": "brokers", "annotations": {"role": "tiering"}}
    release = Release(network, "a", {"serviceAccount": account, "maintenance": {"enabled": False}})
    (metadata,) = (manifest["metadata"] for manifest in release.of_kind("ServiceAccount"))
    expect((metadata["name"], metadata["annotations"]), ("brokers", account["annotations"]))
    expect((release.template["spec"]["serviceAccountName"], "lifecycle" in release.container), ("brokers", False))
    release = Release(network, "a", {"serviceAccount": {"name": "existing"}})
    expect(release.template["spec"]["serviceAccountName"], "existing")
    expect([release.of_kind(kind) for kind in ("ServiceAccount", "ClusterRole")], [[], []])
    yield "an account is created or named, and the maintenance hook can be turned off"

    yield from secured_cluster_checks(network)
    yield from failed_hook_checks(network)

    records = lines("order", 100)
    values = {"tls": {**TLS["tls"], "combinedPemKey": "tls-combined.pem"}}
    release = Release(network, "tls", values)
    pods = release.start_all()
    grown = Release(network, "tls", {**values, "replicas": 4})
    expect(grown.template, release.template)
    pods.append(grown.start(3))
    grown.wait_until_ready(pods[3])
    connect = ["-b", f"{grown.host(3)}:9092", "--tls-ca", "certificates/ca.crt"]
    run(BINARY, "topic", "create", "orders", "--partitions", "4", *connect)
    run(BINARY, "produce", "orders", *connect, stdin=records)
    expect_records(pods[3].execute(*ADMIN, "consume", "orders"), records)
    yield "with TLS alone nodes use certificates, and a fourth replica joins without a restart"

    eventually(lambda: grown.run_pre_stop_hook(pods[0]))
    pods[0].stop()
    shutil.rmtree(volume(grown.pod_name(0)))
    pods[0] = grown.start(0)
    eventually(lambda: run(BINARY, "cluster", "recover", "--lost-nodes", "0", "--allow-data-loss", "--recreate-empty", *connect))
    grown.wait_until_ready(*pods)
    expect_records(run(BINARY, "consume", "orders", *connect), records)
    expect(in_maintenance(pods[0]), [])
    for pod in pods:
        pod.stop()
    yield "a pod that has lost its volume joins again, out of maintenance, once its node has been given up"

    for name, values in [("plain", {}), ("scram", SCRAM)]:
        release = Release(network, name, {**values, "replicas": 1})
        (pod,) = release.start_all()
        expect("FATAL" in pod.execute("millrace", "check", *release.container["args"][1:]), False)
        pod.stop()
    yield "one replica runs in plaintext and with SCRAM alone, and passes `millrace check`"
