//! Bad rows, bad files and the limits.

use crate::support::*;
use keystead_files::Files;
use keystead_stream::{ErrorKind, Next, Source, Timestamp};

const MIB: usize = 1 << 20;

fn pairs(content: impl AsRef<[u8]>) -> Vec<keystead_stream::Result<(u8, String)>> {
    items(&Files::csv(Folder::new().write("in.csv", content))).unwrap()
}

#[test]
fn a_bad_row_names_file_line_and_column_and_reading_goes_on() {
    let text = "Title\n\nid,name\n1,\"two\nlines\"\nx\u{1b}[2J,b\n3\n4,d,e\n5,\"open\n6,f\n";
    for (encoding, bytes) in encodings(text) {
        let rows = pairs(bytes);
        let error = |at: usize| rows[at].as_ref().unwrap_err();
        assert_says(error(1), &["\"x\\u{1b}[2J\" is not a number", "in.csv, line 6, column \"id\""]);
        assert_says(error(2), &["2 columns, but the row has 1", "line 7, column \"name\""]);
        assert_says(error(3), &["the row has 3", "line 8"]);
        assert_says(error(4), &["never closed", "line 9"]);
        assert_eq!((error(1).kind(), &rows[5..]), (ErrorKind::BadInput, &[Ok((6, "f".to_owned()))][..]), "{encoding}");
    }
}

#[test]
fn a_dead_letter_has_the_row_as_it_was_written() {
    let folder = Folder::new();
    let mut reader = Files::<(u8, u8)>::csv(folder.write("in.csv", "a,b\r\n1, \"x\"\r\n")).open(0, None).unwrap();
    assert!(matches!(reader.next(Timestamp(0)), Ok(Next::Commit)));
    assert!(matches!(reader.next(Timestamp(0)), Ok(Next::Bad { text, .. }) if text == "1, \"x\""));
}

#[test]
fn a_missing_column_stops_and_names_the_columns() {
    let folder = Folder::new();
    let files = Files::<Sale>::csv(folder.write("in.csv", "Title\nItem;Cost;At\ntea;1;0\n"));
    let error = items(&files).unwrap_err();
    assert_says(&error, &["no column \"price\"", "\"Item\", \"Cost\", \"At\"", "in.csv, line 2"]);
    assert_eq!((error.kind(), files.check()), (ErrorKind::Fatal, Err(error)));
    let files = files.column("price", "cost");
    assert_eq!(files.check(), Ok(()));
    assert_says(&files.column("customer_id", "Client").check().unwrap_err(), &["no column \"Client\""]);
}

#[test]
fn rows_are_limited_in_length_and_width() {
    let row = |length: usize| format!("1,{}\n", "x".repeat(length - 2));
    let wide = format!("1,a{}\n", ",".repeat(16_383));
    let rows = pairs(format!("id,name\n{}{}{}{wide}2,b", row(MIB), row(MIB + 1), row(5 * MIB)));
    let kinds: Vec<_> = rows.iter().map(|row| row.as_ref().map(|row| row.1.len()).map_err(|e| e.kind())).collect();
    let too_large = Err(ErrorKind::TooLarge);
    assert_eq!(kinds, [Ok(MIB - 2), too_large, too_large, too_large, Ok(1)]);

    let folder = Folder::new();
    let lines = items(&Files::lines(folder.write("in.txt", format!("{}{}end", row(MIB), row(MIB + 1))))).unwrap();
    assert_says(lines[1].as_ref().unwrap_err(), &["longer than 1 MiB", "line 2"]);
    assert_eq!((lines[0].as_ref().map(String::len), &lines[2]), (Ok(MIB), &Ok("end".to_owned())));

    let unclosed = folder.write("in.csv", format!("id,name\n1,\"a\n{}", row(1000).repeat(1100)));
    let error = items(&Files::<(u8, String)>::csv(unclosed)).unwrap_err();
    assert_says(&error, &["missing closing quote", "line 2"]);
}

#[test]
fn a_file_that_is_not_text_is_named_for_what_it_is() {
    let packed = gzip(b"a,b\n1,2\n");
    for (bytes, says) in [(&b"PK\x03\x04rest"[..], "workbook"), (&packed[..packed.len() - 4], "damaged or incomplete")]
    {
        let error = csv::<(u8, u8)>(bytes).unwrap_err();
        assert_says(&error, &[says, "in.csv"]);
        assert_eq!(error.kind(), ErrorKind::Fatal);
    }
    for nothing in ["", "\n\n", "customer_id,item,price,at\n"] {
        assert_eq!(csv::<Sale>(nothing), Ok(vec![]));
    }
}

#[test]
fn no_matching_file_is_an_error() {
    let folder = Folder::new();
    folder.write(".hidden.csv", "a\n");
    for path in ["", "*.csv", "absent.csv", "absent/*.csv"] {
        assert_says(&events(&Files::lines(folder.path().join(path))).unwrap_err(), &["no file matches", path]);
    }
}
