//! Types, partitions, and values that do not fit.

use super::*;
use crate::{IcebergWriter, ToIceberg, Value};
use ColumnType as T;
use keystead_stream::{Sink, Timestamp};

/// Each with DuckDB's text for it. The nested ones come last.
fn values() -> Vec<(&'static str, ColumnType, Value, &'static str)> {
    let uuid = "f79c3e09-677c-4bbd-a479-3f349cb785e7";
    vec![
        ("b", T::Boolean, true.into(), "true"),
        ("i", T::Long, (-34).into(), "-34"),
        ("n", T::Decimal(9, 2), "-1.5".parse::<keystead_connectors::Decimal>().unwrap().into(), "-1.50"),
        ("s", T::String, "é/x".into(), "é/x"),
        ("d", T::Date, Value::Date(-1), "1969-12-31"),
        ("t", T::Time, Value::Time(1), "00:00:00.000001"),
        ("ts", T::Timestamp, Timestamp(-86_400_500).into(), "1969-12-30 23:59:59.5"),
        ("tz", T::Timestamptz, Timestamp(1).into(), "1970-01-01 00:00:00.001+00"),
        ("x", T::Binary, vec![255u8].into(), "\\xFF"),
        ("u", T::Uuid, uuid.into(), uuid),
        ("f", T::Float, 0.1f32.into(), "0.1"),
        ("g", T::Double, f64::NAN.into(), "nan"),
        ("l", T::List(T::Int.into()), vec![Some(1), None].into(), "[1, NULL]"),
        ("m", T::Map(T::Int.into(), T::Double.into()), Value::Map(vec![(1.into(), 2.5.into())]), "{1=2.5}"),
        ("r", T::Struct(vec![Column::required("a", T::Int)]), Row::new().set("a", 1).into(), "{'a': 1}"),
    ]
}

fn full_row() -> Row {
    values().into_iter().fold(Row::new(), |row, (name, _, value, _)| row.set(name, value))
}

#[test]
fn readers_find_every_type_under_every_partitioning() {
    let identities = ["b", "i", "n", "s", "d", "t", "ts", "tz", "x"].map(|name| (name, "identity"));
    let transforms =
        [("i", "bucket[7]"), ("s", "truncate[1]"), ("d", "month"), ("ts", "day"), ("tz", "hour"), ("u", "bucket[5]")];
    for partitions in [&[][..], &identities, &transforms] {
        let Some(table) = table() else { return };
        let table = table.create(values().into_iter().map(|(name, ty, ..)| Column::optional(name, ty)));
        let table = partitions.iter().fold(table, |table, (column, transform)| table.partition_by(*column, *transform));
        let sink = ToIceberg::rows(table.clone().property("commit.manifest.min-count-to-merge", "2"), Row::clone);
        for (number, rows) in (0..).zip([vec![Row::new(), full_row()], vec![Row::new()], vec![Row::new()]]) {
            sink.publish(&id(0, number), rows.into_iter().map(|row| (Timestamp(0), row)).collect()).unwrap();
        }
        // The filters skip files by their partitions and bounds.
        let read = r#"w = "i = -34 AND n = -1.50 AND s = 'é/x' AND d = '1969-12-31' AND ts = '1969-12-30T23:59:59.5'"
w += " AND tz = '1970-01-01T00:00:00.001+00:00'"; duck(); scan('i', 'u', where=w)"#;
        let (texts, nulls) = (Vec::from_iter(values().iter().map(|it| it.3)), ["None"; 15].join(","));
        assert_eq!(python(&table, read), format!("{} {nulls} {nulls} {nulls}\n-34,{}", texts.join(","), texts[9]));
    }
}

#[test]
fn a_value_that_does_not_fit_is_refused_and_a_wrong_type_stops() {
    let Some(table) = table() else { return };
    let columns =
        [Column::required("id", T::Int), Column::optional("n", T::Decimal(3, 1)), Column::optional("f", T::Float)];
    let sink = ToIceberg::rows(table.clone().create(columns), Row::clone);
    let event = |(name, value): (&str, Value)| (Timestamp(0), Row::new().set("id", 1).set(name, value));
    let events = [
        ("n", Value::Decimal(9990, 2)),
        ("n", Value::Decimal(1, 2)),
        ("n", 100.into()),
        ("f", 0.1.into()),
        ("id", Value::Null),
        ("id", u64::MAX.into()),
    ]
    .map(event);
    fails(sink.publish(&id(0, 0), events.to_vec()), ErrorKind::BadInput, "cannot hold");
    let refused = sink.find_refused(&id(0, 0), events.to_vec()).unwrap();
    assert_eq!(Vec::from_iter(refused.iter().map(|it| it.0)), [1, 2, 3, 4, 5]);
    fails(sink.find_refused(&id(0, 0), vec![event(("id", "1".into()))]), ErrorKind::Fatal, "another type");
    fails(sink.publish(&id(0, 0), vec![(Timestamp(0), Row::new())]), ErrorKind::Fatal, "is not written");
    let delete = vec![RowChange::Delete(Row::new().set("id", 1))];
    fails(IcebergWriter::new(table.clone()).publish(&id(0, 0), delete), ErrorKind::Fatal, "without a key");
    sink.publish(&id(0, 0), events[..1].to_vec()).unwrap();
    assert_eq!(python(&table, "duck()"), "1,99.9,None");
}

#[test]
fn definitions_that_cannot_work_are_refused() {
    let at = |uri| {
        IcebergTable::new(RestCatalog::new(uri), "n", "t")
            .create(values().into_iter().map(|it| Column::optional(it.0, it.1)))
    };
    let table = || at("http://localhost");
    for (table, text) in [
        (table().upsert(["i"]).partition_by("s", "identity"), "does not decide the partition"),
        (table().upsert(["other"]), "cannot be part of the key"),
        (table().upsert(["f"]), "float"),
        (table().partition_by("i", "bucket[0]"), "no transform"),
        (table().partition_by("u", "identity"), "value of a uuid"),
        (table().partition_by("n", "identity").partition_by("n", "truncate[5]"), "two partition fields"),
        (table().property("format-version", "3"), "format version 2"),
        (table().location("relative/dir"), "cannot be used"),
        (table().location("s3://bucket/dir?region=x"), "\"s3://bucket/dir\" cannot"),
        (at("http://me:pw@localhost"), "not valid"),
    ] {
        fails(table.validate(), ErrorKind::Invalid, text);
    }
}

#[test]
fn stored_rows_keep_their_bytes() {
    let (row, mut bytes) = (
        Row::new().set(
            "a",
            Value::List(full_row().0.into_iter().filter(|it| !["g", "u"].contains(&&*it.0)).map(|it| it.1).collect()),
        ),
        Vec::new(),
    );
    row.encode(&mut bytes).unwrap();
    let golden = "019192a16181a16c9d81a162c381a169d0de81a16e92c410fffffffffffffffffffffffffffffff10181a173a4c3a92f\
        7881a164ff81a1740181a154d3ffffffebe220fee081a154cd03e881a17891ccff81a166cb3fb99999a000000081a16c\
        9281a16901a13081a16d919281a1690181a166cb400400000000000081a1729192a16181a16901";
    assert_eq!(String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))), golden);
    assert_eq!(Row::decode(&bytes).unwrap(), row);
    bytes[0] = 2;
    fails(Row::decode(&bytes), ErrorKind::Fatal, "cannot be read");
}

#[test]
fn events_that_cannot_be_encoded_are_refused_before_the_table_exists() {
    for first in [&[-1][..], &[-1, 1]] {
        let Some(table) = table() else { return };
        let sink = ToIceberg::new(table, |it: &i64| match it {
            0.. => Ok(write(*it, "")),
            _ => Err(keystead_stream::Error::new(ErrorKind::BadInput, "negative")),
        });
        let events = Vec::from_iter(first.iter().map(|it| (Timestamp(0), *it)));
        fails(sink.publish(&id(0, 0), events.clone()), ErrorKind::BadInput, "negative");
        assert_eq!(sink.find_refused(&id(0, 0), events).unwrap().len(), 1);
        sink.publish(&id(0, 1), vec![(Timestamp(0), 2)]).unwrap();
    }
}

#[test]
fn a_uuid_can_be_the_key_and_has_no_bounds() {
    let Some(table) = table() else { return };
    let table = table.create([Column::required("u", T::Uuid), Column::required("s", T::String)]).upsert(["u"]);
    let row = |it: u8| Row::new().set("u", vec![it; 16]).set("s", if it < 255 { "a".into() } else { "z".repeat(99) });
    let writer = IcebergWriter::new(table.clone());
    for number in 0..2 {
        writer.publish(&id(0, number), (0..=255).map(row).map(RowChange::Write).collect()).unwrap();
    }
    let read = "duck('count(*)', \"s > 'b'\")\n\
        files = [it.data_file for m in table.current_snapshot().manifests(table.io)\n\
        for it in m.fetch_manifest_entry(table.io)]\n\
        print({id for it in files for id in [*it.lower_bounds, *it.upper_bounds]})\n\
        print({len(table.io.new_input(it.file_path)) - it.file_size_in_bytes for it in files})";
    assert_eq!(python(&table, read), "1\n{2}\n{0}");
}

#[test]
fn bytes_are_truncated_and_an_instant_before_1970_is_a_partition() {
    let Some(table) = table() else { return };
    let table = table.create([Column::required("x", T::Binary), Column::required("tz", T::Timestamptz)]);
    let writer = IcebergWriter::new(table.clone().partition_by("x", "truncate[1]").partition_by("tz", "identity"));
    let row = |it: &str| RowChange::Write(Row::new().set("x", it.as_bytes()).set("tz", Timestamp(-1)));
    writer.publish(&id(0, 0), ["", "ab", "ac"].map(row).into()).unwrap();
    let read = "show(sorted((it.file.partition[0], it.file.partition[1]) for it in table.scan().plan_files()))\n\
        print(table.current_snapshot().summary['changed-partition-count'])";
    assert_eq!(python(&table, read), "b'',-1000 b'a',-1000\n2");
}

#[test]
fn a_number_that_is_truncated_to_below_its_type_is_refused() {
    for (ty, least) in [(T::Int, i32::MIN.into()), (T::Long, i64::MIN), (T::Decimal(2, 0), -99)] {
        let Some(table) = table() else { return };
        let writer = IcebergWriter::new(table.create([Column::required("n", ty)]).partition_by("n", "truncate[10]"));
        let publish = |it: i64| writer.publish(&id(0, 0), vec![RowChange::Write(Row::new().set("n", it))]);
        fails(publish(least), ErrorKind::BadInput, "partition");
        publish(least + 9).unwrap();
    }
}
