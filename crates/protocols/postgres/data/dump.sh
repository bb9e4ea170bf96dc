#!/usr/bin/env bash
# Writes the generated files here: the names and numbers that clients expect of PostgreSQL 15, as a new database of it
# reports them. The arguments are passed to psql.
set -euo pipefail
cd "$(dirname "$0")"
connection=("$@")
dump() { psql -XA -P footer=off "${connection[@]}" -c "$2" >"$1.txt"; }

# A view is listed if views.sql defines it, or if a grid has nothing of its kind.
views='{pg_available_extensions,pg_indexes,pg_matviews,pg_policies,pg_prepared_xacts,pg_publication_tables,
  pg_replication_slots,pg_roles,pg_rules,pg_sequences,pg_settings,pg_stat_gssapi,pg_stat_user_tables,pg_stats,pg_tables,
  pg_user,pg_views,check_constraints,columns,constraint_column_usage,domains,key_column_usage,parameters,
  referential_constraints,routines,schemata,sequences,table_constraints,tables,triggers,views}'
dump relations "SELECT c.oid, relnamespace::regnamespace AS schema, relname, relkind,
    string_agg(attname || ':' || b.typname || CASE WHEN attnotnull THEN '!' ELSE '' END, ' ' ORDER BY attnum) AS columns
  FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 JOIN pg_type t ON t.oid = atttypid
  JOIN pg_type b ON b.oid = CASE WHEN t.typtype = 'd' THEN t.typbasetype WHEN t.oid >= 10000 THEN 1009 ELSE t.oid END
  WHERE relnamespace = 11 AND relkind = 'r' OR relname = ANY ('$views') GROUP BY c.oid ORDER BY 2, 3"

types="SELECT * FROM pg_type t WHERE oid < 10000
  AND NOT EXISTS (SELECT FROM pg_type e WHERE e.oid IN (t.oid, t.typelem) AND e.typtype NOT IN ('b', 'p'))"
dump pg_type "SELECT oid, typname, typlen, typcategory, typelem, typarray, typalign, typstorage, typcollation, typbyval,
    typtype, typispreferred, typdelim, typinput::oid, typreceive::oid, typnamespace, typowner, typisdefined,
    typtypmod, typoutput::oid, typsend::oid, typmodin::oid, typmodout::oid, typanalyze::oid, typsubscript::oid
  FROM ($types) t ORDER BY 1"
dump pg_proc "SELECT oid, proname, pronamespace, proowner, prokind, pronargs, proargtypes, prorettype FROM pg_proc
  WHERE oid < 10000 ORDER BY 1"
dump keywords "SELECT catcode, barelabel, catdesc, baredesc, string_agg(word, ' ' ORDER BY word) AS words
  FROM pg_get_keywords() GROUP BY 1, 2, 3, 4 ORDER BY 1, 2"
