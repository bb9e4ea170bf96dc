# Shared by run, quick and nightly, which source it: timed steps, the prerequisites of the tests, and a summary.
# shellcheck shell=bash
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

export CARGO_TERM_COLOR=never
# rustc allocates with jemalloc, and takes about a tenth less CPU time with huge pages.
if grep -qsF '[madvise]' /sys/kernel/mm/transparent_hugepage/enabled; then
  export MALLOC_CONF=${MALLOC_CONF-thp:always,metadata_thp:always}
fi

durations=$(mktemp) skips=$(mktemp) failed_tests=$(mktemp) exports=$(mktemp)
failures=()
servers=()
test_minutes=25
background='' background_output='' label_suffix=''

# record SECONDS LABEL: adds a row to the table.
record() {
  printf '%6d s  %s\n' "$1" "$2$label_suffix" >>"$durations"
}

# step COMMAND...: runs and times a command. A failure ends the script.
step() {
  local started=$SECONDS status=0
  printf '\n== %s\n' "$*"
  "$@" || status=$?
  printf '== %d s\n' $((SECONDS - started))
  record $((SECONDS - started)) "$*"
  if ((status != 0)); then failures+=("$*"); fi
  return "$status"
}

# check COMMAND...: a step whose failure fails the script at its end, so that one run shows every failure.
check() {
  step "$@" || true
}

# start_background NICENESS FUNCTION: runs the function's checks beside the script. At a niceness of 19 they use only
# idle CPU time, and must tolerate long pauses. One function can run at a time.
start_background() {
  background_output=$(mktemp)
  # Job control gives the job a process group, through which `report` can end it.
  set -m
  run_in_background "$@" </dev/null >"$background_output" 2>&1 &
  background=$!
  set +m
}

run_in_background() {
  renice -n "$1" -p "$BASHPID" >/dev/null
  failures=() label_suffix=' (in the background)'
  "$2"
  if ((${#failures[@]} > 0)); then printf 'FAILED: %s\n' "${failures[@]}" && return 1; fi
}

# Waits for the checks in the background, prints their output and takes over their variables. Fails if one of them did.
finish_background() {
  local status=0
  wait "$background" || status=$?
  background=''
  cat "$background_output"
  rm -f "$background_output"
  # shellcheck source=/dev/null
  source "$exports"
  : >"$exports"
  return "$status"
}

# set_variable NAME VALUE: exports a variable, also from the background.
set_variable() {
  export "$1=$2"
  if [[ -n $label_suffix ]]; then printf 'export %s=%q\n' "$1" "$2" >>"$exports"; fi
}

# require NAME...: declares prerequisites present, so that a test which misses one fails instead of being skipped. The
# names are in crates/testing/testkit/src/require.rs.
require() {
  set_variable KEYSTEAD_TEST_REQUIRE "${KEYSTEAD_TEST_REQUIRE-} $*"
}

# note_skips COMMAND...: runs a command, and keeps its `skipped:` lines for the summary.
note_skips() {
  local line
  "$@" 2>&1 | while IFS= read -r line || [[ -n $line ]]; do
    if [[ $line == *'skipped: '* ]]; then printf '%s\n' "${line#*skipped: }" >>"$skips"; fi
    printf '%s\n' "$line"
  done
}

# Copies the output of `cargo test` and records the duration of each test executable. A result that took long to
# arrive is marked with the wait, which points to the slow tests: stable Rust does not time single tests.
# Fails if no test ran, which means that a filter is out of date.
time_executables() {
  local line executable='' section='' started=0 previous=$SECONDS results=0 quoted=0
  local running='^ +(Running|Doc-tests) (.*)$' result='^test (.*) \.\.\. (ok|FAILED)$'
  local slow='^test (.*) has been running for over' begun='^test (.*) \.\.\. ' current=''
  local -A unfinished=()
  while IFS= read -r line || [[ -n $line ]]; do
    # With one thread, a test's name is printed at its start, and other output can come between it and the result.
    if [[ -n $current && ($line == ok || $line == FAILED) ]]; then line="test $current ... $line"; fi
    if [[ $line =~ $running ]]; then
      if [[ -n $executable ]]; then record $((SECONDS - started)) "    $executable"; fi
      executable=${BASH_REMATCH[2]} started=$SECONDS previous=$SECONDS current=''
      if [[ ${BASH_REMATCH[1]} == Doc-tests ]]; then executable="doctests $executable"; fi
    elif [[ $line =~ $slow ]]; then
      unfinished[${BASH_REMATCH[1]}]=1
    elif [[ $line =~ $result ]]; then
      unset 'unfinished[${BASH_REMATCH[1]}]'
      if [[ ${BASH_REMATCH[2]} == FAILED ]]; then printf '%s\n' "${BASH_REMATCH[1]}" >>"$failed_tests"; fi
      if ((SECONDS - previous >= 5)); then line+=" (+$((SECONDS - previous)) s)"; fi
      previous=$SECONDS results=$((results + 1)) current=''
    elif [[ $line != *' ... ignored'* && $line =~ $begun ]]; then
      current=${BASH_REMATCH[1]} unfinished[$current]=1
    elif [[ $line == successes: || $line == failures: ]]; then
      section=$line
    elif [[ $section == failures: && $line == '---- '*' stdout ----' ]]; then
      quoted=12
    fi
    # The summary repeats the start of each failure's output, because a long log may be cut.
    if ((quoted > 0)); then printf '  %s\n' "${line:0:400}" >>"$failed_tests" && quoted=$((quoted - 1)); fi
    printf '%s\n' "$line"
  done
  if [[ -n $executable ]]; then record $((SECONDS - started)) "    $executable"; fi
  for line in "${!unfinished[@]}"; do printf '%s (did not finish)\n' "$line" >>"$failed_tests"; done
  if ((results == 0)); then printf 'error: no test ran\n' && return 1; fi
}

# cargo_test ARGUMENTS...: `cargo test`, timed by executable. It has one thread more than there are cores, because many
# tests wait for elections and timeouts. An executable is ended after `test_minutes`, so that a hung test is reported.
cargo_test() {
  local threads=${RUST_TEST_THREADS:-$(($(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN) + 1))}
  local limit="target.'cfg(all())'.runner='timeout --verbose --kill-after=10 ${test_minutes}m'"
  RUST_TEST_THREADS=$threads note_skips cargo test --config "$limit" --no-fail-fast "$@" | time_executables
}

# For clean builds, which are faster without incremental state.
use_clean_build_settings() {
  export CARGO_INCREMENTAL=0
}

install_rust_components() {
  if ! cargo fmt --version || ! cargo clippy --version; then rustup component add rustfmt clippy; fi
}

# install_package PROGRAM PACKAGE: installs a Debian package, unless its program is there.
install_package() {
  command -v "$1" || { apt-get update -qq && apt-get install -y -qq --no-install-recommends "$2"; }
}

# find_program PROGRAM NAME: for the toolchains, of which Debian's packages are too old.
find_program() {
  command -v "$1" || { printf 'error: %s is not on the PATH; install %s\n' "$1" "$2" && return 1; }
}

find_java() { find_program javac 'Java 25' && find_program mvn 'Maven 3.10'; }
find_node() { find_program npm 'Node.js 26'; }

# DuckDB is the oracle of seeded tests, so its version is fixed.
install_python_packages() {
  local venv=target/ci-python
  python3 -m venv "$venv" && "$venv/bin/pip" install --quiet --disable-pip-version-check --timeout 20 --retries 1 \
    duckdb==2.0.1 grpcio grpcio-tools grpcio-reflection grpcio-status 'psycopg[binary]' redis playwright &&
    set_variable KEYSTEAD_PYTHON "$PWD/$venv/bin/python"
}

# expected COMMAND...: runs an installation, and succeeds if the tests must find its programs. On GitHub they always
# must, because nobody reads the summary of a run that passed.
expected() {
  "$@" || [[ -n ${GITHUB_ACTIONS-} ]]
}

# Installs the programs that tests use. Where one is not expected, the summary lists its tests as skipped.
install_prerequisites() {
  if [[ -d ../shared ]]; then require shared; fi
  if expected install_python_packages; then require python duckdb grpcio psycopg playwright; fi
  if expected install_package redis-server redis-server; then require redis; fi
  if expected install_package psql postgresql-client; then require psql; fi
  if expected install_package chromium chromium; then require chromium; fi
}

# Also generates the Go code, which the example's test needs. Run install_prerequisites first.
check_go_example() {
  if ! command -v go >/dev/null || ! { command -v protoc >/dev/null || [[ -n ${KEYSTEAD_PYTHON-} ]]; }; then
    printf 'the check of the Go example needs Go and protoc\n' | tee -a "$skips"
    return
  fi
  require go
  examples/go/generate.sh && go -C examples/go vet . && ! gofmt -l examples/go/*.go | grep .
}

# start_servers NAME...: starts servers for the connectors' tests, with empty data, until `stop_servers`.
start_servers() {
  local variables
  if ((${#servers[@]} == 0)); then KEYSTEAD_SERVERS_DIR=$(mktemp -d); fi
  export KEYSTEAD_SERVERS_DIR
  servers+=("$@")
  variables=$(.ci/servers start "$@") && eval "$variables" && require "$@"
}

# Also withdraws the servers' variables, so that later tests do not try to reach them.
stop_servers() {
  local name variable status=0
  if ((${#servers[@]} == 0)); then return 0; fi
  .ci/servers stop "${servers[@]}" && rm -rf "$KEYSTEAD_SERVERS_DIR" || status=$?
  for name in "${servers[@]}"; do
    KEYSTEAD_TEST_REQUIRE=$(sed -E "s/ $name( |\$)/\\1/" <<<"${KEYSTEAD_TEST_REQUIRE-}")
    for variable in $(compgen -e "KEYSTEAD_TEST_${name^^}"); do unset "$variable"; done
  done
  servers=()
  return "$status"
}

report() {
  local status=$?
  if [[ -n $background ]]; then
    kill -- "-$background" 2>/dev/null || true
    cat "$background_output"
  fi
  stop_servers || failures+=(stop_servers)
  printf '\n== Durations (test executables are indented, above their step)\n'
  record "$SECONDS" total
  cat "$durations"
  if [[ -s $skips ]]; then printf '\n== Skipped\n' && sort -u "$skips"; fi
  if [[ -s $failed_tests ]]; then printf '\n== Failed tests\n' && cat "$failed_tests"; fi
  rm -f "$durations" "$skips" "$failed_tests" "$exports" "$background_output"
  if ((${#failures[@]} > 0)); then
    printf '\n'
    printf 'FAILED: %s\n' "${failures[@]}"
    exit 1
  fi
  if ((status == 0)); then printf '\nAll checks passed.\n'; fi
  exit "$status"
}
trap report EXIT
# Without these, the report of an interrupted run would see the status of the last command that succeeded.
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM
