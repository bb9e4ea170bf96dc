//! Numbers as spreadsheets write them: decimal commas, thousands separators, exponents, accounting signs.

use super::{Problem, Rules};
use crate::DecimalMark;
use keystead_connectors::decimal::Decimal;
use std::borrow::Cow;

/// Characters that only ever separate thousands.
const GROUPING: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '\u{2019}'];

/// The number in Rust's notation.
pub fn canonical<'a>(text: &'a str, rules: &Rules) -> Result<Cow<'a, str>, Problem> {
    let text = text.trim();
    if let Some(mark) = rules.decimal {
        if let Some(number) = read(text, mark) {
            return Ok(number);
        }
    } else if !rules.doubt_points && is_plain(text) {
        return Ok(Cow::Borrowed(text));
    }
    match (read(text, DecimalMark::Point), read(text, DecimalMark::Comma)) {
        (None, None) if text.is_empty() => Err(Problem::new("the value is empty, but a number is required")),
        (None, None) => Err(Problem::about(text, "is not a number")),
        _ if rules.decimal.is_some() => Err(Problem::about(text, "has another decimal mark than the one expected")
            .remedy("correct the row, or set the option `decimal` to `point` or `comma`")),
        (Some(point), Some(comma)) if point != comma && (rules.doubt_points || text.contains(',')) => {
            Err(Problem::about(text, &format!("is ambiguous: it may mean {point} or {comma}"))
                .remedy("set the option `decimal` to `point` or `comma`"))
        }
        (Some(number), _) | (_, Some(number)) => Ok(number),
    }
}

/// The decimal mark that this text proves, if it is a number with only one of them.
pub fn mark_shown(text: &str) -> Option<DecimalMark> {
    match (read(text, DecimalMark::Point), read(text, DecimalMark::Comma)) {
        (Some(_), None) => Some(DecimalMark::Point),
        (None, Some(_)) => Some(DecimalMark::Comma),
        _ => None,
    }
}

/// A whole number, which may be written as `13047.0` or `1.3047E+04`.
pub fn integer(text: &str, rules: &Rules) -> Result<i128, Problem> {
    let number = canonical(text, rules)?;
    // A spreadsheet saves a long id as 1.23457E+11, and its last digits are gone.
    if let Some((mantissa, exponent)) = number.split_once(['e', 'E']) {
        let places = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());
        if places > 0 && exponent.parse::<usize>().is_ok_and(|exponent| exponent > places) {
            return Err(Problem::about(text, "has lost its last digits to scientific notation")
                .remedy("export the column as text or with all digits"));
        }
    }
    let decimal: Decimal = number.parse().map_err(|_| Problem::about(text, "has too many digits"))?;
    decimal.to_integer().ok_or_else(|| Problem::about(text, "is not a whole number"))
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// An optional minus, then digits with at most one point.
pub fn is_plain(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    is_digits(whole) && is_digits(fraction) && whole.len() + fraction.len() > 0
}

/// Reads a number on the assumption of one decimal mark.
fn read(text: &str, mark: DecimalMark) -> Option<Cow<'_, str>> {
    if is_plain(text) && (mark == DecimalMark::Point || !text.contains('.')) {
        return Some(Cow::Borrowed(text));
    }
    let (point, thousands) = if mark == DecimalMark::Point { ('.', ',') } else { (',', '.') };
    let negative = text
        .strip_prefix(['-', '\u{2212}'])
        .or_else(|| text.strip_suffix('-'))
        .or_else(|| text.strip_prefix('(')?.strip_suffix(')'));
    let unsigned = negative.or_else(|| text.strip_prefix('+')).unwrap_or(text);
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent.parse::<i16>().ok()?)),
        None => (unsigned, None),
    };
    let (whole, fraction) = mantissa.split_once(point).unwrap_or((mantissa, ""));
    let groups: Vec<&str> = whole.split(|c| c == thousands || GROUPING.contains(&c)).collect();
    let grouped = match groups[..] {
        [first, ref middle @ .., last] => {
            // Groups of two are the Indian style: 12,34,567.
            let is_regular = |width| first.len() <= width && middle.iter().all(|group| group.len() == width);
            let starts_well = !first.is_empty() && !first.starts_with('0');
            let is_indian = thousands == ',' && is_regular(2);
            starts_well && last.len() == 3 && exponent.is_none() && (is_regular(3) || is_indian)
        }
        _ => whole.len() + fraction.len() > 0,
    };
    if !grouped || !is_digits(fraction) || !groups.iter().all(|group| is_digits(group)) {
        return None;
    }
    let sign = if negative.is_some() { "-" } else { "" };
    let dot = if fraction.is_empty() { "" } else { "." };
    let exponent = exponent.map(|exponent| format!("e{exponent}")).unwrap_or_default();
    Some(Cow::Owned(format!("{sign}{}{dot}{fraction}{exponent}", groups.concat())))
}
