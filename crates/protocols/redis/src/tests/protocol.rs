//! The parser, patterns and numbers.

use super::*;
use crate::limits::MAX_STRING_BYTES;
use crate::numbers::{add_decimals, format_double};
use crate::parser::Parser;
use bytes::BytesMut;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The requests in `input`, fed in pieces of this size, and the error that ends them.
fn parse(input: &[u8], piece: usize) -> (Vec<Request>, Option<String>) {
    let (mut parser, mut buffer, mut requests) = (Parser::default(), BytesMut::new(), Vec::new());
    for piece in input.chunks(piece) {
        buffer.extend_from_slice(piece);
        loop {
            match parser.next(&mut buffer) {
                Ok(Some(request)) => requests.push(request),
                Ok(None) => break,
                Err(error) => return (requests, Some(error)),
            }
        }
    }
    (requests, None)
}

const SAMPLE: &[u8] = b"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*0\r\n\r\nset \"a\\x41\\n\" 'b \\' c'\r\n*1\r\n$4\r\nP\r\nG\r\n";

#[test]
fn requests_are_parsed_however_they_are_cut() {
    let wanted = [&["GET", ""][..], &["set", "aA\n", "b ' c"], &["P\r\nG"]];
    let wanted = wanted.map(|args| Request::Command(args.iter().map(|arg| Bytes::from(*arg)).collect()));
    for piece in 1..=SAMPLE.len() {
        assert_eq!(parse(SAMPLE, piece), (wanted.to_vec(), None));
    }
}

#[test]
fn fuzzed_input_parses_the_same_in_any_pieces() {
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..20_000 {
        let mut input = SAMPLE.to_vec();
        for _ in 0..random.random_range(1..5) {
            let at = random.random_range(0..input.len());
            match random.random_range(0..4) {
                0 => input[at] = random.random(),
                1 => drop(input.remove(at)),
                2 => input.insert(at, b"*$-9\r\n\"'\\"[random.random_range(0..9)]),
                _ => drop(input.splice(at..at, *b"99999999")),
            }
        }
        assert_eq!(parse(&input, random.random_range(1..9)), parse(&input, input.len()), "{}", input.escape_ascii());
        // The other decoders must not panic either.
        let bytes = Bytes::from(input);
        drop((Reply::decode(&bytes), Unit::decode(&mut bytes.slice(3..)), Answer::decode(&mut bytes.slice(2..))));
    }
}

#[test]
fn limits_are_named_and_an_oversized_string_is_skipped() {
    let error = |input: &[u8]| parse(input, 4096).1.unwrap();
    assert!(error(b"*1048577\r\n").contains("1048576 arguments"));
    assert_eq!(error(b"*1\r\n$-1\r\n"), "ERR Protocol error: invalid bulk length");
    assert_eq!(error(b"*1\r\n*1\r\n"), "ERR Protocol error: expected '$', got '*'");
    assert_eq!(error(b"get \"a\n"), "ERR Protocol error: unbalanced quotes in request");
    assert_eq!(error(&[b'a'; 70_000]), "ERR Protocol error: too big inline request");
    let set = |length: usize| [&Reply::bulks(["set".into(), vec![0; length]]).to_bytes(false)[..], b"ping\n"].concat();
    assert!(matches!(&parse(&set(MAX_STRING_BYTES), 1 << 16).0[..], [Request::Command(_), Request::Command(_)]));
    let (requests, _) = parse(&set(MAX_STRING_BYTES + 1), 1 << 16);
    assert!(matches!(&requests[..], [Request::Refused(why), Request::Command(_)] if why.contains("8 MiB")));
    assert!(Reply::decode(&b"*1\r\n".repeat(100)).is_err());
}

#[test]
fn patterns_match_as_in_redis() {
    let cases = "h?llo hello +,h*llo hllo +,h[ae]llo hillo -,h[^e]llo hallo +,h[b-a]llo hbllo +,a\\*b a*b +,a\\*b axb -,\
                 *a*a*a*a*a*a*a*a*a*b aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa -,*b* abc +,a ab -";
    for case in cases.split(',').map(words) {
        assert_eq!(crate::glob::Matcher::new(&case).matches(&case[0], &case[1]), Ok(case[2] == "+"), "{case:?}");
    }
}

#[test]
fn patterns_match_as_their_definition_says() {
    use rand::prelude::*;
    fn defined(pattern: &[&str], text: &[u8]) -> bool {
        match (pattern, text) {
            (["*", rest @ ..], _) => (0..=text.len()).any(|taken| defined(rest, &text[taken..])),
            ([first, rest @ ..], [byte, later @ ..]) => {
                (*first == "?" || first.contains(*byte as char)) && defined(rest, later)
            }
            _ => pattern.is_empty() && text.is_empty(),
        }
    }
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..20_000 {
        let elements = ["*", "*", "a", "a", "b", "?", "[bc]", "\\a"];
        let pattern: Vec<_> = (0..random.random_range(0..7)).map(|_| elements[random.random_range(0..8)]).collect();
        let text: Vec<_> = (0..random.random_range(0..8)).map(|_| b"aabc"[random.random_range(0..4)]).collect();
        let matched = crate::glob::Matcher::new([&text]).matches(pattern.concat().as_bytes(), &text);
        assert_eq!(matched, Ok(defined(&pattern, &text)), "{pattern:?} {text:?}");
    }
}

#[test]
fn numbers_are_printed_as_in_redis() {
    let printed = [0.1, -3.0, 1e21, 1.5e-7, 123456.789, f64::NEG_INFINITY, 0.00025].map(format_double);
    assert_eq!(printed, ["0.1", "-3", "1e+21", "1.5e-7", "123456.789", "-inf", "0.00025"]);
    assert_eq!(add_decimals(0.1, 0.2).as_deref(), Some("0.3"));
    assert_eq!(add_decimals(-1.5, 1.0).as_deref(), Some("-0.5"));
    assert_eq!(add_decimals(f64::MAX, f64::MAX), None);
    assert_eq!([slot_of(b"123456789"), slot_of(b"a{123456789}b")], [0x31c3; 2]);
}
