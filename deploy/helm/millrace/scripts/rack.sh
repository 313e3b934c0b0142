# shellcheck shell=sh
# rack NODE LABEL: writes the value of a Kubernetes node's label to the file that broker.rack names.
# The downward API has a node's zone only from Kubernetes 1.35, and never another label.
node=$1 label=$2 account=/etc/millrace/account

case ${KUBERNETES_SERVICE_HOST:?} in
  *:*) host=[$KUBERNETES_SERVICE_HOST] ;;
  *) host=$KUBERNETES_SERVICE_HOST ;;
esac
# The token is piped, so that it is not in the process list.
metadata=$(printf 'Authorization: Bearer %s\n' "$(cat "$account/token")" |
  curl --silent --show-error --fail --globoff --max-time 20 --retry 3 --cacert "$account/ca.crt" --header @- \
    --header 'Accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1' \
    "https://$host:${KUBERNETES_SERVICE_PORT:?}/api/v1/nodes/$node?pretty=true")

# Labels contain neither spaces nor quotes. An annotation may have the same name.
rack=$(printf '%s\n' "$metadata" | sed -n '/^    "labels": {$/,/^    }/s/[",]//gp' | while read -r name value; do
  [ "$name" != "$label:" ] || echo "$value"
done)
if [ -z "$rack" ]; then
  echo "node $node has no label $label; add it, or change rack.nodeLabel" >&2
  exit 1
fi
echo "$rack" >/etc/millrace/rack/name
