//! Tests of the splitter against `csv-core`, of the header rules, and of the bytes that each style writes.

use super::record::{Record, Split};
use super::*;
use proptest::prelude::*;

const SPARING: Style = Style { quoting: Quoting::Sparing, guard: Guard::Reversible };
const PORTABLE: Style = Style { quoting: Quoting::Portable, guard: Guard::Reversible };
const ALWAYS: Style = Style { quoting: Quoting::Always, guard: Guard::Reversible };
const ESCAPING: Dialect = Dialect { escape: Some(b'\\'), ..Dialect::STANDARD };
const PADDED: Dialect = Dialect { padded: true, ..Dialect::STANDARD };

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The cells of the first record.
fn cells(dialect: Dialect, text: &[u8]) -> Option<Vec<String>> {
    let mut splitter = Splitter::new(dialect);
    splitter.split(text, true)?;
    Some(splitter.cells().iter().map(|cell| lossy(&splitter.text(text, cell))).collect())
}

/// The length and cells of the first record according to `csv-core`, if it ends within the text.
fn reference(text: &[u8]) -> Option<(usize, Vec<String>)> {
    let (mut out, mut ends) = ([0; 64], [0; 64]);
    let (result, length, _, width) = csv_core::Reader::new().read_record(text, &mut out, &mut ends);
    let starts = std::iter::once(&0).chain(&ends);
    let cells = starts.zip(&ends[..width]).map(|(start, end)| lossy(&out[*start..*end])).collect();
    (result == csv_core::ReadRecordResult::Record).then_some((length, cells))
}

#[test]
fn each_dialect_is_split_by_its_rules() {
    let table: [(Dialect, &str, Option<&[&str]>); 7] = [
        (Dialect::STANDARD, "a, \"b,c\"\nd", Some(&["a", " \"b", "c\""])),
        (PADDED, "a, \"b,c\" , d\r\n", Some(&["a", "b,c", " d"])),
        (Dialect { delimiter: b' ', ..PADDED }, "a  \"b c\"", Some(&["a", "", "b c"])),
        (ESCAPING, r#"a\,b\n,"c\"""d""#, Some(&["a,b\n", "c\"\"d"])),
        (Dialect { quote: None, ..Dialect::STANDARD }, "\"a,b\"", Some(&["\"a", "b\""])),
        (Dialect::STANDARD, "a,\"b\"\"\n", None),
        (ESCAPING, "\"a\\", None),
    ];
    for (dialect, text, expected) in table {
        let expected = expected.map(|cells| cells.iter().map(ToString::to_string).collect());
        assert_eq!(cells(dialect, text.as_bytes()), expected, "{text}");
    }
}

#[test]
fn text_after_a_closing_quote_is_reported_and_a_record_keeps_it() {
    for (text, is_stray, expected) in
        [("\"a\" , b ", false, ["a ", "b"]), ("\"a\"\"\"x\"\",\"\"", true, ["a\"x\"\"", ""])]
    {
        let (mut splitter, mut record) = (Splitter::new(PADDED), Record::new(PADDED));
        assert_eq!(splitter.split(text.as_bytes(), true), Some(text.len()));
        assert_eq!(splitter.has_stray_text(), is_stray, "{text}");
        assert_eq!(record.split(text.as_bytes(), true), Split::Record(text.len()));
        assert_eq!(record.cells().map(lossy).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn an_optional_header_follows_only_titles_and_names_each_column_once() {
    let found = |text: &str, detects_delimiter| {
        let header = match_first_row(text.as_bytes(), PADDED, detects_delimiter, &["user_id", "n"])?;
        Some((header.dialect.delimiter, header.length, header.columns))
    };
    assert_eq!(found("N;x; \"User ID\";\n1;2;3\n", true), Some((b';', 16, vec![Some(1), None, Some(0)])));
    assert_eq!(found("N,n,user-id", false), Some((b',', 11, vec![None, Some(1), Some(0)])));
    assert_eq!(found("n;user_id\n", false), None);
    assert_eq!(found("Title,\n\nuser.id,n\n", true), Some((b',', 18, vec![Some(0), Some(1)])));
    assert_eq!(found("user_id,x\n", true), Some((b',', 10, vec![Some(0), None])));
    for text in ["7,n\n", "a,b\nuser_id,n\n", "1,a\n2,\"user id; n\"\n", "1,\"see above; n\"\n", ""] {
        assert_eq!(found(text, true), None, "{text}");
    }
    assert!(match_first_row(b"ab\n", PADDED, true, &["ab", "a_b"]).is_none());
}

#[test]
fn each_style_quotes_and_guards_its_own_cells() {
    let table = [
        ("a b", ["a b", "a b", "\"a b\""]),
        ("a\"b", ["\"a\"\"b\""; 3]),
        ("a;=b", ["\"a;=b\""; 3]),
        ("a|b", ["a|b", "\"a|b\"", "\"a|b\""]),
        ("#a", ["\"#a\"", "#a", "\"#a\""]),
        ("=1", ["'=1", "'=1", "\"'=1\""]),
        (" @x()", ["' @x()", "\"' @x()\"", "\"' @x()\""]),
        ("\u{ff1d}1", ["'\u{ff1d}1", "'\u{ff1d}1", "\"'\u{ff1d}1\""]),
        ("'=1", ["''=1", "''=1", "\"''=1\""]),
        ("-4.95", ["-4.95", "-4.95", "\"-4.95\""]),
        ("-1e5", ["-1e5", "-1e5", "\"-1e5\""]),
    ];
    for (text, expected) in table {
        assert_eq!([SPARING, PORTABLE, ALWAYS].map(|style| style.cell(text)), expected);
    }
    assert_eq!(Style { guard: Guard::Off, ..SPARING }.cell("=a;b"), "=a;b");
}

#[test]
fn only_what_a_spreadsheet_would_run_is_a_formula() {
    for text in ["=A1", "\t=1", "-2+3", "-A1", "+$B$2", "@SUM(A1)", "+LOG10 (1)", "-cmd|' /C calc'!A0", "+Sheet!A1"] {
        assert!(is_formula(text), "{text}");
    }
    for text in ["+49 30 1234", "+1 (555) 123-4567", "@ann", "@bo1 thanks!", "-", "- milk", "-1e+5", "-' means none"] {
        assert!(!is_formula(text), "{text}");
    }
}

#[test]
fn a_guard_is_quoted_if_the_dialect_gives_it_a_meaning() {
    let mut out = b"=1".to_vec();
    SPARING.close_cell(Dialect { quote: Some(b'\''), ..Dialect::STANDARD }, &mut out, 0, true).unwrap();
    assert_eq!(lossy(&out), "'''=1'");
}

#[test]
fn a_delimiter_needs_quotes_or_an_escape() {
    let dialect = Dialect { quote: None, ..Dialect::STANDARD };
    assert_eq!(SPARING.close_cell(dialect, &mut b"a,b".to_vec(), 0, true), Err(Unwritable));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2_000,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn records_are_those_of_csv_core(text in "[a,\"][ab,\"\"\r\n]{0,16}") {
        let mut record = Record::new(Dialect::STANDARD);
        let split = match record.split(text.as_bytes(), false) {
            Split::Record(length) => Some((length, record.cells().map(lossy).collect())),
            _ => None,
        };
        prop_assert_eq!(split, reference(text.as_bytes()));
    }

    #[test]
    fn what_is_written_is_split_again(texts in prop::collection::vec("[ a=\"'\\\\,;#é\r\n-]{0,6}", 1..4)) {
        for dialect in [Dialect::STANDARD, PADDED, ESCAPING, Dialect { quote: None, ..ESCAPING }] {
            for quoting in [Quoting::Sparing, Quoting::Portable, Quoting::Always] {
                let mut line = Vec::new();
                for text in &texts {
                    let start = line.len();
                    line.extend_from_slice(text.as_bytes());
                    Style { quoting, guard: Guard::Reversible }.close_cell(dialect, &mut line, start, true).unwrap();
                    line.push(dialect.delimiter);
                }
                let read = cells(dialect, &line[..line.len() - 1]).unwrap();
                prop_assert!(!read.iter().any(|cell| cell.starts_with('=')));
                prop_assert_eq!(&read.iter().map(|cell| Guard::Reversible.remove(cell)).collect::<Vec<_>>(), &texts);
            }
        }
    }
}
