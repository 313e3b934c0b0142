# shellcheck shell=bash
# Part of .ci/run: divides the long stages, so that an interrupted `cargo xtask release` loses little.
#
# A stage's function gets the name of a part as its argument, or an empty one for the whole stage. Together, the parts
# run all that the whole stage runs. A part should take at most about 20 minutes on two cores.

numbered() { seq --format "%gof$1" "$1"; }

# The versions of the earlier releases, oldest first.
releases() { seq --format '0.%g' "$(sed -n 's/^pub const COMMITS: \[&str; \([0-9]*\)\].*/\1/p' tools/xtask/src/releases.rs)"; }

parts_of() {
  case $1 in
    test | crash-points | compat) numbered 2 ;;
    simulator-cluster | mutants-cluster) numbered 5 ;;
    upgrade) releases ;;
    bench) releases | tail -n 2 ;;
    chaos) echo transactions memory extents storage-mix drives ;;
    hosts) echo faults upgrade ;;
  esac
}

# in_parts STAGE...: prints STAGE:PART for each part, and STAGE for a stage without parts.
in_parts() {
  local stage part parts names=()
  for stage in "$@"; do
    parts=$(parts_of "$stage")
    [ -n "$parts" ] || names+=("$stage")
    for part in $parts; do names+=("$stage:$part"); done
  done
  echo "${names[*]}"
}

# run_each_part STAGE: for a stage that no single command runs whole. Each part counts as one test.
run_each_part() {
  local part passed=0 failed=0
  for part in $(parts_of "$1"); do
    if "stage_${1//-/_}" "$part"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
  done
  echo "$passed passed, $failed failed"
}
