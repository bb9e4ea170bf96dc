//! Entries of the catalogue.

use super::{Script, lines};
use keystead_sql_planner::catalog::{Catalog, Entry};
use keystead_stream::testing::Setup;

const TABLE: &str = "CREATE TEMPORARY TABLE IF NOT EXISTS default_database.`odd ``name` (
  id BIGINT COMMENT 'it''s the key',
  twice AS id * 2 COMMENT 'computed',
  nested MAP<STRING, ARRAY<ROW<`a b` DECIMAL(5, 2), c INT>>>,
  made TIMESTAMP_LTZ(3),
  origin STRING METADATA FROM 'file.path' VIRTUAL,
  WATERMARK FOR made AS made - INTERVAL '1' SECOND,
  CONSTRAINT pk PRIMARY KEY (id) NOT ENFORCED
) COMMENT 'all of it' WITH ('connector' = 'filesystem', 'path' = 't', 'format' = 'json')";

fn defined(text: &str) -> Catalog {
    let mut script = Script::default();
    script.execute(text, &[]).unwrap();
    script.catalog
}

#[test]
fn show_create_gives_a_statement_that_defines_the_same() {
    let catalog = defined(&format!("{TABLE}; CREATE VIEW v (a, b) AS SELECT id, twice FROM `odd ``name` -- a comment"));
    let shown: Vec<String> = catalog.entries.iter().map(|(name, entry)| entry.to_sql(name)).collect();
    assert_eq!(defined(&shown.join(";")), catalog);
    assert_eq!(serde_json::from_slice::<Catalog>(&serde_json::to_vec(&catalog).unwrap()).unwrap(), catalog);
}

#[test]
fn describe_lists_columns_in_their_declared_order() {
    let rows: Vec<String> = defined(TABLE).entries["odd `name"].describe().iter().map(|row| row.join("|")).collect();
    assert_eq!(rows[..2], ["id|BIGINT|false|PRI(id)||", "twice|BIGINT|true||AS id * 2|"]);
    assert_eq!(rows[3], "made|TIMESTAMP(3)|true|||made - INTERVAL '1' SECOND");
    assert_eq!(rows[4], "origin|STRING|true||METADATA FROM 'file.path' VIRTUAL|");
}

#[test]
fn defaults_and_lengths_belong_to_a_table_without_a_connector() {
    let base = "CREATE TABLE t (id SERIAL PRIMARY KEY, password VARCHAR(5) DEFAULT 'x', at TIMESTAMPTZ)";
    let like = |rest: &str| defined(&format!("{base}; CREATE TABLE u {rest}")).entries["u"].to_sql("t");
    assert_eq!(like("LIKE t"), defined(base).entries["t"].to_sql("t"));
    assert!(like("LIKE t").contains("'length.password' = '5'"));
    let printed = like("WITH ('connector' = 'print') LIKE t (EXCLUDING OPTIONS)");
    assert!(printed.contains("`password` STRING,\n  `at` TIMESTAMP_LTZ") && !printed.contains("length"), "{printed}");
    for (statement, cause) in [
        ("CREATE TABLE u WITH ('connector' = 'print') LIKE t", "cannot be given a connector"),
        ("CREATE TABLE u (n INT DEFAULT 1) WITH ('connector' = 'print')", "has a default"),
        ("CREATE TABLE u (n SERIAL DEFAULT 1)", "two defaults"),
        ("CREATE TABLE u (s STRING) WITH ('connector' = 'print', 'length.s' = '1')", "has no option"),
        ("CREATE TABLE u (s STRING) WITH ('length.s' = 'long')", "invalid value"),
        ("CREATE TABLE u (s STRING) WITH ('connector' = 'keystead', 'managed' = 'true')", "has no option"),
    ] {
        let Err(error) = Script::default().execute(&format!("{base}; {statement}"), &[]) else { panic!("{statement}") };
        assert!(error.cause().contains(cause), "{statement}: {error}");
    }
}

#[test]
fn like_takes_what_is_not_excluded() {
    let like = |rest: &str| defined(&format!("{TABLE}; CREATE TABLE copy {rest}")).entries["copy"].to_sql("copy");
    let all = like("(more INT) WITH ('path' = 'u') LIKE `odd ``name`");
    for part in ["`twice` AS id * 2", "VIRTUAL,\n  `more` INT", "WATERMARK", "PRIMARY KEY (`id`)", "'path' = 'u'"] {
        assert!(all.contains(part), "{part} in {all}");
    }
    let few =
        like("(twice AS id + id) WITH ('connector' = 'print') LIKE `odd ``name` (EXCLUDING ALL OVERWRITING GENERATED)");
    assert!(few.contains("NOT NULL,\n  `twice` AS id + id,\n  `nested`"), "{few}");
    assert!(["origin", "WATERMARK", "PRIMARY", "path"].iter().all(|part| !few.contains(part)), "{few}");
}

#[test]
fn a_stored_view_keeps_the_types_that_it_had_before_the_planners_corrections() {
    let mixed = "SELECT 1.5 AS x UNION ALL SELECT 25e-1";
    let keys = "SELECT * FROM (SELECT 4 AS x) z LEFT JOIN (SELECT CAST(2 AS BIGINT) AS x) y USING (x)";
    for (ty, query, total) in [
        ("DECIMAL(30, 15)", mixed, Some("4.000000000000000")),
        ("DECIMAL(30, 15)", "SELECT 1234568.1 AS x UNION ALL SELECT 0e0", Some("1234568.100000000000000")),
        ("BIGINT", keys, Some("4")),
        // The stored type cannot hold the left key.
        ("INT", "SELECT * FROM (SELECT 0.5 AS x) z LEFT JOIN (SELECT 1 AS x) y USING (x)", Some("0.5")),
        ("FLOAT", "SELECT 4::float AS x", Some("4.0")),
        // The join lost a column.
        ("INT", "SELECT * FROM (SELECT 1 AS k) z JOIN (SELECT 1 AS k, 4 AS x) y USING (k)", Some("4")),
        ("DECIMAL(20, 8)", "SELECT 4e0 AS x", None),
        ("INT", "SELECT 1.5 AS x UNION ALL SELECT 25e-1", None),
    ] {
        let mut script = Script::default();
        script.execute(&format!("CREATE VIEW v AS SELECT CAST(0 AS {ty}) AS x"), &[]).unwrap();
        let Some(Entry::View(view)) = script.catalog.entries.values_mut().next() else { panic!("no view") };
        view.query = query.to_owned();
        match (script.plan("SELECT CAST(SUM(x) AS STRING) FROM v"), total) {
            (Ok(plan), Some(total)) => assert!(lines(&plan, Setup::batched()).unwrap().concat().contains(total)),
            (Err(error), None) => assert!(error.cause().contains("have changed"), "{query}: {error}"),
            (result, _) => panic!("{query}: {:?}", result.map(drop)),
        }
    }
    let insert = format!("CREATE TABLE d (x DECIMAL(4, 1)) WITH ('connector' = 'blackhole'); INSERT INTO d {mixed}");
    assert!(Script::default().execute(&insert, &[]).unwrap().is_some());
}
