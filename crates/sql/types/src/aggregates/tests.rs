//! Tests of the aggregate functions.

use super::Aggregate;
use super::*;
use crate::data::{SqlType, Value, text};
use crate::functions::Functions;

fn values(ty: &SqlType, texts: &str) -> Vec<Value> {
    let parse = |word| if word == "NULL" { Value::Null } else { text::parse_text(word, ty).unwrap() };
    texts.split_whitespace().map(parse).collect()
}

fn accumulator(name: &str, ty: &SqlType, values: &[Value]) -> Accumulator {
    let (function, distinct) = name.strip_suffix(" distinct").map_or((name, false), |function| (function, true));
    let input = [ty.clone()];
    let ty = result_type(function, &input).unwrap();
    let aggregate = Aggregate { function: function.to_owned(), arguments: vec![0], distinct, filter: None, ty };
    let mut accumulator = Accumulator::new(&aggregate, &input, &Functions::default()).unwrap();
    values.chunks(1).for_each(|row| accumulator.add(row).unwrap());
    accumulator
}

fn encoded(accumulator: &Accumulator) -> Vec<u8> {
    let mut bytes = Vec::new();
    accumulator.encode(&mut bytes);
    bytes
}

/// The result as text, or the error's cause. It must be the same when two parts are merged, wherever they are cut.
fn result(name: &str, ty: &SqlType, texts: &str) -> String {
    let values = values(ty, texts);
    let whole = accumulator(name, ty, &values).result();
    for cut in 0..=values.len() {
        let mut merged = accumulator(name, ty, &values[..cut]);
        merged.merge_encoded(&encoded(&accumulator(name, ty, &values[cut..]))).unwrap();
        assert_eq!(merged.result(), whole, "{name} cut at {cut}");
    }
    let ty = result_type(name.trim_end_matches(" distinct"), std::slice::from_ref(ty)).unwrap();
    whole.map_or_else(|error| error.cause().to_owned(), |value| text::to_text(&value, &ty))
}

/// Apache Flink 2.3 gave these results.
#[test]
fn results_are_those_of_flink() {
    let (int, money, string) = (&SqlType::Int, &SqlType::Decimal(8, 2), &SqlType::String);
    let (numbers, prices) = ("NULL -1 -20 -1 NULL", "NULL 1.25 2.50 7.01");
    for (name, ty, input, expected) in [
        ("avg", int, numbers, "-7"),
        ("var_pop", int, numbers, "80"),
        ("var_samp", int, numbers, "120"),
        ("stddev_pop", int, numbers, "8"),
        ("stddev", int, numbers, "10"),
        ("var_pop", int, "1 1 1 3 3", "0"),
        ("var_samp", int, "5", "NULL"),
        ("first_value", int, numbers, "-1"),
        ("last_value", int, "NULL 1 3 NULL", "3"),
        ("array_agg", int, numbers, "[NULL, -1, -20, -1, NULL]"),
        ("array_agg distinct", int, numbers, "[NULL, -1, -20]"),
        ("avg", money, prices, "3.586667"),
        ("var_pop", money, prices, "6.120022"),
        ("var_samp", money, prices, "9.180033"),
        ("stddev_pop", money, prices, "2.473868"),
        ("stddev_samp", money, prices, "3.029857"),
        ("var_pop", money, "0.01 0.01 0.03", "0.000089"),
        ("stddev_pop", money, "0.01 0.01 0.03", "0.009428"),
        ("listagg", string, "NULL b a b", "b,a,b"),
    ] {
        assert_eq!(result(name, ty, input), expected, "{name} of {input}");
    }
}

#[test]
fn nulls_limits_and_overflows() {
    let (tiny, boolean, double) = (&SqlType::TinyInt, &SqlType::Boolean, &SqlType::Double);
    let (widest, large) = (&SqlType::Decimal(38, 0), format!("6{0} 6{0}", "0".repeat(37)));
    for (name, ty, input, expected) in [
        ("count", tiny, "NULL", "0"),
        ("sum", tiny, "NULL", "NULL"),
        ("array_agg", tiny, "", "NULL"),
        ("sum", tiny, "127 1", "SUM overflows TINYINT"),
        ("sum", tiny, "127 1 -1", "127"),
        ("sum", widest, large.as_str(), "SUM overflows DECIMAL(38, 0)"),
        ("avg", &SqlType::BigInt, "9223372036854775807 9223372036854775807", "9223372036854775807"),
        ("sum distinct", tiny, "1 2 1 NULL", "3"),
        ("count distinct", double, "0.0 -0.0 NaN NaN", "2"),
        ("max", double, "1.0 NaN", "NaN"),
        ("min", tiny, "2 NULL 1 3", "1"),
        ("var_pop", double, "1.0 3.0", "1.0"),
        ("bool_and", boolean, "true NULL false", "FALSE"),
        ("bool_and", boolean, "true NULL true", "TRUE"),
        ("bool_or", boolean, "false NULL true", "TRUE"),
        ("bool_or", boolean, "NULL", "NULL"),
        ("single_value", tiny, "4", "4"),
        ("single_value", tiny, "4 NULL", "a scalar subquery or SINGLE_VALUE has more than one row"),
    ] {
        assert_eq!(result(name, ty, input), expected, "{name} of {input}");
    }
    let refusal = result_type("sum", &[SqlType::String]).unwrap_err();
    assert_eq!(refusal.cause(), "SUM takes one number, not (STRING)");
}

#[test]
fn a_retraction_undoes_its_row() {
    for (name, ty, input) in [
        ("var_samp", SqlType::Double, "8.0 1.0 3.0"),
        ("avg", SqlType::Double, "8.0 1.0 3.0"),
        ("stddev_pop", SqlType::Decimal(38, 18), "99.5 1.25 -3"),
        ("listagg", SqlType::String, ", b ,"),
        ("bool_and", SqlType::Boolean, "false true"),
        ("bool_or", SqlType::Boolean, "true false"),
        ("single_value", SqlType::Int, "1 2"),
    ] {
        let values = values(&ty, input);
        let mut retracted = accumulator(name, &ty, &values);
        retracted.update(&values[..1], false).unwrap();
        match (retracted.result().unwrap(), accumulator(name, &ty, &values[1..]).result().unwrap()) {
            (Value::Float(found), Value::Float(expected)) => {
                assert!((found - expected).abs() < 1e-12, "{name}: {found}")
            }
            (found, expected) => assert_eq!(found, expected, "{name}"),
        }
    }
}

#[test]
fn states_have_golden_bytes() {
    for (name, ty, input, bytes) in [
        ("avg", SqlType::Int, "1 2", &b"\x04\x05\x06\x00"[..]),
        ("sum", SqlType::Double, "2", b"\x02\x04\0\0\0\0\0\0\0\x40"),
        ("var_pop", SqlType::Int, "1 2", b"\x04\x08\x03\x05\x06\x00\x05\x0a\x00\x05\x00\x00"),
        ("var_pop", SqlType::Double, "2", b"\x02\x08\x02\x04\0\0\0\0\0\0\0\x40\x04\0\0\0\0\0\0\0\0"),
        ("min", SqlType::Int, "2 1", b"\x04\x03\x02"),
        ("listagg", SqlType::String, "x", b"\x02\x08\x02\x06\x01,\x06\x01x"),
        ("array_agg", SqlType::Int, "NULL", b"\x02\x08\x01\x00"),
        ("bool_or", SqlType::Boolean, "true false", b"\x04\x03\x02"),
        ("collect", SqlType::Int, "2 1 2", b"\x06\x08\x05\x00\x03\x02\x03\x02\x03\x04\x03\x04"),
        ("json_arrayagg", SqlType::String, "1", b"\x02\x08\x01\x06\x011"),
        ("count distinct", SqlType::Int, "2 1 2", b"\x02\x03\x04\x03\x02"),
    ] {
        assert_eq!(encoded(&accumulator(name, &ty, &values(&ty, input))), bytes, "{name}");
    }
}
