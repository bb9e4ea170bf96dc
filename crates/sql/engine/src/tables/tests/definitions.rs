//! Options, secrets, and generated rows.

use super::{plan, query, redact, result, start};
use keystead_stream::testing::Setup;
use keystead_stream::{ErrorKind, SECOND};

#[test]
fn a_wrong_definition_is_refused_with_the_nearest_valid_one() {
    let files = "'connector' = 'filesystem', 'path' = 'x'";
    for (columns, options, said) in [
        ("a INT", "'connector' = 'filesytem'".to_owned(), "did you mean 'filesystem'?"),
        ("a INT", files.to_owned(), "the option 'format' is missing"),
        ("a INT", format!("{files}, 'format' = 'parket'"), "did you mean 'parquet'?"),
        ("a INT", format!("{files}, 'format' = 'csv', 'delimiter' = ';'"), "did you mean 'csv."),
        ("a INT", format!("{files}, 'format' = 'csv', 'csv.nul-literal' = ''"), "did you mean 'csv.null-literal'?"),
        ("a INT", format!("{files}, 'format' = 'json', 'source.monitor-interval' = 'soon'"), "a duration such as"),
        ("a MAP<INT, INT>", format!("{files}, 'format' = 'csv'"), "CSV cannot hold"),
        ("a INT, b INT METADATA FROM 'file.nam'", format!("{files}, 'format' = 'csv'"), "did you mean 'file.name'?"),
        ("a INT", "'connector' = 'datagen', 'fields.b.min' = '1'".to_owned(), "did you mean 'fields.a.min'?"),
        ("a INT", "'connector' = 'datagen', 'fields.a.min' = '2', 'fields.a.max' = '1'".to_owned(), "is empty"),
        (
            "a INT",
            "'connector' = 'jdbc', 'table-name' = 't', 'url' = 'jdbc:oracle://u:hunter2@h'".to_owned(),
            "PostgreSQL",
        ),
    ] {
        let error = plan(&format!("CREATE TABLE t ({columns}) WITH ({options}); SELECT a FROM t")).unwrap_err();
        assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains(said), "{options}: {error}");
        assert!(!error.to_string().contains("hunter2"));
    }
}

#[test]
fn secrets_are_hidden_wherever_an_option_holds_them() {
    for (name, value, shown) in [
        ("password", "hunter2", "******"),
        ("properties.sasl.jaas.config", "hunter2", "******"),
        ("properties.ssl.keystore.key", "hunter2", "******"),
        ("url", "jdbc:postgresql://u:hun@ter?2@h/d", "jdbc:postgresql://u:******@h/d"),
        ("url", "jdbc:postgresql://h/d?user=u&password=hunter2", "jdbc:postgresql://h/d?******"),
        ("url", "jdbc:postgresql://h:1/d?password=hun@ter2", "jdbc:postgresql://******"),
        ("url", "host=h password=hunter2", "******"),
        ("url", "jdbc:postgresql://h:1/d?sslmode=require", "jdbc:postgresql://h:1/d?sslmode=require"),
        ("url", "https://hunter2@h/p", "https://******@h/p"),
        ("url", "HTTPS://h/p?sig=hunter2", "HTTPS://h/p?******"),
        ("hosts", "https://hunter2:@h:9200", "https://******@h:9200"),
        ("avro-confluent.url", "https://h/p?key=hunter2", "https://h/p?******"),
        ("uri", "https://u:hunter2@h/p?code=hunter2", "https://u:******@h/p?******"),
        ("path", "s3://b/d?endpoint=https://u:hunter2@h", "s3://b/d"),
        ("key.format", "json", "json"),
    ] {
        assert_eq!(redact(name, value), shown);
    }
    let script = "CREATE TABLE t (a INT) WITH ('connector' = 'jdbc', 'table-name' = 't', 'password' = 'hunter2',
        'url' = 'jdbc:postgresql://u:hunter2@127.0.0.1/d'); INSERT INTO t SELECT a FROM t";
    let plan = plan(script).unwrap();
    let graph = crate::dataflow::build(&plan, &Default::default()).unwrap().graph().to_string();
    let shown = format!("{plan:?} {} {graph}", keystead_sql_streaming::plan::explain(&plan));
    assert!(shown.contains("127.0.0.1") && !shown.contains("hunter2"), "{shown}");
}

#[test]
fn generated_rows_keep_their_bounds_and_are_the_same_at_a_replay() {
    let rows = query(
        "CREATE TABLE t (id INT, n INT, s STRING, d DECIMAL(4, 2)) WITH ('connector' = 'datagen', 'scan.parallelism' = '3',
            'fields.id.kind' = 'sequence', 'fields.id.start' = '1', 'fields.id.end' = '100', 'fields.s.length' = '5',
            'fields.n.min' = '-1', 'fields.n.max' = '1', 'fields.d.min' = '1.50', 'fields.d.max' = '1.52');
        SELECT id, n, s, d FROM t",
    );
    let rows = rows.unwrap();
    let column = |at| rows.iter().map(|row| row.split('|').nth(at).unwrap()).collect::<std::collections::BTreeSet<_>>();
    assert_eq!((rows.len(), column(0).len()), (100, 100));
    assert_eq!((column(1), column(3)), (["-1", "0", "1"].into(), ["1.50", "1.51", "1.52"].into()));
    assert!(column(2).len() > 90 && column(2).iter().all(|text| text.len() == 5));
}

#[test]
fn generated_rows_follow_the_clock_at_their_rate() {
    let plan = plan(
        "CREATE TABLE t (ts TIMESTAMP(3)) WITH ('connector' = 'datagen', 'rows-per-second' = '2'); SELECT ts FROM t",
    );
    let plan = plan.unwrap();
    let mut harness = start(&plan, Setup::restoring()).unwrap();
    for _ in 0..4 {
        harness.read("scan-t", 100).unwrap();
        harness.advance_time(SECOND / 2).unwrap();
    }
    let seconds: Vec<String> = result(&mut harness, &plan).iter().map(|row| row[17..].to_owned()).collect();
    assert_eq!(seconds, ["00.000", "00.500", "01.000", "01.500"]);
}
