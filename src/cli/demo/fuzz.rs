//! Fuzz targets: the invoice lines of a CSV file, their numbers and times.

use super::Mode;
use super::retail::tests::{event_of, read};
use crate::error::Code;
use keystead_fuzz::Fuzz;

const FILE: &str = "InvoiceNo,StockCode,Description,Quantity,InvoiceDate,UnitPrice,CustomerID,Country\n\
    536365,85123A,\"WHITE HEART, HOLDER\",6,2010-12-01 08:26:00,2.55,17850.0,United Kingdom\n\
    C536379,D,Discount,-1,2010-12-01 09:41:00,27.50,14527,UK\r\n\
    536414,22139,,56,2010-12-01 11:52:00,0.0,,United Kingdom\n";

#[test]
fn csv_file() {
    let broken = FILE.replace("6,2010", "six,2010").replace("17850.0", "17850.5");
    let words: &[&str] = &["\"", "\"\"", ",", "\n", "\r\n", "-", "+", ".", "\u{feff}", "2012-02-30 25:61:61", "1e9"];
    Fuzz::new("csv_file", [FILE.to_owned(), broken, FILE.replace(',', ";"), FILE[..80].to_owned()]).words(words).run(
        |input| match read(input, false, Mode::Tasks) {
            Ok(found) => {
                assert_eq!(found.skipped, 0);
                let again = read(input, true, Mode::Tasks).expect("nothing is broken");
                assert_eq!(again, found);
                format!("{} events", found.events.len().min(3))
            }
            Err(error) => {
                assert_eq!(error.code, Code::InvalidRequest);
                // Skipping malformed rows makes the file readable, unless it is not an invoice table at all.
                let skipped = read(input, true, Mode::Tasks).map(|found| found.skipped > 0);
                assert!(skipped != Ok(false), "a file with broken rows has some: {error}");
                error.what
            }
        },
    );
}

#[test]
fn decimal_and_time() {
    let seeds =
        ["13047.0", "-3", "+.5", "4.", "99999999999999999", "2010-12-01 08:34:00", "2000-02-29 23:59:59", " 1 "];
    Fuzz::new("decimal_and_time", seeds).words(&["-", "+", ".", " ", "\u{2009}", "é", "0000-01-01 00:00:00"]).run(
        |input| {
            let text = String::from_utf8_lossy(input);
            let decimal = event_of(&text, "2010-12-01", &text, &text);
            let time = event_of("1", &text, "1", "1").map(|event| event.time_s);
            assert!(decimal.as_ref().is_none_or(|square| square.pence >= 0), "{decimal:?}");
            // Numbers and times with a zone may lie outside the years 0 to 9999.
            let is_plain = text.len() == 19 && input.get(10) == Some(&b' ') && input.get(13) == Some(&b':');
            let is_in_range = |time| (-62_167_219_200..253_402_300_800).contains(&time);
            assert!(time.filter(|_| is_plain).is_none_or(is_in_range), "{time:?}");
            format!("{} {}", decimal.is_some(), time.is_some())
        },
    );
}
