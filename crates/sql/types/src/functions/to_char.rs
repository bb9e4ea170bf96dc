//! The templates of PostgreSQL's `to_char`, for dates and times in UTC.

use super::java_time::{MONTHS, WEEKDAYS};
use crate::data::calendar::{self, DAY, HOUR, MINUTE, SECOND};
use crate::data::text::quoted;
use crate::data::{SqlType, Value};
use chrono::{Datelike, NaiveDate};
use keystead_stream::{Error, Result};

#[derive(Clone, Copy)]
enum Field {
    /// A number of this width.
    OfDate(usize, fn(NaiveDate) -> u32),
    OfTime(usize, fn(i64) -> i64),
    /// A word, padded to this width.
    Word(usize, fn(NaiveDate) -> &'static str),
    /// The words for before and after noon.
    Half([&'static str; 2]),
    Fraction(usize),
    Unsupported,
}

use Field::*;

/// A code stands before the codes that it starts with. Each may also be in upper or lower case.
const CODES: &[(&[&str], Field)] = &[
    (&["Y,YYY", "IDDD", "RM", "TM", "FX", "BC", "AD", "B.C.", "A.D."], Unsupported),
    (&["HH24"], OfTime(2, |time| time / HOUR)),
    (&["HH12", "HH"], OfTime(2, |time| (time / HOUR + 11) % 12 + 1)),
    (&["MI"], OfTime(2, |time| time / MINUTE % 60)),
    (&["SSSSS", "SSSS"], OfTime(1, |time| time / SECOND)),
    (&["SS"], OfTime(2, |time| time / SECOND % 60)),
    (&["FF1"], Fraction(1)),
    (&["FF2"], Fraction(2)),
    (&["FF3", "MS"], Fraction(3)),
    (&["FF4"], Fraction(4)),
    (&["FF5"], Fraction(5)),
    (&["FF6", "US"], Fraction(6)),
    (&["AM", "PM"], Half(["AM", "PM"])),
    (&["A.M.", "P.M."], Half(["A.M.", "P.M."])),
    (&["YYYY"], OfDate(4, |date| date.year_ce().1)),
    (&["YYY"], OfDate(3, |date| date.year_ce().1 % 1_000)),
    (&["YY"], OfDate(2, |date| date.year_ce().1 % 100)),
    (&["Y"], OfDate(1, |date| date.year_ce().1 % 10)),
    (&["IYYY"], OfDate(4, iso_year)),
    (&["IYY"], OfDate(3, |date| iso_year(date) % 1_000)),
    (&["IY"], OfDate(2, |date| iso_year(date) % 100)),
    (&["IW"], OfDate(2, |date| date.iso_week().week())),
    (&["ID"], OfDate(1, |date| date.weekday().number_from_monday())),
    (&["I"], OfDate(1, |date| iso_year(date) % 10)),
    (&["CC"], OfDate(2, |date| date.year_ce().1.div_ceil(100))),
    (&["Q"], OfDate(1, |date| date.quarter())),
    (&["Month"], Word(9, |date| MONTHS[date.month0() as usize])),
    (&["Mon"], Word(0, |date| &MONTHS[date.month0() as usize][..3])),
    (&["MM"], OfDate(2, |date| date.month())),
    (&["WW"], OfDate(2, |date| date.ordinal0() / 7 + 1)),
    (&["W"], OfDate(1, |date| date.day0() / 7 + 1)),
    (&["Day"], Word(9, |date| WEEKDAYS[date.weekday() as usize])),
    (&["Dy"], Word(0, |date| &WEEKDAYS[date.weekday() as usize][..3])),
    (&["DDD"], OfDate(3, |date| date.ordinal())),
    (&["DD"], OfDate(2, |date| date.day())),
    (&["D"], OfDate(1, |date| date.weekday().number_from_sunday())),
    (&["J"], OfDate(1, |date| date.num_days_from_ce().cast_unsigned() + 1_721_425)),
    (&["TZH", "OF"], Word(0, |_| "+00")),
    (&["TZM"], Word(0, |_| "00")),
    (&["TZ"], Word(0, |_| "UTC")),
];

fn iso_year(date: NaiveDate) -> u32 {
    date.iso_week().year().cast_unsigned()
}

enum Part<'a> {
    Plain(char),
    /// The code and the suffix `TH` are as they were written, since the result takes their case.
    Field {
        field: Field,
        code: &'a str,
        is_padded: bool,
        suffix: Option<&'a str>,
    },
}

pub(super) struct Template<'a> {
    pub(super) source: &'a str,
    parts: Vec<Part<'a>>,
    /// The microseconds in a unit of the values.
    factor: i64,
}

fn take<'a>(rest: &mut &'a str, code: &str) -> Option<&'a str> {
    let (next, after) = rest.split_at_checked(code.len()).filter(|(next, _)| next.eq_ignore_ascii_case(code))?;
    (next == code || next == code.to_uppercase() || next == code.to_lowercase()).then(|| {
        *rest = after;
        next
    })
}

impl<'a> Template<'a> {
    pub(super) fn new(source: &'a str, ty: &SqlType) -> Result<Self> {
        let refuse = |what: &str| {
            Error::failed(format!("TO_CHAR cannot apply {} to a value of the type {ty}", quoted(what)))
                .with_remedy("see docs/SQL-FUNCTIONS.md for the patterns, and put other text in double quotes")
        };
        if !matches!(ty, SqlType::Date | SqlType::Time | SqlType::Timestamp(_)) {
            return Err(refuse(source).with_remedy("use EXTRACT, or CAST it to STRING"));
        }
        let (mut parts, mut rest, mut is_quoted) = (Vec::new(), source, false);
        loop {
            if !is_quoted {
                let is_padded = take(&mut rest, "FM").is_none();
                let mut codes = CODES.iter().flat_map(|(codes, field)| codes.iter().map(move |code| (code, *field)));
                match codes.find_map(|(code, field)| Some((take(&mut rest, code)?, field))) {
                    Some((code, Unsupported)) => return Err(refuse(code)),
                    Some((code, OfDate(..) | Word(..))) if *ty == SqlType::Time => return Err(refuse(code)),
                    Some((code, field)) => {
                        parts.push(Part::Field { field, code, is_padded, suffix: take(&mut rest, "TH") });
                        continue;
                    }
                    None => {}
                }
            }
            let mut letters = rest.chars();
            match letters.next() {
                Some('"') => is_quoted = !is_quoted,
                Some('\\') if is_quoted || rest.starts_with("\\\"") => parts.extend(letters.next().map(Part::Plain)),
                Some(letter) => parts.push(Part::Plain(letter)),
                None => return Ok(Template { source, parts, factor: if *ty == SqlType::Date { DAY } else { 1 } }),
            }
            rest = letters.as_str();
        }
    }

    pub(super) fn format(&self, value: i64) -> Result<Value> {
        let micros = value.saturating_mul(self.factor);
        let date = calendar::date(micros.div_euclid(DAY)).filter(|date| date.year() > 0).ok_or_else(|| {
            Error::failed("a date is out of the range of TO_CHAR, which starts at the year 1")
                .with_remedy("CAST it to STRING")
        })?;
        let (time, mut out) = (micros.rem_euclid(DAY), String::with_capacity(24));
        for part in &self.parts {
            match *part {
                Part::Plain(letter) => out.push(letter),
                Part::Field { field, code, is_padded, suffix } => {
                    let padded = |width| if is_padded { width } else { 0 };
                    match field {
                        OfDate(width, read) => write_number(&mut out, read(date).into(), padded(width), suffix),
                        OfTime(width, read) => write_number(&mut out, read(time), padded(width), suffix),
                        Word(width, read) => write_word(&mut out, read(date), padded(width), code),
                        Half(words) => write_word(&mut out, words[usize::from(time >= 12 * HOUR)], 0, code),
                        Fraction(digits) => calendar::write_fraction(&mut out, time % SECOND, digits),
                        Unsupported => {}
                    }
                }
            }
        }
        super::site::check_length(out.len()).map(|()| Value::Text(out))
    }
}

fn write_number(out: &mut String, number: i64, width: usize, suffix: Option<&str>) {
    calendar::write_padded(out, number, width);
    if let Some(code) = suffix {
        let ending = ["th", "st", "nd", "rd"].get(number as usize % 10).filter(|_| number % 100 / 10 != 1);
        write_word(out, ending.unwrap_or(&"th"), 0, code);
    }
}

/// Appends a word in the case of its code.
fn write_word(out: &mut String, word: &str, width: usize, code: &str) {
    let start = out.len();
    out.push_str(word);
    if !code.contains(char::is_lowercase) {
        out[start..].make_ascii_uppercase();
    } else if !code.contains(char::is_uppercase) {
        out[start..].make_ascii_lowercase();
    }
    out.extend(std::iter::repeat_n(' ', width.saturating_sub(word.len())));
}
