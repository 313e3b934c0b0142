# shellcheck shell=bash
# Part of .ci/run: runs stages, and reports their results and times.

# Each stage leaves NAME.log, NAME.usage, NAME.crates, NAME.skips, NAME.failures, NAME.time and, last, NAME.counts here.
results=$(mktemp -d) || exit 2
trap 'rm -rf "$results"' EXIT
# Cargo silently corrects an outdated lock file, but only in the copy.
find . -path ./target -prune -o -name Cargo.lock -exec sha256sum {} + >"$results/lock-files"
export GATE_OUTER_WRAPPER=${RUSTC_WRAPPER:-} RUSTC_WRAPPER=$PWD/.ci/timed-rustc

# skip_stage REASON: reports that the calling stage cannot run on this machine.
skip_stage() { printf '%s\n' "skipped stage: $1" "0 passed, 0 failed"; }

# set_priority STAGE: for the calling subshell. A nice value alone would compete with the broker's own side threads.
set_priority() {
  local shell=$BASHPID
  [[ " ${LOW_PRIORITY[*]} " == *" $1 "* ]] || return 0
  chrt --idle --pid 0 "$shell" 2>/dev/null || renice -n 19 -p "$shell" >/dev/null
}

# measure_stage STAGE[:PART]: in a subshell. The stage gets no descriptor of the lock, which a leaked process would then hold.
measure_stage() {
  local TIMEFORMAT='%R %U %S' stage part
  IFS=: read -r stage part <<<"$1"
  export GATE_COMPILE_LOG=$results/$1.crates
  : >"$GATE_COMPILE_LOG"
  set_priority "$stage"
  { time "stage_${stage//-/_}" "$part" 2>&1 9>&-; } 2>"$results/$1.usage"
}

# stage_times NAME: the columns of TIMES_HEADER. A stage is compiling while at least one of its compilers runs.
TIMES_HEADER='                        total          compiling            running
stage               wall    CPU   wall    CPU crates   wall    CPU'
stage_times() (
  export LC_ALL=C
  # bash writes times with the locale's decimal separator.
  { cat "$results/$1.usage" && grep '^[0-9]' "$results/$1.crates" | sort; } | tr , . | awk -v name="$1" '
    function max(a, b) { return a > b ? a : b }
    NR == 1 { wall = $1; cpu = $2 + $3; next }
    { crates++; rustc_cpu += $3 + $4; rustc_wall += max(0, $1 + $2 - max(end, $1)); end = max(end, $1 + $2) }
    END {
      printf "%-17s %6.0f %6.0f %6.0f %6.0f %6d %6.0f %6.0f", name, wall, cpu, rustc_wall, rustc_cpu, crates,
        max(0, wall - rustc_wall), max(0, cpu - rustc_cpu)
    }'
)

# run_stage NAME: runs stage_NAME and records the last `N passed, N failed` line that it prints. A
# stage without such a line counts as one test. Skipped tests count as failed, whichever of its commands skipped them.
run_stage() {
  local name=$1 began=$SECONDS status=0 log=$results/$1.log p f counted skipped
  printf '\n== %s\n' "$name"
  measure_stage "$name" 2>&1 | tee "$log" 9>&- || status=$?
  read -r p _ f _ counted _ < <(grep -Eo '^[0-9]+ passed, [0-9]+ failed(, [0-9]+ skipped)?' "$log" | tail -n 1)
  if [ -z "${p:-}" ]; then p=$((status == 0)) f=0; fi
  if [ "$status" != 0 ] && [ "$f" = 0 ]; then f=1; fi
  skipped=$(grep -Ec '^skipped test |^test .* \.\.\. ignored' "$log")
  skipped=$((skipped > ${counted:-0} ? skipped : ${counted:-0}))
  if [ $((p + f + skipped)) = 0 ] && ! grep -q '^skipped stage: ' "$log"; then
    echo "FAILED: the stage ran no test" | tee -a "$log"
    f=1
  fi
  f=$((f + skipped))
  grep -E '^skipped |^test .* \.\.\. ignored' "$log" | sed "s/^/$name: /" >"$results/$name.skips"
  if [ "$f" != 0 ]; then
    printf '\n== failures in %s\n' "$name"
    # Not the log lines of the tests' nodes, which name errors such as CLUSTER_AUTHORIZATION_FAILED.
    grep -Ev '^ *[0-9-]{10}T[0-9:.]+Z +(INFO|WARN) ' "$log" |
      grep -E -A 4 '\bFAILED|panicked at|^DIFF|^error|SURVIVED' | tail -n 80 | cut -c1-400
  fi >"$results/$name.failures"
  local result="passed $p, failed $f"
  [ "$skipped" = 0 ] || result+=", of which $skipped skipped"
  if grep -q '^skipped stage: ' "$log"; then result=skipped; fi
  printf '== %-18s %5d s   %s\n' "$name" $((SECONDS - began)) "$result"
  echo "$(stage_times "$name")   $result" >"$results/$name.time"
  echo "$p $f" >"$results/$name.counts"
}

run_stages() {
  local name
  for name in "$@"; do
    # The folder is gone if the script has been terminated.
    [ -d "$results" ] || return
    run_stage "$name"
  done
}

# Prints the failures, skips, times and counts of the stages. A stage without a result counts as failed.
report() {
  local name p f passed=0 failed=0
  cat "$results"/*.failures
  if grep -q . "$results"/*.skips; then printf '\n== skipped\n' && cat "$results"/*.skips; fi
  grep -Eh '^ *[0-9.]+ s +[0-9.]+ s CPU  ' "$results"/*.log | LC_ALL=C sort -rn | sed -n '1s/^/\n== the slowest tests\n/; 1,25p'
  printf '\n== times, %d s in total\n%s\n' "$SECONDS" "$TIMES_HEADER"
  for name in "$@"; do
    if [ -s "$results/$name.counts" ]; then
      read -r p f <"$results/$name.counts"
      cat "$results/$name.time"
    else
      p=0 f=1
      echo "$name did not finish"
    fi
    passed=$((passed + p)) failed=$((failed + f))
  done
  if ! sha256sum --check --quiet "$results/lock-files" 2>/dev/null; then
    echo "that lock file is out of date; run 'cargo update --workspace' in its folder"
    failed=$((failed + 1))
  fi
  printf '\n%s\n' "$passed passed, $failed failed"
  [ "$failed" = 0 ]
}
