-- The views of pg_catalog and information_schema. data/relations.txt has the order and types of their columns; one that
-- is not selected here is NULL.

CREATE VIEW pg_roles AS
SELECT * FROM pg_authid;

CREATE VIEW pg_user AS
SELECT rolname AS usename, oid AS usesysid, rolcreatedb AS usecreatedb, rolsuper AS usesuper,
  rolreplication AS userepl, rolbypassrls AS usebypassrls
FROM pg_authid;

CREATE VIEW pg_tables AS
SELECT relnamespace::regnamespace AS schemaname, relname AS tablename, current_user AS tableowner,
  relhasindex AS hasindexes, false AS hasrules, false AS hastriggers, false AS rowsecurity
FROM pg_class WHERE relkind = 'r';

CREATE VIEW pg_views AS
SELECT relnamespace::regnamespace AS schemaname, relname AS viewname, current_user AS viewowner,
  pg_get_viewdef(oid) AS definition
FROM pg_class WHERE relkind = 'v';

CREATE VIEW pg_matviews AS
SELECT 'public' AS schemaname, relname AS matviewname, current_user AS matviewowner, relhasindex AS hasindexes,
  relispopulated AS ispopulated, pg_get_viewdef(oid) AS definition
FROM pg_class WHERE relkind = 'm';

CREATE VIEW pg_indexes AS
SELECT 'public' AS schemaname, t.relname AS tablename, i.relname AS indexname, pg_get_indexdef(i.oid) AS indexdef
FROM pg_index JOIN pg_class t ON t.oid = indrelid JOIN pg_class i ON i.oid = indexrelid;

CREATE VIEW pg_stat_user_tables AS
SELECT oid AS relid, 'public' AS schemaname, relname
FROM pg_class WHERE relkind IN ('r', 'm') AND relnamespace = 'public'::regnamespace;

CREATE VIEW pg_stat_gssapi AS
SELECT pg_backend_pid() AS pid, false AS gss_authenticated, false AS encrypted;

CREATE VIEW schemata AS
SELECT current_catalog AS catalog_name, nspname AS schema_name, current_user AS schema_owner FROM pg_namespace;

-- Unlike Postgres', this and the next list materialized views, so that tools such as Grafana offer them.
CREATE VIEW tables AS
SELECT current_catalog AS table_catalog, relnamespace::regnamespace AS table_schema, relname AS table_name,
  CASE relkind WHEN 'r' THEN 'BASE TABLE' ELSE 'VIEW' END AS table_type,
  CASE WHEN has_table_privilege(oid, 'insert') THEN 'YES' ELSE 'NO' END AS is_insertable_into, 'NO' AS is_typed
FROM pg_class WHERE relkind <> 'i';

CREATE VIEW columns AS
SELECT table_catalog, table_schema, table_name, attname AS column_name, attnum AS ordinal_position,
  CASE WHEN attnotnull THEN 'NO' ELSE 'YES' END AS is_nullable,
  CASE typcategory WHEN 'A' THEN 'ARRAY' ELSE format_type(atttypid, NULL) END AS data_type,
  CASE typname WHEN 'text' THEN 1 << 30 END AS character_octet_length,
  CASE radix WHEN 10 THEN (atttypmod - 4) >> 16 ELSE bits END AS numeric_precision, radix AS numeric_precision_radix,
  CASE radix WHEN 10 THEN (atttypmod - 4) & 65535 ELSE scale END AS numeric_scale,
  CASE WHEN typname = 'date' THEN 0 WHEN typcategory IN ('D', 'T') THEN coalesce(nullif(atttypmod, -1), 6) END
    AS datetime_precision,
  table_catalog AS udt_catalog, 'pg_catalog' AS udt_schema, typname AS udt_name, attnum::text AS dtd_identifier,
  'NO' AS is_self_referencing, CASE attidentity WHEN '' THEN 'NO' ELSE 'YES' END AS is_identity,
  CASE attidentity WHEN 'd' THEN 'BY DEFAULT' END AS identity_generation, 'NO' AS identity_cycle,
  CASE attgenerated WHEN '' THEN 'NEVER' ELSE 'ALWAYS' END AS is_generated,
  CASE attgenerated WHEN '' THEN adbin END AS column_default,
  CASE attgenerated WHEN 's' THEN adbin END AS generation_expression,
  is_insertable_into AS is_updatable
FROM information_schema.tables
JOIN pg_class c ON relname = table_name AND relnamespace::regnamespace::text = table_schema
JOIN pg_attribute ON attrelid = c.oid
JOIN pg_type t ON t.oid = atttypid
LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
LEFT JOIN (
  VALUES ('int2', 2, 16, 0), ('int4', 2, 32, 0), ('int8', 2, 64, 0), ('float4', 2, 24, NULL), ('float8', 2, 53, NULL),
    ('numeric', 10, NULL, NULL)
) numbers (typname, radix, bits, scale) USING (typname);

CREATE VIEW views AS
SELECT current_catalog AS table_catalog, schemaname AS table_schema, viewname AS table_name,
  definition AS view_definition, 'NONE' AS check_option, 'NO' AS is_updatable, 'NO' AS is_insertable_into,
  'NO' AS is_trigger_updatable, 'NO' AS is_trigger_deletable, 'NO' AS is_trigger_insertable_into
FROM pg_views;

CREATE VIEW table_constraints AS
SELECT current_catalog AS constraint_catalog, 'public' AS constraint_schema, conname AS constraint_name,
  current_catalog AS table_catalog, 'public' AS table_schema, relname AS table_name, 'PRIMARY KEY' AS constraint_type,
  'NO' AS is_deferrable, 'NO' AS initially_deferred, 'YES' AS enforced
FROM pg_constraint JOIN pg_class c ON c.oid = conrelid;

CREATE VIEW key_column_usage AS
SELECT current_catalog AS constraint_catalog, 'public' AS constraint_schema, conname AS constraint_name,
  current_catalog AS table_catalog, 'public' AS table_schema, relname AS table_name, attname AS column_name,
  attnum AS ordinal_position
FROM pg_constraint JOIN pg_class c ON c.oid = conrelid JOIN pg_attribute ON attrelid = conindid;

CREATE VIEW constraint_column_usage AS
SELECT table_catalog, table_schema, table_name, column_name, constraint_catalog, constraint_schema, constraint_name
FROM information_schema.key_column_usage;
