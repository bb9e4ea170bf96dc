//! Each input is read in pieces of every size.

use super::*;
use keystead_sql_streaming::data::{SqlType, Value};

fn read(format: Format, data: &[u8]) -> std::result::Result<Vec<Row>, String> {
    let in_pieces = |size| {
        let columns = vec![Column::new("n", SqlType::Decimal(9, 2)), Column::new("s", SqlType::String)];
        let mut reader = Reader::new(Options { format, ..Options::default() }, columns);
        let pages: Result<Vec<_>> = data.chunks(size).map(Some).chain([None]).map(|piece| reader.read(piece)).collect();
        pages.map(|pages| pages.concat()).map_err(|error| format!("{}: {}", error.location(), error.cause()))
    };
    (1..data.len()).for_each(|size| assert_eq!(in_pieces(size), in_pieces(data.len()), "pieces of {size}"));
    in_pieces(data.len())
}

fn rows() -> Vec<Row> {
    vec![vec![Value::Decimal(-1_234_550), Value::Text("a\t\"\n".into())], vec![Value::Null, Value::Text(String::new())]]
}

const BINARY: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\
    \0\x02\0\0\0\x0e\0\x03\0\x01\x40\0\0\x01\0\x01\x09\x29\x13\x88\0\0\0\x04a\t\"\n\
    \0\x02\xff\xff\xff\xff\0\0\0\0\xff\xff";

#[test]
fn the_three_formats_give_the_same_rows() {
    assert_eq!(read(Format::Text, b"-12345.5\t\\x61\\t\\042\\n\n\\N\t\n\\.\n"), Ok(rows()));
    assert_eq!(read(Format::Csv, b"\xef\xbb\xbf-12345.5,\"a\t\"\"\n\"\r\n,\"\""), Ok(rows()));
    assert_eq!(read(Format::Binary, BINARY), Ok(rows()));
}

#[test]
fn a_bad_row_is_named_with_its_cause() {
    let cases: [(Format, &[u8], &str); 6] = [
        (Format::Text, b"1\ta\nx\tb\n", "row 2 of the data: the column `n`: \"x\" is not a valid DECIMAL(9, 2)"),
        (Format::Text, b"1,a\n", "row 1 of the data: the row has 1 fields for 2 columns"),
        (Format::Text, b"\\.\n1\ta\n", "row 2 of the data: data follows the end marker"),
        (Format::Csv, b"1,\"a\n", "row 1 of the data: the data ends within a row"),
        (Format::Csv, b"1, \"a\"\n", "row 1 of the data: a field is only partly in quotes"),
        (Format::Binary, &BINARY[..30], "row 1 of the data: the data ends within a row"),
    ];
    for (format, data, expected) in cases {
        assert_eq!(read(format, data), Err(expected.to_owned()));
    }
}
