//! Tests of the encodings.

use super::testing::{random_value, types};
use super::{Column, Row, SqlType, Value, arrow, codec, json};
use rand::prelude::*;

fn encoded(values: &[Value], put: impl Fn(&mut Vec<u8>, &Value)) -> Vec<u8> {
    let mut bytes = Vec::new();
    values.iter().for_each(|value| put(&mut bytes, value));
    bytes
}

#[test]
fn rows_and_keys_have_golden_bytes() {
    use Value::*;
    let row = [
        Null,
        Bool(false),
        Bool(true),
        Int(-65),
        Decimal(-2),
        Text("a\0".into()),
        Bytes(vec![9]),
        List(vec![Float(-0.0)]),
    ];
    let start = b"\x00\x01\x02\x03\x81\x01\x05\x03\x00\x06\x02a\x00\x07\x01\x09\x08\x01\x04\0\0\0\0\0\0\0";
    assert_eq!(encoded(&row, codec::put_value), [&start[..], b"\x80"].concat());
    assert_eq!(encoded(&row, codec::put_key), [&start[..], b"\x00"].concat());
    let sortable = [
        &b"\xFF\x01\x02\x03\x7F\xFF\xFF\xFF\xFF\xFF\xFF\xBF\x05\x7F"[..],
        &[0xFF; 14],
        b"\xFE\x06a\x00\xFF\0\0\x07\x09\0\0\x08\x01\x04\x80\0\0\0\0\0\0\0\0",
    ];
    assert_eq!(encoded(&row, |out, value| codec::put_sortable(out, value, false, false)), sortable.concat());
    for cut in [4, 5, 7, 11, 14, 17, 20] {
        assert!(codec::read_row(&start[..cut], &mut Row::new()).is_err(), "cut at {cut}");
    }
}

#[test]
fn sortable_keys_compare_as_their_values() {
    let (mut random, types) = (StdRng::seed_from_u64(1), types());
    for _ in 0..20_000 {
        let (ty, descending, nulls_first) =
            (types.choose(&mut random).unwrap(), random.random_bool(0.5), random.random_bool(0.5));
        let [a, b] = [(); 2].map(|()| [random_value(&mut random, ty), random_value(&mut random, &SqlType::String)]);
        let order = |a: &Value, b: &Value| {
            let is_reversed = if a.is_null() || b.is_null() { !nulls_first } else { descending };
            if is_reversed { b.cmp(a) } else { a.cmp(b) }
        };
        let key = |row: &[Value]| encoded(row, |out, value| codec::put_sortable(out, value, descending, nulls_first));
        let expected = order(&a[0], &b[0]).then(order(&a[1], &b[1]));
        assert_eq!(key(&a).cmp(&key(&b)), expected, "{a:?} {b:?}, descending {descending}, NULL first {nulls_first}");
    }
}

#[test]
fn values_come_back_from_the_codec_arrow_and_json() {
    let (mut random, mut reused) = (StdRng::seed_from_u64(2), Row::new());
    let columns: Vec<Column> = types().into_iter().map(|ty| Column::new("c", ty)).collect();
    let rows: Vec<Row> =
        (0..300).map(|_| columns.iter().map(|column| random_value(&mut random, &column.ty)).collect()).collect();
    assert_eq!(arrow::to_rows(&arrow::to_batch(&columns, &rows).unwrap().slice(7, 293)).unwrap(), rows[7..]);
    for row in &rows {
        let part = &row[random.random_range(0..row.len())..];
        let end = codec::load_columns(&encoded(part, codec::put_value), &mut reused, 0..usize::MAX).unwrap();
        reused.truncate(end);
        assert_eq!(reused, part);
        for (value, Column { ty, .. }) in row.iter().zip(&columns) {
            let mut text = Vec::new();
            json::write_json(&mut text, value, ty);
            assert_eq!(json::parse_json(str::from_utf8(&text).unwrap(), ty).as_ref(), Ok(value), "{ty}");
        }
    }
}
