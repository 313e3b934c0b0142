"""Container engines with their state and their sockets in the working directory."""

import shutil

from host import WORK, Word, eventually, overlay_system_directories, run, sh, spawn

CONTAINERD_SOCKET = "/run/containerd-of-suite.sock"
CTR = ("ctr", "--address", CONTAINERD_SOCKET, "--namespace", "k8s.io")
DOCKER_HOST = "unix:///run/docker-of-suite.sock"
SANDBOX_IMAGE = "docker.io/library/sandbox:1"


def hide_host_state() -> None:
    """Engines write to these directories whatever their options are."""
    overlay_system_directories()
    sh("mount -t tmpfs shm /dev/shm")


def is_installed(program: str) -> bool:
    if not (path := shutil.which(program)):
        print(f"skipped {program}: it is not installed")
    return path is not None


def start_containerd() -> None:
    (WORK / "containerd.toml").write_text(
        f"""
        version = 2
        root = "{WORK}/containerd"
        state = "/run/containerd"
        grpc.address = "{CONTAINERD_SOCKET}"
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "{SANDBOX_IMAGE}"
        restrict_oom_score_adj = true
        disable_apparmor = true
        cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "{WORK}/cni" }}
        """
    )
    daemon = spawn("containerd", ["containerd", "--config", WORK / "containerd.toml"])
    eventually(lambda: run(*CTR, "version"), daemon)


def start_docker() -> list[Word]:
    """Returns the client's command. The daemon uses the suite's containerd."""
    (WORK / "docker.json").write_text("{}")
    options = [f"--containerd={CONTAINERD_SOCKET}", f"--data-root={WORK}/docker", f"--config-file={WORK}/docker.json"]
    options += ["--iptables=false", "--ip-forward=false", "--exec-opt=native.cgroupdriver=cgroupfs"]
    daemon = spawn("dockerd", ["dockerd", "--host", DOCKER_HOST, *options])
    client: list[Word] = ["docker", "--config", WORK / "docker-client", "--host", DOCKER_HOST]
    eventually(lambda: run(*client, "version"), daemon)
    return client


def podman() -> list[Word]:
    options = ["--runtime=runc", "--cgroup-manager=cgroupfs", "--events-backend=none"]
    return ["podman", f"--root={WORK}/podman", "--runroot=/run/podman", *options]
