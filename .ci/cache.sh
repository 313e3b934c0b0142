# shellcheck shell=bash
# Part of .ci/run: moves the run into the one copy of the source whose builds outlast a clone.
#
# Clones cannot simply share CARGO_TARGET_DIR. Cargo compares file times, so a clone with older files would run another
# clone's code.

# enter_cached_copy ARGUMENT...: updates the copy, and starts its .ci/run in place of this one. Returns only in that script.
# Descriptor 9 holds the copy's lock until the last shell of the run has ended.
enter_cached_copy() {
  if [ -n "${GATE_IS_IN_COPY:-}" ]; then
    unset GATE_IS_IN_COPY
    return
  fi
  local cache name
  cache=$(realpath -m "${XDG_CACHE_HOME:-$HOME/.cache}/millrace-gate")
  if [ ! -e .git ] || [[ $(pwd -P)/ == "$cache"/* ]]; then
    echo "run the gate in a git clone outside $cache" >&2
    exit 2
  fi
  mkdir -p "$cache" && exec 9>>"$cache/lock" || exit 2
  flock --nonblock 9 || { echo "waiting for another run of the gate: $(cat "$cache/lock")" && flock 9; } || exit 2
  echo "process group $(cut -d' ' -f5 /proc/self/stat), for $PWD" >"$cache/lock"
  python3 -B .ci/update_copy.py "$PWD" "$cache/source" || exit 2
  echo "running in $cache/source, a copy of $PWD"

  for name in MILLRACE_BIN MILLRACE_OLD_BIN WEED XDG_CACHE_HOME; do
    # A word that names no file is a program in PATH.
    if [[ ${!name:-} == */* || -e ${!name:-} ]]; then export "$name=$(realpath -m "${!name}")"; fi
  done
  [ -z "${DIST_OUT:-}" ] || DIST_OUT=$(realpath -m "$DIST_OUT")
  # Cargo compares this variable's value. It would compare only the times of git's files, which differ between clones.
  export MILLRACE_COMMIT=${MILLRACE_COMMIT:-$(git rev-parse HEAD)}
  export CARGO_TARGET_DIR=$cache/source/target
  # A git hook's variables would point the stages, and the tests' own repositories, at the clone.
  for name in CARGO_BUILD_BUILD_DIR $(git rev-parse --local-env-vars | grep -v CONFIG); do unset "$name"; done
  GATE_IS_IN_COPY=1 exec bash "$cache/source/.ci/run" "$@"
}
