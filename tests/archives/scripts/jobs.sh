#!/usr/bin/env bash
# Archives running jobs: each SQL operator over files, the file sink, and the built-in kinds of pipelines.
#
#   tests/archives/scripts/jobs.sh old/keystead tests/archives/data/83121e9-jobs.tar.gz
#
# Besides what lib.sh lists, the archive holds data/ after a crash, stopped/ after a write-back, checkpoints/ of the job
# `cities`, the file sinks' out/, and in written/ the probes of those files after the later input.
source "$(dirname "$0")/lib.sh"
mkdir in changed

cat >in/first.csv <<'END'
id,customer,item,amount,placed
1,ann,mug,10.50,2026-01-05 09:05:00
2,bob,tea,4.25,2026-01-05 09:20:00
3,ann,tea,8.50,2026-01-05 09:40:00
4,zoë,pot,31.00,2026-01-05 10:10:00
5,bob,mug,21.00,2026-01-05 10:35:00
END
cat >in/second.csv <<'END'
id,customer,item,amount,placed
6,ann,pot,29.00,2026-01-05 10:50:00
7,eve,jam,3.10,2026-01-05 10:55:00
END
cat >later.csv <<'END'
id,customer,item,amount,placed
8,ann,mug,5.25,2026-01-05 10:58:00
9,bob,pot,33.00,2026-01-05 11:01:00
10,zoë,tea,2.00,2026-01-05 11:30:00
11,kim,mug,12.00,2026-01-05 15:00:00
12,kim,tea,1.00,2026-01-06 15:00:00
END
cat >in/first.jsonl <<'END'
{"id":1,"item":"mug","price":9.5,"tags":["card","gift"],"paid":"2026-01-05 09:06:00"}
{"id":2,"item":"tea","price":4.0,"tags":[],"paid":"2026-01-05 09:21:00"}
{"id":20,"item":"pot","price":30.0,"tags":["cash"],"paid":"2026-01-05 10:00:00"}
{"id":8,"item":"mug","price":11.0,"tags":["card"],"paid":"2026-01-05 10:56:00"}
END
cat >later.jsonl <<'END'
{"id":6,"item":"pot","price":32.0,"tags":["card","card"],"paid":"2026-01-05 10:59:00"}
{"id":21,"item":"tea","price":4.5,"tags":null,"paid":"2026-01-05 11:20:00"}
{"id":22,"item":"jam","price":3.0,"tags":["gift"],"paid":"2026-01-06 16:00:00"}
END
cat >in/first.cdc <<'END'
{"op":"c","after":{"name":"ann","city":"Oslo","age":41}}
{"op":"c","after":{"name":"bob","city":"Oslo","age":29}}
{"op":"c","after":{"name":"eve","city":"Rome","age":35}}
{"op":"c","after":{"name":"kim","city":"Oslo","age":58}}
{"op":"c","after":{"name":"zoë","city":"Rome","age":19}}
END
cat >later.cdc <<'END'
{"op":"u","after":{"name":"bob","city":"Rome","age":30}}
{"op":"d","before":{"name":"kim"}}
END
echo 'the rain falls on the roof' >in/first.txt
echo 'the roof holds' >later.txt
printf 'item,shelf\nmug,A\ntea,B\n' >shelves.csv
printf 'source,target\n1,2\n2,3\n4,5\n' >edges.csv
# A job fails at the 0, with a position in the middle of the file.
{ seq 30000 | sed 's/.*/1/' && echo 0 && seq 5000 | sed 's/.*/2/'; } >divisors.csv
# An archive keeps whole seconds of a file's time.
touch -d '2026-01-06 00:00:00' in/* ./*.csv

watch="'connector' = 'filesystem', 'source.monitor-interval' = '1 s'"
cat >tables.sql <<END
CREATE TABLE orders (
  id BIGINT, customer STRING, item STRING, amount DECIMAL(10, 2), placed TIMESTAMP(3), seen AS PROCTIME(),
  WATERMARK FOR placed AS placed - INTERVAL '10' MINUTE
) WITH ($watch, 'path' = 'in/*.csv', 'format' = 'csv');
CREATE TABLE instants (
  id BIGINT, customer STRING, item STRING, amount DECIMAL(10, 2), placed TIMESTAMP_LTZ(3),
  origin STRING METADATA FROM 'file.name' VIRTUAL, WATERMARK FOR placed AS placed - INTERVAL '10' MINUTE
) WITH ($watch, 'path' = 'in/*.csv', 'format' = 'csv');
CREATE TABLE payments (
  id BIGINT, item STRING, price DOUBLE, tags ARRAY<STRING>, paid TIMESTAMP(3),
  WATERMARK FOR paid AS paid - INTERVAL '10' MINUTE
) WITH ($watch, 'path' = 'in/*.jsonl', 'format' = 'json');
CREATE TABLE people (name STRING PRIMARY KEY NOT ENFORCED, city STRING, age INT)
  WITH ($watch, 'path' = 'in/*.cdc', 'format' = 'debezium-json');
CREATE TABLE shelves (item STRING, shelf STRING) WITH ('connector' = 'filesystem', 'path' = 'shelves.csv', 'format' = 'csv');
CREATE TABLE divisors (n INT) WITH ('connector' = 'filesystem', 'path' = 'divisors.csv', 'format' = 'csv');
CREATE TABLE colours (item STRING PRIMARY KEY NOT ENFORCED, colour STRING) WITH ('connector' = 'keystead');
INSERT INTO colours VALUES ('mug', 'blue'), ('pot', 'red');
CREATE VIEW large AS SELECT * FROM orders WHERE amount > 5;
CREATE VIEW prices AS SELECT item, price, paid
  FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY paid DESC) AS place FROM payments) WHERE place = 1;
CREATE TABLE plain_files (id BIGINT, item STRING) WITH (
  'connector' = 'filesystem', 'path' = 'out/plain', 'format' = 'csv', 'sink.rolling-policy.rollover-interval' = '1 s');
CREATE TABLE hourly_files (id BIGINT, item STRING, dt STRING, hr STRING) PARTITIONED BY (dt, hr) WITH (
  'connector' = 'filesystem', 'path' = 'out/hourly', 'format' = 'parquet', 'auto-compaction' = 'true',
  'sink.rolling-policy.rollover-interval' = '1 h', 'sink.partition-commit.policy.kind' = 'success-file',
  'sink.partition-commit.trigger' = 'partition-time', 'sink.partition-commit.delay' = '1 h',
  'partition.time-extractor.timestamp-pattern' = '\$dt \$hr:00:00');
END
money='DECIMAL(38, 2)' time='TIMESTAMP(3)'
hourly() { echo "TABLE(TUMBLE(TABLE $1, DESCRIPTOR($2), INTERVAL '1' HOUR))"; }
# ranked INPUT WINDOW
ranked() { echo "(SELECT *, ROW_NUMBER() OVER ($2) AS place FROM $1)"; }

# GROUP BY
job totals customer "customer STRING, spent $money, items BIGINT, least DECIMAL(10, 2), bought STRING" \
  'SELECT customer, SUM(amount), COUNT(DISTINCT item), MIN(amount), LISTAGG(item) FROM orders GROUP BY customer'
job statistics item 'item STRING, mean DECIMAL(38, 6), spread DOUBLE, median DOUBLE, head BIGINT, tail BIGINT,
    ids ARRAY<BIGINT>, buyers MULTISET<STRING>, doc STRING, is_cheap BOOLEAN, dear BIGINT' \
  "SELECT item, AVG(amount), ROUND(VAR_POP(CAST(amount AS DOUBLE)), 4), PERCENTILE(amount, 0.5), FIRST_VALUE(id),
     LAST_VALUE(id), ARRAY_AGG(id ORDER BY amount), COLLECT(customer), JSON_OBJECTAGG(CAST(id AS STRING) VALUE customer),
     BOOL_OR(amount < 6), COUNT(*) FILTER (WHERE amount > 10)
   FROM orders GROUP BY item" "SET 'table.exec.state.ttl' = '36500 d';"
job rolled_up item "item STRING, spent $money" \
  "SELECT COALESCE(item, 'all'), SUM(amount) FROM orders GROUP BY ROLLUP (item)"
job cities city 'city STRING, people BIGINT, oldest INT, youngest INT, ages BIGINT, mean INT' \
  'SELECT city, COUNT(*), MAX(age), MIN(age), COUNT(DISTINCT age), AVG(age) FROM people GROUP BY city'
job keyless '' 'customer STRING, item STRING' 'SELECT DISTINCT customer, item FROM orders'
job rekeyed bought 'bought BIGINT, customer STRING' \
  "SELECT COUNT(*), customer FROM orders WHERE customer = 'ann' GROUP BY customer"

# Windows
job tumbles ends "ends $time, spent $money, buyers BIGINT" \
  "SELECT window_end, SUM(amount), COUNT(DISTINCT customer) FROM $(hourly orders placed) GROUP BY window_start, window_end"
job hops 'item, ends' "item STRING, ends $time, spent $money" \
  "SELECT item, window_end, SUM(amount)
   FROM TABLE(HOP(TABLE orders, DESCRIPTOR(placed), INTERVAL '1' HOUR, INTERVAL '2' HOUR))
   GROUP BY item, window_start, window_end"
job cumulated ends "ends $time, spent $money" \
  "SELECT window_end, SUM(amount)
   FROM TABLE(CUMULATE(TABLE orders, DESCRIPTOR(placed), INTERVAL '1' HOUR, INTERVAL '4' HOUR))
   GROUP BY window_start, window_end"
job visits 'customer, began' "customer STRING, began $time, bought BIGINT" \
  "SELECT customer, window_start, COUNT(*)
   FROM TABLE(SESSION(TABLE orders PARTITION BY customer, DESCRIPTOR(placed), INTERVAL '40' MINUTE))
   GROUP BY customer, window_start, window_end"
job sessions id "id BIGINT, began $time" \
  "SELECT id, window_start
   FROM TABLE(SESSION(TABLE orders PARTITION BY customer, DESCRIPTOR(placed), INTERVAL '40' MINUTE))"
job zoned ends "ends $time, bought BIGINT, origin STRING" \
  "SELECT window_end, COUNT(*), MAX(origin) FROM $(hourly instants placed) GROUP BY window_start, window_end" \
  "SET 'table.local-time-zone' = 'Asia/Kolkata';"

# OVER
job recent id "id BIGINT, spent $money" \
  "SELECT id, SUM(amount) OVER (
     PARTITION BY customer ORDER BY placed RANGE BETWEEN INTERVAL '90' MINUTE PRECEDING AND CURRENT ROW
   ) FROM orders"
job running id "id BIGINT, spent $money, previous BIGINT" \
  'SELECT id, SUM(amount) OVER w, LAG(id) OVER w FROM orders WINDOW w AS (PARTITION BY customer ORDER BY placed)'
job last_three id 'id BIGINT, most DECIMAL(10, 2)' \
  'SELECT id, MAX(amount) OVER (PARTITION BY item ORDER BY seen ROWS BETWEEN 2 PRECEDING AND CURRENT ROW) FROM orders'
job sorted_over id "id BIGINT, place BIGINT, dearer BIGINT" \
  'SELECT id, RANK() OVER w, LEAD(id) OVER w FROM orders WINDOW w AS (PARTITION BY item ORDER BY amount)'

# Top-N, deduplication and ORDER BY
job best 'item, place' 'item STRING, place BIGINT, id BIGINT' \
  "SELECT item, place, id FROM $(ranked large 'PARTITION BY item ORDER BY amount DESC') WHERE place <= 2"
job eldest name 'name STRING, age INT' 'SELECT name, age FROM people ORDER BY age DESC LIMIT 2'
job first_by_time customer 'customer STRING, id BIGINT' \
  "SELECT customer, id FROM $(ranked orders 'PARTITION BY customer ORDER BY placed') WHERE place = 1"
job first_to_arrive customer 'customer STRING, id BIGINT' \
  "SELECT customer, id FROM $(ranked orders 'PARTITION BY customer ORDER BY seen') WHERE place = 1"
job last_to_arrive item 'item STRING, buyers BIGINT' \
  "SELECT item, COUNT(*) FROM $(ranked orders 'PARTITION BY customer ORDER BY seen DESC') WHERE place = 1 GROUP BY item"
job window_best ends "ends $time, id BIGINT" \
  "SELECT window_end, id
   FROM $(ranked "$(hourly orders placed)" 'PARTITION BY window_start, window_end ORDER BY amount DESC') WHERE place <= 1"
job in_order id 'id BIGINT, item STRING' 'SELECT id, item FROM orders ORDER BY placed, id'

# Joins
job pairs 'earlier, later' 'earlier BIGINT, later BIGINT, item STRING' \
  'SELECT a.id, b.id, a.item FROM orders AS a JOIN orders AS b ON a.item = b.item AND a.id < b.id'
job matched id 'id BIGINT, customer STRING, price DOUBLE' \
  'SELECT COALESCE(o.id, p.id), o.customer, p.price FROM orders AS o FULL JOIN payments AS p ON o.id = p.id'
job unpaid id 'id BIGINT, city STRING' \
  'SELECT id, city FROM orders LEFT JOIN people ON customer = name WHERE id NOT IN (SELECT id FROM payments)'
job paid id 'id BIGINT, earlier BIGINT' \
  'SELECT id, (SELECT COUNT(*) FROM orders AS e WHERE e.customer = o.customer) FROM orders AS o
   WHERE EXISTS (SELECT 1 FROM payments AS p WHERE p.id = o.id)'
soon="o.id = p.id AND p.paid BETWEEN o.placed - INTERVAL '5' MINUTE AND o.placed + INTERVAL '20' MINUTE"
job paid_soon id 'id BIGINT, price DOUBLE' "SELECT o.id, p.price FROM orders AS o LEFT JOIN payments AS p ON $soon"
job retimed ends "ends $time, spent $money" \
  "WITH joined AS (SELECT p.paid, o.amount FROM orders AS o JOIN payments AS p ON $soon)
   SELECT window_end, SUM(amount) FROM $(hourly joined paid) GROUP BY window_start, window_end"
job same_hour 'id, payment' 'id BIGINT, payment BIGINT' \
  "SELECT o.id, p.id FROM (SELECT * FROM $(hourly orders placed)) AS o JOIN (SELECT * FROM $(hourly payments paid)) AS p
   ON o.item = p.item AND o.window_start = p.window_start AND o.window_end = p.window_end"
job priced id 'id BIGINT, price DOUBLE' \
  'SELECT o.id, p.price FROM orders AS o LEFT JOIN prices FOR SYSTEM_TIME AS OF o.placed AS p ON o.item = p.item'
job looked_up id 'id BIGINT, colour STRING, shelf STRING' \
  'SELECT o.id, c.colour, s.shelf FROM orders AS o
   LEFT JOIN colours FOR SYSTEM_TIME AS OF o.seen AS c ON o.item = c.item
   LEFT JOIN shelves FOR SYSTEM_TIME AS OF o.seen AS s ON o.item = s.item'
job last_colours customer 'customer STRING, colour STRING' \
  "SELECT o.customer, c.colour FROM (SELECT * FROM $(ranked orders 'PARTITION BY customer ORDER BY seen DESC') WHERE place = 1) AS o
   JOIN colours FOR SYSTEM_TIME AS OF o.seen AS c ON o.item = c.item"

# The other operators
job tags tag 'tag STRING, uses BIGINT' \
  "SELECT tag, COUNT(*) FROM (
     SELECT tag FROM payments CROSS JOIN UNNEST(tags) AS u (tag) UNION ALL VALUES ('gift'), ('cash')
   ) GROUP BY tag"
job rises 'customer, began' 'customer STRING, began BIGINT, ended BIGINT, spent DECIMAL(38, 2)' \
  "SELECT * FROM orders MATCH_RECOGNIZE (
     PARTITION BY customer ORDER BY placed MEASURES FIRST(low.id) AS began, high.id AS ended, SUM(low.amount) AS spent
     AFTER MATCH SKIP PAST LAST ROW PATTERN (low+ high) WITHIN INTERVAL '3' HOUR
     DEFINE low AS low.amount < 25, high AS high.amount >= 25)"
job stamped city 'city STRING, people BIGINT' \
  "SELECT city, COUNT(*) FROM (SELECT city, UUID() AS ticket FROM people) GROUP BY city HAVING MAX(ticket) <> ''"
job on_time customer 'customer STRING, bought BIGINT' \
  'SELECT customer, COUNT(*) FROM orders
   WHERE CURRENT_WATERMARK(placed) IS NULL OR placed > CURRENT_WATERMARK(placed) GROUP BY customer'

# Statements whose plans depend on the version of DataFusion's optimizer
by_customer() { job "$1" customer "customer STRING, spent $money" "SELECT customer, SUM(amount) FROM $2 GROUP BY customer"; }
by_customer short_list "orders WHERE item IN ('mug', 'pot') AND id NOT IN (2, 3) AND customer IN ('ann', 'bob', 'kim')"
by_customer long_list "orders WHERE id IN (1, 3, 5, 8, 9) OR item = 'jam' OR item = 'pot'"
by_customer redundant_bounds 'orders WHERE id > 0 AND id > 1 AND id <= 11 AND id < 20 AND amount BETWEEN 1 AND 40 AND amount >= 4'
by_customer false_branch '(SELECT customer, amount FROM orders UNION ALL SELECT customer, amount FROM orders WHERE 1 = 0)'
by_customer contradiction '(SELECT customer, amount FROM orders UNION ALL SELECT customer, amount FROM orders WHERE id > 9 AND id < 3)'
by_customer simplified "orders WHERE CASE WHEN item LIKE 'm%' THEN TRUE ELSE COALESCE(amount, 0) > 20 END AND NOT (id = 5)
  AND CAST(id AS DECIMAL(20, 0)) <> 4 AND EXTRACT(YEAR FROM placed) = 2026"
job above_window 'item, ends' "item STRING, ends $time, spent $money" \
  "SELECT * FROM (
     SELECT item, window_end, SUM(amount) AS spent FROM $(hourly orders placed) GROUP BY item, window_start, window_end
   ) WHERE item <> 'tea' AND window_end > TIMESTAMP '2026-01-05 09:00:00' AND spent > 4"
job above_over id "id BIGINT, spent $money" \
  "SELECT id, spent FROM (
     SELECT id, customer, SUM(amount) OVER (PARTITION BY customer ORDER BY placed) AS spent FROM orders
   ) WHERE customer IN ('ann', 'bob') AND id > 1"
job above_rank 'item, place' 'item STRING, place BIGINT, id BIGINT' \
  "SELECT item, place, id FROM $(ranked orders 'PARTITION BY UPPER(item), item ORDER BY amount DESC')
   WHERE place <= 2 AND place < 5 AND UPPER(item) <> 'TEA'"
job above_join id 'id BIGINT, price DOUBLE' \
  "SELECT o.id, p.price FROM orders AS o LEFT JOIN payments AS p ON o.id = p.id WHERE p.price > 5 AND o.id IN (1, 6, 8)"
continuing=("${sql_jobs[@]}")

# These have no map with later output. The first ends at once, and the second fails.
job nothing customer "customer STRING, spent $money" 'SELECT customer, SUM(amount) FROM orders WHERE FALSE GROUP BY customer'
job halted n 'n INT, total BIGINT' 'SELECT n, SUM(CAST(10 / n AS BIGINT)) FROM divisors GROUP BY n'
cat >jobs/files.sql <<'END'
SET 'pipeline.name' = 'files';
EXECUTE STATEMENT SET BEGIN
  INSERT INTO plain_files SELECT id, item FROM orders;
  INSERT INTO hourly_files SELECT id, item, DATE_FORMAT(placed, 'yyyy-MM-dd'), DATE_FORMAT(placed, 'HH') FROM orders;
END;
END

sed "s/INSERT/SET 'pipeline.on-error' = 'dead-letter'; INSERT/" jobs/halted.sql >changed/halted.sql
# changed JOB EXPRESSION: the job's statement as `sed` edits it, beside a new insert.
changed() {
  {
    echo "CREATE TABLE $1_items (item STRING PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'keystead');"
    sed -e "${2-}" -e "1s/INSERT/EXECUTE STATEMENT SET BEGIN INSERT/" "jobs/$1.sql"
    echo "INSERT INTO $1_items SELECT item, COUNT(*) FROM orders GROUP BY item; END"
  } >"changed/$1.sql"
}
changed totals 's/totals SELECT.* FROM/totals (bought, least, items, spent, customer) SELECT LISTAGG(item), MIN(amount), COUNT(DISTINCT item), SUM(amount), customer FROM/'
changed hops 's/GROUP BY item, window_start, window_end/GROUP BY window_end, window_start, item/'
changed pairs 's/a.item = b.item AND a.id < b.id/a.id < b.id AND a.item = b.item/'
for name in recent best rises short_list long_list redundant_bounds false_branch contradiction simplified above_window \
  above_over above_rank above_join; do
  changed "$name"
done

built_in=(rolling word_counts)
for name in "${continuing[@]}" "${built_in[@]}" components; do line probes scan "$name"; done
query probes 'SELECT COUNT(*) FROM nothing'
query probes "SELECT name FROM system.pipelines WHERE name NOT LIKE 'query-%' AND name <> 'components'"
line probes pipeline state tally totals
batch="SET 'execution.runtime-mode' = 'batch';"
query probes "$batch SELECT * FROM plain_files"
mkdir written
query written/probes "$batch SELECT * FROM hourly_files WHERE dt = '2026-01-05'"
query written/probes "$batch SELECT * FROM plain_files"

# The producer has sent the first two of these.
printf '{"key": "%s", "amount": %s}\n' ann 5 bob 7 ann 30 >events.jsonl
line writes pipeline push tally events events.jsonl --producer till
line writes pipeline resume pairs

start data --partitions 2
run sql -f tables.sql
for file in jobs/*.sql; do run sql -f "$file"; done
if [[ -n ${PLANS-} ]]; then for file in jobs/*.sql; do print sql -e "$(sed '0,/INSERT\|EXECUTE/s//EXPLAIN &/' "$file")"; done >"$PLANS"; fi
# A built-in kind needs an absolute path. These follow the peer's working directory.
here=/proc/self/cwd
run pipeline run rolling-total "$here/in/*.csv" --name rolling --key customer --time placed --span 2h --disorder 10m \
  --output "$here/out/rolling" --watch --detach
run pipeline run word-count "$here/in/*.txt" --name word_counts --watch --detach
run graph connected-components --file "$PWD/edges.csv" --into components
run pipeline run tally --detach
head -2 events.jsonl | run pipeline push tally events --producer till
run pipeline run sample --args '{"rate": 1}' --detach

record probes before
# Only the stored state has the rows of the first files, and only the stored position keeps the second from counting twice.
rm in/first.*
run pipeline pause sample
run pipeline pause pairs
save "${sql_jobs[@]}" "${built_in[@]}" files tally sample
# The second checkpoint refers to files of the first.
run pipeline checkpoints cities --every 2s --keep 100 --dir "$PWD/checkpoints"
until compgen -G 'checkpoints/*2/_metadata' >/dev/null; do sleep 0.2; done
run pipeline checkpoints cities --off
# This schedule stays, with a directory that follows the peer.
run pipeline checkpoints totals --every 1h --dir "$here/scheduled"
run backup backup
# The pipeline of a query outlives a crash.
print sql -e 'SELECT item, COUNT(*) FROM orders GROUP BY item' >/dev/null 2>&1 &
sleep 5
crash
cp -a data stopped
start stopped
expect probes before
write_back stopped
stop

continue_jobs() {
  expect probes "$work/archive/before"
  add_later_input
  print_each writes "$work/answers"
}
enter_copy
start data
continue_jobs
record probes "$work/archive/after"
record written/probes "$work/archive/written"
crash

enter_copy
start new --partitions 3
run sql -f tables.sql
for name in savepoints/*; do run pipeline run --from-savepoint "$name" --detach || [[ $name == */halted ]]; done
add_later_input
record_maps "$work/archive/from-savepoints" "${continuing[@]}" "${built_in[@]}"
expect written/probes written
crash

enter_copy
start new --partitions 3
run sql -f tables.sql
names=()
for file in changed/*.sql; do
  names+=("$(basename "$file" .sql)")
  from_savepoint "${names[-1]}" "$file"
done
add_later_input
record_maps "$work/archive/from-changed" "${names[@]}"
crash
pack

# The program must pass what the tests require of later ones.
enter_copy
start stopped
continue_jobs
expect probes after
crash

enter_copy
start new --partitions 3
run restore backup
continue_jobs
expect probes after
expect written/probes written
crash

enter_copy
start new --partitions 2
run pipeline run --from-savepoint checkpoints/*-0000000002 --detach
add_later_input
until_it_prints from-savepoints/cities scan cities
crash

enter_copy
start new --partitions 2
run sql -f tables.sql
for name in "${continuing[@]}" files nothing; do from_savepoint "$name" "jobs/$name.sql"; done
add_later_input
record_maps "$work/again" "${continuing[@]}"
for number in "${!continuing[@]}"; do
  # Whether an unchanged entry is written again depends on how the job's commits divide its input.
  comm -12 <(sort "before/$number") <(sort "after/$number") >"$work/unchanged"
  name=${continuing[number]}
  diff <(grep -vxFf "$work/unchanged" "from-savepoints/$name" | sort) <(grep -vxFf "$work/unchanged" "$work/again/$name" | sort)
done
expect written/probes written
