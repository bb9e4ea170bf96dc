//! Tests of invoice parsing: times, amounts and the errors for malformed files.

use super::{Input, InputFile};
use crate::cli::demo::Mode;
use crate::cli::demo::event::Event;
use crate::error::{Code, Result};
use proptest::prelude::*;

const HEADER: &str = "InvoiceNo,StockCode,Description,Quantity,InvoiceDate,UnitPrice,CustomerID,Country\n";
const GOOD: &str = "1,a,x,3,2010-12-01 08:34:00,4.95,13047.0,UK\n";

pub(crate) fn read(bytes: &[u8], skip_bad: bool, mode: Mode) -> Result<Input> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("in.csv");
    std::fs::write(&path, bytes).expect("writes");
    InputFile::open(&path)?.read(skip_bad, mode)
}

fn parse(rows: &str) -> Result<Vec<Event>> {
    read(format!("{HEADER}{rows}").as_bytes(), false, Mode::Tasks).map(|input| input.events)
}

/// The event of a row with these cells, unless it is refused.
pub(crate) fn event_of(customer: &str, time: &str, quantity: &str, price: &str) -> Option<Event> {
    let cells = [quantity, time, price, customer].map(|cell| format!("\"{}\"", cell.replace('"', "\"\"")));
    parse(&format!("1,a,x,{},UK\n", cells.join(","))).ok()?.pop()
}

fn pence(quantity: &str, price: &str) -> Option<i64> {
    event_of("1", "2010-12-01 08:34:00", quantity, price).map(|event| event.pence)
}

fn unix_seconds(time: &str) -> Option<i64> {
    event_of("1", time, "1", "1").map(|event| event.time_s)
}

#[test]
fn rows_become_events_and_keep_their_numbers() {
    let rows = "1,a,\"MUG, \"\"LARGE\"\"\",3,2010-12-01 08:34:00,4.95,13047.0,United Kingdom\n\
         2,b,no customer,1,2010-12-01 08:35:00,1.00,,France\n\
         C3,c,returned,-2,2010-12-01 09:00:00,2.55,13047,United Kingdom\n";
    let event = |row, time_s, pence| Event { row, customer: "13047".to_owned(), time_s, pence };
    let expected = [event(1, 1_291_192_440, 1485), event(3, 1_291_194_000, -510)];
    assert_eq!(parse(rows).expect("reads"), expected);
    // A byte order mark, CRLF, and Latin-1 where it does not matter.
    let mut other = vec![0xEF, 0xBB, 0xBF];
    other.extend(format!("{HEADER}{rows}").replace('\n', "\r\n").replace("no customer", "caf#").bytes());
    other.iter_mut().filter(|byte| **byte == b'#').for_each(|byte| *byte = 0xE9);
    let text = format!("\u{feff}{HEADER}{rows}");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [other, utf16, text.replace(',', ";").into(), text.replace(',', "\t").to_lowercase().into()] {
        assert_eq!(read(&file, false, Mode::Pipeline).expect("reads").events, expected);
    }
}

#[test]
fn a_row_over_a_week_behind_its_customer_is_broken_for_tasks_only() {
    let dated = |date: &str| GOOD.replace("2010-12-01 08:34", date);
    let other = GOOD.replace("13047", "1");
    // Late but within the week; then a mistyped year; then a row that is too old because of it.
    let rows = [dated("2010-12-07 23:59"), dated("2010-12-01 00:30"), dated("9010-12-08 00:00"), GOOD.to_owned()];
    let rows = format!("{}{other}", rows.concat());
    let error = parse(&rows).expect_err("one row is broken");
    let said = "1 row is broken: line 5: row 3 of the same customer is over a week newer";
    assert!(error.what.starts_with(said), "{error}");
    let kept = |mode| {
        let left = read(format!("{HEADER}{rows}").as_bytes(), true, mode).expect("reads");
        (left.skipped, left.events.iter().map(|event| event.row).collect::<Vec<_>>())
    };
    assert_eq!(kept(Mode::Tasks), (1, vec![1, 2, 3, 5]));
    assert_eq!(kept(Mode::Pipeline), (0, vec![1, 2, 3, 4, 5]));
}

#[test]
fn a_broken_row_is_named_with_line_column_and_cause() {
    let table = [
        ("1,a,x,three,2010-12-01 08:34:00,4.95,13047.0,UK\n", "column \"Quantity\": \"three\""),
        ("1,a,x,3,2010-12-32,4.95,13047.0,UK\n", "column \"InvoiceDate\": \"2010-12-32\""),
        ("1,a,x,3,2010-12-01 08:34:00,4.95,abc,UK\n", "column \"CustomerID\": \"abc\""),
        ("1,a,x,3,2010-12-01 08:34:00,4.95,1.5,UK\n", "not a whole number"),
        ("1,a,x,99999999999999999999,2010-12-01 08:34:00,4.95,1,UK\n", "Quantity times UnitPrice"),
        ("1,a,x\n", "the table has 8 columns, but the row has 3"),
        ("1,\"a,x,3,2010-12-01 08:34:00,4.95,13047.0,UK\n", "a quote is opened and never closed"),
    ];
    for (line, says) in table {
        let error = parse(&format!("{GOOD}{line}")).expect_err("a bad line");
        assert!(error.code == Code::InvalidRequest && error.place.ends_with("in.csv"), "{error}");
        assert!(error.what.starts_with("1 row is broken: line 3"), "{error}");
        assert!(error.what.contains(says) && error.remedy.contains("--skip-bad"), "{error}");
    }
}

#[test]
fn only_the_first_broken_rows_are_named_and_all_can_be_skipped() {
    let text = format!("{HEADER}{}{GOOD}", "1,a\n".repeat(8));
    let error = read(text.as_bytes(), false, Mode::Pipeline).expect_err("broken");
    assert!(error.what.starts_with("8 rows are broken: line 2") && error.what.ends_with("; and 3 more"), "{error}");
    let input = read(text.as_bytes(), true, Mode::Pipeline).expect("reads");
    assert_eq!((input.skipped, input.events.len(), input.events[0].row), (8, 1, 9));
}

#[test]
fn a_file_that_is_no_such_table_is_refused() {
    let refused = |text: &str| read(text.as_bytes(), true, Mode::Pipeline).expect_err("refused");
    let error = refused("Quantity,InvoiceDate,CustomerID\n");
    assert!(error.place.ends_with("in.csv:1") && error.what.contains("no column \"UnitPrice\""), "{error}");
    assert!(refused("").what.contains("empty"));
    let error = refused(&format!("{HEADER}{GOOD}1,\"{}", "x\n".repeat(1 << 20)));
    assert!(error.what.contains("1 MiB") && error.place.ends_with("in.csv:3"), "{error}");
    let huge = GOOD.replace(",3,", ",4000000000000000,").repeat(2);
    assert!(refused(&format!("{HEADER}{huge}")).what.contains("add up to more"));
}

#[test]
fn known_times() {
    let table = [
        ("1970-01-01 00:00:00", 0),
        ("1969-12-31 23:59:59", -1),
        ("2000-02-29 12:00:00", 951_825_600),
        ("2010-12-01 08:34:00", 1_291_192_440),
        ("2010-12-01T08:34:00", 1_291_192_440),
        ("2010-12-01 00:00:00Z", 1_291_161_600),
        ("2010-12-01", 1_291_161_600),
        ("2011-12-09 12:50:00", 1_323_435_000),
        ("2038-01-19 03:14:08", 2_147_483_648),
    ];
    for (text, seconds) in table {
        assert_eq!(unix_seconds(text), Some(seconds), "{text}");
    }
}

#[test]
fn what_is_no_time_is_refused() {
    let dates = ["2010-13-01", "2010-00-01", "2011-02-29", "1900-02-29", "2010-12-32", "+010-12-01"];
    let others = ["", "2010-12-01 24:00:00", "2010-12-01 00:60:00"].map(str::to_owned);
    for text in dates.map(|date| format!("{date} 00:00:00")).iter().chain(&others) {
        assert_eq!(unix_seconds(text), None, "{text}");
    }
}

#[test]
fn each_day_follows_the_one_before() {
    let days =
        (1896..=2104).flat_map(|year| (1..=12).flat_map(move |month| (1..=31).map(move |day| (year, month, day))));
    let rows: String = days.map(|(year, month, day)| format!("1,{year}-{month:02}-{day:02} 00:00:00,1,1\n")).collect();
    let text = format!("CustomerID,InvoiceDate,Quantity,UnitPrice\n{rows}");
    let events = read(text.as_bytes(), true, Mode::Pipeline).expect("reads").events;
    assert_eq!(events.len(), 209 * 365 + 51);
    assert!(events.windows(2).all(|pair| pair[1].time_s - pair[0].time_s == 86_400));
}

#[test]
fn halves_round_away_from_zero() {
    let table = [
        ("3", "4.95", 1485),
        ("-1", "2.55", -255),
        ("1", "0.005", 1),
        ("-1", "0.005", -1),
        ("1", "0.0049", 0),
        ("-1", "0.0049", 0),
        ("5", "0.001", 1),
        ("-5", "0.001", -1),
        ("-3", "0.005", -2),
        ("1", "1.015", 102),
        ("0", "9.99", 0),
        ("1", "11062.06", 1_106_206),
    ];
    for (quantity, price, expected) in table {
        assert_eq!(pence(quantity, price), Some(expected), "{quantity} x {price}");
    }
}

#[test]
fn only_numbers_are_amounts() {
    let table =
        [("0", 0), ("-0", 0), ("+1", 100), (" 2 ", 200), (".5", 50), ("5.", 500), ("1e3", 100_000), ("1,5", 150)];
    for (text, expected) in table {
        assert_eq!(pence(text, "1"), Some(expected), "{text}");
    }
    for bad in ["", "-", ".", "--1", "1.2.3", "nan", "٣", "123456789012345678"] {
        assert_eq!(pence(bad, "1"), None, "{bad}");
    }
}

proptest! {
    #[test]
    fn whole_pence_are_exact(quantity in -100_000i64..100_000, pence_each in 0i64..10_000_000) {
        let price = format!("{}.{:02}", pence_each / 100, pence_each % 100);
        prop_assert_eq!(pence(&quantity.to_string(), &price), Some(quantity * pence_each));
    }

    #[test]
    fn the_sign_only_turns_the_result(quantity in 0i64..1000, thousandths in 0i64..1_000_000) {
        let price = format!("{}.{:03}", thousandths / 1000, thousandths % 1000);
        let plus = pence(&quantity.to_string(), &price).expect("an amount");
        prop_assert_eq!(pence(&format!("-{quantity}"), &price), Some(-plus));
    }
}
