use super::*;
use std::ops::Bound::{Excluded, Included, Unbounded};

fn column(name: &str, kind: Kind) -> Column {
    Column { name: name.to_owned(), kind, in_key: None }
}

fn key(kind: Kind, json: &str) -> Vec<u8> {
    key_of(&[column("a", kind)], b"", format!(r#"{{"a":{json}}}"#).as_bytes())
}

#[test]
fn keys_and_definitions_keep_their_bytes() {
    let id = Column { in_key: Some(KeyPart::Integer), ..column("id", Kind::Integer) };
    let columns = [column("t", Kind::Text), column("none", Kind::Date), column("x", Kind::Double), id];
    assert_eq!(
        key_of(&columns, b"\x80\0\0\0\0\0\0\x07", br#"{"x":-2,"t":"a\u0000"}"#),
        b"\x01a\0\xff\0\0\0\x01\x3f\xff\xff\xff\xff\xff\xff\xff\x01\x80\0\0\0\0\0\0\x07"
    );
    assert_eq!(key(Kind::Decimal(2), "2.5"), b"\x01\x80\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xfa");
    assert_eq!(key(Kind::Timestamp(3), r#""1970-01-01 00:00:00.001""#), b"\x01\x80\0\0\0\0\0\x03\xe8");
    let json = r#"[{"name":"x","kind":"double"},{"name":"id","kind":"integer","in_key":"integer"}]"#;
    assert_eq!(serde_json::to_string(&columns[2..]).unwrap(), json);
    assert_eq!(fingerprint(&columns[2..]), 2_345_670_697_086_417_673);
}

#[test]
fn keys_sort_as_their_values() {
    let ascending: [(Kind, &[&str]); 6] = [
        (Kind::Boolean, &["null", "false", "true"]),
        (Kind::Integer, &["null", "-9223372036854775808", "-1", "0", "255", "256"]),
        (Kind::Decimal(2), &["-10", "-0.5", "-0.05", "0", "0.01", "9.99", "10"]),
        (Kind::Double, &["-1e300", "-1", "-1e-300", "0", "0.5", "2"]),
        (Kind::Text, &["null", r#""""#, r#""a""#, r#""a\u0000""#, r#""a\u0001""#, r#""ab""#, r#""é""#]),
        (Kind::Timestamp(6), &[r#""0001-01-01 00:00:00""#, r#""1969-12-31T23:59:59.5Z""#, r#""2025-01-01 00:00:00""#]),
    ];
    for (kind, values) in ascending {
        let keys = Vec::from_iter(values.iter().map(|json| key(kind, json)));
        assert!(keys.is_sorted_by(|a, b| a < b) && !keys.contains(&IRREGULAR.to_vec()), "{kind:?}");
    }
    assert_eq!(key(Kind::Double, "-0.0"), key(Kind::Double, "0"));
}

#[test]
fn a_value_in_another_form_is_irregular() {
    for (kind, json) in [
        (Kind::Integer, r#""1""#),
        (Kind::Integer, "1.0"),
        (Kind::Decimal(1), "0.25"),
        (Kind::Decimal(4), "1.5e1"),
        (Kind::Double, r#""NaN""#),
        (Kind::Text, "1"),
        (Kind::Date, r#""2025-02-30""#),
        (Kind::Time, r#""08:15:00.1234567""#),
        (Kind::Timestamp(0), r#""2025-01-01 00:00:00.5""#),
        (Kind::Timestamp(6), r#""2025-01-01 00:00:00.1+01""#),
        (Kind::Timestamp(6), "1700000000000"),
        (Kind::Integer, "1} x"),
    ] {
        assert_eq!(key(kind, json), IRREGULAR, "{json}");
    }
    assert_eq!(key_of(&[column("a", Kind::Integer)], b"", b"[1]"), IRREGULAR);
}

#[test]
fn a_range_has_the_keys_within_its_bounds_even_if_they_are_cut() {
    let texts = Vec::from_iter(
        (MAX_KEY_BYTES - 5..MAX_KEY_BYTES + 2)
            .flat_map(|length| ["a", "b", "\u{0}", "b\u{0}"].map(|end| "x".repeat(length) + end)),
    );
    let is_exact = |text: &str| text.len() < MAX_KEY_BYTES - 3;
    for (bound, text) in texts.iter().flat_map(|bound| texts.iter().map(move |text| (bound, text))) {
        // A row has the entry's key behind the index's.
        let row = [key(Kind::Text, &serde_json::to_string(text).unwrap()), vec![0xFF, 0xFF]].concat();
        let value = Scalar::Text(bound.into());
        for (bounds, is_within) in [
            ([Included(&value), Unbounded], text >= bound),
            ([Excluded(&value), Unbounded], text > bound),
            ([Unbounded, Included(&value)], text <= bound),
            ([Unbounded, Excluded(&value)], text < bound),
        ] {
            let range = Range::of(&[], bounds);
            let has_it = range.from <= row && range.to > row;
            assert!(has_it == is_within || has_it && !is_exact(bound), "{text:?} {bounds:?}");
        }
    }
}

#[test]
fn ranges_are_merged_and_ties_end_with_their_columns() {
    let range = |low, high| Range::of(&[], [Included(&Scalar::Integer(low)), Included(&Scalar::Integer(high))]);
    assert_eq!(Range::union(vec![range(7, 9), range(5, 4), range(1, 3), range(2, 2)]), [range(1, 3), range(7, 9)]);

    let columns = [column("t", Kind::Text), column("n", Kind::Integer)];
    let key = Bytes::from(key_of(&columns, b"", br#"{"t":"a\u0000","n":1}"#));
    let tie = |ties| Top { entries: 1, ties }.tie(&columns, &key).map(|tie| tie.len());
    assert_eq!([tie(None), tie(Some(1)), tie(Some(2))], [None, Some(6), Some(15)]);
}
