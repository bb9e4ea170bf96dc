//! Tests of the encodings.

use super::calendar::{self, DAY};
use super::{Column, Row, SqlType, Value, arrow, codec, decimal, json};
use rand::prelude::*;

/// One type of each kind.
pub(crate) fn types() -> Vec<SqlType> {
    use SqlType::*;
    let row = Row(vec![Column::new("a", Int), Column::new("b", Array(Box::new(String)))]);
    let nested =
        [Array(Box::new(Int)), Map(Box::new(String), Box::new(Double)), Map(Box::new(Int), Box::new(Bytes)), row];
    let numbers = [TinyInt, SmallInt, Int, BigInt, Float, Double, Decimal(5, 2), Decimal(38, 18), Decimal(38, 0)];
    let times = [Date, Time, Timestamp(0), Timestamp(3), Timestamp(6), IntervalDay, IntervalMonth];
    [&[Null, Boolean, Boolean, String, String, Bytes][..], &numbers, &times, &nested].concat()
}

/// A value that is often `NULL` or extreme.
pub(crate) fn random_value(random: &mut StdRng, ty: &SqlType) -> Value {
    if random.random_ratio(1, 6) {
        return Value::Null;
    }
    let mut pick = |values: &[i64]| *values.choose(random).unwrap();
    let texts = ["", "\0", "a", "a\0b", "häß 1,2", "-12.5", "2024-02-29 10:11:12", r#"{"a":[1]}"#, "%_\\"];
    let (count, text) = (pick(&[0, 1, 2]), texts[pick(&[0, 1, 2, 3, 4, 5, 6, 7, 8]) as usize]);
    match ty {
        SqlType::Null => Value::Null,
        SqlType::Boolean => Value::Bool(pick(&[0, 1]) == 1),
        SqlType::Float | SqlType::Double => {
            Value::Float((*[0.0, -0.0, 1.5, -0.1, 3e38, f32::NAN, f32::NEG_INFINITY].choose(random).unwrap()).into())
        }
        SqlType::Decimal(precision, _) => {
            let most = decimal::power((*precision).into()).unwrap() - 1;
            Value::Decimal(*[0, 1, -250, most / 7, most, -most].choose(random).unwrap())
        }
        SqlType::String => Value::Text(text.into()),
        SqlType::Bytes => Value::Bytes([text.as_bytes(), &[0xFF][..count as usize % 2]].concat()),
        SqlType::Date => Value::Int(pick(&[0, -1, 19_782, -719_162, 2_932_896])),
        SqlType::Time => Value::Int(pick(&[0, 1_000, DAY - 1])),
        SqlType::Timestamp(digits) => {
            Value::Int(calendar::truncate(pick(&[0, -1, 1_709_201_472_123_456, 2_932_897 * DAY - 1]), *digits))
        }
        SqlType::IntervalDay => Value::Int(pick(&[0, -1, 36 * calendar::HOUR, i64::MAX])),
        SqlType::IntervalMonth => Value::Int(pick(&[0, -1, 14, i32::MAX.into()])),
        SqlType::Array(element) => Value::List((0..count).map(|_| random_value(random, element)).collect()),
        SqlType::Map(key, value) => {
            let key = |at: i64| if key.is_integer() { Value::Int(at) } else { Value::Text((9 - at).to_string()) };
            Value::List((0..count).flat_map(|at| [key(at), random_value(random, value)]).collect())
        }
        SqlType::Row(fields) => Value::List(fields.iter().map(|field| random_value(random, &field.ty)).collect()),
        _ => {
            let most = i64::MAX >> (64 - ty.integer_bits().unwrap());
            Value::Int(pick(&[0, 1, -1, 2, 7, most, -most - 1]))
        }
    }
}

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
        codec::load_row(&encoded(part, codec::put_value), &mut reused).unwrap();
        assert_eq!(reused, part);
        for (value, Column { ty, .. }) in row.iter().zip(&columns) {
            let mut text = Vec::new();
            json::write_json(&mut text, value, ty);
            assert_eq!(json::parse_json(str::from_utf8(&text).unwrap(), ty).as_ref(), Ok(value), "{ty}");
            assert_eq!(arrow::from_scalar(&arrow::to_scalar(value, ty).unwrap()), Ok((value.clone(), ty.clone())));
        }
    }
}
