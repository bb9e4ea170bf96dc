//! Exact decimal arithmetic.

use keystead_connectors::Decimal;

fn decimal(text: &str) -> Decimal {
    text.parse().unwrap()
}

#[test]
fn products_round_halves_away_from_zero() {
    let table = [
        ("3", "4.95", Some(1485)),
        ("1", "1.015", Some(102)),
        ("-3", "0.005", Some(-2)),
        ("-1", "0.0049", Some(0)),
        ("1.0000000000000001", "0.0049999999999999", Some(0)),
        ("9.9999999999999999", "9.9999999999999999", Some(10_000)),
        ("99999999999999999", "9", None),
    ];
    for (quantity, price, cents) in table {
        assert_eq!(decimal(quantity).checked_mul(decimal(price)).unwrap().round_to_units(2), cents, "{price}");
    }
}

#[test]
fn sums_are_exact_and_overflow_is_reported() {
    assert_eq!(decimal("0.1").checked_add(decimal("0.20")), Some(decimal("0.3")));
    assert_eq!(decimal("0.25").checked_sub(decimal("1.25")), Some(Decimal::from(-1)));
    assert_eq!(decimal("1e38").checked_add(decimal("0.1")), None);
    assert_eq!(decimal("1e-38").checked_mul(decimal("0.1")), None);
    assert!(["1e39", "1e-39", "", "+-1", "1,5"].iter().all(|text| text.parse::<Decimal>().is_err()));
}

#[test]
fn order_follows_value_and_serialization_keeps_it() {
    let ascending = ["-1e38", "-1.5", "-1e-38", "0", "1e-38", "0.05", "2", "10.5", "1e38"].map(decimal);
    for (at, left) in ascending.iter().enumerate() {
        assert!(ascending.iter().enumerate().all(|(other, right)| left.cmp(right) == at.cmp(&other)), "{left}");
        assert_eq!(rmp_serde::from_slice::<Decimal>(&rmp_serde::to_vec(left).unwrap()).unwrap(), *left);
    }
    assert_eq!(serde_json::to_string(&decimal("-0.050")).unwrap(), "\"-0.05\"");
    assert_eq!(serde_json::from_str::<Decimal>("1.015").unwrap(), decimal("1.015"));
}
