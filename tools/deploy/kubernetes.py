"""The Helm chart and the image on a real Kubernetes cluster, through the tasks of docs/operate/kubernetes.md."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from containers import volume
from control_plane import NODE, start_cluster
from helm import CHART, HOOK_FAILURE, SCRAM, TLS, write_secrets
from host import (
    REPOSITORY,
    TIMEOUT_S,
    WORK,
    Failure,
    eventually,
    expect,
    expect_failure,
    expect_mention,
    expect_records,
    lines,
    run,
    sh,
)
from runtimes import image, runtime

NAME = "kafka-millrace"
ZONE = "topology.kubernetes.io/zone"
RELEASE_0_2 = "b4192baa"
VOLUMES = 6


def kubectl(*arguments: str, stdin: str = "") -> str:
    return run("kubectl", "--namespace", "streams", *arguments, stdin=stdin)


def helm(*arguments: str | Path, stdin: str = "") -> str:
    return run("helm", "--namespace", "streams", *arguments, stdin=stdin)


def install(release: str, chart: Path, values: dict[str, Any]) -> None:
    common = {
        "image": {"repository": "millrace", "tag": image().tag, "pullPolicy": "Never"},
        "shards": 1,
        "resources": {"requests": {"cpu": "200m", "memory": "256Mi"}, "limits": {"memory": "1Gi"}},
        "storage": {"size": "1Gi", "className": "local"},
    }
    helm("install", release, chart, "--values", "-", stdin=json.dumps(common | values))


def upgrade(*settings: str, release: str = "kafka") -> None:
    helm("upgrade", release, CHART, "--reuse-values", *(f"--set={setting}" for setting in settings))


def wait_for_rollout(name: str = NAME) -> None:
    kubectl("rollout", "status", "--timeout=550s", f"statefulset/{name}")


def admin(*words: str, stdin: str = "", pod: str = f"{NAME}-0") -> str:
    return kubectl("exec", "--stdin", pod, "--", "sh", "/etc/millrace/config/admin", *words, stdin=stdin)


def of_nodes(field: str) -> list[object]:
    return [node[field] for node in json.loads(admin("cluster", "nodes", "-o", "json"))]


def of_all(kind: str, field: str) -> list[str]:
    return kubectl("get", kind, "-l", "app.kubernetes.io/name=millrace", "-o", f"jsonpath={{.items[*]{field}}}").split()


def failed_hooks() -> set[str]:
    """The uids of the pods whose preStop hook has failed."""
    uids = "jsonpath={.items[*].involvedObject.uid}"
    return set(kubectl("get", "events", "--field-selector=reason=FailedPreStopHook", "-o", uids).split())


def replace_pod(ordinal: int) -> None:
    kubectl("delete", "pod", f"{NAME}-{ordinal}")
    eventually(lambda: kubectl("wait", "--for=condition=Ready", "--timeout=5s", f"pod/{NAME}-{ordinal}"))


def prepare_namespace() -> None:
    """A namespace with the strictest pod security, the Secrets, and volumes of a class that can grow."""
    kubectl("create", "namespace", "streams")
    kubectl("label", "namespace", "streams", "pod-security.kubernetes.io/enforce=restricted")
    write_secrets()
    for name in ("certificates", "passwords"):
        kubectl("create", "secret", "generic", name, f"--from-file={WORK / name}")
    storage_class = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "local"}}
    items: list[object] = [
        storage_class | {"provisioner": "kubernetes.io/no-provisioner", "allowVolumeExpansion": True}
    ]
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}]}
    for name in (f"disk-{number}" for number in range(VOLUMES)):
        spec = {
            "storageClassName": "local",
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(volume(name, "0:0"))},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
        }
        items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec})
    kubectl("create", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))


def rack_checks() -> Iterator[str]:
    kubectl("annotate", "node", NODE, f"{ZONE}=an-annotation")
    install("kafka", CHART, {**TLS, **SCRAM, "maintenance": {"waitSeconds": 0}})
    wait_for_rollout()
    yield "the pods form a cluster, with TLS, SCRAM and restricted pod security"

    upgrade(f"rack.nodeLabel={ZONE}", "serviceAccount.create=true", f"maintenance.waitSeconds={TIMEOUT_S}")
    message = f"node {NODE} has no label {ZONE}"
    eventually(lambda: expect_mention(kubectl("logs", f"{NAME}-2", "--container=rack"), message))
    replace_pod(0)
    yield "a missing zone halts the update that adds racks, and a pod without a rack still restarts"

    install("zoned", CHART, {"replicas": 1, "rack": {"nodeLabel": ZONE}, "serviceAccount": {"create": True}})
    eventually(lambda: expect_mention(kubectl("logs", "zoned-millrace-0", "--container=rack"), message))
    kubectl("label", "node", NODE, f"{ZONE}=zone-a")
    wait_for_rollout("zoned-millrace")
    expect_mention(admin("cluster", "nodes", pod="zoned-millrace-0"), "zone-a")
    helm("uninstall", "zoned")
    kubectl("wait", "--for=delete", "--timeout=550s", "pod/zoned-millrace-0")
    kubectl("delete", "pvc", "data-zoned-millrace-0")
    wait_for_rollout()
    expect(of_nodes("rack"), ["zone-a"] * 3)
    yield "that update and a new installation continue once the node has a zone"

    kubectl("label", "--overwrite", "node", NODE, f"{ZONE}=zone-b")
    replace_pod(1)
    expect(of_nodes("rack"), ["zone-a", "zone-b", "zone-a"])
    expect(of_all("pods", ".spec.serviceAccountName"), [NAME] * 3)
    expect_failure(
        "no\n", lambda: kubectl("auth", "can-i", "list", "nodes", f"--as=system:serviceaccount:streams:{NAME}")
    )
    mounts = kubectl("exec", f"{NAME}-0", "--", "cat", "/proc/self/mounts")
    expect("account" in mounts, False)
    yield "a new pod takes the zone that its node has then, and the broker's container has no token"


def maintenance_checks(produced: list[str]) -> Iterator[str]:
    before = of_all("pods", ".metadata.uid")
    # The first new pod cannot be scheduled, which halts the update while a node is down.
    kubectl("cordon", NODE)
    upgrade("config.log\\.retention\\.hours=72")
    eventually(lambda: expect(of_all("pods", ".status.phase"), ["Running", "Running", "Pending"]))
    expect(of_nodes("maintenance"), [False, False, True])
    produced.append(lines("during-update", 100))
    admin("produce", "orders", stdin=produced[-1])
    kubectl("uncordon", NODE)
    wait_for_rollout()
    expect(set(before) & set(of_all("pods", ".metadata.uid")), set())
    expect(of_nodes("maintenance"), [False] * 3)
    expect(set(before) & failed_hooks(), set())
    expect_records(admin("consume", "orders"), *produced)
    yield "a rolling update takes each node through maintenance mode, and loses nothing"

    before = of_all("pods", ".metadata.uid")
    kubectl("cordon", NODE)
    kubectl("delete", "pod", f"{NAME}-2")
    kubectl("delete", "pod", f"{NAME}-1", "--wait=false")
    eventually(lambda: expect_mention(kubectl("exec", f"{NAME}-1", "--", "cat", HOOK_FAILURE), "no majority"))
    produced.append(lines("during-wait", 100))
    admin("produce", "orders", stdin=produced[-1])
    kubectl("uncordon", NODE)
    eventually(lambda: expect(set(before) & set(of_all("pods", ".metadata.uid")), {before[0]}))
    eventually(lambda: expect(of_all("pods", ".status.containerStatuses[0].ready"), ["true"] * 3))
    expect(of_nodes("maintenance"), [False] * 3)
    expect(set(before) & failed_hooks(), set())
    expect_failure("No such file", lambda: kubectl("exec", f"{NAME}-1", "--", "cat", HOOK_FAILURE))
    yield "a pod that is deleted while another is down keeps serving until that one has returned"

    eventually(lambda: admin("cluster", "maintenance", "enable", "1"))
    replace_pod(1)
    expect(of_nodes("maintenance"), [False, True, False])
    admin("cluster", "maintenance", "disable", "1")
    yield "a restart does not end a maintenance that an operator began"


def printed_growth_commands(size: str) -> list[str]:
    try:
        upgrade(f"storage.size={size}")
    except Failure as failure:
        return [line.strip() for line in str(failure).splitlines() if line.startswith("  kubectl")]
    raise Failure("the upgrade changed the size by itself")


def storage_checks() -> Iterator[str]:
    pods = of_all("pods", ".metadata.uid")
    upgrade("storage.size=1024Mi")
    expect_failure("cannot shrink", lambda: upgrade("storage.size=1G"))
    expect_failure("storage.className cannot change", lambda: upgrade("storage.className=other"))
    commands = printed_growth_commands("2Gi")
    expect(json.loads(helm("status", "kafka", "-o", "json"))["info"]["status"], "deployed")
    guide = (REPOSITORY / "docs/operate/kubernetes.md").read_text().replace("200Gi", "2Gi")
    expect(
        [" ".join(command.split()) in " ".join(guide.replace("\\\n", "").split()) for command in commands], [True] * 2
    )
    sh("\n".join(commands))
    expect_failure("while voters is 3", lambda: upgrade("storage.size=2Gi", "replicas=2"))
    upgrade("storage.size=2Gi")
    wait_for_rollout()
    expect(of_all("pvc", ".spec.resources.requests.storage"), ["2Gi"] * 3)
    expect(of_all("pods", ".metadata.uid"), pods)
    expect(of_all("pods", ".metadata.ownerReferences[0].name"), [NAME] * 3)
    yield "a larger storage.size fails before any change, and passes after the printed commands, without a restart"


def scale_checks() -> Iterator[str]:
    def expect_rejected(words: str, *settings: str) -> None:
        expect_failure("scale-check", lambda: upgrade(*settings))
        expect(words in kubectl("logs", f"job/{NAME}-scale-check"), True)
        expect(of_all("statefulset", ".spec.replicas"), ["4"])

    upgrade("replicas=4")
    wait_for_rollout()
    expect(of_all("pvc", ".spec.resources.requests.storage"), ["2Gi"] * 4)
    admin("cluster", "balance")
    expect_failure("while voters is 3", lambda: upgrade("replicas=2"))
    expect_rejected("node 1 is still a metadata voter", "replicas=1", "voters=1")
    expect_rejected("node 3 still has", "replicas=3")
    helm("upgrade", "kafka", CHART, "--reuse-values", "--set=replicas=2,scaleCheck.enabled=false", "--dry-run=server")
    yield "an upgrade scales neither below the voters nor past a node with replicas, unless the check is off"

    expect_failure("still running", lambda: admin("cluster", "remove", "3", "--timeout", "0"))
    upgrade("replicas=3")
    admin("cluster", "remove", "3")
    expect(of_nodes("node"), [0, 1, 2])
    admin("cluster", "health", "--wait", "300")
    yield "a drained node is scaled away"

    kubectl("scale", f"statefulset/{NAME}", "--replicas=2")
    expect_failure("while voters is 3", lambda: upgrade("replicas=2"))
    kubectl("scale", f"statefulset/{NAME}", "--replicas=3")
    yield "an upgrade is checked even if `kubectl scale` has already stopped the pods"


def released_chart_checks() -> Iterator[str]:
    sh("mkdir released; git -C $1 archive $2:deploy/helm/millrace | tar -x -C released", REPOSITORY, RELEASE_0_2)
    install("old", WORK / "released", {"replicas": 1})
    wait_for_rollout("old-millrace")
    records = lines("old", 100)
    kubectl("exec", "--stdin", "old-millrace-0", "--", "millrace", "produce", "orders", stdin=records)
    upgrade(release="old")
    wait_for_rollout("old-millrace")
    kubectl("rollout", "restart", "statefulset/old-millrace")
    wait_for_rollout("old-millrace")
    expect_records(admin("consume", "orders", pod="old-millrace-0"), records)
    expect(kubectl("get", "pod", "old-millrace-0", "-o", "jsonpath={.spec.serviceAccountName}"), "default")
    yield "a single node from the chart of 0.2 upgrades with its values and its account, and restarts"


def checks() -> Iterator[str]:
    if runtime() == "chroot":
        print("skipped stage: this host does not allow containers")
        return
    start_cluster()
    print(f"{run('kubelet', '--version').strip()}, Helm {run('helm', 'version', '--short').strip()}", flush=True)
    prepare_namespace()
    try:
        yield from rack_checks()
        produced = [lines("first", 100)]
        admin("topic", "create", "orders", "--partitions", "8")
        admin("produce", "orders", stdin=produced[0])
        yield from maintenance_checks(produced)
        yield from storage_checks()
        yield from scale_checks()
        expect_records(admin("consume", "orders"), *produced)
        helm("uninstall", "kafka")
        yield from released_chart_checks()
    except Failure:
        print(kubectl("get", "pods"), *kubectl("events").splitlines()[-30:], sep="\n")
        print(sh("tail -n 10 /var/log/pods/*/*/*.log || true"))
        raise
