-- What the drivers' tests read. For PostgreSQL, drop NOT ENFORCED and the options, make `name` text and fill `numbers`.
CREATE TABLE people (
  id int8 PRIMARY KEY NOT ENFORCED, name character varying NOT NULL, score FLOAT(53), balance numeric(8, 2),
  active bool, born date, seen timestamp(3), photo bytea, tags text[]
) WITH ('connector' = 'keystead');
CREATE TABLE "Visits" (page text, person int4, hits int2, PRIMARY KEY (person, page) NOT ENFORCED)
  WITH ('connector' = 'keystead');
CREATE TABLE numbers (n int4)
  WITH ('connector' = 'datagen', 'fields.n.kind' = 'sequence', 'fields.n.start' = '1', 'fields.n.end' = '3');
CREATE VIEW names AS SELECT id, name FROM people;
CREATE MATERIALIZED VIEW counts AS SELECT n, COUNT(*) AS total FROM numbers GROUP BY n;
INSERT INTO people VALUES
  (1, 'ann', 1.5, 10.25, TRUE, DATE '1990-01-02', TIMESTAMP '2025-03-03 08:00:00.250', 'ab'::bytea, ARRAY['a', 'b c']);
INSERT INTO people (id, name) VALUES (2, 'bob');
