# shellcheck shell=sh
# `enter` is the preStop hook, and `leave` the startup probe.
#
# The marker on the volume records that this script, and not an operator, began the maintenance.
# It is written first, because a command that fails or is killed may still have had its effect.
marker=/var/lib/millrace/.maintenance-by-chart
node=${KAFKA_NODE_ID:?}

# Prints true or false, or fails if the cluster cannot be asked.
is_in_maintenance() {
  states=$(nodes maintenance) || return
  printf '%s\n' "$states" | sed -n "/^$node true$/{s/.*/true/p;q;};\$s/.*/false/p"
}

# A failure becomes an event of the pod. Kubernetes then sends SIGTERM all the same, at which the
# node transfers the leaderships that it still has.
enter() {
  state=$(is_in_maintenance) || exit
  [ "$state" = false ] || [ -e "$marker" ] || exit 0
  : >"$marker"
  admin cluster maintenance enable "$node" --timeout 60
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
  enter) enter ;;
  leave) leave ;;
  *) echo "usage: maintenance enter|leave" >&2 && exit 2 ;;
esac
