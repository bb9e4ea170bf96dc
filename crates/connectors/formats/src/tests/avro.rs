//! Avro messages, as rows and as Rust values.

use super::*;
use crate::AvroCodec;
use crate::avro::binary::{put_bytes, put_long};
use crate::rows::AvroRows;
use serde_json::json;

fn plain(schema: &str, columns: &[Column]) -> AvroRows {
    AvroRows::new(columns.to_vec(), Some(schema), None).unwrap()
}

fn confluent(schema: Option<&str>) -> AvroRows {
    AvroRows::new(Vec::new(), schema, Some((registry(recorded), None))).unwrap()
}

fn record(fields: serde_json::Value) -> String {
    json!({"type": "record", "name": "shop.Order", "fields": fields}).to_string()
}

#[test]
fn derived_columns_read_both_versions_and_write_the_same_bytes() {
    let [old, new] = [0, 1].map(|at| message("avro", at));
    let derived = plain(&schema_of(&new), &[]).columns().unwrap();
    let expected = "2|1969-12-31 23:59:59.123000|é|-1.29|2024-02-29|08:15:00|PAID|[0.5]|{a=-1, b=2}|(Oslo, TRUE)|0.1";
    assert_eq!(read(confluent(None), &derived, &new).unwrap(), expected);
    assert_eq!(read(confluent(None), &derived[..3], &old).unwrap(), "1|1969-12-31 23:59:59.123000|NULL");
    let earlier = plain(&schema_of(&old), &[]).columns().unwrap();
    assert_eq!(read(confluent(None), &earlier, &new).unwrap(), "2|1969-12-31 23:59:59.123|NULL");

    let format = Arc::new(plain(&schema_of(&new), &derived));
    let reader = Arc::clone(&format).reader(derived);
    assert_eq!(write(&*format, &reader(&new[5..]).unwrap()).unwrap(), new[5..]);
    assert!(mutations(&new[5..]).all(|bytes| reader(&bytes).err().is_none_or(|it| it.kind() == ErrorKind::BadInput)));
}

#[test]
fn a_given_schema_supplies_defaults_and_aliases() {
    let schema = record(json!([
        {"name": "label", "type": "string", "aliases": ["old"]},
        {"name": "sizes", "type": {"type": "array", "items": ["null", "int"]}, "default": [5, null]},
        {"name": "needed", "type": "int"},
    ]));
    let (derived, old) = (plain(&schema, &[]).columns().unwrap(), message("avro", 0));
    assert_eq!(read(confluent(Some(&schema)), &derived[..2], &old).unwrap(), "x|[5, NULL]");
    assert_fails(
        read(confluent(Some(&schema)), &derived, &old),
        ErrorKind::BadInput,
        "lacks the field (column needed)",
    );
    let bytes = write(
        &plain(&schema, &columns([("NEEDED", SqlType::Int), ("label", SqlType::String)])),
        &[Value::Int(1), Value::Text("y".into())],
    );
    assert_eq!(read(plain(&schema, &[]), &derived, &bytes.unwrap()).unwrap(), "y|[5, NULL]|1");
}

#[test]
fn debeziums_types_keep_their_units() {
    let event = message("debezium", 0);
    let after = &plain(&schema_of(&event), &[]).columns().unwrap()[1..2];
    let expected = "(1, 1970-01-02, 00:00:01, 1970-01-01 00:00:02.000, 1970-01-01 00:00:03.000000, \
        1970-01-01 00:00:04.000000, -1.500000000000000000)";
    assert_eq!(read(confluent(None), after, &event).unwrap(), expected);
}

#[test]
fn what_does_not_fit_is_an_error() {
    for (name, ty, said) in [
        ("id", SqlType::Timestamp(3), "the number 2 cannot be read as TIMESTAMP(3) (column id)"),
        ("sold", SqlType::SmallInt, "the timestamp -877000"),
        ("price", SqlType::Decimal(9, 1), "the decimal -1.29"),
        ("price", SqlType::Decimal(2, 2), "the decimal -1.29"),
        ("weight", SqlType::Float, "0.1 cannot"),
        ("note", SqlType::Int, "the string"),
        ("steps", SqlType::String, "an Avro array"),
        ("place", SqlType::Row(columns([("near", SqlType::Int)])), "column place.near"),
        ("other", SqlType::Int, "none of the declared fields"),
    ] {
        assert_fails(read(confluent(None), &columns([(name, ty)]), &message("avro", 1)), ErrorKind::BadInput, said);
    }
    for (schema, ty, value, kind) in [
        (r#""int""#, SqlType::BigInt, Value::Int(1 << 31), ErrorKind::Failed),
        (r#""int""#, SqlType::Int, Value::Null, ErrorKind::Failed),
        (r#""long""#, SqlType::Timestamp(3), Value::Int(0), ErrorKind::Invalid),
        (
            r#"{"type":"long","logicalType":"timestamp-millis"}"#,
            SqlType::Timestamp(6),
            Value::Int(1),
            ErrorKind::Failed,
        ),
        (r#"{"type":"enum","name":"e","symbols":["A"]}"#, SqlType::String, Value::Text("B".into()), ErrorKind::Failed),
    ] {
        assert_fails(write(&plain(schema, &columns([("a", ty)])), &[value]), kind, "the schema's");
    }
}

#[test]
fn decimals_agree_with_the_library_at_every_width() {
    for schema in [r#""type":"bytes""#, r#""type":"fixed","name":"d","size":17"#] {
        let schema = format!(r#"{{{schema},"logicalType":"decimal","precision":38}}"#);
        let (column, parsed) =
            (columns([("a", SqlType::Decimal(38, 0))]), apache_avro::Schema::parse_str(&schema).unwrap());
        let (format, library) = (
            plain(&schema, &column),
            apache_avro::reader::datum::GenericDatumReader::builder(&parsed).build().unwrap(),
        );
        for digits in (0..126).flat_map(|bits| [1_i128 << bits, (1 << bits) - 1, -1 << bits, (-1 << bits) - 1]) {
            let bytes = write(&format, &[Value::Decimal(digits)]).unwrap();
            let expected = apache_avro::types::Value::Decimal(apache_avro::Decimal::new(digits.to_be_bytes()).unwrap());
            assert_eq!(library.read_value(&mut &bytes[..]).unwrap(), expected);
            assert_eq!(read(plain(&schema, &[]), &column, &bytes).unwrap(), digits.to_string());
        }
    }
}

#[test]
fn the_schema_of_columns_gives_golden_bytes() {
    let mut columns =
        columns([("a", SqlType::Int), ("b", SqlType::Array(Box::new(SqlType::Timestamp(3)))), ("c", SqlType::Float)]);
    columns[0].nullable = false;
    let row = [Value::Int(-1), Value::List(vec![Value::Int(2_000), Value::Null]), Value::Float(-0.0)];
    assert_eq!(
        hex::encode(write(&AvroRows::new(columns, None, None).unwrap(), &row).unwrap()),
        "010204020400000200000000"
    );
}

#[test]
fn lengths_nesting_and_expansion_are_bounded() {
    let huge = b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f";
    let doubling = (0..30).fold(json!({"type": "record", "name": "r0", "fields": []}), |inner, at| {
        let fields = json!([{"name": "a", "type": inner}, {"name": "b", "type": format!("r{at}")}]);
        json!({"type": "record", "name": format!("r{}", at + 1), "fields": fields})
    });
    for (ty, bytes, said) in [
        (json!("string"), &huge[..], "ends early"),
        (json!({"type": "array", "items": "null"}), huge, "too many values"),
        (doubling, b"", "too many values"),
        (json!(["null", "Order"]), &[2; 100_000], "levels"),
        (json!("long"), &[0xff; 11], "64 bits"),
        (json!("long"), &[0, 0], "left over"),
    ] {
        let schema = record(json!([{"name": "a", "type": ty}]));
        assert_fails(read(plain(&schema, &[]), &columns([("a", SqlType::Null)]), bytes), ErrorKind::BadInput, said);
        assert_fails(AvroCodec::new(&schema).unwrap().decode::<()>(bytes), ErrorKind::BadInput, said);
    }
    assert_fails(
        plain(&record(json!([{"name": "a", "type": ["null", "Order"]}])), &[]).columns(),
        ErrorKind::Invalid,
        "recursive",
    );
    assert_fails(AvroCodec::new(&"[".repeat(100_000)), ErrorKind::Invalid, "recursion limit");
}

#[test]
fn rust_values_follow_a_schema_change_but_not_to_another_unit() {
    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Order {
        id: i64,
        old: Option<String>,
    }
    let decode = |field: &serde_json::Value, at| {
        let codec = AvroCodec::new(&record(json!([{"name": "id", "type": "long"}, field]))).unwrap();
        codec.confluent(registry(recorded), "s").decode::<Order>(&message("avro", at))
    };
    let old = json!({"name": "old", "type": ["null", "string"], "default": null});
    assert_eq!(
        [0, 1].map(|at| decode(&old, at).unwrap()),
        [Order { id: 1, old: Some("x".into()) }, Order { id: 2, old: None }]
    );
    for (field, said) in [
        (json!({"name": "sold", "type": {"type": "long", "logicalType": "timestamp-millis"}}), "another unit"),
        (json!({"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9}}), "or scale"),
        (json!({"name": "text", "aliases": ["note"], "type": "string", "default": ""}), "alias"),
    ] {
        assert_fails(decode(&field, 1), ErrorKind::BadInput, said);
    }
}

fn decode<T: serde::de::DeserializeOwned>(writer: &str, own: &str, body: &[u8]) -> Result<T> {
    AvroCodec::new(own).unwrap().confluent(registry_of("AVRO", writer), "s").decode(&framed(body))
}

/// A record that differs from the others only in its name.
fn booking(name: &str) -> serde_json::Value {
    json!({"type": "record", "name": name, "fields": [{"name": "cents", "type": "int"}]})
}

#[test]
fn rust_values_keep_their_branch_of_a_union_of_similar_records() {
    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Amount {
        cents: i32,
    }
    #[derive(Debug, PartialEq, serde::Deserialize)]
    enum Booking {
        Credit(Amount),
        Debit(Amount),
    }
    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Order {
        first: Booking,
        rest: Option<Vec<Booking>>,
    }
    let schema = |names: [&str; 2]| {
        let rest = json!(["null", {"type": "array", "items": names}]);
        record(json!([{"name": "first", "type": names.map(booking)}, {"name": "rest", "type": rest}]))
    };
    let (own, debit) = (schema(["Credit", "Debit"]), || Booking::Debit(Amount { cents: 5 }));
    for (writer, at) in [(format!("{own} "), 2), (schema(["old.Debit", "Credit"]), 0)] {
        let order: Order = decode(&writer, &own, &[at, 10, 2, 2, at, 10, 0]).unwrap();
        assert_eq!(order, Order { first: debit(), rest: Some(vec![debit()]) });
    }
    assert_fails(decode::<Order>(&schema(["Credit", "Fee"]), &own, &[2, 10, 0]), ErrorKind::BadInput, "shop.Fee");
    let (both, one) = (json!(["Credit", "Debit"].map(booking)).to_string(), booking("Credit").to_string());
    assert_fails(decode::<Amount>(&both, &one, &[2, 10]), ErrorKind::BadInput, "Debit");
}

#[test]
fn a_rust_value_is_not_rounded_to_a_float() {
    let narrowed = |number: f64| decode::<Option<f32>>(r#""double""#, r#"["null","float"]"#, &number.to_le_bytes());
    assert_eq!(narrowed(0.5).unwrap(), Some(0.5));
    assert_fails(narrowed(1e300), ErrorKind::BadInput, "float");
}

#[test]
fn a_default_of_a_rust_value_has_a_byte_for_each_character() {
    #[derive(serde::Deserialize)]
    struct Order {
        #[serde(with = "apache_avro::serde::bytes")]
        mask: Vec<u8>,
    }
    let own = record(json!([{"name": "mask", "type": "bytes", "default": "\u{ff}"}]));
    assert_eq!(decode::<Order>(&record(json!([])), &own, &[]).unwrap().mask, [0xff]);
}

#[test]
fn a_row_does_not_guess_its_record_in_a_union() {
    let schema = record(json!([{"name": "a", "type": [booking("Credit"), booking("Debit")]}]));
    let format = plain(&schema, &columns([("a", SqlType::Row(columns([("cents", SqlType::Int)])))]));
    assert_fails(write(&format, &[Value::List(vec![Value::Int(1)])]), ErrorKind::Invalid, "several records");
    assert_fails(format.columns(), ErrorKind::Invalid, "different types");
}

#[test]
fn bare_bytes_have_no_length_in_confluents_format() {
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(transparent)]
    struct Key(#[serde(with = "apache_avro::serde::bytes")] Vec<u8>);
    let (schema, column, body) = (r#""bytes""#, columns([("a", SqlType::Bytes)]), b"\x02A");
    let (registry, row) = (registry_of("AVRO", schema), [Value::Bytes(body.into())]);
    let format = Arc::new(AvroRows::new(column.clone(), Some(schema), Some((registry.clone(), None))).unwrap());
    assert_eq!(Arc::clone(&format).reader(column.clone())(&framed(body)).unwrap(), row);
    assert_eq!(write(&*format, &row).unwrap(), body);
    assert_eq!(write(&plain(schema, &column), &row).unwrap(), b"\x04\x02A");
    let codec = AvroCodec::new(schema).unwrap().confluent(registry, "s");
    assert_eq!(codec.decode::<Key>(&framed(body)).unwrap().0, body);
    assert_eq!(codec.encode(&Key(body.into())).unwrap(), framed(body));
}

#[test]
fn a_default_may_be_a_number_that_json_lacks() {
    let schema = record(json!([
        {"name": "id", "type": "long"},
        {"name": "a", "type": "double", "default": "NaN"},
        {"name": "b", "type": "float", "default": "-Infinity"},
    ]));
    let derived = plain(&schema, &[]).columns().unwrap();
    assert_eq!(read(confluent(Some(&schema)), &derived, &message("avro", 0)).unwrap(), "1|NaN|-Infinity");
}

#[test]
fn a_sign_after_the_point_is_not_a_decimal() {
    let decimal = |bytes| read(plain(r#""string""#, &[]), &columns([("a", SqlType::Decimal(4, 2))]), bytes);
    assert_eq!(decimal(b"\x06-.5").unwrap(), "-0.50");
    assert_fails(decimal(b"\x06.-5"), ErrorKind::BadInput, "cannot be read");
}

/// The schema and the bytes of a record whose array has this many elements, and whose padding allows that number.
fn padded_array(items: &serde_json::Value, element: &[u8], count: usize) -> (String, Vec<u8>) {
    let fields = json!([{"name": "a", "type": {"type": "array", "items": items}}, {"name": "pad", "type": "bytes"}]);
    let mut bytes = Vec::new();
    put_long(&mut bytes, count as i64);
    bytes.extend(element.repeat(count));
    bytes.push(0);
    put_bytes(&mut bytes, &vec![0; 1 << 19]);
    (record(fields), bytes)
}

/// A record that is read only for its errors.
#[derive(serde::Deserialize)]
struct Anything {}

#[test]
fn padding_does_not_buy_room_for_elements_that_take_no_bytes() {
    let column = columns([("a", SqlType::Array(Box::new(SqlType::Bytes)))]);
    for items in [json!("null"), json!({"type": "fixed", "name": "f", "size": 0})] {
        let (schema, most) = padded_array(&items, b"", 100_000);
        let (reader, codec) = (Arc::new(plain(&schema, &[])).reader(column.clone()), AvroCodec::new(&schema).unwrap());
        assert!(reader(&most).is_ok() && codec.decode::<Anything>(&most).is_ok());
        let (more, said) = (padded_array(&items, b"", 100_001).1, "no bytes: a message or record may have 100000");
        assert_fails(reader(&more), ErrorKind::BadInput, said);
        assert_fails(codec.decode::<Anything>(&more), ErrorKind::BadInput, said);
    }
}

#[test]
fn the_values_of_a_message_are_limited_whatever_makes_them() {
    let nulls = |count: usize, name: &str| {
        let field = |at| json!({"name": format!("{name}{at}"), "type": "null", "default": null});
        json!({"type": "record", "name": "r", "fields": Vec::from_iter((0..count).map(field))})
    };
    let said = "a message or record may have 4000000";
    let entries = json!({"type": "map", "values": nulls(1_000, "f")});
    let long_names = nulls(100, &"f".repeat(1_000));
    for (items, element) in [(entries, &[2, 0, 0][..]), (long_names.clone(), b"")] {
        let (schema, bytes) = padded_array(&items, element, 4_001);
        assert_fails(read(plain(&schema, &[]), &columns([("a", SqlType::Null)]), &bytes), ErrorKind::BadInput, said);
        assert_fails(AvroCodec::new(&schema).unwrap().decode::<Anything>(&bytes), ErrorKind::BadInput, said);
    }
    // The writer's values leave little room for the fields that only the reader has.
    let (writer, bytes) = padded_array(&long_names, b"", 2_498);
    let own = padded_array(&nulls(10, "g"), b"", 1).0;
    assert_fails(decode::<Anything>(&writer, &own, &bytes), ErrorKind::BadInput, said);
    let (writer, bytes) = padded_array(&nulls(1, "f"), b"", 4_001);
    let row = SqlType::Row(Vec::from_iter((0..1_000).map(|at| Column::new(format!("f{at}"), SqlType::Int))));
    let column = columns([("a", SqlType::Array(Box::new(row)))]);
    assert_fails(Arc::new(plain(&writer, &[])).reader(column)(&bytes), ErrorKind::BadInput, said);
}
