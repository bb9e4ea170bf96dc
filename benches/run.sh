#!/usr/bin/env bash
# Measures one build beside other systems, and writes docs/PERFORMANCE.md and the README's figures. See --help.
# `benches/run.sh test` runs the script's own tests.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
venv=${XDG_CACHE_HOME:-$HOME/.cache}/keystead-bench/python
requirements=$here/report/requirements.txt

if ! cmp -s "$requirements" "$venv/installed"; then
  echo "Installing Python packages in $venv" >&2
  python3 -m venv --clear "$venv"
  "$venv/bin/pip" install --quiet --disable-pip-version-check --requirement "$requirements"
  cp "$requirements" "$venv/installed"
fi

export PYTHONPATH=$here PYTHONDONTWRITEBYTECODE=1
if [[ ${1-} == test ]]; then exec "$venv/bin/pytest" -q -p no:cacheprovider "$here/report/tests" "${@:2}"; fi
exec "$venv/bin/python" -m report "$@"
