//! Protobuf messages, as rows and as Rust values.

use super::*;
use crate::rows::{ProtobufOptions, ProtobufRows, ProtobufSource};
use crate::{ProtobufCodec, ProtobufSchema};
use prost::Message;

fn orders() -> ProtobufSchema {
    ProtobufSchema::open(format!("{DATA}/order.proto")).unwrap()
}

fn parse(text: &str) -> ProtobufSchema {
    ProtobufSchema::parse(&format!("syntax = 'proto3'; package shop; {text}")).unwrap()
}

fn options(schema: &ProtobufSchema) -> ProtobufOptions {
    ProtobufOptions {
        source: Some(ProtobufSource::Given(schema.clone())),
        message: Some("Order".into()),
        ..Default::default()
    }
}

fn plain(schema: &ProtobufSchema, columns: &[Column]) -> ProtobufRows {
    ProtobufRows::new(columns.to_vec(), options(schema), None).unwrap()
}

fn confluent(options: ProtobufOptions) -> ProtobufRows {
    ProtobufRows::new(Vec::new(), options, Some((registry(recorded), None))).unwrap()
}

#[test]
fn derived_columns_read_messages_and_write_the_same_bytes() {
    let set = protox::compile(["order.proto"], [DATA]).unwrap().encode_to_vec();
    for (at, schema, expected) in [
        (0, orders(), "-2||PAID|[-1, 0]|{a=0}|(Oslo)|1969-12-31 23:59:59.123000|0.0|18446744073709551615|7|NULL"),
        (1, ProtobufSchema::from_descriptor_set(&set).unwrap(), "0|NULL|NEW|[]|{}|NULL|NULL|NULL|0|NULL|NULL"),
    ] {
        let (derived, message) = (plain(&schema, &[]).columns().unwrap(), message("protobuf", at));
        assert_eq!(read(confluent(Default::default()), &derived, &message).unwrap(), expected);
        let (format, body) = (Arc::new(plain(&schema, &derived)), &message[7..]);
        let reader = Arc::clone(&format).reader(derived);
        assert_eq!(write(&*format, &reader(body).unwrap()).unwrap(), body);
        assert!(mutations(body).all(|bytes| reader(&bytes).err().is_none_or(|it| it.kind() == ErrorKind::BadInput)));
    }
}

#[test]
fn a_table_reads_other_versions_by_name_or_with_its_own_schema_by_number() {
    let (wanted, full) = (columns([("number", SqlType::BigInt), ("state", SqlType::Int)]), message("protobuf", 0));
    assert_eq!(read(confluent(Default::default()), &wanted, &full).unwrap(), "NULL|1");
    let renamed = parse("message Order { int64 number = 1; optional State state = 3; } enum State { NEW = 0; }");
    assert_eq!(read(confluent(options(&renamed)), &wanted, &full).unwrap(), "-2|1");
    let defaults = ProtobufOptions { reads_defaults: true, ..options(&renamed) };
    assert_eq!(read(confluent(defaults), &wanted, &message("protobuf", 1)).unwrap(), "0|0");
    assert_fails(
        read(confluent(options(&renamed)), &columns([("state", SqlType::String)]), &full),
        ErrorKind::BadInput,
        "unknown enum",
    );
    for (name, ty) in [("big", SqlType::BigInt), ("id", SqlType::Timestamp(3)), ("steps", SqlType::Int)] {
        assert_fails(read(confluent(Default::default()), &columns([(name, ty)]), &full), ErrorKind::BadInput, name);
    }
    assert_fails(
        read(confluent(Default::default()), &wanted, &[&message("avro", 0)[..5], &[0]].concat()),
        ErrorKind::BadInput,
        "not PROTOBUF",
    );
}

#[test]
fn a_row_that_would_lose_a_value_is_refused() {
    let format = plain(
        &orders(),
        &columns([
            ("card", SqlType::Int),
            ("cash", SqlType::Boolean),
            ("steps", SqlType::Array(Box::new(SqlType::Int))),
        ]),
    );
    for (row, said) in [
        ([Value::Int(1), Value::Bool(false), Value::Null], "oneof payment"),
        ([Value::Int(-1), Value::Null, Value::Null], "fixed32"),
        ([Value::Null, Value::Null, Value::List(vec![Value::Null])], "NULL does not fit"),
    ] {
        assert_fails(write(&format, &row), ErrorKind::Failed, said);
    }
}

#[test]
fn the_registrys_built_in_types_need_no_reference() {
    let schema = parse(
        "import 'confluent/meta.proto'; import 'confluent/type/decimal.proto'; import 'google/type/date.proto';
        import 'google/type/timeofday.proto'; message Order { google.type.Date a = 1; google.type.TimeOfDay b = 2;
        confluent.type.Decimal c = 3 [(confluent.field_meta) = { params: [{ key: 'scale', value: '2' }] }]; }",
    );
    let columns = columns([("a", SqlType::Date), ("b", SqlType::Time), ("c", SqlType::Decimal(4, 2))]);
    let bytes = write(&plain(&schema, &columns), &[Value::Int(1), Value::Int(61_000_000), Value::Decimal(-1)]).unwrap();
    assert_eq!(hex::encode(&bytes), "0a0708b20f100118021204100118011a070a01ff10041802");
    assert_eq!(read(plain(&schema, &columns), &columns, &bytes).unwrap(), "1970-01-02|00:01:01|-0.01");
}

#[test]
fn nesting_is_bounded_in_schemas_and_messages() {
    for level in ["message A { /* } */", "message A { option a = '}'; // }\n"] {
        assert_fails(ProtobufSchema::parse(&level.repeat(50_000)), ErrorKind::Invalid, "levels");
    }
    let (schema, id) = (parse("message Order { Order next = 1; int32 id = 2; }"), columns([("id", SqlType::Int)]));
    let deep = (0..1_000).fold(Vec::new(), |inner: Vec<u8>, _| [inner.encode_to_vec(), vec![0x10, 1]].concat());
    assert_fails(read(plain(&schema, &id), &id, &deep), ErrorKind::BadInput, "recursion limit");
    assert_fails(plain(&schema, &[]).columns(), ErrorKind::Invalid, "recursive");
}

#[test]
fn rust_values_name_their_type_and_register_its_imports() {
    #[derive(PartialEq, Message)]
    struct Order {
        #[prost(int64, tag = "1")]
        id: i64,
    }
    let registry = registry(|request| match request.target.as_str() {
        "/subjects/common.proto" => http_response(200, &[], r#"{"id":8,"version":3}"#),
        "/subjects/s/versions" if request.body.contains(r#""version":3"#) => http_response(200, &[], r#"{"id":9}"#),
        _ => recorded(request),
    });
    let codec = |name| ProtobufCodec::confluent(&orders(), name, registry.clone(), "s").unwrap();
    assert_eq!(codec("com.example.Shop$Order").decode::<Order>(&message("protobuf", 0)).unwrap().id, -2);
    assert_fails(
        codec("Refund").decode::<Order>(&message("protobuf", 0)),
        ErrorKind::BadInput,
        "not a \"shop.Refund\"",
    );
    let encoded = ["shop.Refund", "shop.Order"].map(|name| hex::encode(codec(name).encode(&Order { id: 1 }).unwrap()));
    assert_eq!(encoded, ["0000000009000801", "000000000902020801"]);
}

#[test]
fn a_field_that_the_writer_has_widened_is_not_cut_to_the_tables_schema() {
    let own = parse("message Order { Part part = 1; int32 added = 2; } message Part { int32 size = 1; }");
    let writer = "syntax = 'proto3'; package shop; message Order { Part p = 1; } message Part { int64 s = 1; }";
    let message = framed(&[vec![0], 5_000_000_000_i64.encode_to_vec().encode_to_vec()].concat());
    let read_as = |ty| {
        let columns = columns([("part", SqlType::Row(columns([("size", ty)]))), ("added", SqlType::Int)]);
        let registry = Some((registry_of("PROTOBUF", writer), None));
        read(ProtobufRows::new(columns.clone(), options(&own), registry).unwrap(), &columns, &message)
    };
    assert_eq!(read_as(SqlType::BigInt).unwrap(), "(5000000000)|0");
    assert_fails(read_as(SqlType::Int), ErrorKind::BadInput, "5000000000 cannot be read as INT");
}

#[test]
fn every_import_that_confluents_clients_leave_out_is_built_in() {
    let google = "calendar_period color datetime dayofweek decimal expr fraction interval month phone_number \
        postal_address quaternion";
    let imports = String::from_iter(google.split(' ').map(|name| format!("import 'google/type/{name}.proto';")));
    let schema = parse(&format!(
        "{imports} import 'confluent/types/decimal.proto'; import 'confluent/type/variant.proto';
        message Order {{ google.type.DayOfWeek a = 1; confluent.type.Decimal b = 2; }}"
    ));
    let columns = columns([("a", SqlType::String), ("b", SqlType::Decimal(4, 0))]);
    assert_eq!(read(plain(&schema, &columns), &columns, &[8, 7, 0x12, 3, 0x0a, 1, 9]).unwrap(), "SUNDAY|9");
}

#[test]
fn imports_are_found_beside_a_file_and_from_the_root_of_its_package() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("shop/v1");
    std::fs::create_dir_all(&dir).unwrap();
    let order = "import 'shop/v1/a.proto'; import 'b.proto'; message Order { A a = 1; B b = 2; }";
    for (name, text) in
        [("a.proto", "enum A { X = 0; }"), ("b.proto", "enum B { Y = 0; }"), ("c.proto", order), ("D.PROTO", order)]
    {
        std::fs::write(dir.join(name), format!("syntax = 'proto3'; package shop.v1; {text}")).unwrap();
    }
    let columns = columns([("a", SqlType::String), ("b", SqlType::String)]);
    for name in ["c.proto", "D.PROTO"] {
        let schema = ProtobufSchema::open(dir.join(name)).unwrap();
        assert_eq!(read(plain(&schema, &columns), &columns, &[]).unwrap(), "X|Y");
    }
}

#[test]
fn a_number_that_is_wider_than_its_field_is_refused_in_a_plain_message() {
    let schema = parse(
        "import 'google/protobuf/wrappers.proto'; enum State { NEW = 0; } message Part { int32 size = 1; int32 b = 2; }
        message Order { int32 a = 1; uint32 b = 2; sint32 c = 3; bool d = 4; State e = 5; repeated int32 f = 6;
        Part g = 7; repeated Part h = 8; map<int32, Part> i = 9; map<string, int32> j = 10;
        google.protobuf.Int32Value k = 11; double l = 12; }",
    );
    let number = |field: u8, value: i64| [&[field << 3], &value.encode_to_vec()[1..]].concat();
    let nested = |field: u8, bytes: Vec<u8>| [&[(field << 3) | 2, bytes.len() as u8], &bytes[..]].concat();
    let (long, part) = (|| Box::new(SqlType::BigInt), || SqlType::Row(columns([("size", SqlType::BigInt)])));
    let by_number = || SqlType::Map(long(), Box::new(part()));
    let [low, high, unsigned] = [i32::MIN.into(), i32::MAX.into(), i64::from(u32::MAX)];
    type Encode<'a> = &'a dyn Fn(i64) -> Vec<u8>;
    let cases: [(&str, SqlType, i64, Encode<'_>); 14] = [
        ("a", SqlType::BigInt, high, &|it| number(1, it)),
        ("a", SqlType::Int, low, &|it| number(1, it)),
        ("b", SqlType::BigInt, unsigned, &|it| number(2, it)),
        ("c", SqlType::BigInt, unsigned, &|it| number(3, it)),
        ("d", SqlType::Boolean, 1, &|it| number(4, it)),
        ("e", SqlType::Int, high, &|it| number(5, it)),
        ("f", SqlType::Array(long()), high, &|it| number(6, it)),
        ("f", SqlType::Array(long()), high, &|it| nested(6, [&[1], &number(1, it)[1..]].concat())),
        ("g", part(), high, &|it| nested(7, [number(2, i64::MAX), number(1, it)].concat())),
        ("h", SqlType::Array(Box::new(part())), high, &|it| nested(8, number(1, it))),
        ("i", by_number(), high, &|it| nested(9, number(1, it))),
        ("i", by_number(), high, &|it| nested(9, nested(2, number(1, it)))),
        ("j", SqlType::Map(Box::new(SqlType::String), long()), high, &|it| nested(10, number(2, it))),
        ("k", SqlType::BigInt, high, &|it| nested(11, number(1, it))),
    ];
    for (name, ty, last, encode) in cases {
        let (column, after_a_double) = (columns([(name, ty)]), |it| [&[(12 << 3) | 1; 9], &encode(it)[..]].concat());
        read(plain(&schema, &column), &column, &after_a_double(last)).unwrap();
        let wide = after_a_double(last + last.signum());
        assert_fails(read(plain(&schema, &column), &column, &wide), ErrorKind::BadInput, "too wide");
        read(plain(&schema, &column), &columns([(name, SqlType::Null)]), &wide).unwrap();
    }
}

#[test]
fn a_rust_value_is_not_cut_to_its_schema() {
    let (own, writer) =
        (parse("message Order { int32 id = 1; }"), "package shop; message Order { optional int64 id = 1; }");
    let codec = ProtobufCodec::confluent(&own, "Order", registry_of("PROTOBUF", writer), "s").unwrap();
    let decode = |id: i64| codec.decode::<i32>(&framed(&[vec![0], id.encode_to_vec()].concat()));
    assert_eq!(decode(-7).unwrap(), -7);
    assert_fails(decode(5_000_000_000), ErrorKind::BadInput, "\"shop.Order.id\" has a number that is too wide");
}
