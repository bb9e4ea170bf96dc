-- Each paragraph is a script. After `=>` comes its last result as JSON, or a part of its error.
CREATE TABLE a1 (id INT PRIMARY KEY); CREATE TABLE a2 (id INT PRIMARY KEY); INSERT INTO a1 VALUES (1), (3);
INSERT INTO a2 SELECT * FROM a1 WHERE id = 3; DELETE FROM a1 WHERE id = 3; FLUSH; SELECT * FROM a2
-- => [[3]]

INSERT INTO a2 SELECT id + 2 FROM a1
-- => duplicate key

CREATE TABLE empty (id INT PRIMARY KEY);
CREATE MATERIALIZED VIEW counted AS SELECT COUNT(*) AS n, MAX(id) AS most, COUNT(DISTINCT id) AS d FROM empty;
SELECT * FROM counted
-- => [[0,null,0]]

INSERT INTO empty VALUES (1); FLUSH; SELECT __key, n FROM maps.counted
-- => [["row",1]]

CREATE MATERIALIZED VIEW above AS SELECT id FROM a1 WHERE id > (SELECT COUNT(*) FROM empty);
DELETE FROM empty; FLUSH; SELECT * FROM above
-- => [[1]]

CREATE TABLE log (ts TIMESTAMP, fresh AS ts > NOW() - INTERVAL '4' SECOND);
CREATE MATERIALIZED VIEW n1 AS SELECT ts FROM log WHERE fresh
-- => would not change with NOW()

CREATE MATERIALIZED VIEW n2 AS SELECT ts FROM log WHERE ts > (SELECT NOW()) - INTERVAL '4' SECOND
-- => would not change with NOW()

CREATE TABLE exact (k TEXT PRIMARY KEY, x DOUBLE, y INT) WITH ('connector' = 'keystead');
CREATE TABLE rounded (k TEXT PRIMARY KEY, x DECIMAL(5, 1), y INT) WITH ('connector' = 'keystead', 'map' = 'exact');
INSERT INTO exact VALUES ('[1, 2]', 1.2345, 1); UPDATE rounded SET y = 2; SELECT x, y FROM exact
-- => [[1.2345,2]]

CREATE TABLE pairs (a INT, b INT, y INT, PRIMARY KEY (a, b)) WITH ('connector' = 'keystead', 'map' = 'exact');
DELETE FROM pairs
-- => is not under the key

CREATE TABLE events (n INT); CREATE TABLE alias (n INT) WITH ('connector' = 'keystead', 'map' = 'events');
CREATE MATERIALIZED VIEW e1 AS SELECT n FROM events; CREATE MATERIALIZED VIEW e2 AS SELECT n FROM e1; TRUNCATE alias
-- => would keep its rows

STOP JOB 'view-e1'; TRUNCATE events
-- => would keep its rows

FLUSH e2
-- => the job of e1 was stopped

INSERT INTO events VALUES (7); CREATE OR REPLACE MATERIALIZED VIEW e1 AS SELECT n FROM events; FLUSH e2; SELECT * FROM e2
-- => [[7]]

CREATE OR REPLACE MATERIALIZED VIEW e1 AS SELECT n AS m FROM events
-- => e2 follows e1, whose column `n` would change

CREATE TABLE typed (r ROW<a INT, b INT>, t VARCHAR(2)); INSERT INTO typed (r) VALUES (ROW(1.5, 2))
-- => not a whole number

INSERT INTO typed (t) VALUES ('äö'); ALTER TABLE typed ADD u VARCHAR(3); INSERT INTO typed (u) VALUES ('abcd')
-- => `u` takes at most 3 characters

CREATE TABLE declared (id INT PRIMARY KEY, n INT NOT NULL) WITH ('connector' = 'keystead'); INSERT INTO declared (id) VALUES (1)
-- => NOT NULL

CREATE TABLE c1 (id INT PRIMARY KEY NOT ENFORCED); CREATE MATERIALIZED VIEW c2 AS SELECT id FROM c1;
INSERT INTO c1 SELECT id + 1 FROM c2
-- => both follow and write

CREATE VIEW star AS SELECT * FROM c1; ALTER TABLE c1 ADD n INT
-- => the view star would change

CREATE TABLE brief (ts TIMESTAMP) WITH ('retention' = '2 ms'); CREATE MATERIALIZED VIEW kept AS SELECT ts FROM brief;
CREATE OR REPLACE MATERIALIZED VIEW kept AS SELECT ts FROM brief WHERE ts > NOW() - INTERVAL '1' SECOND
-- => beyond the table's retention

CREATE OR REPLACE MATERIALIZED VIEW kept AS SELECT COUNT(*) AS n FROM brief WHERE ts > NOW() - INTERVAL '0.001' SECOND;
SELECT * FROM kept
-- => [[0]]

-- A view that has failed is repaired, and a replacement that fails leaves the view and no map.
CREATE TABLE d (id INT PRIMARY KEY, n INT); CREATE MATERIALIZED VIEW q AS SELECT id, 10 / n AS x FROM d;
INSERT INTO d VALUES (1, 0); FLUSH; UPDATE d SET n = 2 WHERE id = 1;
CREATE OR REPLACE MATERIALIZED VIEW q AS SELECT id, 10 / n AS x FROM d;
CREATE OR REPLACE MATERIALIZED VIEW q AS SELECT id, 10 / (n - 2) AS x FROM d
-- => zero

SELECT x, (SELECT COUNT(*) FROM system.maps WHERE name LIKE 'replacing-%') FROM q
-- => [[5,0]]

CREATE OR REPLACE MATERIALIZED VIEW kept AS SELECT ts FROM brief WHERE ts > NOW()
-- => beyond the table's retention

CREATE MATERIALIZED VIEW ratio AS SELECT 100 * COUNT(id) / COUNT(*) AS r, 1.5 / COUNT(*) > 1 AS s FROM empty;
CREATE MATERIALIZED VIEW share AS SELECT id, 10 / (SELECT COUNT(*) FROM empty) AS t FROM a1;
INSERT INTO empty VALUES (1); FLUSH; SELECT r, s, t FROM ratio, share
-- => [[100,true,10]]

CREATE VIEW whole AS SELECT * FROM q; CREATE OR REPLACE MATERIALIZED VIEW q AS SELECT 10 / n AS x, id FROM d
-- => the view whole would change

CREATE MATERIALIZED VIEW h WITH ('redis.prefix' = 'h:') AS SELECT id FROM d;
CREATE OR REPLACE MATERIALIZED VIEW h WITH ('redis.prefix' = 'h:') AS SELECT DISTINCT CAST(id AS TEXT) AS id FROM d
-- => must keep its types

CREATE TABLE texts (d DATE, r REAL, b BYTEA, ts TIMESTAMP, flag BOOL); INSERT INTO texts (d) VALUES ('24-01-02')
-- => not a valid DATE

INSERT INTO texts (d) VALUES ('2024-01-02 BC')
-- => not a valid DATE

INSERT INTO texts (r) VALUES ('1e39')
-- => not a valid FLOAT

INSERT INTO texts (b) VALUES ('a\000b')
-- => not a valid BYTES

CREATE TABLE blobs (id INT PRIMARY KEY, b BYTEA, t TEXT); INSERT INTO blobs VALUES (1, '\x00ff', '\x61'), (2, 'a', 'a');
UPDATE blobs SET t = '\x62' WHERE b = '\x00ff';
SELECT id, b IN ('\x00ff', 'b'), b BETWEEN '\x60' AND '\x62', t = '\x62' FROM blobs WHERE '\x00' <> b ORDER BY id
-- => [[1,true,false,true],[2,false,true,false]]

INSERT INTO blobs (id) VALUES (3); UPDATE blobs SET b = COALESCE(b, '\x00ff');
SELECT CASE b WHEN '\x00ff' THEN '\x61' END, NULLIF(b, '\x00ff'), b = BYTEA '\x00ff' FROM blobs WHERE id = 3
-- => [["\\x61",null,true]]

SELECT BYTEA '\xyz' = CAST('\xyz' AS BYTES), BYTEA '\x0' = CAST('\x0' AS BYTES)
-- => [[true,true]]

CREATE TABLE marks (id INT PRIMARY KEY, g INT, v INT); INSERT INTO marks VALUES (1, 1, 10), (2, 1, 20), (3, 2, 30);
SELECT (SELECT MAX(v) FROM marks WHERE g = 1), (SELECT MAX(v) FROM marks WHERE g = 2),
       (SELECT MIN(x) FROM (SELECT v AS x FROM marks) s), (SELECT MIN(x) FROM (SELECT g AS x FROM marks) s)
-- => [[20,30,10,1]]

CREATE DATABASE other; CREATE TABLE other.marks AS SELECT id, g, -v AS v FROM marks;
DELETE FROM marks WHERE v > (SELECT MIN(v) FROM marks WHERE g = 1) AND v > (SELECT MIN(v) FROM marks WHERE g = 2);
SELECT COUNT(*), (SELECT v FROM marks WHERE id = 1), (SELECT v FROM other.marks WHERE id = 1) FROM marks
-- => [[3,10,-10]]

INSERT INTO texts (ts) VALUES ('2024-01-02 12:00:00+01')
-- => has no time zone

INSERT INTO texts VALUES ('2024-01-02 +01', '-Infinity', '\x00ff', '2024-01-02 12:00:00+00', 'off') RETURNING flag, b = X'00ff'
-- => [[false,true]]

CREATE TABLE lists (x INT PRIMARY KEY, l INT[]);
INSERT INTO lists VALUES (1, '{0,NULL}'), (2, '{2,NULL}'), (3, '{3}'), (4, '{}'), (5, NULL);
CREATE MATERIALIZED VIEW compared AS SELECT x, x > ANY(l) AS above, x <> ANY(l) AS other FROM lists;
SELECT above, other FROM compared ORDER BY x
-- => [[true,true],[null,null],[false,false],[false,false],[null,null]]

CREATE MATERIALIZED VIEW placed AS SELECT x, list_position(l, 0, 1) AS place FROM lists
-- => ARRAY_POSITION cannot be applied

CREATE TABLE z (id INT PRIMARY KEY, l TIMESTAMPTZ, p TIMESTAMP); CREATE MATERIALIZED VIEW z_last AS SELECT MAX(l) AS l FROM z;
SET 'table.local-time-zone' = 'Europe/Berlin';
INSERT INTO z VALUES (1, '2025-07-01 00:30:00', '2025-07-01 00:30:00'), (2, '2025-07-01 12:00:00+00', TO_TIMESTAMP_LTZ(0, 0));
INSERT INTO z SELECT 3, p, l FROM z WHERE id = 2; UPDATE z SET p = l + INTERVAL '1' HOUR WHERE l = '2025-07-01 00:30:00';
CREATE MATERIALIZED VIEW z_hours AS SELECT id, HOUR(l) AS h FROM z; CREATE TABLE z_copy AS SELECT l, p FROM z WHERE id = 1;
RESET 'table.local-time-zone'; SELECT HOUR(l), HOUR(p) FROM z ORDER BY id
-- => [[22,1],[12,1],[0,14]]

INSERT INTO z (id, l) VALUES (4, '2025-07-01 20:00:00'); FLUSH; SELECT h, HOUR(l), HOUR(p) FROM z_hours, z_copy WHERE id = 4
-- => [[22,22,1]]

SET 'table.local-time-zone' = 'Europe/Berlin'; SELECT x FROM z, UNNEST(ARRAY[l]) AS u (x) WHERE id = 4
-- => [["2025-07-01 22:00:00

SET 'table.local-time-zone' = 'Europe/Berlin'; SELECT HOUR(l), date_part('hour', l), to_char(l, 'HH24'), HOUR(date_trunc('day', l)) FROM z_last
-- => [[22,22,"22",0]]

SET 'table.local-time-zone' = 'Europe/Berlin';
SELECT COUNT(*), HOUR(MAX(l)), FLOOR(l TO DAY) FROM z WHERE l >= DATE '2025-07-01' GROUP BY FLOOR(l TO DAY)
-- => [[3,22,"2025-07-01 00:00:00

SET 'table.local-time-zone' = 'Europe/Berlin'; SELECT HOUR(ANY_VALUE(l)), HOUR(ARRAY_AGG(l)[1]) FROM z WHERE l IN (SELECT p FROM z WHERE id = 3)
-- => [[14,14]]

SET 'table.local-time-zone' = 'Europe/Berlin'; DELETE FROM z WHERE HOUR(l) = 22 RETURNING id, l
-- => [[4,"2025-07-01 22:00:00

CREATE TABLE z_sink (id INT PRIMARY KEY NOT ENFORCED, p TIMESTAMP) WITH ('connector' = 'keystead'); ALTER TABLE z_sink ADD l TIMESTAMP_LTZ;
SET 'table.local-time-zone' = 'Europe/Berlin'; INSERT INTO z_sink SELECT id, l, p FROM z; FLUSH;
RESET 'table.local-time-zone'; SELECT HOUR(p), HOUR(l) FROM z_sink WHERE id = 1
-- => [[0,23]]

SET 'table.local-time-zone' = 'Europe/Berlin'; SUBSCRIBE z
-- => does not convert `l`

CREATE TABLE z_source (n INT) WITH ('connector' = 'datagen', 'number-of-rows' = '1'); CREATE MATERIALIZED VIEW z_once AS SELECT n FROM z_source;
SET 'table.local-time-zone' = 'Europe/Berlin'; SELECT * FROM z_once, z_source
-- => computed again in another time zone
