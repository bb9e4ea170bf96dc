//! The formats `canal-json` and `maxwell-json`, and the metadata of change events.

use super::query;
use keystead_stream::Result;

fn read(columns: &str, format: &str, events: &str) -> Result<Vec<String>> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("events"), events).unwrap();
    let options = format!("'connector' = 'filesystem', 'path' = '{}', 'format' = {format}", dir.path().display());
    let script = format!("CREATE TABLE t ({columns}) WITH ({options}); SELECT * FROM t");
    query(&script)
}

#[test]
fn canal_updates_have_several_rows_with_their_changed_columns() {
    let events = r#"{"type":"INSERT","table":"t","data":[{"id":"1","s":null},{"id":"2","s":"b"},{"id":"3","s":"c"}]}
        {"type":"ALTER","table":"t","isDdl":true,"data":null}
        {"type":"TRUNCATE","table":"t2","isDdl":true}
        {"type":"DELETE","table":"t","data":[{"id":"9","s":null}]}
        {"type":"UPDATE","table":"t","data":[{"id":"1","s":"a"},{"id":"4","s":"b"}],"old":[{"s":null},{"id":"2"}]}
        {"type":"DELETE","table":"t","data":[{"id":"3","s":"c"}]}"#;
    for columns in ["id INT, s STRING", "id INT PRIMARY KEY, s STRING"] {
        assert_eq!(read(columns, "'canal-json', 'canal-json.table.include' = 't'", events).unwrap(), ["1|a", "4|b"]);
    }
    for (events, cause) in [
        (events, "truncated"),
        (r#"{"type":"INSERT","data":{"id":1}}"#, "not an array of objects"),
        (r#"{"type":"UPDATE","data":[{"id":1}],"old":[]}"#, "but 0 in 'old'"),
        (r#"{"type":"MERGE"}"#, "the type 'MERGE'"),
    ] {
        assert!(read("id INT", "'canal-json'", events).unwrap_err().cause().contains(cause), "{cause}");
    }
}

#[test]
fn envelopes_have_metadata() {
    for (format, name, events) in [
        ("'canal-json'", "database", r#"{"type":"INSERT","database":"d","ts":2000,"data":[{"id":"1"}]}"#),
        ("'debezium-json'", "source.database", r#"{"op":"c","source":{"db":"d"},"ts_ms":2000,"after":{"id":1}}"#),
        (
            "'maxwell-json'",
            "database",
            r#"{"type":"bootstrap-start","data":{}}
               {"type":"bootstrap-insert","ts":1,"data":{"id":5}}
               {"type":"update","database":"d","ts":2,"data":{"id":1},"old":{"id":5}}"#,
        ),
    ] {
        let time = "ts TIMESTAMP(3) METADATA FROM 'ingestion-timestamp'";
        let columns = format!("db STRING METADATA FROM '{name}', id INT PRIMARY KEY, {time}");
        assert_eq!(read(&columns, format, events).unwrap(), ["d|1|1970-01-01 00:00:02.000"]);
    }
}

#[test]
fn the_copies_of_an_events_metadata_are_limited() {
    let event =
        format!(r#"{{"type":"INSERT","database":"{}","data":[{}]}}"#, "x".repeat(30_000), ["{}"; 600].join(","));
    let error = read("id INT, d STRING METADATA FROM 'database'", "'canal-json'", &event).unwrap_err();
    assert!(error.cause().contains("MiB of metadata"), "{error}");
}
