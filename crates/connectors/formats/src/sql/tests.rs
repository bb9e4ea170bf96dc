//! Tests of the formats on single messages.

use super::columns::Columns;
use super::{Field, Format, scalar};
use keystead_connectors::sql::Table;
use keystead_sql_types::data::{Column, Row, SqlType, Value, arrow};
use keystead_stream::Result;
use proptest::prelude::*;

fn table(types: &[SqlType], options: &[(&str, &str)]) -> Table {
    let columns = types.iter().zip(["a", "b", "c"]).map(|(ty, name)| Column::new(name, ty.clone())).collect();
    let options = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    Table { name: "t".to_owned(), columns, options, ..Table::default() }
}

fn format(table: &Table) -> (Format, Vec<Field>) {
    let fields = Field::list(table, table.written(), &table.written());
    (Format::new(table, "", &fields).unwrap(), fields)
}

/// The rows of the messages that can be read, and the outcome for each message.
fn decode(table: &Table, messages: &[&[u8]]) -> (Vec<Row>, Vec<Result<()>>) {
    let (format, fields) = format(table);
    let (mut decoder, mut columns) = (format.decoder(&fields), Columns::new(table.columns.clone()));
    let outcomes = messages.iter().map(|message| decoder.decode(message, &mut columns, |_| Ok(()))).collect();
    (arrow::to_rows(&columns.finish().unwrap().rows).unwrap(), outcomes)
}

fn encode(table: &Table, row: &[Value]) -> Vec<u8> {
    let ((format, fields), mut message) = (format(table), Vec::new());
    format.encoder(fields)(row, &mut message).unwrap();
    message
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn nested() -> [SqlType; 3] {
    let row = SqlType::Row(vec![Column::new("x", SqlType::String), Column::new("y", SqlType::Int)]);
    [SqlType::String, row, SqlType::Array(Box::new(SqlType::Decimal(38, 2)))]
}

#[test]
fn a_bad_json_message_leaves_nothing_behind_and_names_the_nested_field() {
    let messages: [&[u8]; 5] = [
        br#"{"a":"gone","b":{"x":"gone","y":1.5}}"#,
        br#" {"z":[{"a":1}], "b":{"x":"first"}, "\u0061":"\u00e9", "b":{"y":"7"}, "c":[123456789012345678901.235,null]} "#,
        br#"{"a":"gone"} trailing"#,
        br#"{"a":{"k": 1},"b":null}"#,
        b"[]",
    ];
    let (rows, outcomes) = decode(&table(&nested(), &[("format", "json")]), &messages);
    let decimals = Value::List(vec![Value::Decimal(12_345_678_901_234_567_890_124), Value::Null]);
    let first = vec![text("é"), Value::List(vec![Value::Null, Value::Int(7)]), decimals];
    assert_eq!(rows, [first, vec![text(r#"{"k": 1}"#), Value::Null, Value::Null]]);
    assert_eq!(outcomes[0].as_ref().unwrap_err().location(), "column b.y");
    assert_eq!(outcomes.iter().filter(|outcome| outcome.is_err()).count(), 3);

    let (rows, _) = decode(&table(&nested(), &[("format", "json"), ("json.ignore-parse-errors", "true")]), &messages);
    assert_eq!(
        (rows.len(), &rows[0]),
        (3, &vec![text("gone"), Value::List(vec![text("gone"), Value::Int(1)]), Value::Null])
    );
}

#[test]
fn numbers_and_times_are_read_exactly_or_not_at_all() {
    let (int, time) = (SqlType::Int, SqlType::Timestamp(3));
    for (text, ty, expected) in [
        (" +13047.00 ", &int, Some(13_047)),
        ("1.0E+01", &int, Some(10)),
        ("1e3", &int, Some(1_000)),
        ("-2147483648", &int, Some(i32::MIN.into())),
        ("-9223372036854775808", &SqlType::BigInt, Some(i64::MIN)),
        ("1970-01-01 00:01", &time, Some(60_000_000)),
        ("1970-01-01T01:00:00.123456789+01:00", &time, Some(123_000)),
        ("1969-12-31 23:59:59.9999", &time, Some(-1_000)),
    ] {
        assert_eq!(scalar::parse(text.as_bytes(), ty).unwrap().as_int(), expected, "{text}");
    }
    for text in ["2147483648", "1.5", "-", ".0", "1,000", "1e-3", "1e10", "1.23E+05"] {
        assert!(scalar::parse(text.as_bytes(), &int).is_err(), "{text}");
    }
    for text in ["2023-02-29 00:00:00", "01/02/2024", "2024-01-01 24:00:00", "2024-01-01 10:00:00 PM", "1700000000"] {
        assert!(scalar::parse(text.as_bytes(), &time).is_err(), "{text}");
    }
}

#[test]
fn csv_files_keep_text_from_being_evaluated() {
    let options = [("connector", "filesystem"), ("format", "csv")];
    let table = table(&[SqlType::String, SqlType::String, SqlType::Int], &options);
    assert_eq!(encode(&table, &[text("=1+1"), text("a;@b"), Value::Int(-1)]), b"'=1+1,\"a;@b\",-1");
}

#[test]
fn a_given_decimal_mark_is_written_and_read() {
    let options = [("format", "csv"), ("csv.field-delimiter", ";"), ("csv.decimal-mark", "comma")];
    let table = table(&[SqlType::Int, SqlType::Double], &options);
    let row = vec![Value::Int(1_000), Value::Float(1.234)];
    assert_eq!(encode(&table, &row), b"1000;1,234");
    assert_eq!(decode(&table, &[b"1.000;1,234"]).0, [row]);
}

#[test]
fn csv_files_tell_null_from_empty_text() {
    let table =
        table(&[SqlType::String, SqlType::String, SqlType::Int], &[("connector", "filesystem"), ("format", "csv")]);
    let row = vec![Value::Null, text(""), Value::Int(1)];
    assert_eq!(encode(&table, &row), b",\"\",1");
    assert_eq!(decode(&table, &[b",\"\",1"]).0, std::slice::from_ref(&row));
    let (format, fields) = format(&table);
    let (mut decoder, mut columns) = (format.decoder(&fields), Columns::new(table.columns.clone()));
    assert_eq!(decoder.csv().unwrap().decode_run(b",\"\",1\n", 9, &[], &mut columns).len(), 1);
    assert_eq!(arrow::to_rows(&columns.finish().unwrap().rows).unwrap(), [row]);
}

#[test]
fn files_have_the_zone_of_an_instant() {
    let times = SqlType::Row(["x", "y"].map(|name| Column::new(name, SqlType::Timestamp(3))).to_vec());
    let row = vec![Value::List(vec![Value::Int(0), Value::Int(0)])];
    for (name, expected) in [
        ("csv", r#""1970-01-01 00:00:00;1970-01-01 00:00:00Z""#),
        ("json", r#"{"a":{"x":"1970-01-01 00:00:00","y":"1970-01-01 00:00:00Z"}}"#),
    ] {
        let mut table = table(std::slice::from_ref(&times), &[("connector", "filesystem"), ("format", name)]);
        table.columns[0].details.instants = "01".to_owned();
        assert_eq!(encode(&table, &row), expected.as_bytes());
        assert_eq!(decode(&table, &[expected.as_bytes()]).0, std::slice::from_ref(&row));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn what_is_encoded_is_decoded(a in "[ a\"\\\\,;#é\r\n]{0,8}", b: i64, micros in -10_i64.pow(16)..10_i64.pow(17)) {
        let row = vec![text(&a), Value::Int(b), Value::Int(micros)];
        let dialects: [&[_]; 4] = [
            &[("format", "json")],
            &[("format", "csv")],
            &[("format", "csv"), ("csv.escape-character", "\\"), ("csv.field-delimiter", ";")],
            &[("format", "csv"), ("csv.escape-character", "\\"), ("csv.disable-quote-character", "true")],
        ];
        for options in dialects {
            let table = table(&[SqlType::String, SqlType::BigInt, SqlType::Timestamp(6)], options);
            prop_assert_eq!(decode(&table, &[&encode(&table, &row)]).0, [row.clone()], "{:?}", options);
        }
    }

    #[test]
    fn any_message_gives_rows_or_an_error(message in r#"(\{|\}|\[|\]|"[abcxy]"|"op":"u"|"before"|[:,;"\\ \n]|null|1|é){0,14}"#) {
        for name in ["csv", "json", "debezium-json"] {
            let (rows, outcomes) = decode(&table(&nested(), &[("format", name)]), &[message.as_bytes()]);
            prop_assert_eq!(rows.is_empty(), outcomes[0].is_err());
        }
    }
}

#[test]
fn canal_and_maxwell_write_an_update_as_a_delete_and_an_insert() {
    use keystead_stream::engine::Kind;
    for (name, expected) in [
        ("canal-json", r#"{"data":[{"a":1}],"type":"DELETE"}{"data":[{"a":2}],"type":"INSERT"}"#),
        ("maxwell-json", r#"{"data":{"a":1},"type":"delete"}{"data":{"a":2},"type":"insert"}"#),
    ] {
        let (table, mut out) = (table(&[SqlType::Int], &[("format", name)]), Vec::new());
        for (kind, value) in [(Kind::UpdateBefore, 1), (Kind::UpdateAfter, 2)] {
            format(&table).0.wrap(&mut out, kind, &encode(&table, &[Value::Int(value)]));
        }
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}

#[test]
fn a_run_of_csv_records_gives_what_each_record_gives_alone() {
    use rand::prelude::*;
    let texts =
        ["ann", "", "\"a,b\"", "\"\"", "\"a\"\"b\"", "a\"b", " \"a\"", "\"a\"x", "'=1", "é", "a\\,b", "7", "a,b"];
    let numbers = ["12", "", "-3", "007", "7", "2147483647", "2147483648", " 5", "\"6\"", "1.0", "x"];
    let times = [":00.123", ":59", ":60", "", ":01.5", ":01.123456", ":01Z", ":0x", ":00.12Z"];
    let options = [("csv.null-literal", "7"), ("csv.escape-character", "\\"), ("csv.escape-formulas", "true")];
    let (mut random, mut in_runs) = (StdRng::seed_from_u64(1), 0);
    for round in 0..60 {
        let types = [SqlType::String, SqlType::Int, SqlType::Timestamp(3)];
        let mut table = table(&types, &[("format", "csv"), options[round % 3]]);
        table.columns[1].nullable = round % 2 == 0;
        let mut pick = |all: &[&'static str]| all[random.random_range(0..all.len() * 3).saturating_sub(all.len() * 2)];
        let line = |_| {
            let minute = pick(&["2024-02-29 08:15", "1969-12-31T23:59", "2023-02-29 08:15"]);
            format!("{},{},{minute}{}{}", pick(&texts), pick(&numbers), pick(&times), pick(&["\n", "\r\n", "\n\n"]))
        };
        let (lines, (format, fields)) = (Vec::from_iter((0..50).map(line)), format(&table));
        let (mut decoder, mut columns, mut done) = (format.decoder(&fields), Columns::new(table.columns.clone()), 0);
        assert!(decoder.csv().unwrap().decode_run(b"\nann,1,\n", 9, &[], &mut columns).is_empty());
        while done < lines.len() {
            let run = decoder.csv().unwrap().decode_run(lines[done..].concat().as_bytes(), 9, &[], &mut columns).len();
            if run == 0 {
                drop(decoder.decode(lines[done].as_bytes(), &mut columns, |_| Ok(())));
            }
            (done, in_runs) = (done + run.max(1), in_runs + run);
        }
        let alone = decode(&table, &Vec::from_iter(lines.iter().map(String::as_bytes))).0;
        assert_eq!(arrow::to_rows(&columns.finish().unwrap().rows).unwrap(), alone, "round {round}");
    }
    assert!(in_runs > 1_500, "{in_runs}");
}
