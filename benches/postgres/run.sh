#!/usr/bin/env bash
# Compares one peer's tables and views with a PostgreSQL that syncs every commit. Takes about five minutes.
# Usage: benches/postgres/run.sh KEYSTEAD [reads] [writes] [copy] [lag]
# Needs PostgreSQL's server and pgbench, and psycopg in PYTHON (default: python3). RUN_SECONDS is the length of one run,
# and SCALE=100 divides the tables' sizes, for a trial.
# Data goes to a directory in TMPDIR, which must be on the disk to be measured.
set -euo pipefail
shopt -s inherit_errexit
# shellcheck source=benches/figure.sh
source "$(dirname "$0")/../figure.sh"
here=$(cd "$(dirname "$0")" && pwd)
keystead=$(realpath "$1")
parts=${*:2}
seconds=${RUN_SECONDS:-5} accounts=$((100000 / ${SCALE:-1})) payments=$((500000 / ${SCALE:-1}))
base=${KEYSTEAD_BASE_PORT:-11600}
ours=postgresql://me@127.0.0.1:$((base + 1))/keystead theirs=postgresql://me@127.0.0.1:$((base + 2))/postgres
bin=$(pg_config --bindir)
data=$(mktemp -d)
servers=() as_owner=()
trap 'kill -INT "${servers[@]}" 2>/dev/null || true; wait; rm -rf "$data"' EXIT

mkdir "$data/postgres"
# It refuses to run as root.
if ((EUID == 0)); then
  chmod a+x "$data" && chown postgres "$data/postgres"
  as_owner=(setpriv --reuid postgres --regid postgres --clear-groups)
fi
"${as_owner[@]}" env -C / "$bin/initdb" -D "$data/postgres" -U me --auth trust --no-locale --no-sync >/dev/null
"${as_owner[@]}" env -C / "$bin/postgres" -D "$data/postgres" -h 127.0.0.1 -p $((base + 2)) -k '' 2>"$data/postgres.log" &
servers+=($!)
"$keystead" start --name n1 --listen "127.0.0.1:$base" --postgres "127.0.0.1:$((base + 1))" --data "$data/n1" \
  >"$data/n1.log" 2>&1 &
servers+=($!)

sql() { "$bin/psql" "$1" -XqAt -v ON_ERROR_STOP=1 -c "$2"; }
both() { sql "$ours" "$1" && sql "$theirs" "$1"; }
wants() { [[ -z $parts || " $parts " == *" $1 "* ]]; }
for _ in {1..300}; do both 'SELECT 1' >/dev/null 2>&1 && break; sleep 0.1; done

# compare NAME COMMAND...: the medians of three alternating runs. The command gets a server's URL, and prints a rate.
compare() {
  local a=() b=()
  for _ in 1 2 3; do
    a+=("$("${@:2}" "$ours")")
    b+=("$("${@:2}" "$theirs")")
    figure "$1: Keystead" "${a[-1]}"
    figure "$1: PostgreSQL" "${b[-1]}"
  done
  awk -v name="$1" -v a="$(median "${a[@]}")" -v b="$(median "${b[@]}")" \
    'BEGIN { printf "%-44s %10.0f %10.0f %6.2f\n", name, a, b, a / b }'
}
median() { printf '%s\n' "$@" | sort -g | sed -n 2p; }

# rate PROTOCOL STATEMENT URL: statements per second. `id` is an existing key, and `new` any other.
rate() {
  printf '\\set id random(1, %d)\n\\set new random(1000000, 1000000000000000)\n%s\n' "$accounts" "$2" >"$data/script"
  "$bin/pgbench" -n -M "$1" -c 8 -j 2 -T "$seconds" -f "$data/script" "$3" | awk '/^tps/ { print $3 }'
}

printf '%-44s %10s %10s %6s\n' 'per second' Keystead PostgreSQL ratio
both 'CREATE TABLE accounts (id BIGINT PRIMARY KEY, owner BIGINT, balance INT, note TEXT)'
for url in "$ours" "$theirs"; do
  seq "$accounts" | awk '{ print $1 "\t" $1 "\t0\taccount " $1 }' | sql "$url" 'COPY accounts FROM STDIN'
done
if wants reads; then
  compare 'reads by key, prepared' rate prepared 'SELECT balance FROM accounts WHERE id = :id'
  compare 'reads by key, with literals' rate simple 'SELECT balance FROM accounts WHERE id = :id'
  both 'CREATE INDEX by_owner ON accounts (owner)'
  compare 'reads by index, prepared' rate prepared 'SELECT balance FROM accounts WHERE owner = :id'
  both 'DROP INDEX by_owner'
fi
if wants writes; then
  compare 'inserts, prepared' rate prepared "INSERT INTO accounts VALUES (:new, :id, 0, 'new')"
  compare 'inserts, with literals' rate simple "INSERT INTO accounts VALUES (:new, :id, 0, 'new')"
  both 'CREATE TABLE history (account BIGINT, ts TIMESTAMP DEFAULT NOW())'
  compare 'inserts without a key, prepared' rate prepared 'INSERT INTO history (account) VALUES (:id)'
  compare 'updates by key, prepared' rate prepared 'UPDATE accounts SET balance = balance + 1 WHERE id = :id'
fi

both 'CREATE TABLE payments (card BIGINT, cents BIGINT)'
sql "$ours" 'CREATE MATERIALIZED VIEW totals AS
  SELECT card, SUM(cents) AS cents, COUNT(*) AS n FROM payments GROUP BY card' 2>/dev/null
sql "$theirs" 'CREATE TABLE totals (card BIGINT PRIMARY KEY, cents BIGINT, n BIGINT);
  CREATE FUNCTION add() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO totals VALUES (NEW.card, NEW.cents, 1)
      ON CONFLICT (card) DO UPDATE SET cents = totals.cents + NEW.cents, n = totals.n + 1;
    RETURN NULL;
  END $$;
  CREATE TRIGGER add AFTER INSERT ON payments FOR EACH ROW EXECUTE FUNCTION add()'

# load URL: rows per second, until the totals have them.
load() {
  local began=$EPOCHREALTIME
  sql "$1" 'COPY payments FROM STDIN' <"$data/payments"
  if [[ $1 == "$ours" ]]; then sql "$1" FLUSH; fi
  awk -v began="$began" -v now="$EPOCHREALTIME" -v rows="$payments" 'BEGIN { print rows / (now - began) }'
}
if wants copy; then
  seq "$payments" | awk '{ print int(rand() * 100000) "\t" $1 % 9973 }' >"$data/payments"
  compare 'rows of a COPY, with totals by 100,000 keys' load
  [[ $(both 'SELECT COUNT(*), SUM(cents), SUM(n) FROM totals' | uniq | wc -l) == 1 ]] || { echo 'the totals differ' && exit 1; }
fi
if wants lag; then
  rows=$((10000 / ${SCALE:-1}))
  waits=$("${PYTHON:-python3}" "$here/lag.py" "$ours" $((3 * seconds)) "$rows")
  read -r p50 p99 <<<"$waits"
  echo "at $rows rows a second, the view shows an insert after $p50 ms in the median and $p99 ms at p99"
  figure 'lag, rows a second' "$rows"
  figure 'lag, p50' "$p50"
  figure 'lag, p99' "$p99"
fi
