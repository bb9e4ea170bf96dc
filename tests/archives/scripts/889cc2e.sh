#!/usr/bin/env bash
# Writes a data directory, savepoints and a backup with a given program, and archives them with what that program
# printed before and after it continued from them.
#
#   tests/archives/scripts/889cc2e.sh old/keystead tests/archives/data/889cc2e.tar.gz
#
# The archive holds:
#   data/, savepoints/JOB/, backup/     what the program stored
#   tables.sql, jobs/JOB.sql            the statements of the SQL jobs
#   later.csv                           input that the jobs have not seen; they watch in/
#   probes                              commands that print the contents, one per line, with tabs between arguments
#   before/N, after/N                   what probe N printed, before and after later.csv
#   from-savepoints/JOB                 the map that the job filled from later.csv on a new grid
#   redis.commands, redis.replies       commands that read every Redis key, and their replies
#   root.token, shop.token              the users' tokens
set -euo pipefail
program=$(realpath "$1") archive=$(realpath -m "$2")
work=$(mktemp -d)
port=$((20000 + RANDOM % 10000))
export KEYSTEAD_ENDPOINT=127.0.0.1:$port
trap 'kill -9 $(jobs -p) 2>/dev/null || true; wait 2>/dev/null; rm -rf "$work"' EXIT
mkdir -p "$work"/archive/{in,jobs,savepoints,before,after,from-savepoints}
cd "$work/archive"

start() {
  RUST_LOG=warn "$program" start --name n1 --listen "$KEYSTEAD_ENDPOINT" --redis "127.0.0.1:$((port + 1))" \
    --data "$1" --partitions 4 >/dev/null &
  peer=$!
  run members --wait 60
}
crash() {
  kill -9 "$peer"
  wait "$peer" 2>/dev/null || true
}
run() { "$program" "$@" --timeout 60 >/dev/null; }
# The jobs never end, so the script gives them ample time for their few rows.
settle() { sleep 10; }

# Sends the lines of standard input as Redis commands, and prints the replies.
redis() {
  local socket
  exec {socket}<>"/dev/tcp/127.0.0.1/$((port + 1))"
  { cat && echo QUIT; } >&"$socket"
  cat <&"$socket"
}

record() {
  local number=0 arguments
  while IFS=$'\t' read -ra arguments; do
    "$program" "${arguments[@]}" --timeout 60 >"$1/$number" </dev/null
    number=$((number + 1))
  done <probes
}

cat >in/first.csv <<'END'
id,customer,item,amount,placed
1,ann,mug,10.50,2026-01-05 09:05:00
2,bob,tea,4.25,2026-01-05 09:20:00
3,ann,tea,8.50,2026-01-05 09:40:00
4,zoë,pot,31.00,2026-01-05 10:10:00
5,bob,mug,21.00,2026-01-05 10:35:00
6,ann,pot,29.00,2026-01-05 10:50:00
7,eve,jam,3.10,2026-01-05 10:55:00
END
cat >later.csv <<'END'
id,customer,item,amount,placed
8,ann,mug,5.25,2026-01-05 10:58:00
9,bob,pot,33.00,2026-01-05 11:01:00
10,zoë,tea,2.00,2026-01-05 11:30:00
11,kim,mug,12.00,2026-01-05 15:00:00
END

cat >tables.sql <<'END'
CREATE TABLE orders (
  id BIGINT, customer STRING, item STRING, amount DECIMAL(10, 2), placed TIMESTAMP(3),
  WATERMARK FOR placed AS placed - INTERVAL '10' MINUTE
) WITH ('connector' = 'filesystem', 'path' = 'in', 'format' = 'csv', 'source.monitor-interval' = '200 ms');
CREATE VIEW large AS SELECT * FROM orders WHERE amount > 5;
END
# job NAME KEY COLUMNS QUERY: a job that writes the map of its name.
names=()
job() {
  names+=("$1")
  echo "CREATE TABLE $1 ($3, PRIMARY KEY ($2) NOT ENFORCED) WITH ('connector' = 'keystead');" >>tables.sql
  echo "SET 'pipeline.name' = '$1'; INSERT INTO $1 $4;" >"jobs/$1.sql"
}
job totals customer 'customer STRING, spent DECIMAL(38, 2), items BIGINT, least DECIMAL(10, 2), bought STRING' \
  'SELECT customer, SUM(amount), COUNT(DISTINCT item), MIN(amount), LISTAGG(item) FROM orders GROUP BY customer'
job hops 'item, ends' 'item STRING, ends TIMESTAMP(3), spent DECIMAL(38, 2)' \
  "SELECT item, window_end, SUM(amount)
   FROM TABLE(HOP(TABLE orders, DESCRIPTOR(placed), INTERVAL '1' HOUR, INTERVAL '2' HOUR))
   GROUP BY item, window_start, window_end"
job visits 'customer, began' 'customer STRING, began TIMESTAMP(3), bought BIGINT' \
  "SELECT customer, window_start, COUNT(*)
   FROM TABLE(SESSION(TABLE orders PARTITION BY customer, DESCRIPTOR(placed), INTERVAL '40' MINUTE))
   GROUP BY customer, window_start, window_end"
job recent id 'id BIGINT, spent DECIMAL(38, 2)' \
  "SELECT id, SUM(amount) OVER (
     PARTITION BY customer ORDER BY placed RANGE BETWEEN INTERVAL '90' MINUTE PRECEDING AND CURRENT ROW
   ) FROM orders"
job best 'item, place' 'item STRING, place BIGINT, id BIGINT' \
  'SELECT item, place, id
   FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY amount DESC) AS place FROM large) WHERE place <= 2'
job pairs 'earlier, later' 'earlier BIGINT, later BIGINT, item STRING' \
  'SELECT a.id, b.id, a.item FROM orders AS a JOIN orders AS b ON a.item = b.item AND a.id < b.id'
names+=(rolling)

{
  printf 'scan\t%s\n' "${names[@]}" revenue notes
  printf 'sql\t--format\tcsv\t-e\t%s\n' 'SELECT item, total FROM revenue' 'SHOW TABLES' 'SHOW CREATE TABLE orders' \
    'SELECT name FROM system.pipelines'
} >probes

start data
run put notes greeting 'naïve café'
run sql -f tables.sql
for file in jobs/*.sql; do run sql -f "$file"; done
run sql -e 'CREATE MATERIALIZED VIEW revenue AS SELECT item, SUM(amount) AS total FROM orders GROUP BY item'
# A built-in kind needs an absolute path. This one follows the peer's working directory.
run pipeline run rolling-total /proc/self/cwd/in --name rolling --key customer --time placed --span 2h \
  --disorder 10m --watch --detach

# The large collections exceed the size up to which a key is one row.
redis >"$work/written" <<END
SET string "naïve value"
SET lasting stays EXAT 4102444800
INCRBY counter 41
SETBIT bitmap 100 1
HSET hash name ann visits 3
SADD set red green blue
ZADD sorted 1.5 low 20 high -3 negative
RPUSH list first second third
PFADD distinct a b c d
GEOADD places 13.361389 38.115556 Palermo 15.087269 37.502669 Catania
XADD stream 1-1 item mug
XADD stream 2-1 item tea
XGROUP CREATE stream workers 0
XREADGROUP GROUP workers ann COUNT 1 STREAMS stream >
HSET large-hash $(for n in {1..300}; do printf 'field%s %s ' "$n" "$n"; done)
SADD large-set $(echo member{1..300})
ZADD large-sorted $(for n in {1..300}; do printf '%s member%s ' "$n" "$n"; done)
RPUSH large-list $(echo element{1..300})
END
cat >redis.commands <<END
DBSIZE
GET string
GET lasting
EXPIRETIME lasting
GET counter
BITPOS bitmap 1
HGETALL hash
SMEMBERS set
ZRANGE sorted 0 -1 WITHSCORES
LRANGE list 0 -1
PFCOUNT distinct
GEOHASH places Palermo Catania
XRANGE stream - +
XPENDING stream workers
HLEN large-hash
HMGET large-hash $(echo field{1..300})
SORT_RO large-set ALPHA
ZRANGE large-sorted 0 -1 WITHSCORES
LRANGE large-list 0 -1
END
redis <redis.commands >redis.replies
if grep -E '^-[A-Z]' "$work/written" redis.replies; then exit 1; fi

settle
# Without the first input, only the stored state can give the right results.
rm in/first.csv
settle
record before
for name in "${names[@]}"; do
  mv "$("$program" savepoint create "$name" "$work/savepoints" | sed 's|^file://||')" "savepoints/$name"
done
run backup backup

run user create root --grant admin --password-stdin <<<'the password of root'
KEYSTEAD_PASSWORD='the password of root' "$program" token create root --user root >root.token
export KEYSTEAD_TOKEN_FILE=$PWD/root.token
run user create shop --grant read:map:notes --no-password
"$program" token create shop >shop.token
# The directory is left as a crash leaves it.
crash

cp -a data "$work/continued"
cp later.csv in/
start "$work/continued"
settle
record after
crash

start "$work/new"
for name in "${names[@]}"; do run pipeline run --from-savepoint "savepoints/$name" --detach; done
settle
for name in "${names[@]}"; do "$program" scan "$name" >"from-savepoints/$name"; done
crash

rm in/later.csv
tar --owner=0 --group=0 --sort=name -cf - . | gzip -9n >"$archive"
