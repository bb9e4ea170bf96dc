WITH RECURSIVE t(n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM t WHERE n < 100) SELECT SUM(n) FROM t
-- 5050

WITH RECURSIVE f(a, b) AS (SELECT 0, 1 UNION ALL SELECT b, a + b FROM f) SELECT a FROM f LIMIT 8
-- 0, 1, 1, 2, 3, 5, 8, 13

WITH RECURSIVE tree AS (
  SELECT id, name AS path, 0 AS depth FROM staff WHERE boss IS NULL
  UNION ALL SELECT s.id, t.path || '/' || s.name, depth + 1 FROM tree t JOIN staff s ON s.boss = t.id)
SELECT path, depth FROM tree WHERE depth <> 1 ORDER BY path
-- ann 0, ann/cy/di 2, ann/cy/di/eve 3

WITH RECURSIVE r(a) AS (SELECT 1 UNION SELECT b FROM r JOIN links USING (a)) SELECT * FROM r ORDER BY 1
-- 1, 2, 3, 4

WITH RECURSIVE r(a) AS (SELECT a FROM links WHERE b = 4 UNION SELECT b FROM links WHERE a IN (SELECT a FROM r))
SELECT COUNT(*) FROM r x, r y WHERE x.a < y.a
-- 6

WITH RECURSIVE walk(at, seen) AS (
  SELECT 1, ARRAY[1] UNION ALL SELECT b, seen || ARRAY[b] FROM walk, links WHERE a = at AND NOT b = ANY(seen))
SELECT seen FROM walk ORDER BY at
-- [1], [1,2], [1,2,3], [1,2,3,4], [1,2,3,4]

WITH RECURSIVE t(n, a) AS (SELECT 1, CAST(NULL AS INT ARRAY) UNION ALL SELECT n + 1, n || a || NULLIF(n, 2) FROM t WHERE n < 3)
SELECT a FROM t ORDER BY n
-- null, [1,1], [2,1,1,null]

WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t) SELECT n FROM t WHERE n % 3 = 0 LIMIT 2
-- 3, 6

WITH RECURSIVE t AS (SELECT id, name, NULL AS above FROM staff WHERE id = 3
  UNION ALL SELECT s.id, s.name, t.name FROM staff s JOIN t ON boss = t.id) SELECT above FROM t ORDER BY id
-- null, cy, di

WITH RECURSIVE t(a) AS (SELECT ARRAY['a'] UNION SELECT a || '{b,c}' FROM t) SELECT * FROM t
-- error: || cannot be applied

WITH RECURSIVE t(n) AS (SELECT CAST(0 AS FLOAT) UNION SELECT 16777217 FROM t) SELECT * FROM t
-- error: starts as FLOAT

WITH RECURSIVE up(id) AS (SELECT 4 UNION ALL SELECT boss FROM staff JOIN up ON staff.id = up.id)
SELECT COUNT(*), COUNT(id), SUM(CASE WHEN id IS NULL THEN 1 ELSE 0 END) FROM up
-- 4 3 1

WITH RECURSIVE t(k, n) AS (SELECT a, 0 FROM links WHERE a > 2 GROUP BY a UNION ALL SELECT 0, n + 1 FROM t WHERE n < 2)
SELECT DISTINCT k FROM t ORDER BY k
-- 0, 3, 9

WITH RECURSIVE first(n) AS (SELECT 2), a(n) AS (SELECT n FROM first UNION ALL SELECT n + 1 FROM a WHERE n < 4),
  b(n) AS (SELECT MAX(n) FROM a UNION ALL SELECT b.n * a.n FROM a, b WHERE b.n < 9 AND a.n < 4)
SELECT * FROM b ORDER BY n
-- 4, 8, 12, 16, 24

WITH RECURSIVE staff(id) AS (SELECT 1 UNION ALL (SELECT id + 1 FROM staff WHERE id < 2)) SELECT * FROM staff
-- 1, 2

WITH RECURSIVE o(n) AS (SELECT 1 UNION ALL SELECT n + m FROM o,
  (WITH RECURSIVE i(m) AS (SELECT 1 UNION ALL SELECT m + 1 FROM i WHERE m < 3) SELECT MAX(m) AS m FROM i) x WHERE n < 5)
SELECT * FROM o
-- 1, 4, 7

SELECT name FROM staff WHERE id IN
  (WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n * 2 FROM t WHERE n < 9) SELECT n FROM t) ORDER BY 1
-- ann, bo, di

WITH RECURSIVE d(t) AS (SELECT TIMESTAMP '2024-02-28 00:00:00' UNION ALL SELECT t + INTERVAL '1' DAY FROM d)
SELECT CAST(t AS DATE) FROM d LIMIT 3
-- 2024-02-28, 2024-02-29, 2024-03-01

WITH RECURSIVE t(n) AS (SELECT id FROM staff WHERE id > 9 UNION ALL SELECT n + 1 FROM t) SELECT COUNT(*) FROM t
-- 0

WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT 2) SELECT SUM(n) FROM t
-- 3

SET 'table.exec.max-recursion' = '5';
WITH RECURSIVE t(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM t WHERE n < 5) SELECT MAX(n) FROM t
-- 5

SET 'table.exec.max-recursion' = '5';
WITH RECURSIVE t(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM t WHERE n < 6) SELECT MAX(n) FROM t
-- error: `t` still has new rows after 5 rounds

WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n * 1.5 FROM t WHERE n < 9) SELECT * FROM t
-- error: column 1 of `t` starts as INT and continues as DECIMAL

WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT CAST(n AS BIGINT) * 100000 FROM t) SELECT * FROM t
-- error: a value does not fit column 1 of `t`

WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n, n FROM t) SELECT * FROM t
-- error: have 1 and 2 columns

WITH RECURSIVE staff AS (SELECT id FROM staff UNION ALL SELECT 1) SELECT * FROM staff
-- error: does not have the form

WITH RECURSIVE x AS (SELECT id FROM staff), staff(id) AS (SELECT 7) SELECT * FROM x
-- error: `staff` is read before WITH defines it

WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t LIMIT 3) SELECT * FROM t
-- error: cannot have ORDER BY or LIMIT

SELECT (WITH RECURSIVE t(n) AS (SELECT id UNION ALL SELECT n + 1 FROM t WHERE n < 9) SELECT COUNT(*) FROM t) FROM staff
-- error: cannot read the columns of an outer query

WITH RECURSIVE o(n) AS (SELECT 1 UNION ALL
  SELECT m FROM (WITH RECURSIVE i(m) AS (SELECT n FROM o UNION SELECT m FROM i) SELECT * FROM i) x) SELECT * FROM o
-- error: `o` is read inside another recursive query

SELECT (WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < 3) SELECT MAX(n) FROM t),
       (WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < 5) SELECT MAX(n) FROM t)
-- 3 5

SELECT (SELECT MAX(a) FROM links),
       (WITH RECURSIVE links(a) AS (SELECT 1 UNION ALL SELECT a + 1 FROM links WHERE a < 5) SELECT MAX(a) FROM links)
-- 9 5

WITH RECURSIVE t(n) AS (SELECT 0 UNION ALL
  SELECT n + (SELECT MAX(boss) FROM staff WHERE id = 2) + (SELECT MAX(boss) FROM staff WHERE id = 5) FROM t WHERE n = 0)
SELECT MAX(n) FROM t
-- 5
