# shellcheck shell=sh
# Runs any client command as the administrator, for `kubectl exec`.
admin "$@"
