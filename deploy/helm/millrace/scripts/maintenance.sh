# shellcheck shell=sh
# `enter SECONDS` is the preStop hook, and `leave` the startup probe.
#
# The marker on the volume records that this script, and not an operator, began the maintenance.
# It is written first, because a command that fails or is killed may still have had its effect.
marker=/var/lib/millrace/.maintenance-by-chart
# Kubernetes discards the output of a hook, and the pod's log with the pod.
failure=/var/lib/millrace/.maintenance-failure
node=${KAFKA_NODE_ID:?}

# Prints true or false, or fails if the cluster cannot be asked.
is_in_maintenance() {
  states=$(nodes maintenance) || return
  printf '%s\n' "$states" | sed -n "/^$node true$/{s/.*/true/p;q;};\$s/.*/false/p"
}

uptime_s() { sed 's/[. ].*//' /proc/uptime; }

try_to_enter() {
  state=$(is_in_maintenance) || return
  [ "$state" = false ] || [ -e "$marker" ] || return 0
  true >"$marker" && admin cluster maintenance enable "$node" --timeout 60
}

# While the cluster cannot spare the node, it keeps serving for up to $1 seconds: the usual cause is
# another pod that is about to return. After a failure Kubernetes sends SIGTERM all the same, at
# which the node transfers the leaderships that it still has.
enter() {
  deadline=$(($(uptime_s) + $1))
  until reason=$(try_to_enter 2>&1); do
    printf '%s\n' "$reason" >&2
    printf '%s\n' "$reason" >"$failure" || true
    case $reason in
      # A rejection has had no effect, so a later maintenance is an operator's.
      *'(POLICY_VIOLATION)') rm -f "$marker" ;;
      *) exit 1 ;;
    esac
    [ "$(uptime_s)" -lt "$deadline" ] || exit 1
    sleep 2
  done
  rm -f "$failure"
}

# Kubernetes repeats this until it succeeds, and only then restarts the next pod.
leave() {
  [ -e "$marker" ] || exit 0
  KAFKA_MILLRACE_METRICS_LISTEN=:9644 millrace-healthcheck || exit
  for _ in 1 2 3; do
    admin cluster maintenance disable "$node" && exec rm "$marker"
    # That also fails if the cluster's format version has no maintenance mode.
    if state=$(is_in_maintenance); then
      [ "$state" = false ] || exit 1
      exec rm "$marker"
    fi
    sleep 2
  done
  # The node is ready, so the login is at fault. That must not keep the pod out of service.
  exit 0
}

case ${1:-} in
  enter) enter "${2:-0}" ;;
  leave) leave ;;
  *) echo "usage: maintenance enter [SECONDS] | leave" >&2 && exit 2 ;;
esac
