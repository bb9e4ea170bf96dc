# Sourced by the benchmarks' scripts.
# shellcheck shell=bash

# figure NAME VALUE: appends one sample as a line of JSON to the file in FIGURES, if that is set.
figure() {
  [[ $2 =~ ^[0-9]+(\.[0-9]+)?(e[-+][0-9]+)?$ ]] || { echo "error: $1 gave '$2' instead of a number" >&2 && return 1; }
  printf '{"name": "%s", "value": %s}\n' "$1" "$2" >>"${FIGURES:-/dev/null}"
}
