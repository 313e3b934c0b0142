# shellcheck shell=sh
# Functions for the scripts that connect to the cluster. The chart puts them before each script.
# The image has sh, cat, curl, rm, sed and sleep, and no other tools.

# admin ARGUMENT...: runs a client command with the Secrets that are mounted.
admin() (
  if [ -n "${client_certificate:-}" ]; then
    set -- "$@" --tls-ca /etc/millrace/tls/ca.crt --tls-cert "$client_certificate"
    [ -z "${client_key:-}" ] || set -- "$@" --tls-key "$client_key"
  fi
  if [ -e /etc/millrace/scram/admin-password ]; then
    MILLRACE_SASL_PASSWORD=$(sed 's/\r$//' /etc/millrace/scram/admin-password)
    export MILLRACE_SASL_PASSWORD MILLRACE_SASL_USER=admin
  fi
  exec millrace "$@"
)

# nodes FIELD: prints each node's id and that field of `cluster nodes`, or null if it has none.
nodes() (
  listing=$(admin cluster nodes --output json) || exit
  printf '%s\n' "$listing" | while read -r name value; do
    case $name in
      '{') id=null field=null ;;
      '"node":') id=${value%,} ;;
      "\"$1\":") field=${value%,} ;;
      '}' | '},') echo "$id $field" ;;
    esac
  done
)
