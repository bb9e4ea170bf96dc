# Shared by run, quick and nightly, which source it: timed steps, and a table of their durations on exit.
# shellcheck shell=bash
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

export CARGO_TERM_COLOR=never

durations=$(mktemp)
failures=()
servers=()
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

# start_background FUNCTION: runs the function's checks at the lowest priority, so that they use only idle CPU time.
# They must tolerate long pauses. One function can run at a time.
start_background() {
  background_output=$(mktemp)
  # Job control gives the job a process group, through which `report` can end it.
  set -m
  run_at_low_priority "$1" </dev/null >"$background_output" 2>&1 &
  background=$!
  set +m
}

run_at_low_priority() {
  renice -n 19 -p "$BASHPID" >/dev/null
  failures=() label_suffix=' (in the background)'
  "$1"
  if ((${#failures[@]} > 0)); then printf 'FAILED: %s\n' "${failures[@]}" && return 1; fi
}

# Waits for the checks in the background and prints their output. Fails if one of them did.
finish_background() {
  local status=0
  wait "$background" || status=$?
  background=''
  cat "$background_output"
  return "$status"
}

# Copies the output of `cargo test` and records the duration of each test executable. A result that took long to
# arrive is marked with the wait, which points to the slow tests: stable Rust does not time single tests.
time_executables() {
  local line executable='' started=0 previous=$SECONDS
  local running='^ +(Running|Doc-tests) (.*)$' result='^test .* \.\.\. (ok|FAILED)$'
  while IFS= read -r line || [[ -n $line ]]; do
    if [[ $line =~ $running ]]; then
      if [[ -n $executable ]]; then record $((SECONDS - started)) "    $executable"; fi
      executable=${BASH_REMATCH[2]} started=$SECONDS previous=$SECONDS
      if [[ ${BASH_REMATCH[1]} == Doc-tests ]]; then executable="doctests $executable"; fi
    elif [[ $line =~ $result ]]; then
      if ((SECONDS - previous >= 5)); then line+=" (+$((SECONDS - previous)) s)"; fi
      previous=$SECONDS
    fi
    printf '%s\n' "$line"
  done
  if [[ -n $executable ]]; then record $((SECONDS - started)) "    $executable"; fi
}

# cargo_test ARGUMENTS...: `cargo test`, timed by executable.
cargo_test() {
  cargo test --no-fail-fast "$@" 2>&1 | time_executables
}

# For clean builds, which are faster without incremental state and debug information. Panics still name
# their file and line; backtraces name only functions.
use_clean_build_settings() {
  export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false CARGO_PROFILE_RELEASE_DEBUG=false
}

install_rust_components() {
  if ! cargo fmt --version || ! cargo clippy --version; then rustup component add rustfmt clippy; fi
}

# tests/integration/python.rs needs grpcio, the tests of the Postgres protocol psycopg, and the console's test playwright. Without
# them those report that they were skipped.
install_python_client() {
  local venv=target/ci-python
  if python3 -m venv "$venv" && "$venv/bin/pip" install --quiet --disable-pip-version-check --timeout 20 --retries 1 \
    grpcio grpcio-tools grpcio-reflection grpcio-status 'psycopg[binary]' playwright; then
    export KEYSTEAD_PYTHON="$PWD/$venv/bin/python"
  else
    printf 'grpcio, psycopg and playwright could not be installed: the tests of the Python clients are skipped.\n'
  fi
}

# The Redis tests compare with redis-server. Where it cannot be installed, they report that they were skipped.
install_redis_server() {
  command -v redis-server || { apt-get update -qq && apt-get install -y -qq redis-server; } ||
    printf 'redis-server could not be installed: the comparisons with it are skipped.\n'
}

# Where it cannot be installed, the console's test reports that it was skipped.
install_chromium() {
  command -v chromium || { apt-get update -qq && apt-get install -y -qq --no-install-recommends chromium; } ||
    printf 'Chromium could not be installed: the test of the console in a browser is skipped.\n'
}

# Also generates the Go code; without it, the example's test is skipped. Run install_python_client first.
check_go_example() {
  if ! command -v go >/dev/null || ! { command -v protoc >/dev/null || [[ -n ${KEYSTEAD_PYTHON-} ]]; }; then
    printf 'Go or protoc is missing: the Go example is not checked.\n'
    return
  fi
  examples/go/generate.sh && go -C examples/go vet . && ! gofmt -l examples/go/*.go | grep .
}

# start_servers NAME...: starts servers for the connectors' tests, with empty data, until the script ends.
start_servers() {
  local variables
  if ((${#servers[@]} == 0)); then KEYSTEAD_SERVERS_DIR=$(mktemp -d); fi
  export KEYSTEAD_SERVERS_DIR
  servers+=("$@")
  variables=$(.ci/servers start "$@") && eval "$variables"
}

stop_servers() {
  if ((${#servers[@]} > 0)); then .ci/servers stop "${servers[@]}" && rm -rf "$KEYSTEAD_SERVERS_DIR"; fi
  servers=()
}

report() {
  local status=$?
  if [[ -n $background ]]; then
    kill -- "-$background" 2>/dev/null || true
    cat "$background_output"
  fi
  stop_servers
  printf '\n== Durations (test executables are indented, above their step)\n'
  record "$SECONDS" total
  cat "$durations"
  rm -f "$durations" "$background_output"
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
