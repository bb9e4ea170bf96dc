//! The connector `filesystem`.

use super::{insert, plan, query, query_in, result, start};
use keystead_sql_streaming::plan::Plan;
use keystead_stream::testing::Setup;
use keystead_stream::{ErrorKind, ErrorPolicy};
use std::fs;
use std::path::Path;

fn table(columns: &str, path: &Path, options: &str) -> String {
    format!("CREATE TABLE t ({columns}) WITH ('connector' = 'filesystem', 'path' = '{}', {options});", path.display())
}

#[test]
fn each_file_may_have_a_header_that_orders_its_cells() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a.csv"), " 1,one\r\n,\r\n\r\n  \r\n2,\"two\r\n\"\"lines\"\"\"").unwrap();
    fs::write(dir.path().join("b.csv"), "\u{feff}Name;extra;ID\nthree, too;x;3\n").unwrap();
    fs::write(dir.path().join("c.csv"), "id,name\n4,café\n,\n").unwrap();
    let table = table("id INT, name STRING, f STRING METADATA FROM 'file.name'", dir.path(), "'format' = 'csv'");
    let expected = ["NULL|NULL|a.csv", "1|one|a.csv", "2|two\r\n\"lines\"|a.csv", "3|three, too|b.csv", "4|café|c.csv"];
    assert_eq!(query(&format!("{table} SELECT * FROM t")).unwrap(), expected);
}

#[test]
fn rows_that_span_the_window_of_a_large_file_are_read_whole() {
    let dir = tempfile::tempdir().unwrap();
    let rows = |row: fn(usize, String) -> String| (0..3_000).map(|n| row(n, "é,".repeat(n % 700))).collect::<String>();
    fs::write(dir.path().join("csv"), rows(|n, text| format!("{n},\"{text}\n\"\r\n"))).unwrap();
    fs::write(dir.path().join("json"), rows(|n, text| format!("{{\"n\":{n},\"s\":\"{text}\\n\"}}\r\n"))).unwrap();
    let expected: Vec<String> = (0..3_000).map(|n| format!("{n}|{}\n", "é,".repeat(n % 700))).collect();
    for format in ["csv", "json"] {
        let table = table("n INT, s STRING", &dir.path().join(format), &format!("'format' = '{format}'"));
        assert!(query_in(&format!("{table} SELECT * FROM t"), Setup::batched()).unwrap() == expected, "{format}");
    }
}

#[test]
fn a_bad_line_names_its_file_line_and_column_and_follows_the_error_policy() {
    let dir = tempfile::tempdir().unwrap();
    let (path, long) = (dir.path().join("in.csv"), "x".repeat(1_100_000));
    fs::write(&path, format!("id,name\n1,\"a\nb\"\nx,c\n3\n4,{long}\n5,e\n6,\"open\n7,g\n")).unwrap();
    let script = format!("{} SELECT * FROM t", table("id INT, name STRING", &path, "'format' = 'csv'"));
    let error = query(&script).unwrap_err();
    assert_eq!((error.kind(), error.cause()), (ErrorKind::BadInput, "'x' is not a valid INT"));
    assert_eq!(error.location(), format!("{}, line 4, column id", path.display()));

    let plan = Plan { on_error: ErrorPolicy::DeadLetter, ..plan(&script).unwrap() };
    for setup in Setup::both() {
        let mut harness = start(&plan, setup).unwrap();
        harness.run_to_end().unwrap();
        assert_eq!(result(&mut harness, &plan), ["1|a\nb", "5|e", "7|g"]);
        let letters = harness.dead_letters().unwrap();
        let places: Vec<&str> = letters.iter().map(|letter| letter.location.split_once(", ").unwrap().1).collect();
        assert_eq!(places, ["line 4, column id", "line 5", "line 6", "line 8"]);
        assert_eq!(letters[0].input, "x,c");
    }
}

#[test]
fn what_is_written_in_each_format_is_read_back_from_its_partitions() {
    let columns = "id BIGINT, s STRING, d DECIMAL(30, 4), ts TIMESTAMP(6), x DOUBLE, b BOOLEAN, due DATE, part STRING";
    let data =
        "1,\"é\" \\,12345678901234567890.1234,1969-12-31 23:59:59.000001,1e300,true,2024-02-29,a/b=c.tmp; 2,,,,NaN,,,";
    let source = format!("CREATE TABLE s ({columns}) WITH ('connector' = 'values', 'data' = '{data}');");
    let expected = query(&format!("{source} SELECT * FROM s")).unwrap();
    for format in [
        "'csv', 'csv.null-literal' = '', 'csv.write-header' = 'true'",
        "'json', 'sink.compression' = 'gzip'",
        "'parquet'",
    ] {
        let dir = tempfile::tempdir().unwrap();
        let table = table(columns, dir.path(), &format!("'partition.keys' = 'part', 'format' = {format}"));
        // A batch that is published again adds nothing.
        (0..2).for_each(|_| drop(insert(&format!("{source} {table} INSERT INTO t SELECT * FROM s"))));
        assert_eq!(query(&format!("{table} SELECT * FROM t")).unwrap(), expected, "{format}");
        assert_eq!(query(&format!("{table} SELECT COUNT(*) FROM t")).unwrap(), ["2"], "{format}");
        assert!(
            dir.path().join("part=a%2Fb%3Dc%2Etmp").is_dir() && dir.path().join("part=__DEFAULT_PARTITION__").is_dir()
        );
    }
}

#[test]
fn a_parquet_file_is_resumed_at_any_row_and_a_missing_column_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let source = "CREATE TABLE s (amount INT) WITH ('connector' = 'values', 'data' = '1;2;3;4;5');";
    let table = |columns| table(columns, dir.path(), "'format' = 'parquet'");
    insert(&format!("{source} {} INSERT INTO t SELECT * FROM s", table("amount INT")));
    assert_eq!(query(&format!("{} SELECT * FROM t", table("amount BIGINT"))).unwrap(), ["1", "2", "3", "4", "5"]);
    let error = query(&format!("{} SELECT * FROM t", table("amuont INT"))).unwrap_err();
    assert_eq!(error.remedy(), "did you mean 'amount'?");
}

#[test]
fn debezium_events_are_a_changelog() {
    let dir = tempfile::tempdir().unwrap();
    let events = r#"{"op":"r","before":null,"after":{"id":1,"n":10}}
        {"op":"c","after":{"id":2,"n":20},"source":{"table":"t"}}
        {"op":"u","before":{"id":1,"n":10},"after":{"id":1,"n":11}}
        {"op":"d","before":{"id":2,"n":20},"after":null}"#;
    fs::write(dir.path().join("events"), events).unwrap();
    let table = table("id INT, n INT", dir.path(), "'format' = 'debezium-json'");
    assert_eq!(query(&format!("{table} SELECT * FROM t")).unwrap(), ["1|11"]);
}

#[test]
fn a_header_is_never_read_as_a_row() {
    let dir = tempfile::tempdir().unwrap();
    let read = |text: &str, options: &str| {
        fs::write(dir.path().join("in.csv"), text).unwrap();
        let table = table("name STRING, city STRING, email STRING", dir.path(), &format!("'format' = 'csv'{options}"));
        query(&format!("{table} SELECT * FROM t"))
    };
    for text in ["Customers,,\n\nCity,Name,E-mail\nOslo,Ann,a\n,,\n", "sep=;\nname; city; email\nAnn; Oslo; a\n"] {
        assert_eq!(read(text, "").unwrap(), ["Ann|Oslo|a"], "{text}");
    }
    let renamed = "name,city,mail address\nAnn,Oslo,a\n";
    for text in [renamed, "city,name,mail\nOslo,Ann,a\n", "name,mail address,city\nAnn,a,Oslo\n"] {
        assert!(read(text, "").unwrap_err().cause().contains("no column 'email'"), "{text}");
    }
    for text in [renamed, "city,name,mail\nAnn,Oslo,a\n", "x,y,z\nAnn,Oslo,a\n"] {
        assert_eq!(read(text, ", 'csv.header' = 'true'").unwrap(), ["Ann|Oslo|a"]);
    }
    assert_eq!(read("name,city,email\n", ", 'csv.header' = 'false'").unwrap(), ["name|city|email"]);

    fs::write(dir.path().join("in.csv"), "id,name,amt\n1,Ann,5\n").unwrap();
    let script =
        format!("{} SELECT * FROM t", table("id INT, name STRING, amount INT", dir.path(), "'format' = 'csv'"));
    let plan = Plan { on_error: ErrorPolicy::DeadLetter, ..plan(&script).unwrap() };
    let mut harness = start(&plan, Setup::restoring()).unwrap();
    harness.run_to_end().unwrap();
    assert_eq!(result(&mut harness, &plan), ["1|Ann|5"]);
    assert!(harness.dead_letters().unwrap()[0].error.contains("no column 'amount'"));
}

#[test]
fn text_that_is_guarded_against_spreadsheets_is_read_back_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let rows = "VALUES ('+47 22', ARRAY[-1, 2]), ('''=A1', ARRAY[3]), ('=A1', ARRAY[4]), ('''tis', ARRAY[5])";
    let table = table("s STRING, a ARRAY<INT>", dir.path(), "'format' = 'csv'");
    insert(&format!("{table} INSERT INTO t {rows}"));
    assert_eq!(query(&format!("{table} SELECT s, a[1] FROM t")).unwrap(), ["'=A1|3", "'tis|5", "+47 22|-1", "=A1|4"]);
    let files = fs::read_dir(dir.path()).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let written: String = files.collect();
    let mut texts: Vec<_> = written.lines().filter_map(|line| line.split(',').next()).collect();
    texts.sort_unstable();
    assert_eq!(texts, ["''=A1", "'=A1", "'tis", "+47 22"]);
}

#[test]
fn the_directories_of_other_programs_are_read() {
    let dir = tempfile::tempdir().unwrap();
    for (id, folder) in ["k=__HIVE_DEFAULT_PARTITION__", "k=a.tmp", "k=NULL"].into_iter().enumerate() {
        fs::create_dir(dir.path().join(folder)).unwrap();
        ["0.csv", "1.csv.tmp"]
            .iter()
            .for_each(|name| fs::write(dir.path().join(folder).join(name), id.to_string()).unwrap());
    }
    let table = table("id INT, k STRING", dir.path(), "'format' = 'csv', 'partition.keys' = 'k'");
    assert_eq!(query(&format!("{table} SELECT id, k IS NULL FROM t")).unwrap(), ["0|TRUE", "1|FALSE", "2|FALSE"]);
}

#[test]
fn the_watermark_of_earlier_files_counts_once_the_last_has_been_read() {
    let dir = tempfile::tempdir().unwrap();
    for (name, times) in [("a", "10:00:01\n2024-01-01 11:00:00"), ("b", "10:00:02\n2024-01-01 10:00:03")] {
        fs::write(dir.path().join(name), format!("2024-01-01 {times}")).unwrap();
    }
    let options = "'format' = 'csv', 'source.monitor-interval' = '1 s'";
    let table = table("ts TIMESTAMP(3), WATERMARK FOR ts AS ts", dir.path(), options);
    let windows = "TABLE(TUMBLE(TABLE t, DESCRIPTOR(ts), INTERVAL '1' MINUTE))";
    let plan = plan(&format!("{table} SELECT COUNT(*) FROM {windows} GROUP BY window_start, window_end")).unwrap();
    for setup in Setup::both() {
        let mut harness = start(&plan, setup).unwrap();
        harness.advance_time(std::time::Duration::from_secs(1 << 34)).unwrap();
        assert_eq!((0..3).map(|_| harness.read("scan-t", 100).unwrap()).sum::<u64>(), 4);
        assert_eq!(result(&mut harness, &plan), ["3"]);
    }
}

/// A table of some of the files that `parquet/generate.py` writes.
fn samples(columns: &str, pattern: &str) -> String {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tables/tests/parquet").join(format!("{pattern}.parquet"));
    table(columns, &path, "'format' = 'parquet'")
}

#[test]
fn parquet_fields_are_matched_by_name_at_every_depth() {
    let select = |columns, list| query(&format!("{} SELECT {list} FROM t", samples(columns, "nested")));
    let place = "ROW<lat DOUBLE, lon DOUBLE, height INT>";
    let columns = format!("pair ROW<a INT, b INT>, place {place}, route ARRAY<{place}>, named MAP<STRING, {place}>");
    let list = "pair.b, place.lat, place.height, route[1], named['home']";
    assert_eq!(select(&*columns, list).unwrap(), ["2|59.9|NULL|(59.9, 10.7, NULL)|(59.9, 10.7, NULL)"]);
    for (columns, said) in
        [("place ROW<lat DOUBLE, height DOUBLE>", "no field height"), ("place ROW<lat INT>", "Float64")]
    {
        assert!(select(columns, "place").unwrap_err().cause().contains(said), "{said}");
    }
}

#[test]
fn parquet_files_of_other_programs_are_read_whole() {
    let all = |columns, pattern| query(&format!("{} SELECT * FROM t", samples(columns, pattern)));
    let far = "1|9999-12-31 00:00:00.000|[0001-01-01 00:00:00.000]";
    assert_eq!(all("id INT, until TIMESTAMP(3), since ARRAY<TIMESTAMP(3)>", "int96").unwrap(), [far]);
    let added = ["1|NULL", "2|123e4567-e89b-12d3-a456-426614174000"];
    assert_eq!(all("id INT, token STRING", "added-*").unwrap(), added);
    assert!(all("id INT, token STRING NOT NULL", "added-*").unwrap_err().cause().contains("no column \"token\""));
    assert_eq!(all("id INT", "count-0").unwrap(), ["1", "2", "3"]);
    assert!(all("id INT", "count-5").unwrap_err().cause().contains("claims 5 rows"));
}

#[test]
fn numbers_and_times_are_read_in_the_notation_of_their_column() {
    let dir = tempfile::tempdir().unwrap();
    let read = |rows: &str| {
        fs::write(dir.path().join("in.csv"), format!("n;x;due;ok\n{rows}")).unwrap();
        let table = table("n INT, x DECIMAL(9, 3), due DATE, ok BOOLEAN", dir.path(), "'format' = 'csv'");
        query(&format!("{table} SELECT * FROM t"))
    };
    let rows = read("1.0E+01;1.234;01/02/2024;yes\n1 200;4,95;31/01/2024;N").unwrap();
    assert_eq!(rows, ["10|1234.000|2024-02-01|TRUE", "1200|4.950|2024-01-31|FALSE"]);
    for row in ["1;1.234;;", "1.000;4,95;;", "1.000;;;\n1.234;;;", "1;1,234;;", "1;;01/02/2024;"] {
        assert!(read(row).unwrap_err().cause().contains("ambiguous"), "{row}");
    }
}

#[test]
fn a_row_whose_path_is_impossible_follows_the_error_policy() {
    let dir = tempfile::tempdir().unwrap();
    // Leaves room for a short partition value in a path of 4,096 bytes.
    let mut root = dir.path().to_owned();
    while root.as_os_str().len() < 3_820 {
        root.push("d".repeat(50));
    }
    fs::create_dir_all(&root).unwrap();
    fs::write(root.join("k=file"), "").unwrap();
    let table = table("n INT, k STRING", &root, "'format' = 'json', 'partition.keys' = 'k'");
    let rows = "VALUES (1, 'a'), (2, 'file'), (3, REPEAT('x', 250)), (4, 'z')";
    let mut harness = insert(&format!("SET 'pipeline.on-error' = 'dead-letter'; {table} INSERT INTO t {rows}"));
    assert_eq!(harness.dead_letters().unwrap().len(), 2);
    assert_eq!(["k=a", "k=z"].map(|name| fs::read_dir(root.join(name)).unwrap().count()), [1, 1]);
}

fn read_csv(columns: &str, text: &str, options: &str, select: &str) -> keystead_stream::Result<Vec<String>> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("in.csv"), text).unwrap();
    query(&format!("{} SELECT {select} FROM t", table(columns, dir.path(), &format!("'format' = 'csv'{options}"))))
}

#[test]
fn a_point_between_semicolons_is_settled_by_the_file_or_the_option() {
    let read = |rows: &str, options| read_csv("n INT, x DOUBLE, y DOUBLE", &format!("n;x;y\n{rows}"), options, "n");
    for rows in ["1.000;;\n250;;", "1.000;1.5;4,95"] {
        assert!(read(rows, "").unwrap_err().remedy().contains("'csv.decimal-mark'"), "{rows}");
    }
    assert_eq!(read("1.000;1.5;", "").unwrap(), ["1"]);
    assert_eq!(read("1.000;;", ", 'csv.decimal-mark' = 'point'").unwrap(), ["1"]);
    assert_eq!(read("1.000;;", ", 'csv.decimal-mark' = 'comma'").unwrap(), ["1000"]);
    // It is too long to be reopened after every row.
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("in.csv"), format!("n;x;y\n{}1;0.125;", ";4,95;\n".repeat(1_000))).unwrap();
    let table = table("n INT, x DOUBLE, y DOUBLE", dir.path(), "'format' = 'csv'");
    assert_eq!(query_in(&format!("{table} SELECT MIN(x) FROM t"), Setup::batched()).unwrap(), ["0.125"]);
}

#[test]
fn a_first_row_that_may_be_a_header_or_data_is_refused() {
    let read = |options| read_csv("word STRING, plural STRING", "word,words\ncat,cats", options, "*");
    assert!(read("").unwrap_err().cause().contains("no column 'plural'"));
    assert_eq!(read(", 'csv.header' = 'false'").unwrap(), ["cat|cats", "word|words"]);
}

/// A replay drops duplicates by these numbers, so they are part of a saved job.
#[test]
fn rows_that_are_left_out_keep_their_event_numbers() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("in.csv"), "id,name\n1,a\n,\n2,b\n").unwrap();
    let lenient = "'format' = 'csv', 'csv.ignore-parse-errors' = 'true'";
    for (id, options, events) in [("INT", "'format' = 'csv'", 3), ("INT", lenient, 3), ("INT NOT NULL", lenient, 2)] {
        let plan = plan(&format!("{} TABLE t", table(&format!("id {id}, name STRING"), dir.path(), options))).unwrap();
        let mut harness = start(&plan, Setup::restoring()).unwrap();
        assert_eq!(harness.read("scan-t", 100).unwrap(), events, "{id} {options}");
        assert_eq!(result(&mut harness, &plan), ["1|a", "2|b"]);
    }
}

#[test]
fn parquet_values_that_fit_their_declaration_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let table = |columns| table(columns, dir.path(), "'format' = 'parquet'");
    let written = table("p ROW<lat INT, lon INT, first_name INT>, a ARRAY<DOUBLE>");
    insert(&format!("{written} INSERT INTO t SELECT ROW(1, 2, 3), ARRAY[4e0, CAST('-0.0' AS DOUBLE)]"));
    let read = |columns| query(&format!("{} SELECT * FROM t", table(columns)));
    assert_eq!(read("p ROW<lat INT, longitude INT, firstName INT>").unwrap(), ["(1, 2, 3)"]);
    assert!(read("p ROW<longitude INT, latitude INT, first_name INT>").is_err());
    assert_eq!(read("a ARRAY<INT>").unwrap(), ["[4, 0]"]);
}

#[test]
fn nested_parquet_numbers_may_be_times_around_1970() {
    let dir = tempfile::tempdir().unwrap();
    let table = |columns: &str| table(columns, dir.path(), "'format' = 'parquet'");
    insert(&format!(
        "{} INSERT INTO t SELECT ARRAY[31536000000], ARRAY[60]",
        table("ms ARRAY<BIGINT>, s ARRAY<BIGINT>")
    ));
    let rows = query(&format!("{} SELECT * FROM t", table("ms ARRAY<TIMESTAMP(3)>, s ARRAY<TIMESTAMP(0)>")));
    assert_eq!(rows.unwrap(), ["[1971-01-01 00:00:00.000]|[1970-01-01 00:01:00]"]);
}

#[test]
fn nested_parquet_numbers_are_times_if_only_the_declared_unit_fits() {
    let dir = tempfile::tempdir().unwrap();
    let table = |columns: &str| table(columns, dir.path(), "'format' = 'parquet'");
    let written = table("ms ARRAY<BIGINT>, r ROW<days INT>, top BIGINT");
    insert(&format!("{written} INSERT INTO t SELECT ARRAY[1709633472000, 1000], ROW(19787), 1709633472000"));
    let read = |columns| query(&format!("{} SELECT * FROM t", table(columns)));
    let times = "[2024-03-05 10:11:12.000, 1970-01-01 00:00:01.000]|(2024-03-05)";
    assert_eq!(read("ms ARRAY<TIMESTAMP(3)>, r ROW<days DATE>").unwrap(), [times]);
    for columns in ["ms ARRAY<TIMESTAMP(0)>", "ms ARRAY<TIMESTAMP(6)>", "r ROW<days TIME>", "top TIMESTAMP(3)"] {
        assert!(read(columns).unwrap_err().cause().contains("it has the type Int"), "{columns}");
    }
}
