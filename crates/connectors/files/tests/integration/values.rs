//! Numbers and times in every accepted notation, and the refusal of ambiguous ones.

use crate::support::*;
use keystead_connectors::Decimal;
use keystead_files::Files;
use keystead_formats::{DateOrder, DecimalMark, TimeUnit};
use keystead_stream::{Result, Timestamp};
use serde::Deserialize;
use serde::de::DeserializeOwned;

type Cells<T> = Files<(u8, T)>;

/// Reads the cells as one column, and returns the first.
fn first<T: DeserializeOwned + 'static>(
    delimiter: char,
    cells: &[&str],
    set: impl Fn(Cells<T>) -> Cells<T>,
) -> Result<T> {
    let rows: String = cells.iter().map(|cell| format!("1{delimiter}\"{cell}\"\n")).collect();
    let folder = Folder::new();
    let files = set(Files::csv(folder.write("in.csv", format!("id{delimiter}x\n{rows}"))));
    items(&files)?.remove(0).map(|row| row.1)
}

fn one<T: DeserializeOwned + 'static>(cell: &str) -> Result<T> {
    first(',', &[cell], |files| files)
}

#[test]
fn numbers_are_read_in_every_notation() {
    let table = [
        (" 2 ", "2"),
        ("+1", "1"),
        (".5", "0.5"),
        ("5.", "5"),
        ("1.015", "1.015"),
        ("12,5", "12.5"),
        ("0,125", "0.125"),
        ("1234,567", "1234.567"),
        ("1,234.5", "1234.5"),
        ("1.234,5", "1234.5"),
        ("1,234,567", "1234567"),
        ("12,34,567", "1234567"),
        ("1\u{a0}234,5", "1234.5"),
        ("1'234.5", "1234.5"),
        ("\u{2212}3", "-3"),
        ("(4.95)", "-4.95"),
        ("4.95-", "-4.95"),
        ("1.5E-3", "0.0015"),
    ];
    for (text, value) in table {
        assert_eq!(one::<Decimal>(text).map(|number| number.to_string()), Ok(value.to_owned()), "{text}");
        assert_eq!(one::<f64>(text), Ok(value.parse().unwrap()), "{text}");
    }
    for text in ["", "-", ".", "--1", "1.2.3", "1,23,4", "nan", "inf", "1e999", "5 kg", "٣", "1 2"] {
        assert!(one::<f64>(text).is_err() && one::<Decimal>(text).is_err(), "{text}");
    }
}

#[test]
fn integers_may_have_a_zero_fraction_but_must_be_exact() {
    assert_eq!(one("13047.0"), Ok(13047_u32));
    assert_eq!(one("1.3047E+04"), Ok(13047_u32));
    assert_eq!(one("18446744073709551615.0"), Ok(u64::MAX));
    assert_says(&one::<u32>("1.5").unwrap_err(), &["not a whole number"]);
    assert_says(&one::<u8>("-1").unwrap_err(), &["out of range for u8"]);
    assert_says(&one::<u64>("1.23457E+11").unwrap_err(), &["lost its last digits"]);
}

#[test]
fn an_ambiguous_number_is_settled_by_its_column_or_the_option() {
    let plain = |files| files;
    assert_says(&one::<f64>("1,234").unwrap_err(), &["ambiguous", "1234 or 1.234", "`decimal`"]);
    assert_says(&first::<f64>(';', &["1.234"], plain).unwrap_err(), &["ambiguous", "`decimal`"]);
    assert_says(&first::<f64>(';', &["1,234", "1.5", "1,5"], plain).unwrap_err(), &["ambiguous"]);
    assert_eq!(first(';', &["1.234", "4,95"], plain), Ok(1234.0));
    assert_eq!(first(';', &["1.234", "4.95"], plain), Ok(1.234));
    assert_eq!(first(',', &["1,234", "4.95"], plain), Ok(1234.0));
    assert_eq!(first(',', &["1,234"], |files| files.decimal(DecimalMark::Comma)), Ok(1.234));
    assert_eq!(first(',', &["1,234"], |files| files.decimal(DecimalMark::Point)), Ok(1234.0));
    let contrary = first::<f64>(',', &["4.95"], |files| files.decimal(DecimalMark::Comma));
    assert_says(&contrary.unwrap_err(), &["another decimal mark"]);
}

#[test]
fn times_are_read_in_every_notation() {
    let table = [
        ("2024-01-31 08:30:00", AT),
        ("2024-01-31T08:30", AT),
        ("2024-01-31T08:30:00Z", AT),
        ("2024-01-31T08:30Z", AT),
        ("2024-01-31 08:30:00 UTC", AT),
        ("2024-01-31T14:00:00+05:30", AT),
        ("2024-01-31 03:30:00 -0500", AT),
        ("2024-01-31 09:30:00+01", AT),
        ("2024-01-31T08:30:00.1239Z", AT + 123),
        ("2024-01-31 08:30:00,5", AT + 500),
        ("2024-01-31", AT - 30_600_000),
        ("2024/1/31 8:30", AT),
        ("31/01/2024 08:30", AT),
        ("1/31/2024 8:30:00 PM", AT + 43_200_000),
        ("01.02.2024 08:30", AT + 86_400_000),
        ("31 Jan 2024 08:30", AT),
        ("January 31, 2024 8:30 am", AT),
        ("31/Jan/2024:09:30:00 +0100", AT),
        ("Wed, 31 Jan 2024 08:30:00 GMT", AT),
        ("1706689800000", AT),
        ("1706689800000.0", AT),
        ("0", 0),
        ("1969-12-31 23:59:59", -1000),
    ];
    for (text, millis) in table {
        assert_eq!(one(text), Ok(Timestamp(millis)), "{text}");
    }
    for text in ["", "2023-02-29 00:00:00", "2024-01-31 24:00", "2024-01-31 08:30 CET", "31/01/24", "24-01-31", "x"] {
        assert!(one::<Timestamp>(text).is_err(), "{text}");
    }
}

#[test]
fn an_ambiguous_time_is_settled_by_its_column_or_an_option() {
    let (february, january) = (Ok(Timestamp(AT + 86_400_000)), Ok(Timestamp(AT - 29 * 86_400_000)));
    let text = "01/02/2024 08:30";
    assert_says(&one::<Timestamp>(text).unwrap_err(), &["2024-02-01 or 2024-01-02", "`date_order`"]);
    assert_eq!(first(',', &[text, "13/02/2024"], |files| files), february);
    assert_eq!(first(',', &[text, "02/13/2024"], |files| files), january);
    assert_eq!(first(',', &[text], |files| files.date_order(DateOrder::MonthFirst)), january);
    assert_eq!(
        first(',', &["1.2.24 9:30"], |files| files.date_format("%d.%m.%y %H:%M").utc_offset("+01:00")),
        february
    );

    for (text, unit) in [("1706689800", TimeUnit::Seconds), ("1706689800000999", TimeUnit::Micros)] {
        assert_says(&one::<Timestamp>(text).unwrap_err(), &["ambiguous", "`time_unit`"]);
        assert_eq!(first(',', &[text], |files| files.time_unit(unit)), Ok(Timestamp(AT)));
    }
    assert_says(&one::<Timestamp>("20240131").unwrap_err(), &["%Y%m%d"]);
    assert_says(&one::<Timestamp>("45322").unwrap_err(), &["day number"]);
}

#[test]
fn options_booleans_and_enums() {
    #[derive(Debug, PartialEq, Deserialize)]
    enum Side {
        Buy,
    }
    assert_eq!(one(" "), Ok(None::<Timestamp>));
    assert_eq!(first(',', &["NA"], |files| files.null("NA")), Ok(None::<u8>));
    assert!(one::<Option<u8>>("NA").is_err());
    assert_eq!((one("TRUE"), one("no"), one("BUY")), (Ok(true), Ok(false), Ok(Side::Buy)));
    assert_eq!(one(" 007 "), Ok(" 007 ".to_owned()));
}
