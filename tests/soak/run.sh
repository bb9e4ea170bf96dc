#!/usr/bin/env bash
# Installs the soak's libraries, and runs it in a network namespace of its own. See --help.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$here/../..

usage() {
  cat <<'END'
usage: tests/soak/run.sh BINARY [OPTION...]

Runs four applications on three to five peers with TLS and users, while peers are killed, cut off, added and drained
and partitions split and merge. It compares the data with a ledger, and checks that the peers' resources level off.

  --minutes N    how long faults go on (default: 120), at least until each kind has happened; under 45, levelling is
                 not judged
  --seed N       the seed of the faults and the data (default: random)
  --load FACTOR  multiplies the clients' rates, for a debug build or a busy machine (default: 1)
  --json         prints the report as JSON; progress always goes to the standard error
  --port-base N  servers use the five ports above N, inside the run's namespaces (default: 31000)
  --keep DIR     keeps logs, ledgers, samples and data in this new or empty folder; a failed run always keeps them
  --tamper       changes each application's data behind the ledger before the last audit, so the run must fail

Needs Linux, root, python3, iproute2 and PostgreSQL's server. Exits with 1 if a check fails, and 2 if it cannot start.

Example:
  tests/soak/run.sh target/release/keystead --minutes 15 --seed 7 --keep /tmp/soak-7
END
}

refuse() {
  printf 'error: %s; see tests/soak/run.sh --help\n' "$1" >&2
  exit 2
}

for argument; do
  if [[ $argument == -h || $argument == --help ]]; then usage && exit; fi
done
[[ -f ${1-} && -x $1 ]] || refuse 'the first argument must be a keystead binary'
((EUID == 0)) || refuse 'network namespaces need root'
for program in python3 ip unshare nsenter setpriv; do
  command -v "$program" >/dev/null || refuse "$program is not installed"
done
compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || refuse 'PostgreSQL is missing: apt-get install postgresql'

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
echo 'installing the Python libraries' >&2
# The client is built from a copy, because its build generates files beside the sources.
mkdir -p "$work/clients" "$work/grid-proto"
cp -R "$root/clients/python" "$work/clients"
cp -R "$root/grid-proto/proto" "$work/grid-proto"
python3 -m venv "$work/venv"
"$work/venv/bin/pip" install --quiet --disable-pip-version-check --requirement "$here/requirements.txt" \
  "$work/clients/python[functions]" >&2

export PYTHONDONTWRITEBYTECODE=1 GRPC_ENABLE_FORK_SUPPORT=0 GRPC_VERBOSITY=none
unset "${!KEYSTEAD_@}" PYTHONOPTIMIZE
setpriv --pdeathsig TERM unshare --net "$work/venv/bin/python" "$here/main.py" "$@"
