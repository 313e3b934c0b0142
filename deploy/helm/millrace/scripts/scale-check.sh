# shellcheck shell=sh
# scale-check REPLICAS: fails unless the cluster can do without the pods from that ordinal on.
replicas=${1:-}
case $replicas in
  '' | *[!0-9]* | ??????????*) echo "usage: scale-check REPLICAS" >&2 && exit 2 ;;
esac

unknown() {
  echo "cannot tell whether the nodes from $replicas on are drained: $1"
  exit 1
}

counts=$(nodes replicas) || unknown "the command failed"
votes=$(nodes votes) || unknown "the command failed"
problems=$(
  printf '%s\n' "$counts" | while read -r node count; do
    [ "$node" -lt "$replicas" ] || [ "$count" = 0 ] || echo "node $node still has $count replicas"
  done
  printf '%s\n' "$votes" | while read -r node is_voter; do
    [ "$node" -lt "$replicas" ] || [ "$is_voter" != true ] || echo "node $node is still a metadata voter"
  done
)
if [ -n "$problems" ]; then
  printf '%s\n' "$problems" "run 'millrace cluster remove' for each, and lower replicas when it waits for the node to stop"
  exit 1
fi
case $votes in
  '' | *null*) unknown "no majority of the metadata voters responds" ;;
esac
echo "the cluster needs no node from $replicas on"
