-- Queries over tables.sql. The lines behind each are its columns and the rows that Apache Flink 2.3.0 gave.

-- cascade
CREATE VIEW f AS SELECT k, window_time AS rt, SUM(v) AS s FROM TABLE(TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '5'
  MINUTE)) GROUP BY k, window_start, window_end, window_time;
SELECT window_start, MAX(s) AS m FROM TABLE(TUMBLE(TABLE f, DESCRIPTOR(rt), INTERVAL '15' MINUTE)) GROUP BY
  window_start, window_end;
--> window_start,m
--> 2024-03-01 08:00:00.000,44 | 2024-03-01 08:15:00.000,59

-- cube
SELECT k, MOD(id, 2) AS odd, COUNT(*) AS n, GROUPING(k) AS g FROM e GROUP BY CUBE (k, MOD(id, 2));
--> k,odd,n,g
--> a,0,7,0 | a,1,5,0 | a,NULL,12,0 | b,0,4,0 | b,1,4,0 | b,NULL,8,0 | c,0,1,0 | c,1,3,0 | c,NULL,4,0 | NULL,0,12,1
--> NULL,1,12,1 | NULL,NULL,24,1

-- dedup-proctime
SELECT k, id FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY PROCTIME() DESC) AS n FROM e) WHERE n = 1;
--> k,id
--> a,24 | b,23 | c,15

-- distinct
SELECT DISTINCT k, v > 20 AS big FROM e;
--> k,big
--> a,FALSE | a,NULL | a,TRUE | b,FALSE | b,NULL | b,TRUE | c,FALSE | c,TRUE

-- except
SELECT k FROM r EXCEPT SELECT k FROM e;
--> k
--> NULL

-- exists
SELECT id FROM e WHERE EXISTS (SELECT 1 FROM r WHERE r.k = e.k AND r.w > e.v);
--> id
--> 10 | 14 | 19 | 1 | 20 | 23 | 2 | 3 | 8

-- having-alias
SELECT k, SUM(v) AS v FROM e GROUP BY k HAVING SUM(v) > 100;
--> k,v
--> a,179 | b,180

-- in
SELECT id FROM e WHERE k IN (SELECT k FROM r WHERE w > 8) AND v > 5;
--> id
--> 10 | 14 | 1 | 20 | 23 | 3

-- in-or
SELECT id FROM e WHERE v > 35 OR k IN (SELECT k FROM r WHERE w = 8);
--> id
--> 12 | 13 | 14 | 17 | 18 | 20 | 21 | 22 | 24 | 2 | 6 | 7 | 8 | 9

-- intersect
SELECT k FROM r INTERSECT SELECT k FROM e;
--> k
--> a | b

-- interval-full
SELECT e.id, r.w FROM e FULL JOIN r ON e.k = r.k AND e.ts BETWEEN r.ts AND r.ts + INTERVAL '3' MINUTE AND e.v > 5;
--> id,w
--> 1,NULL | 10,NULL | 11,NULL | 12,NULL | 13,NULL | 14,NULL | 15,NULL | 16,NULL | 17,NULL | 18,NULL | 19,NULL | 2,NULL
--> 20,24 | 21,NULL | 22,NULL | 23,32 | 24,NULL | 3,NULL | 4,NULL | 5,NULL | 6,8 | 7,NULL | 8,NULL | 9,NULL | NULL,12
--> NULL,16 | NULL,20 | NULL,28 | NULL,36 | NULL,40 | NULL,4

-- interval-where
SELECT e.id, r.w FROM e, r WHERE e.k = r.k AND r.ts > e.ts - INTERVAL '2' MINUTE AND r.ts < e.ts + INTERVAL '4'
  MINUTE;
--> id,w
--> 1,12 | 14,20 | 16,20 | 16,24 | 19,24 | 2,8 | 20,32 | 23,32 | 23,36 | 3,12

-- interval-window
CREATE VIEW p AS SELECT e.ts, r.w FROM e JOIN r ON e.k = r.k AND r.ts BETWEEN e.ts - INTERVAL '5' MINUTE AND e.ts +
  INTERVAL '5' MINUTE;
SELECT window_start, SUM(w) AS s FROM TABLE(TUMBLE(TABLE p, DESCRIPTOR(ts), INTERVAL '10' MINUTE)) GROUP BY
  window_start, window_end;
--> window_start,s
--> 2024-03-01 08:00:00.000,100 | 2024-03-01 08:10:00.000,240 | 2024-03-01 08:20:00.000,68

-- legacy-hop
SELECT HOP_START(ts, INTERVAL '5' MINUTE, INTERVAL '10' MINUTE) AS s, COUNT(*) AS n FROM e GROUP BY HOP(ts, INTERVAL
  '5' MINUTE, INTERVAL '10' MINUTE);
--> s,n
--> 2024-03-01 07:55:00.000,1 | 2024-03-01 08:00:00.000,11 | 2024-03-01 08:05:00.000,14 | 2024-03-01 08:10:00.000,11
--> 2024-03-01 08:15:00.000,9 | 2024-03-01 08:20:00.000,2

-- legacy-session
SELECT k, SESSION_START(ts, INTERVAL '3' MINUTE) AS s, SESSION_END(ts, INTERVAL '3' MINUTE) AS f, COUNT(*) AS n FROM e
  WHERE v > 10 GROUP BY k, SESSION(ts, INTERVAL '3' MINUTE);
--> k,s,f,n
--> a,2024-03-01 08:07:39.000,2024-03-01 08:13:36.000,4 | a,2024-03-01 08:16:31.000,2024-03-01 08:19:31.000,1
--> a,2024-03-01 08:19:41.000,2024-03-01 08:22:48.000,2 | a,2024-03-01 08:24:48.000,2024-03-01 08:27:48.000,1
--> b,2024-03-01 08:03:20.000,2024-03-01 08:08:07.000,2 | b,2024-03-01 08:09:11.000,2024-03-01 08:14:21.000,2
--> b,2024-03-01 08:18:01.000,2024-03-01 08:21:01.000,1 | b,2024-03-01 08:23:08.000,2024-03-01 08:26:08.000,1
--> c,2024-03-01 08:06:54.000,2024-03-01 08:12:31.000,2 | c,2024-03-01 08:14:41.000,2024-03-01 08:17:41.000,1

-- legacy-tumble
SELECT k, TUMBLE_START(ts, INTERVAL '10' MINUTE) AS s, TUMBLE_END(ts, INTERVAL '10' MINUTE), TUMBLE_ROWTIME(ts,
  INTERVAL '10' MINUTE) AS rt, SUM(v) FROM e GROUP BY TUMBLE(ts, INTERVAL '10' MINUTE), k HAVING TUMBLE_START(ts,
  INTERVAL '10' MINUTE) > TIMESTAMP '2024-03-01 08:00:00';
--> k,s,EXPR$2,rt,EXPR$4
--> a,2024-03-01 08:10:00.000,2024-03-01 08:20:00.000,2024-03-01 08:19:59.999,100
--> a,2024-03-01 08:20:00.000,2024-03-01 08:30:00.000,2024-03-01 08:29:59.999,38
--> b,2024-03-01 08:10:00.000,2024-03-01 08:20:00.000,2024-03-01 08:19:59.999,79
--> b,2024-03-01 08:20:00.000,2024-03-01 08:30:00.000,2024-03-01 08:29:59.999,34
--> c,2024-03-01 08:10:00.000,2024-03-01 08:20:00.000,2024-03-01 08:19:59.999,22

-- match-subquery
SELECT * FROM (SELECT k, ts, v + 1 AS v FROM e WHERE v IS NOT NULL) MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts
  MEASURES A.v AS a, SUM(B.v * 2) AS b, COUNT(*) AS n, LAST(v) AS l, MATCH_ROWTIME() AS rt PATTERN (A B{1,2}? C)
  DEFINE B AS B.v > A.v, C AS v < LAST(B.v)) AS m;
--> k,a,b,n,l,rt
--> a,12,50,3,18,2024-03-01 08:10:36.000 | a,2,74,4,18,2024-03-01 08:10:36.000 | a,5,52,3,2,2024-03-01 08:08:06.000
--> b,14,80,3,3,2024-03-01 08:17:16.000 | b,24,64,3,14,2024-03-01 08:09:11.000 | b,3,78,3,35,2024-03-01 08:23:08.000
--> c,8,30,3,14,2024-03-01 08:09:31.000

-- match-window
CREATE VIEW m AS SELECT * FROM e MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES MATCH_ROWTIME() AS rt AFTER
  MATCH SKIP TO B PATTERN (A B) DEFINE B AS B.v > A.v);
SELECT window_start, COUNT(*) AS n FROM TABLE(TUMBLE(TABLE m, DESCRIPTOR(rt), INTERVAL '10' MINUTE)) GROUP BY
  window_start, window_end;
--> window_start,n
--> 2024-03-01 08:00:00.000,4 | 2024-03-01 08:10:00.000,5 | 2024-03-01 08:20:00.000,1

-- named-arguments
SELECT window_start, MAX(v) AS m FROM HOP(DATA => TABLE e, TIMECOL => DESCRIPTOR(ts), SLIDE => INTERVAL '5' MINUTE,
  SIZE => INTERVAL '15' MINUTE) GROUP BY window_start, window_end;
--> window_start,m
--> 2024-03-01 07:50:00.000,23 | 2024-03-01 07:55:00.000,31 | 2024-03-01 08:00:00.000,39 | 2024-03-01 08:05:00.000,39
--> 2024-03-01 08:10:00.000,39 | 2024-03-01 08:15:00.000,38 | 2024-03-01 08:20:00.000,38

-- nested
SELECT j.who.age, tags[1] AS tag, attrs['a'] AS a, MAP['x', id]['x'] AS m, CARDINALITY(items) AS c FROM j;
--> age,tag,a,m,c
--> 3,x,1,1,2 | NULL,NULL,NULL,2,0 | NULL,NULL,NULL,3,NULL

-- not-in
SELECT w FROM r WHERE k NOT IN (SELECT k FROM e);
--> w

-- not-in-empty
SELECT w FROM r WHERE k NOT IN (SELECT k FROM e WHERE v > 100);
--> w
--> 12 | 16 | 20 | 24 | 28 | 32 | 36 | 40 | 4 | 8

-- not-in-null
SELECT id FROM e WHERE k NOT IN (SELECT k FROM r);
--> id

-- order-limit
SELECT id FROM e ORDER BY v DESC, id LIMIT 4 OFFSET 2;
--> id
--> 22 | 23 | 24 | 3

-- order-nulls
SELECT k, w FROM r ORDER BY k, w FETCH FIRST 3 ROWS ONLY;
--> k,w
--> a,4 | NULL,16 | NULL,28

-- over-interval
SELECT id, SUM(v) OVER (PARTITION BY k ORDER BY ts RANGE BETWEEN INTERVAL '3:30' MINUTE TO SECOND PRECEDING AND
  CURRENT ROW) AS s FROM e;
--> id,s
--> 1,23 | 10,13 | 11,34 | 12,61 | 13,78 | 14,52 | 15,22 | 16,NULL | 17,NULL | 18,17 | 19,2 | 2,4 | 20,40 | 21,29
--> 22,59 | 23,34 | 24,38 | 3,54 | 4,7 | 5,21 | 6,29 | 7,29 | 8,30 | 9,41

-- over-number
SELECT id, FIRST_VALUE(v) OVER (PARTITION BY k ORDER BY ts) AS f, COUNT(DISTINCT v) OVER (PARTITION BY k ORDER BY ts)
  AS d FROM e;
--> id,f,d
--> 1,23,1 | 10,23,3 | 11,7,3 | 12,4,5 | 13,4,6 | 14,23,4 | 15,7,4 | 16,23,4 | 17,4,6 | 18,4,6 | 19,23,5 | 2,4,1
--> 20,23,6 | 21,4,7 | 22,4,8 | 23,23,7 | 24,4,9 | 3,23,2 | 4,7,1 | 5,7,2 | 6,4,2 | 7,4,2 | 8,4,3 | 9,4,4

-- over-row-number
SELECT id, ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts) AS n FROM e;
--> id,n
--> 1,1 | 10,3 | 11,3 | 12,6 | 13,7 | 14,4 | 15,4 | 16,5 | 17,8 | 18,9 | 19,6 | 2,1 | 20,7 | 21,10 | 22,11 | 23,8
--> 24,12 | 3,2 | 4,1 | 5,2 | 6,2 | 7,3 | 8,4 | 9,5

-- qualify
SELECT k, id FROM e QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY v + id DESC, id) <= 2;
--> k,id
--> a,22 | a,24 | b,20 | b,23 | c,11 | c,15

-- regroup
SELECT k, SUM(n) AS s FROM (SELECT k, COUNT(*) AS n FROM e GROUP BY k) GROUP BY k;
--> k,s
--> a,12 | b,8 | c,4

-- same-names
SELECT e.k, r.k, id, id, v + 1 FROM e LEFT JOIN r ON e.k = r.k AND w = 8 WHERE id < 6;
--> k,k0,id,id0,EXPR$4
--> a,a,2,2,5 | b,NULL,1,1,24 | b,NULL,3,3,32 | c,NULL,4,4,8 | c,NULL,5,5,15

-- scalar
SELECT id, v - (SELECT MIN(v) FROM e) AS above FROM e WHERE v > (SELECT AVG(v) FROM e);
--> id,above
--> 1,22 | 12,23 | 14,38 | 15,21 | 20,37 | 22,29 | 23,33 | 24,37 | 3,30 | 6,24

-- scalar-correlated
SELECT id, (SELECT COUNT(*) FROM r WHERE r.k = e.k) AS n FROM e;
--> id,n
--> 1,6 | 10,6 | 11,0 | 12,2 | 13,2 | 14,6 | 15,0 | 16,6 | 17,2 | 18,2 | 19,6 | 2,2 | 20,6 | 21,2 | 22,2 | 23,6 | 24,2
--> 3,6 | 4,0 | 5,0 | 6,2 | 7,2 | 8,2 | 9,2

-- session-filter
SELECT k, window_start, window_end, COUNT(*) AS n FROM TABLE(SESSION(TABLE e PARTITION BY k, DESCRIPTOR(ts), INTERVAL
  '4' MINUTE)) WHERE v > 15 GROUP BY k, window_start, window_end;
--> k,window_start,window_end,n
--> a,2024-03-01 08:07:39.000,2024-03-01 08:14:36.000,3 | a,2024-03-01 08:16:31.000,2024-03-01 08:23:48.000,2
--> a,2024-03-01 08:24:48.000,2024-03-01 08:28:48.000,1 | b,2024-03-01 08:03:20.000,2024-03-01 08:09:07.000,2
--> b,2024-03-01 08:11:21.000,2024-03-01 08:15:21.000,1 | b,2024-03-01 08:18:01.000,2024-03-01 08:22:01.000,1
--> b,2024-03-01 08:23:08.000,2024-03-01 08:27:08.000,1 | c,2024-03-01 08:14:41.000,2024-03-01 08:18:41.000,1

-- session-other-key
SELECT k, window_start, window_end, COUNT(*) AS n FROM TABLE(SESSION(TABLE e, DESCRIPTOR(ts), INTERVAL '2' MINUTE))
  GROUP BY k, window_start, window_end;
--> k,window_start,window_end,n
--> a,2024-03-01 08:03:20.000,2024-03-01 08:13:21.000,7 | a,2024-03-01 08:14:41.000,2024-03-01 08:21:48.000,4
--> a,2024-03-01 08:23:08.000,2024-03-01 08:26:48.000,1 | b,2024-03-01 08:03:20.000,2024-03-01 08:13:21.000,4
--> b,2024-03-01 08:14:41.000,2024-03-01 08:21:48.000,3 | b,2024-03-01 08:23:08.000,2024-03-01 08:26:48.000,1
--> c,2024-03-01 08:03:20.000,2024-03-01 08:13:21.000,3 | c,2024-03-01 08:14:41.000,2024-03-01 08:21:48.000,1

-- session-rows
SELECT id, window_start, window_end FROM TABLE(SESSION(TABLE e PARTITION BY k, DESCRIPTOR(ts), INTERVAL '4' MINUTE));
--> id,window_start,window_end
--> 1,2024-03-01 08:03:20.000,2024-03-01 08:09:07.000 | 10,2024-03-01 08:09:11.000,2024-03-01 08:15:21.000
--> 11,2024-03-01 08:06:47.000,2024-03-01 08:13:31.000 | 12,2024-03-01 08:05:00.000,2024-03-01 08:14:36.000
--> 13,2024-03-01 08:05:00.000,2024-03-01 08:14:36.000 | 14,2024-03-01 08:09:11.000,2024-03-01 08:15:21.000
--> 15,2024-03-01 08:14:41.000,2024-03-01 08:18:41.000 | 16,2024-03-01 08:15:26.000,2024-03-01 08:22:01.000
--> 17,2024-03-01 08:16:11.000,2024-03-01 08:23:48.000 | 18,2024-03-01 08:16:11.000,2024-03-01 08:23:48.000
--> 19,2024-03-01 08:15:26.000,2024-03-01 08:22:01.000 | 2,2024-03-01 08:05:00.000,2024-03-01 08:14:36.000
--> 20,2024-03-01 08:15:26.000,2024-03-01 08:22:01.000 | 21,2024-03-01 08:16:11.000,2024-03-01 08:23:48.000
--> 22,2024-03-01 08:16:11.000,2024-03-01 08:23:48.000 | 23,2024-03-01 08:23:08.000,2024-03-01 08:27:08.000
--> 24,2024-03-01 08:24:48.000,2024-03-01 08:28:48.000 | 3,2024-03-01 08:03:20.000,2024-03-01 08:09:07.000
--> 4,2024-03-01 08:06:47.000,2024-03-01 08:13:31.000 | 5,2024-03-01 08:06:47.000,2024-03-01 08:13:31.000
--> 6,2024-03-01 08:05:00.000,2024-03-01 08:14:36.000 | 7,2024-03-01 08:05:00.000,2024-03-01 08:14:36.000
--> 8,2024-03-01 08:05:00.000,2024-03-01 08:14:36.000 | 9,2024-03-01 08:05:00.000,2024-03-01 08:14:36.000

-- temporal-key
CREATE TABLE x (PRIMARY KEY (id) NOT ENFORCED) LIKE e;
SELECT r.w, x.v FROM r JOIN x FOR SYSTEM_TIME AS OF r.ts ON x.id = r.w / 4 AND x.v > 3;
--> w,v
--> 12,31 | 16,7 | 20,14 | 24,25 | 36,11 | 40,13 | 8,4

-- topn-range
SELECT k, id, n FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY v DESC, id) AS n FROM e) WHERE n BETWEEN 2
  AND 3 AND id > 2;
--> k,id,n
--> a,22,2 | a,6,3 | b,20,2 | b,23,3 | c,11,3 | c,5,2

-- union-types
SELECT v FROM e UNION SELECT w * 0.5 FROM r UNION SELECT CAST(NULL AS INT);
--> v
--> 1.0 | 10.0 | 11.0 | 12.0 | 13.0 | 14.0 | 16.0 | 17.0 | 18.0 | 2.0 | 20.0 | 22.0 | 23.0 | 24.0 | 25.0 | 30.0 | 31.0
--> 34.0 | 38.0 | 39.0 | 4.0 | 6.0 | 7.0 | 8.0 | NULL

-- unnest
SELECT id, t.tag FROM j CROSS JOIN UNNEST(tags) AS t (tag) WHERE tag <> 'y';
--> id,tag
--> 1,x

-- unnest-map
SELECT id, a, b FROM j, UNNEST(attrs) AS t (a, b);
--> id,a,b
--> 1,a,1

-- unnest-rows
SELECT id, n, q, who.name FROM j LEFT JOIN UNNEST(j.items) AS t (n, q) ON TRUE;
--> id,n,q,name
--> 1,p,1,ann | 1,q,2,ann | 2,NULL,NULL,bo | 3,NULL,NULL,NULL

-- using
SELECT k, id, w FROM e JOIN r USING (k) WHERE id < 5;
--> k,id,w
--> a,2,4 | a,2,8 | b,1,12 | b,1,20 | b,1,24 | b,1,32 | b,1,36 | b,1,40 | b,3,12 | b,3,20 | b,3,24 | b,3,32 | b,3,36
--> b,3,40

-- values
SELECT n, s FROM (VALUES (1, 'a'), (2.5, 'b')) AS t (n, s);
--> n,s
--> 1.0,a | 2.5,b

-- window-anti
SELECT a.id FROM (SELECT * FROM TABLE(TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '10' MINUTE))) a WHERE NOT EXISTS
  (SELECT * FROM (SELECT * FROM TABLE(TUMBLE(TABLE r, DESCRIPTOR(ts), INTERVAL '10' MINUTE))) b WHERE a.k = b.k AND
  a.window_start = b.window_start AND a.window_end = b.window_end);
--> id
--> 11 | 12 | 13 | 15 | 17 | 18 | 21 | 22 | 24 | 4 | 5

-- window-dedup
SELECT id, k, window_start FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY window_start, window_end, k ORDER BY ts
  DESC) AS n FROM TABLE(TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '10' MINUTE))) WHERE n = 1;
--> id,k,window_start
--> 10,b,2024-03-01 08:00:00.000 | 11,c,2024-03-01 08:00:00.000 | 15,c,2024-03-01 08:10:00.000
--> 20,b,2024-03-01 08:10:00.000 | 22,a,2024-03-01 08:10:00.000 | 23,b,2024-03-01 08:20:00.000
--> 24,a,2024-03-01 08:20:00.000 | 9,a,2024-03-01 08:00:00.000

-- window-full
SELECT a.id, b.w FROM (SELECT * FROM TABLE(TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '10' MINUTE))) a FULL JOIN (SELECT
  * FROM TABLE(TUMBLE(TABLE r, DESCRIPTOR(ts), INTERVAL '10' MINUTE))) b ON a.k = b.k AND a.window_start =
  b.window_start AND a.window_end = b.window_end;
--> id,w
--> 1,12 | 10,12 | 11,NULL | 12,NULL | 13,NULL | 14,20 | 14,24 | 15,NULL | 16,20 | 16,24 | 17,NULL | 18,NULL | 19,20
--> 19,24 | 2,4 | 2,8 | 20,20 | 20,24 | 21,NULL | 22,NULL | 23,32 | 23,36 | 23,40 | 24,NULL | 3,12 | 4,NULL | 5,NULL
--> 6,4 | 6,8 | 7,4 | 7,8 | 8,4 | 8,8 | 9,4 | 9,8 | NULL,16 | NULL,28

-- window-in-aggregate
SELECT window_start, SUM(TIMESTAMPDIFF(SECOND, window_start, ts)) AS s FROM TABLE(TUMBLE(TABLE e, DESCRIPTOR(ts),
  INTERVAL '10' MINUTE)) WHERE window_end > TIMESTAMP '2024-03-01 08:10:00' GROUP BY window_start, window_end;
--> window_start,s
--> 2024-03-01 08:10:00.000,3588 | 2024-03-01 08:20:00.000,476

-- window-over-dedup
CREATE VIEW l AS SELECT k, ts, v FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts DESC) AS n FROM e)
  WHERE n = 1;
SELECT window_start, COUNT(*) AS n FROM TABLE(TUMBLE(TABLE l, DESCRIPTOR(ts), INTERVAL '1' DAY)) GROUP BY
  window_start, window_end;
--> window_start,n
--> 2024-03-01 00:00:00.000,3

-- window-rollup
SELECT window_start, k, SUM(v) AS s FROM TABLE(TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '10' MINUTE)) GROUP BY
  window_start, window_end, ROLLUP (k);
--> window_start,k,s
--> 2024-03-01 08:00:00.000,a,41 | 2024-03-01 08:00:00.000,b,67 | 2024-03-01 08:00:00.000,c,34
--> 2024-03-01 08:00:00.000,NULL,142 | 2024-03-01 08:10:00.000,a,100 | 2024-03-01 08:10:00.000,b,79
--> 2024-03-01 08:10:00.000,c,22 | 2024-03-01 08:10:00.000,NULL,201 | 2024-03-01 08:20:00.000,a,38
--> 2024-03-01 08:20:00.000,b,34 | 2024-03-01 08:20:00.000,NULL,72

-- window-start-only
SELECT window_start, COUNT(*) AS n FROM TABLE(TUMBLE(TABLE e, DESCRIPTOR(ts), INTERVAL '10' MINUTE)) GROUP BY
  window_start;
--> window_start,n
--> 2024-03-01 08:00:00.000,11 | 2024-03-01 08:10:00.000,11 | 2024-03-01 08:20:00.000,2

-- window-subquery
SELECT window_end, SUM(d) AS d FROM TABLE(TUMBLE((SELECT ts, v * 2 + 0.5 AS d FROM e WHERE k <> 'a'), DESCRIPTOR(ts),
  INTERVAL '10' MINUTE)) GROUP BY window_start, window_end;
--> window_end,d
--> 2024-03-01 08:10:00.000,205.0 | 2024-03-01 08:20:00.000,204.0 | 2024-03-01 08:30:00.000,68.5
