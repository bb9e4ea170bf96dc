//! The patterns of Java's `DateTimeFormatter`, in the US locale and UTC.

use crate::data::calendar::{self, DAY, HOUR, MINUTE, SECOND, write_padded};
use crate::data::text::quoted;
use chrono::{Datelike, NaiveDate};
use keystead_stream::{Error, Result};

const LETTERS: &str = "yuYQMLwDdEaHhkKmsSXxZz";
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

pub(super) struct Pattern(Vec<Part>);

#[derive(Clone, Copy)]
enum Part {
    Plain(char),
    /// A letter and how often it is repeated.
    Field(char, usize),
}

fn name(names: &[&'static str], at: u32, width: usize) -> &'static str {
    let name = names[at as usize];
    match width {
        4 => name,
        5.. => &name[..1],
        _ => &name[..3],
    }
}

impl Pattern {
    pub(super) fn new(source: &str) -> Result<Pattern> {
        let (mut parts, mut letters, mut is_quoted) = (Vec::new(), source.chars().peekable(), false);
        let invalid = |reason: &str| {
            Error::failed(format!("the date pattern {} {reason}", quoted(source)))
                .with_remedy(format!("use the letters {LETTERS}, and put other text in single quotes"))
        };
        while let Some(letter) = letters.next() {
            match letter {
                '\'' if letters.next_if_eq(&'\'').is_some() => parts.push(Part::Plain('\'')),
                '\'' => is_quoted = !is_quoted,
                _ if is_quoted || !(letter.is_ascii_alphabetic() || "[]".contains(letter)) => {
                    parts.push(Part::Plain(letter))
                }
                _ => match 1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count() {
                    width @ ..=9 if LETTERS.contains(letter) => parts.push(Part::Field(letter, width)),
                    _ => return Err(invalid(&format!("has an unsupported use of {letter}"))),
                },
            }
        }
        if is_quoted { Err(invalid("has an unclosed quote")) } else { Ok(Pattern(parts)) }
    }

    /// `None` for a time out of range.
    pub(super) fn format(&self, micros: i64) -> Option<String> {
        let (day, time) = (micros.div_euclid(DAY), micros.rem_euclid(DAY));
        let (date, hour, mut out) = (calendar::date(day)?, time / HOUR, String::with_capacity(24));
        // A week starts on Sunday and belongs to the year of its Saturday.
        let saturday = || calendar::date(day + 6 - i64::from(date.weekday().num_days_from_sunday()));
        for part in &self.0 {
            let (letter, width) = match *part {
                Part::Plain(letter) => {
                    out.push(letter);
                    continue;
                }
                Part::Field(letter, width) => (letter, width),
            };
            let word = match (letter, width) {
                ('M' | 'L', 3..) => Some(name(&MONTHS, date.month0(), width)),
                ('E', _) => Some(name(&WEEKDAYS, date.weekday().num_days_from_monday(), width)),
                ('a', _) => Some(if hour < 12 { "AM" } else { "PM" }),
                ('X', _) => Some("Z"),
                ('x', 1) => Some("+00"),
                ('x', 3 | 5) => Some("+00:00"),
                ('x' | 'Z', _) => Some("+0000"),
                ('z', _) => Some("UTC"),
                _ => None,
            };
            let number = match letter {
                _ if word.is_some() => None,
                'y' | 'u' | 'Y' => {
                    let year = i64::from(if letter == 'Y' { saturday()?.year() } else { date.year() });
                    Some(if width == 2 { year.rem_euclid(100) } else { year })
                }
                'Q' => Some(date.quarter().into()),
                'M' | 'L' => Some(date.month().into()),
                'w' => Some((saturday()?.ordinal0() / 7 + 1).into()),
                'D' => Some(date.ordinal().into()),
                'd' => Some(date.day().into()),
                'H' => Some(hour),
                'K' => Some(hour % 12),
                'k' => Some((hour + 23) % 24 + 1),
                'h' => Some((hour + 11) % 12 + 1),
                'm' => Some(time / MINUTE % 60),
                's' => Some(time / SECOND % 60),
                _ => None,
            };
            match (word, number) {
                (Some(word), _) => out.push_str(word),
                (_, Some(number)) => write_padded(&mut out, number, width),
                _ => calendar::write_fraction(&mut out, time % SECOND, width),
            }
        }
        Some(out)
    }

    /// The local time and its offset from UTC. Missing fields are those of 1970-01-01 00:00.
    pub(super) fn parse(&self, mut rest: &str) -> Option<(i64, i64)> {
        let (mut year, mut month, mut day, mut ordinal, mut time, mut offset) = (1970, 1, 1, None, 0, 0);
        let has_half_days = self.0.iter().any(|part| matches!(part, Part::Field('h' | 'K', _)));
        for (at, part) in self.0.iter().enumerate() {
            match *part {
                Part::Plain(letter) => rest = rest.strip_prefix(letter)?,
                Part::Field('M' | 'L', width @ 3..) => {
                    month = 1 + word(&mut rest, (0..12).map(|at| name(&MONTHS, at, width)))?
                }
                Part::Field('E', width) => drop(word(&mut rest, (0..7).map(|at| name(&WEEKDAYS, at, width)))?),
                Part::Field('a', _) => {
                    time += 12 * HOUR * i64::from(word(&mut rest, ["AM", "PM"].into_iter())? == 1 && has_half_days)
                }
                Part::Field('z', _) => drop(word(&mut rest, ["UTC", "GMT"].into_iter())?),
                Part::Field('X' | 'x' | 'Z', _) => {
                    let end = rest.find(|letter: char| !letter.is_ascii_digit() && !"Z+-:".contains(letter));
                    let (zone, after) = rest.split_at(end.unwrap_or(rest.len()));
                    (offset, rest) = (calendar::parse_offset(zone)?, after);
                }
                Part::Field(letter, width) => {
                    // Without a separator behind it, a number has exactly its width.
                    let is_packed =
                        matches!(self.0.get(at + 1), Some(Part::Field(next, _)) if "yuMdDHhkKmsS".contains(*next));
                    let length = if is_packed { width } else { rest.bytes().take_while(u8::is_ascii_digit).count() };
                    let (digits, after) = rest.split_at_checked(length)?;
                    let number = calendar::number(digits)?;
                    rest = after;
                    match (letter, number) {
                        ('y' | 'u' | 'Y', ..=99) if width == 2 => year = 2_000 + number,
                        ('y' | 'u' | 'Y', ..=9_999) => year = number,
                        ('M' | 'L', _) => month = number,
                        ('d', 1..=31) => day = number,
                        ('D', _) => ordinal = Some(number),
                        ('H', ..=23) | ('k', 1..=24) => time += i64::from(number % 24) * HOUR,
                        ('K', ..=11) | ('h', 1..=12) => time += i64::from(number % 12) * HOUR,
                        ('m', ..=59) => time += i64::from(number) * MINUTE,
                        ('s', ..=59) => time += i64::from(number) * SECOND,
                        ('S', _) => time += calendar::fraction(digits)?,
                        _ => return None,
                    }
                }
            }
        }
        // A day beyond the month's end is its last day.
        let by_month =
            || (day.min(28)..=day).rev().find_map(|day| NaiveDate::from_ymd_opt(year.cast_signed(), month, day));
        let date = ordinal.map_or_else(by_month, |ordinal| NaiveDate::from_yo_opt(year.cast_signed(), ordinal))?;
        rest.is_empty().then(|| (calendar::days(date) * DAY + time, offset))
    }
}

/// Takes one of the words, and returns its index.
fn word<'a>(rest: &mut &str, words: impl Iterator<Item = &'a str>) -> Option<u32> {
    let is_next = |(_, word): &(u32, &str)| rest.get(..word.len()).is_some_and(|next| next.eq_ignore_ascii_case(word));
    let (at, word) = (0..).zip(words).find(is_next)?;
    *rest = &rest[word.len()..];
    Some(at)
}
