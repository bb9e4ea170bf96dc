-- psql.out is what PostgreSQL 15 prints for this, over the tables of schema.sql: psql -XAq -f psql.sql 2>/dev/null
\d
\dm
\di
\df
\dT
\ds
\dp
\d+ people
\d "Visits"
\d people_pkey
\d counts
\d names
\echo information_schema
SELECT * FROM information_schema.columns WHERE table_name IN ('people', 'Visits') ORDER BY table_name, ordinal_position;
SELECT * FROM information_schema.table_constraints JOIN information_schema.key_column_usage k USING (table_name, constraint_name)
  WHERE k.table_schema = 'public' ORDER BY 1, ordinal_position;
SELECT * FROM pg_indexes WHERE schemaname = current_schema ORDER BY 2;
SELECT matviewname, ispopulated FROM pg_matviews;
-- Grafana finds tables along the search path like this.
SELECT quote_ident(table_name) FROM information_schema.tables WHERE table_type = 'BASE TABLE' AND table_schema IN (
  SELECT trim(path[i]) FROM string_to_array(current_setting('search_path'), ',') path,
    generate_series(array_lower(path, 1), array_upper(path, 1)) i) ORDER BY 1;
\echo names and ids
SELECT current_user, user, current_database(), current_schemas(true), current_setting('server_version_num')::int / 100;
SELECT '"Visits"'::regclass, to_regclass('Visits'), 'public.PEOPLE'::regclass::oid::regclass, 'int8[]'::regtype, 1114::regtype;
SELECT format_type(1700, 524294), format_type(1043, NULL), quote_ident('user'), parse_ident('A."b C"'), pg_size_pretty(123456789::int8);
SELECT has_table_privilege('people', 'insert'), has_schema_privilege('public', 'usage'), pg_typeof(1 + 1::int8);
\echo joins and subqueries
SELECT c.relname, i.indkey, i.indkey[0], (i.indkey::int2[])[1], array_position(i.indkey, 1::int2) FROM pg_index i
  RIGHT JOIN pg_class c ON i.indrelid = c.oid AND c.relname <> 'people' WHERE relnamespace = 2200 ORDER BY 1;
SELECT c.relname, a.attname FROM pg_class c
  LEFT JOIN (pg_index i JOIN pg_attribute a ON attrelid = indrelid AND attnum = ANY (indkey)) ON indrelid = c.oid
  WHERE relnamespace = 'public'::regnamespace AND (a.attname IS NULL OR attnum = 1) ORDER BY 2 DESC, 1;
SELECT relname, l.* FROM pg_class c LEFT JOIN LATERAL (SELECT attname, 1 AS one FROM pg_attribute WHERE attrelid = c.oid AND attnum > 1
  ORDER BY attnum LIMIT 1 OFFSET 1) l ON true WHERE relnamespace = 2200 AND relkind = 'r' ORDER BY 1;
SELECT conname, ARRAY(SELECT attname FROM unnest(conkey) WITH ORDINALITY k(n, o) JOIN pg_attribute ON attnum = n AND attrelid = conrelid
  ORDER BY o), (WITH w AS (SELECT conkey[1] AS k) SELECT (SELECT k FROM w)) FROM pg_constraint WHERE connamespace = 2200 ORDER BY 1;
SELECT relname FROM pg_class c WHERE relnamespace = 2200 AND NOT EXISTS (SELECT FROM pg_index WHERE c.oid IN (indrelid, indexrelid)) ORDER BY 1;
SELECT 1 NOT IN (SELECT NULL::int), 1 = ANY ('{}'), NULL::int <> ALL ('{}'), 2 > ALL (ARRAY[1, NULL]), NULL IS NOT TRUE, user;
\echo groups and sets
SELECT attrelid::regclass::text AS t, count(*), count(DISTINCT atttypid), sum(attlen) FILTER (WHERE attlen > 0), bool_or(attnotnull),
  string_agg(attname, ',' ORDER BY attnum DESC), rank() OVER (ORDER BY count(*)) FROM pg_attribute
  WHERE attrelid = ANY ('{people,names,counts,numbers}'::regclass[]) AND attnum > 0 GROUP BY t HAVING count(*) > 1 ORDER BY 1;
SELECT count(*), max(relname), array_agg(oid) FROM pg_class WHERE false;
SELECT DISTINCT ON (relkind) relkind, relname FROM pg_class WHERE relnamespace = 2200 ORDER BY relkind, relname DESC;
SELECT unnest(ARRAY[1, 2, 3]), generate_series(4, 1, -2), user;
(SELECT relkind::text FROM pg_class WHERE relnamespace = 2200 EXCEPT ALL VALUES ('r'), ('v')) UNION ALL SELECT NULL ORDER BY 1;
WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT n * 2 % 7 FROM (SELECT * FROM r) s) SELECT n FROM r, pg_namespace WHERE oid = 11 ORDER BY 1;
SELECT format('%I.%L %s', 'A', 'b''c', true), split_part('a.b.c', '.', -1), substring('abcd' FROM 0 FOR 3), substring('a(1)' FROM '\((.)'),
  right('abc', -1), trim(leading 'x' FROM 'xax'), 'a_b' LIKE 'a\_%', concat('a', NULL, 1), json_build_object('a', ARRAY[1]), user;
SELECT regexp_replace(relname, '[ei]', '.'), count(*) FROM pg_class c, pg_attribute
  WHERE attrelid = c.oid AND attnum > 0 AND relnamespace = 2200 AND pg_has_role(relowner, 'USAGE') GROUP BY c.oid ORDER BY 1;
\echo what DataFusion runs
SELECT relname, relnatts > 1.5 AS wide FROM pg_class WHERE oid = 'people'::regclass;
SELECT reverse(attname) AS r, format_type(atttypid, atttypmod) AS t, lag(attnum) OVER (ORDER BY attnum) AS l FROM pg_catalog.pg_attribute
  JOIN pg_class c ON c.oid = attrelid WHERE relname = 'names' AND attnum > 0.5 ORDER BY attnum;
SELECT md5(current_database()) AS m;
\echo errors
SELECT 'nobody'::regclass;
\echo :SQLSTATE
SELECT oid FROM pg_class, pg_type;
\echo :SQLSTATE
SELECT relname, count(*) FROM pg_class;
\echo :SQLSTATE
SELECT (SELECT oid FROM pg_class);
\echo :SQLSTATE
SELECT nothing FROM pg_class;
\echo :SQLSTATE
SELECT value FROM information_schema.df_settings;
\echo :SQLSTATE
SELECT hasindex FROM pg_tables;
\echo :SQLSTATE
SELECT daticurules FROM pg_database;
\echo :SQLSTATE
SELECT 1024 * 1024 * 4096 FROM pg_am;
\echo :SQLSTATE
SELECT typlen * 1073741824 FROM pg_type WHERE oid = 20;
\echo :SQLSTATE
SELECT amname COLLATE "nowhere" FROM pg_am;
\echo :SQLSTATE
SELECT min(oid) FROM (SELECT a.oid, n.oid FROM pg_am a, pg_namespace n) t;
\echo :SQLSTATE
SELECT 1 FROM pg_am UNION SELECT 'a';
\echo :SQLSTATE
SELECT amname FROM pg_am WHERE amname LIKE 'h!' ESCAPE '!';
\echo :SQLSTATE
SELECT relname FROM pg_class WHERE oid = 'nobody'::regclass;
\echo :SQLSTATE
SELECT 1 FROM pg_attribute WHERE atttypid = 'nothing'::regtype;
\echo :SQLSTATE
-- The fraction sends this to DataFusion, whose errors at run time all have one SQLSTATE.
SELECT 1.5 FROM pg_attribute WHERE atttypid = 'nothing'::regtype;
\echo :ERROR
SELECT (SELECT oid FROM pg_am ORDER BY oid);
\echo :SQLSTATE
\echo transactions and settings
\t on
SAVEPOINT a;
\echo :SQLSTATE
BEGIN \; SET application_name = 'a' \; SAVEPOINT a \; SET LOCAL application_name = 'b' \; SELECT current_setting('application_name');
ROLLBACK TO a;
SHOW application_name;
RELEASE a;
RELEASE a;
\echo :SQLSTATE
ROLLBACK;
SHOW application_name;
SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY;
INSERT INTO people (id, name) VALUES (3, 'cy');
\echo :SQLSTATE
RESET ALL;
SHOW transaction_read_only;
CREATE TEMPORARY VIEW mine AS SELECT 1 AS one;
DISCARD ALL;
SELECT to_regclass('mine') IS NULL;
\echo queries over the grid
SELECT * FROM people ORDER BY id LIMIT '5' OFFSET NULL;
SELECT round(score::numeric, 2), balance::numeric, '1.50'::numeric, score::int, active::text, 0.1::float * 3, CAST(0.1234567891 AS FLOAT(53)),
  name || id, born + 1, born - DATE '1990-01-01', seen - TIMESTAMP '2025-01-01 00:00:00', pg_catalog.upper(name), id::pg_catalog.int4
  FROM people WHERE id = ANY ('{1,3}') AND name = 'ann' COLLATE "C";
SELECT round(avg(score)::numeric, 1), sum(balance)::int, count(*)::text, max(id) = ANY ('{}') FROM people;
SELECT score::int, count(*) FROM people GROUP BY score::int HAVING sum(balance)::int = 10 ORDER BY score::int;
SELECT '1 hour 30 minutes'::interval, INTERVAL '5m', '-1 days -02:00:00.5'::interval, INTERVAL '1 year 2 mons', to_timestamp(1700000000.5)::timestamp;
SELECT '{1, NULL}'::int8[], '{"a,b","", "NULL",c\\d}'::text[], '{1.25}'::numeric[], '\x00ff'::bytea, encode(decode('0aff', 'hex'), 'hex');
SELECT 'x' = ANY (ARRAY['a', NULL]), 1e15::float8, 1e-5::float8, 100::float4, TIME '10:00:00', 12345678901234567890123456789012.345;
SELECT regexp_replace('aXbx', '(x)', '<\1\&>', 'gi'), regexp_replace('abc', 'b*', '-', 'g'), regexp_replace('aa', 'a', 'b', '');
SELECT to_timestamp('2024-03-05 10:11', 'YYYY-MM-DD HH24:MI')::timestamp, to_date('05 Mar 2024', 'DD Mon YYYY'), length(gen_random_uuid()::text);
SELECT floor(extract(epoch FROM seen) / 60) * 60 AS "time", avg(score) FROM people
  WHERE seen BETWEEN '2025-01-01T00:00:00Z' AND '2026-01-01T00:00:00.123Z' GROUP BY 1 ORDER BY 1;
COPY (SELECT * FROM people ORDER BY id) TO STDOUT (FORMAT csv, HEADER);
\echo ANY of computed arrays
SELECT x = ANY (a), x <> ANY (a), x < ANY (a), x <= ANY (a), x > ANY (a), x >= ANY (a), x <> ALL (a)
  FROM (VALUES (1, '{1,NULL}'::int[]), (2, '{1,2}'::int[]), (3, '{}'::int[]), (4, NULL::int[])) arrays (n, a),
    (VALUES (1), (3), (NULL::int)) sought (x) ORDER BY n, x NULLS LAST;
SELECT count(*) FROM people WHERE NOT (name = ANY (array_append(tags, NULL)));
\echo idioms in the queries that DataFusion runs
SELECT 1.5, '{a,b}'::text[], 1 = ANY (array_append(ARRAY[typlen], NULL)) FROM pg_type WHERE oid = 23;
SELECT 1.5, oid::regtype, 'int8'::regtype::oid, current_schema, array_upper(ARRAY[7], 1) FROM keystead.pg_catalog.pg_type
  WHERE oid IN ('int4'::regtype) AND typtype = ANY ('{b,c}') AND typname OPERATOR(pg_catalog.!~) 'x';
SELECT 1.5, k.word, k.* FROM pg_catalog.pg_get_keywords() k WHERE word = 'all';
SELECT typoutput, typsend, regexp_replace('a', '^a', 'b', 'm'), parse_ident('a.b()', false) FROM pg_type WHERE oid = 23;
\echo strings that look like syntax
SELECT $$version()$$ FROM people WHERE id = 1;
SET application_name = 'default' \; SHOW application_name \; SET application_name TO DEFAULT \; SHOW application_name;
