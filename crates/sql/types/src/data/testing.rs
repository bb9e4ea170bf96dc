//! Types and values for tests.

use super::calendar::{self, DAY};
use super::{Column, SqlType, Value, decimal};
use rand::prelude::*;

/// One type of each kind.
pub fn types() -> Vec<SqlType> {
    use SqlType::*;
    let row = Row(vec![Column::new("a", Int), Column::new("b", Array(Box::new(String)))]);
    let nested =
        [Array(Box::new(Int)), Map(Box::new(String), Box::new(Double)), Map(Box::new(Int), Box::new(Bytes)), row];
    let numbers = [TinyInt, SmallInt, Int, BigInt, Float, Double, Decimal(5, 2), Decimal(38, 18), Decimal(38, 0)];
    let times = [Date, Time, Timestamp(0), Timestamp(3), Timestamp(6), IntervalDay, IntervalMonth];
    [&[Null, Boolean, Boolean, String, String, Bytes][..], &numbers, &times, &nested].concat()
}

/// A value that is often `NULL` or extreme.
pub fn random_value(random: &mut StdRng, ty: &SqlType) -> Value {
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
