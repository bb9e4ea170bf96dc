//! Tests of statements and scripts. Queries and definitions are tested with the planner.

use super::*;

fn one(text: &str) -> Statement {
    let mut statements = parse(text).unwrap();
    assert_eq!(statements.len(), 1, "{text}");
    statements.remove(0)
}

fn query(text: &str) -> Query {
    let Statement::Query(query) = one(text) else { panic!("{text} is no query") };
    query
}

#[test]
fn semicolons_end_statements_only_outside_quotes_comments_and_sets() {
    let set = "BEGIN STATEMENT SET; INSERT INTO t SELECT CASE WHEN a THEN 1 END; INSERT INTO t VALUES (1); END";
    let script = format!("\u{feff}SELECT ';''', `;`, E'\\';' /* ; */ ; ;\n-- don't;\n{set};BEGIN; END");
    assert_eq!(split(&script).unwrap(), ["SELECT ';''', `;`, E'\\';' /* ; */", set, "BEGIN", "END"]);
    assert!(matches!(&parse(&script).unwrap()[1], Statement::Insert(inserts) if inserts.len() == 2));
}

#[test]
fn input_is_complete_after_its_last_semicolon() {
    for text in ["SELECT 1;", "SELECT 1; -- done", "EXECUTE STATEMENT SET BEGIN INSERT INTO t VALUES (1); END;"] {
        assert!(is_complete(text), "{text}");
    }
    for text in ["", "SELECT 1", "SELECT ';", "SELECT 1; /* ;", "EXECUTE STATEMENT SET BEGIN INSERT INTO t VALUES (1);"]
    {
        assert!(!is_complete(text), "{text}");
    }
}

#[test]
fn settings_are_read_in_the_forms_of_flink_and_postgres() {
    let forms = [
        ("SET 'a.b-c' = '1 h'", "a.b-c", "1 h"),
        ("set a.b-c=1 h", "a.b-c", "1 h"),
        ("SET SESSION search_path TO \"x\", public", "search_path", "x, public"),
        ("SET TIME ZONE 'UTC'", "timezone", "UTC"),
    ];
    for (text, key, value) in forms {
        assert!(matches!(one(text), Statement::Set(Some(set)) if set == (key.to_owned(), value.to_owned())), "{text}");
    }
}

#[test]
fn short_statements_keep_their_parts() {
    assert!(matches!(one("drop temporary view if exists `V`"),
        Statement::Drop { kind: ObjectKind::View, name, if_exists: true, temporary: true } if name.text == "V"));
    assert!(matches!(
        one("STOP JOB 'j' WITH SAVEPOINT"),
        Statement::StopJob { with_savepoint: true, with_drain: false, .. }
    ));
    assert!(matches!(one("CREATE SAVEPOINT FOR JOB 'j' TO 'd'"), Statement::CreateSavepoint { path: Some(_), .. }));
    assert!(matches!(one("SHOW CREATE MATERIALIZED VIEW v"), Statement::Show(Show::Create(name)) if name.column == 31));
    assert!(
        matches!(one("SHOW transaction isolation"), Statement::Show(Show::Setting(words)) if words == "transaction isolation")
    );
}

#[test]
fn a_query_names_its_tables_but_not_its_with_clauses() {
    let text = "WITH a AS (SELECT * FROM a), b AS (SELECT * FROM a) SELECT (SELECT 1 FROM s.c) \
                FROM b, TABLE(TUMBLE(TABLE d, DESCRIPTOR(t), INTERVAL '1' DAY)), (WITH f AS (TABLE b) TABLE f), f";
    let names: Vec<String> = query(text).tables().iter().map(|parts| parts.join("/")).collect();
    assert_eq!(names, ["a", "s/c", "d", "f"]);
}

#[test]
fn the_question_marks_of_a_pattern_are_not_parameters() {
    let text = "SELECT ? FROM t MATCH_RECOGNIZE (ORDER BY ts PATTERN (A? B+? C) DEFINE A AS A.x > ?)";
    assert_eq!((query(text).parameters, query("SELECT $3, $1").parameters), (2, 3));
}

#[test]
fn a_misplaced_string_is_not_repeated() {
    let error = parse("CREATE TABLE t (a INT) WITH ('password' 'secret')").unwrap_err().to_string();
    assert_eq!(error, "expected `=`, found a string (line 1, column 41)");
}
