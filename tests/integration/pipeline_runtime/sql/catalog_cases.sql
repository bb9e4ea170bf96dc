-- Each paragraph is a script. After `=>` comes its last result as JSON, or a part of its error or warning.
CREATE DATABASE shop COMMENT 'c' WITH ('a' = '1'); CREATE DATABASE IF NOT EXISTS default_catalog.shop;
CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 10); SELECT * FROM t WHERE id = 1; USE shop;
CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 20); SELECT * FROM t WHERE id = 1
-- => [[1,20]]

USE shop; UPDATE t SET n = t.n + 1 WHERE n IN (SELECT n FROM t); CREATE INDEX by_n ON t (n); DROP INDEX by_n;
CREATE VIEW v AS WITH w AS (SELECT t.n FROM t) SELECT w.n, d.n AS m FROM w, default_database.t AS d;
CREATE MATERIALIZED VIEW m AS SELECT SUM(n) AS total FROM t; USE default_database;
INSERT INTO shop.t VALUES (2, 1); FLUSH shop.m; SELECT * FROM default_catalog.shop.v, shop.m ORDER BY n
-- => [[1,10,22],[21,10,22]]

CREATE VIEW outside AS SELECT n FROM t; USE shop; SELECT n, CURRENT_DATABASE() FROM public.outside
-- => [[10,"shop"]]

USE shop; SELECT * FROM outside
-- => there is no table or view `shop.outside`

SHOW TABLES FROM shop NOT ILIKE 'V%'
-- => [["m"],["t"]]

SHOW TABLES
-- => [["outside"],["t"]]

SHOW CATALOGS; SHOW CURRENT CATALOG; SHOW CURRENT DATABASE; SHOW FULL MODULES; SHOW JARS; SHOW DATABASES
-- => [["default_database"],["shop"]]

USE shop; SHOW CREATE VIEW m
-- => VIEW `shop`.`m` (`total`) AS\nSELECT SUM(n) AS total FROM `shop`.t

ALTER DATABASE shop SET ('password' = 'x'); DESCRIBE DATABASE shop
-- => ["comment","c"],["option:a","1"],["option:password","******"]

CREATE TABLE shoq.t (id INT)
-- => there is no database `shoq`

CREATE VIEW `old.name` AS SELECT 1 AS n; SELECT * FROM `old.name`; CREATE DATABASE old
-- => would become part of the database

DROP TABLE shop.t
-- => depends on shop.t

DROP DATABASE shop
-- => is not empty

USE shop; CREATE TABLE g (id INT, ts AS TO_TIMESTAMP_LTZ(id, 0), WATERMARK FOR ts AS ts) WITH ('connector' = 'datagen',
  'fields.id.kind' = 'sequence', 'fields.id.start' = '1', 'fields.id.end' = '3');
CREATE VIEW days AS SELECT SUM(id) AS s FROM TUMBLE(TABLE g, DESCRIPTOR(ts), INTERVAL '1' DAY) GROUP BY window_start, window_end;
SELECT g.id, s FROM g /*+ OPTIONS('fields.id.end' = '1') */, days
-- => [[1,6]]

ALTER TABLE shop.g RENAME TO h; ALTER TABLE shop.h RENAME TO default_database.g; DROP DATABASE shop CASCADE; SHOW TABLES
-- => [["g"],["old.name"],["outside"],["t"]]

CREATE TABLE a (x INT, y STRING, z INT) DISTRIBUTED BY HASH(x) INTO 4 BUCKETS WITH ('connector' = 'datagen', 'number-of-rows' = '1');
ALTER TABLE a ADD (ts TIMESTAMP(3) COMMENT 'c' FIRST, d AS z * 2 AFTER x, PRIMARY KEY (x) NOT ENFORCED, WATERMARK FOR ts AS ts);
ALTER TABLE a MODIFY (z BIGINT AFTER ts, WATERMARK FOR ts AS ts - INTERVAL '1' SECOND); ALTER TABLE a RENAME x TO k;
ALTER TABLE a DROP (y); ALTER TABLE a DROP DISTRIBUTION; ALTER TABLE a RESET ('number-of-rows');
ALTER TABLE a SET ('rows-per-second' = U&'\0035'); ALTER TABLE IF EXISTS none DROP x; SHOW CREATE TABLE a
-- => (\n  `ts` TIMESTAMP(3),\n  `z` BIGINT,\n  `k` INT NOT NULL,\n  `d` AS z * 2,\n  WATERMARK FOR `ts` AS ts - INTERVAL '1' SECOND,\n  PRIMARY KEY (`k`) NOT ENFORCED\n) WITH (\n  'connector' = 'datagen',\n  'rows-per-second' = '5'\n)

ALTER TABLE a DROP z
-- => `z`

ALTER TABLE a DROP WATERMARK; ALTER TABLE a DROP PRIMARY KEY; SHOW COLUMNS FROM a LIKE 'k'
-- => [["k","INT","false","","",""]]

CREATE TEMPORARY VIEW every AS SELECT * FROM a; ALTER TABLE a MODIFY d AS z * 2 AFTER ts, MODIFY z BIGINT AFTER k
-- => the view every would change

ALTER TABLE t DROP n
-- => a stored column cannot be changed

ALTER TABLE t SET ('retention' = '3 d')
-- => cannot be changed

CREATE TABLE kv (k INT PRIMARY KEY NOT ENFORCED) WITH ('connector' = 'keystead'); INSERT INTO kv VALUES (4);
ALTER TABLE kv RENAME TO renamed; ALTER VIEW outside AS SELECT k FROM renamed; ALTER VIEW outside RENAME TO shown; TABLE shown
-- => [[4]]

CREATE TABLE copied (note TEXT, PRIMARY KEY (id)) AS SELECT * FROM t; DELETE FROM t; FLUSH; SELECT * FROM copied
-- => [[null,1,10]]

SET 'table.dml-sync' = 'true'; CREATE OR REPLACE TABLE out (twice, id) WITH ('connector' = 'filesystem', 'path' = 'DIRECTORY/a', 'format' = 'csv')
AS SELECT id, id * 2 AS twice FROM g; SELECT * FROM out WHERE id = 3
-- => [[6,3]]

REPLACE TABLE out WITH ('connector' = 'filesystem', 'path' = 'DIRECTORY/b', 'format' = 'csv') AS SELECT COUNT(*) AS n FROM g
-- => only takes new rows

SELECT SUM(twice) FROM out
-- => [[12]]

CREATE TABLE p (d DATE, n INT, h INT) PARTITIONED BY (d, h) WITH ('connector' = 'filesystem', 'path' = 'DIRECTORY/p', 'format' = 'json');
INSERT INTO p PARTITION (h = -1, d = '2024-01-31') VALUES (7); INSERT INTO p PARTITION (d = DATE '2024-02-01') (h, n) VALUES (2, 8);
SELECT MIN(d), SUM(n), SUM(h) FROM p
-- => [["2024-01-31",15,1]]

INSERT INTO t PARTITION (n = 1) VALUES (5, 5)
-- => there is no partition column `n`

ALTER TABLE t DROP n, ADD n INT
-- => a stored column cannot be changed

CREATE TABLE two (x INT, y INT); ALTER TABLE two RENAME x TO z, RENAME y TO x, RENAME z TO y
-- => a stored column cannot be changed

ALTER TABLE renamed ADD v INT; ALTER TABLE renamed RENAME v TO w
-- => would keep the name `v`

ALTER TABLE t ALTER COLUMN n TYPE BIGINT
-- => use MODIFY

ALTER TABLE g ADD more AS id + 10; CREATE MATERIALIZED VIEW whole AS SELECT * FROM g;
ALTER TABLE g MODIFY (more AS id + 10 FIRST, id INT AFTER ts)
-- => the view whole would change

ALTER TABLE t ADD d AS n * 2; CREATE VIEW doubled AS SELECT d FROM t;
CREATE MATERIALIZED VIEW total AS SELECT SUM(d) AS s FROM doubled; ALTER TABLE t DROP COLUMN IF EXISTS e, MODIFY d AS n * 3
-- => warning: the materialized view total keeps the earlier definition of t

CREATE TABLE keyed (id INT, CONSTRAINT pk PRIMARY KEY (id) NOT ENFORCED) WITH ('connector' = 'blackhole');
ALTER TABLE keyed ADD n INT; ALTER TABLE keyed DROP CONSTRAINT other
-- => there is no constraint `other`

ALTER TABLE keyed DROP CONSTRAINT pk; ALTER TABLE keyed ADD PRIMARY KEY (id) NOT ENFORCED;
ALTER TABLE keyed DROP CONSTRAINT PK_id; DROP TABLE keyed; SELECT 1
-- => [[1]]

ALTER TABLE renamed RENAME TO again
-- => warning: the view shown still needs the name renamed

REPLACE TABLE out WITH ('connector' = 'filesystem', 'path' = 'DIRECTORY/a', 'format' = 'csv') AS SELECT 1 AS a, 2 AS b
-- => earlier rows cannot be replaced

SELECT SUM(twice) FROM out
-- => [[12]]

CREATE TABLE changes (id INT, ts TIMESTAMP(3) METADATA FROM 'event-timestamp')
WITH ('connector' = 'filesystem', 'path' = 'DIRECTORY/a', 'format' = 'canal-json', 'canal-json.ignore-parse-errors' = 'true');
SELECT * FROM changes
-- => warning: updates and deletes in changes have their own `ts`

SET 'pipeline.name' = 'first'; CREATE TABLE rolled
WITH ('connector' = 'filesystem', 'path' = 'DIRECTORY/r', 'format' = 'csv', 'auto-compaction' = 'true') AS SELECT k FROM a;
STOP JOB 'first'
-- => warning: the last rows of rolled may be in hidden folders .open-*; move

SET 'pipeline.name' = 'second'; SET 'execution.checkpointing.savepoint-dir' = 'DIRECTORY/s';
INSERT INTO rolled SELECT k FROM a; STOP JOB 'second' WITH SAVEPOINT
-- => warning: the last rows of rolled may be in hidden folders .open-*; the job that continues

CREATE TABLE buckets (n INT) DISTRIBUTED INTO 2 BUCKETS WITH ('connector' = 'blackhole');
CREATE TABLE plain LIKE buckets (EXCLUDING DISTRIBUTION); SHOW CREATE TABLE plain
-- => 'blackhole'\n)

CREATE DATABASE extended; CREATE TABLE extended.e (k INT PRIMARY KEY, n INT); CREATE INDEX ON extended.e (n);
DROP INDEX e_n_idx; DESCRIBE extended.e
-- => ["n","INT"
