"""A real Kubernetes cluster with one node: etcd, API server, controllers, scheduler, kubelet and containerd.

It has no kube-proxy and no storage driver, and `name_server` stands in for its DNS. The API server listens on its
Service's address, which like the pods' network exists only in the suite's namespace.
"""

import json
import os
import secrets
import ssl
import urllib.request
from pathlib import Path
from typing import Any

from containers import GATEWAY, create_bridge
from engines import CONTAINERD_SOCKET, CTR, SANDBOX_IMAGE, hide_host_state, start_containerd
from host import WORK, Process, Word, eventually, run, sh, spawn
from name_server import serve_names
from runtimes import LAYOUT, image

NODE = "machine"
API_ADDRESS = "10.77.1.1"
CERTIFICATE, KEY, KUBECONFIG = WORK / "api.crt", WORK / "api.key", WORK / "kubeconfig"
TOKEN = secrets.token_hex()
# The kubelet insists on these values of the whole host. It is shown files with them instead.
KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


def write_json(path: Path, value: object) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps(value))
    return path


def write_credentials() -> None:
    """One certificate and one token serve every component."""
    sh(
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kubernetes -addext subjectAltName=IP:$1 "
        "-out $2 -keyout $3",
        API_ADDRESS,
        CERTIFICATE,
        KEY,
    )
    (WORK / "tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
    cluster = {"server": f"https://{API_ADDRESS}", "certificate-authority": str(CERTIFICATE)}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "suite", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": TOKEN}}],
        "contexts": [{"name": "suite", "context": {"cluster": "suite", "user": "admin"}}],
        "current-context": "suite",
    }
    write_json(KUBECONFIG, config).chmod(0o600)
    os.environ |= {"KUBECONFIG": str(KUBECONFIG), "KUBECACHEDIR": str(WORK / "kubectl-cache")}


def start_api_server() -> Process:
    etcd = "http://127.0.0.1:2379"
    spawn("etcd", ["etcd", "--unsafe-no-fsync", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}"])
    options = {
        "etcd-servers": etcd,
        "bind-address": API_ADDRESS,
        "advertise-address": API_ADDRESS,
        "secure-port": 443,
        "service-cluster-ip-range": "10.77.1.0/24",
        "tls-cert-file": CERTIFICATE,
        "tls-private-key-file": KEY,
        "token-auth-file": WORK / "tokens.csv",
        "authorization-mode": "RBAC",
        "service-account-issuer": "https://kubernetes.default.svc",
        "service-account-key-file": KEY,
        "service-account-signing-key-file": KEY,
        "kubelet-client-certificate": CERTIFICATE,
        "kubelet-client-key": KEY,
        "kubelet-preferred-address-types": "InternalIP",
    }
    server = spawn("kube-apiserver", ["kube-apiserver", *(f"--{name}={value}" for name, value in options.items())])
    eventually(lambda: run("kubectl", "get", "--raw=/readyz"), server)
    return server


def import_images() -> None:
    """The image that holds a pod's namespaces is made from ours, because none can be pulled."""
    run(*CTR, "images", "import", image().archive)
    sleep = ["--config.entrypoint=sleep", "--config.cmd=infinity", "--clear=config.volume"]
    run("umoci", "config", "--image", f"{LAYOUT}:{image().tag}", *sleep)
    index = json.loads((LAYOUT / "index.json").read_text())
    index["manifests"][0]["annotations"] = {"io.containerd.image.name": SANDBOX_IMAGE}
    write_json(LAYOUT / "index.json", index)
    sh('layout=$1; shift; tar -c -C $layout oci-layout index.json blobs | "$@" images import -', LAYOUT, *CTR)


def start_kubelet() -> Process:
    addresses = {"type": "host-local", "subnet": f"{GATEWAY[:-1]}0/24", "routes": [{"dst": f"{API_ADDRESS}/32"}]}
    plugin = {"type": "bridge", "bridge": "bridge0", "isGateway": True, "ipam": addresses}
    write_json(WORK / "cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [plugin]})
    start_containerd()
    import_images()
    for name, value in KERNEL_SETTINGS.items():
        sh("file=$(mktemp -p .); echo $2 >$file; mount --bind $file /proc/sys/$1", name, str(value))
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": GATEWAY,
        "authentication": {"x509": {"clientCAFile": str(CERTIFICATE)}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "containerRuntimeEndpoint": f"unix://{CONTAINERD_SOCKET}",
        "clusterDNS": [GATEWAY],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        # It leaves the host alone, and does not judge it.
        "protectKernelDefaults": True,
        "oomScoreAdj": 0,
        "makeIPTablesUtilChains": False,
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "failSwapOn": False,
        "failCgroupV1": False,
        "evictionHard": {"memory.available": "1Mi"},
        "imageGCHighThresholdPercent": 100,
    }
    command: list[Word] = ["kubelet", "--config", write_json(WORK / "kubelet.json", config), "--kubeconfig", KUBECONFIG]
    return spawn(
        "kubelet", [*command, f"--hostname-override={NODE}", f"--node-ip={GATEWAY}", f"--root-dir={WORK}/kubelet"]
    )


def pod_address(name: str) -> str | None:
    """What a headless Service publishes for POD.SERVICE.NAMESPACE.svc.cluster.local."""
    labels = name.split(".")
    if labels[3:] != ["svc", "cluster", "local"]:
        return None
    path = f"namespaces/{labels[2]}/endpointslices?labelSelector=kubernetes.io/service-name={labels[1]}"
    url = f"https://{API_ADDRESS}/apis/discovery.k8s.io/v1/{path}"
    https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=CERTIFICATE))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
    with opener.open(urllib.request.Request(url, headers={"Authorization": f"Bearer {TOKEN}"})) as response:
        slices: list[Any] = json.load(response)["items"]
    for endpoint in (endpoint for item in slices for endpoint in item["endpoints"] or []):
        if endpoint.get("hostname") == labels[0] and endpoint["conditions"]["ready"]:
            return str(endpoint["addresses"][0])
    return None


def start_cluster() -> None:
    """Afterwards kubectl and helm connect to it."""
    image()
    hide_host_state()
    create_bridge()
    run("ip", "address", "add", f"{API_ADDRESS}/32", "dev", "lo")
    write_credentials()
    processes = [start_api_server()]
    serve_names(GATEWAY, pod_address)
    common = [f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0"]
    # A busy host must not make the node count as lost.
    options = [
        f"--root-ca-file={CERTIFICATE}",
        "--node-monitor-grace-period=10m",
        f"--flex-volume-plugin-dir={WORK}/flex",
    ]
    processes.append(spawn("kube-controller-manager", ["kube-controller-manager", *common, *options]))
    processes += [spawn("kube-scheduler", ["kube-scheduler", *common]), start_kubelet()]
    eventually(lambda: run("kubectl", "wait", "--for=condition=Ready", "--timeout=5s", f"node/{NODE}"), *processes)
