# shellcheck shell=bash
# Part of .ci/run: installs the programs that the stages need.

# install_tools STAGE...: as root on Debian with apt, otherwise it prints the command.
install_tools() {
  local wanted=() need
  command -v cc >/dev/null || wanted+=(gcc libc6-dev)
  command -v c++ >/dev/null || wanted+=(g++)
  command -v cppcheck >/dev/null || wanted+=(cppcheck)
  command -v make >/dev/null || wanted+=(make)
  command -v git >/dev/null || wanted+=(git)
  command -v shellcheck >/dev/null || wanted+=(shellcheck)
  # Debian's JDK and Maven are too old.
  javac --release 25 -version &>/dev/null || echo "missing: JDK 25 or later; install it from https://adoptium.net"
  command -v mvn >/dev/null || echo "missing: Maven 3.10 or later; install it from https://maven.apache.org"
  python3 -c 'import ensurepip, venv' 2>/dev/null || wanted+=(python3 python3-venv)
  # Debian's python3 is enough to make the cached copy, but the stages need newer tools than Debian has.
  python3 -c 'import sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null || echo "missing: Python 3.14; see https://www.python.org/downloads"
  command -v go >/dev/null || echo "missing: Go 1.27; see https://go.dev/dl"
  command -v unshare >/dev/null || wanted+=(util-linux)
  command -v chattr >/dev/null || wanted+=(e2fsprogs)
  command -v zsh >/dev/null || wanted+=(zsh)
  command -v script >/dev/null || wanted+=(bsdutils)
  command -v kcat >/dev/null || wanted+=(kcat)
  command -v promtool >/dev/null || wanted+=(prometheus)
  command -v npm >/dev/null || echo "missing: Node.js 26; see https://nodejs.org/en/download"
  [ -x /usr/sbin/kadmin.local ] || wanted+=(krb5-kdc krb5-admin-server krb5-user libsasl2-modules-gssapi-mit)
  if [[ " $* " == *" compat"* ]]; then
    [ -e /usr/include/openssl/ssl.h ] || wanted+=(libssl-dev pkg-config)
    command -v curl >/dev/null || wanted+=(curl)
    [ -d /usr/lib/postgresql ] || wanted+=(postgresql)
  fi
  if [[ " $* " =~ \ (packages|image|compose|helm|kubernetes|migration|examples|tutorial|clusters|recovery|backup|disks|hosts|c-client|c-abi|bindings|telemetry)\  ]]; then
    for need in ip:iproute2 curl:curl openssl:openssl man:man-db systemd-analyze:systemd pkg-config:pkg-config; do
      command -v "${need%:*}" >/dev/null || wanted+=("${need#*:}")
    done
  fi
  if [[ " $* " =~ \ (image|compose|helm|kubernetes)\  ]]; then
    for need in umoci:umoci runc:runc podman:podman containerd:containerd dockerd:docker.io; do
      command -v "${need%:*}" >/dev/null || wanted+=("${need#*:}")
    done
    [ -x /usr/lib/cni/bridge ] || wanted+=(containernetworking-plugins)
  fi
  if [[ " $* " == *" chaos "* ]]; then
    command -v ip >/dev/null || wanted+=(iproute2)
  fi
  if [[ " $* " == *" bench "* ]]; then
    [ -e /usr/include/librdkafka/rdkafka.h ] || wanted+=(librdkafka-dev pkg-config)
  fi
  if [[ " $* " == *" disks "* ]]; then
    command -v mkfs.xfs >/dev/null || wanted+=(xfsprogs)
  fi
  if [[ " $* " == *" hosts "* ]]; then
    for need in ssh:openssh-client debootstrap:debootstrap qemu-img:qemu-utils qemu-system-x86_64:qemu-system-x86; do
      command -v "${need%:*}" >/dev/null || wanted+=("${need#*:}")
    done
  fi
  if [[ " $* " == *" aarch64 "* ]] && [ "$(uname -m)" != aarch64 ]; then
    command -v aarch64-linux-gnu-gcc >/dev/null || wanted+=(gcc-aarch64-linux-gnu libc6-dev-arm64-cross)
  fi
  if [[ " $* " == *" browser "* ]]; then
    command -v chromium >/dev/null || wanted+=(chromium fonts-dejavu-core)
  fi
  [ ${#wanted[@]} = 0 ] && return
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    echo "missing: ${wanted[*]}; install them, for example with: sudo apt-get install ${wanted[*]}"
    return
  fi
  export DEBIAN_FRONTEND=noninteractive
  apt-get update -q && apt-get install -y -q --no-install-recommends "${wanted[@]}"
}
