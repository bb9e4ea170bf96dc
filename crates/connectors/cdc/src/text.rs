//! Reads arrays in PostgreSQL's notation, and turns rows into the JSON that `row_to_json` gives.

use keystead_connectors::change::{Cell, Column, Notation};

/// PostgreSQL's limit.
const MAX_DIMENSIONS: usize = 6;

/// An array or one of its elements.
#[derive(Debug, PartialEq, Eq)]
pub enum Element {
    Null,
    Text(Vec<u8>),
    Array(Vec<Element>),
}

/// Reads `{1,"a b",NULL}`. Bounds in front of it, as in `[0:1]={1,2}`, are dropped.
pub fn array(text: &[u8]) -> Option<Element> {
    let mut rest = if text.starts_with(b"[") { &text[memchr::memchr(b'=', text)? + 1..] } else { text };
    element(&mut rest, 0).filter(|it| rest.is_empty() && matches!(it, Element::Array(_)))
}

fn element(rest: &mut &[u8], depth: usize) -> Option<Element> {
    match *rest {
        [b'{', ..] if depth == MAX_DIMENSIONS => None,
        [b'{', b'}', after @ ..] => {
            *rest = after;
            Some(Element::Array(Vec::new()))
        }
        [b'{', ..] => {
            let mut elements = Vec::new();
            while *rest.split_off_first()? != b'}' {
                elements.push(element(rest, depth + 1)?);
            }
            Some(Element::Array(elements))
        }
        [b'"', after @ ..] => {
            *rest = after;
            let mut text = Vec::new();
            loop {
                match *rest.split_off_first()? {
                    b'"' => return Some(Element::Text(text)),
                    b'\\' => text.push(*rest.split_off_first()?),
                    byte => text.push(byte),
                }
            }
        }
        _ => match rest.split_off(..memchr::memchr2(b',', b'}', rest)?)? {
            b"NULL" => Some(Element::Null),
            text => Some(Element::Text(text.to_vec())),
        },
    }
}

/// A row as a JSON object, without its missing values.
pub fn json(columns: &[Column], row: &[Cell]) -> String {
    let mut out = String::from("{");
    for (column, cell) in columns.iter().zip(row).filter(|(_, cell)| **cell != Cell::Missing) {
        out += if out.len() > 1 { "," } else { "" };
        write_string(&mut out, &column.name);
        out += ":";
        match cell {
            Cell::Text(text) if column.is_array => match array(text) {
                Some(array) => write_element(&mut out, &array, column.notation),
                None => write_value(&mut out, text, Notation::Other),
            },
            Cell::Text(text) => write_value(&mut out, text, column.notation),
            _ => out += "null",
        }
    }
    out + "}"
}

fn write_element(out: &mut String, element: &Element, notation: Notation) {
    match element {
        Element::Null => *out += "null",
        Element::Text(text) => write_value(out, text, notation),
        Element::Array(elements) => {
            *out += "[";
            for (at, element) in elements.iter().enumerate() {
                *out += if at > 0 { "," } else { "" };
                write_element(out, element, notation);
            }
            *out += "]";
        }
    }
}

fn write_value(out: &mut String, text: &[u8], notation: Notation) {
    let text = String::from_utf8_lossy(text);
    match notation {
        Notation::Boolean => *out += if text == "t" { "true" } else { "false" },
        // JSON has neither NaN nor Infinity.
        Notation::Number if text.ends_with(|last: char| last.is_ascii_digit()) => *out += &text,
        Notation::Json => *out += &text,
        Notation::Timestamp => write_string(out, &text.replacen(' ', "T", 1).replace("+00", "+00:00")),
        _ => write_string(out, &text),
    }
}

fn write_string(out: &mut String, text: &str) {
    *out += &serde_json::to_string(text).unwrap_or_default();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_array_that_is_cut_short_or_too_deep_is_refused() {
        let whole = br#"[0:1][1:2]={{a,"b\"}"},{NULL,"NULL"}}"#;
        let mut out = String::new();
        write_element(&mut out, &array(whole).unwrap(), Notation::Other);
        assert_eq!(out, r#"[["a","b\"}"],[null,"NULL"]]"#);
        assert!((0..whole.len()).all(|length| array(&whole[..length]).is_none()));
        assert!(array(b"{{{{{{1}}}}}}").is_some() && array(b"{{{{{{{1}}}}}}}").is_none());
    }
}
