//! Java's date patterns, in the US locale.

mod parser;

pub(super) use parser::Parser;

use super::zones::{self, Zone};
use crate::data::calendar::{self, DAY, HOUR, MINUTE, SECOND, write_padded};
use crate::data::text::quoted;
use chrono::Datelike;
use keystead_stream::{Error, Result};

const LETTERS: &str = "yuYQMLwDdEaHhkKmsSXxZz";
pub(super) const MONTHS: [&str; 12] = [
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
pub(super) const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// The Java class that Flink hands a function's pattern to.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Dialect {
    /// `DateTimeFormatter`.
    Formatter,
    /// `SimpleDateFormat`.
    Simple,
}

pub(super) struct Pattern {
    parts: Vec<Part>,
    dialect: Dialect,
}

#[derive(Clone, Copy, PartialEq)]
enum Part {
    Plain(char),
    /// A letter and how often it is repeated, as `DateTimeFormatter` means them. `e` counts weekdays from Monday.
    Field(char, usize),
}

impl Part {
    fn field(letter: char, width: usize, dialect: Dialect) -> Part {
        match (dialect, letter, width) {
            (Dialect::Simple, 'M' | 'L' | 'E', 5..) => Part::Field(letter, 4),
            (Dialect::Simple, 'u', ..=2) => Part::Field('e', width),
            _ => Part::Field(letter, width),
        }
    }
}

fn shortened(name: &str, width: usize) -> &str {
    match width {
        4 => name,
        5.. => &name[..1],
        _ => &name[..3],
    }
}

fn write_offset(out: &mut String, minutes: i64, letter: char, width: usize) {
    out.push_str(if letter == 'z' { "GMT" } else { "" });
    out.push(if minutes < 0 { '-' } else { '+' });
    write_padded(out, minutes.abs() / 60, 2);
    match (letter, width) {
        ('X' | 'x', 1) if minutes % 60 == 0 => return,
        ('X' | 'x', 3 | 5) | ('z', _) => out.push(':'),
        _ => {}
    }
    write_padded(out, minutes.abs() % 60, 2);
}

impl Pattern {
    pub(super) fn new(source: &str, dialect: Dialect) -> Result<Pattern> {
        let (mut parts, mut letters, mut is_quoted) = (Vec::new(), source.chars().peekable(), false);
        let invalid = |reason: &str| {
            Error::failed(format!("the date pattern {} {reason}", quoted(source)))
                .with_remedy(format!("use the letters {LETTERS}, and put other text in single quotes"))
        };
        while let Some(letter) = letters.next() {
            match letter {
                '\'' if letters.next_if_eq(&'\'').is_some() => parts.push(Part::Plain('\'')),
                '\'' => is_quoted = !is_quoted,
                _ if is_quoted
                    || !(letter.is_ascii_alphabetic() || dialect == Dialect::Formatter && "[]".contains(letter)) =>
                {
                    parts.push(Part::Plain(letter))
                }
                _ => match 1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count() {
                    width @ ..=9 if LETTERS.contains(letter) => parts.push(Part::field(letter, width, dialect)),
                    _ => return Err(invalid(&format!("has an unsupported use of {letter}"))),
                },
            }
        }
        if is_quoted { Err(invalid("has an unclosed quote")) } else { Ok(Pattern { parts, dialect }) }
    }

    fn has(&self, letters: &str) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Field(letter, _) if letters.contains(*letter)))
    }

    fn replace(&mut self, old: Part, new: Part) {
        self.parts.iter_mut().filter(|part| **part == old).for_each(|part| *part = new);
    }

    /// `None` for a time out of range.
    pub(super) fn format(&self, instant: i64, zone: Zone) -> Option<String> {
        let micros = zones::to_local(zone, instant);
        let (day, time) = (micros.div_euclid(DAY), micros.rem_euclid(DAY));
        let (date, hour, mut out) = (calendar::date(day)?, time / HOUR, String::with_capacity(24));
        // A week starts on Sunday and belongs to the year of its Saturday.
        let saturday = || calendar::date(day + 6 - i64::from(date.weekday().num_days_from_sunday()));
        for part in &self.parts {
            let (letter, width) = match *part {
                Part::Plain(letter) => {
                    out.push(letter);
                    continue;
                }
                Part::Field(letter, width) => (letter, width),
            };
            if micros != instant && "XxZz".contains(letter) {
                write_offset(&mut out, (micros - instant) / MINUTE, letter, width);
                continue;
            }
            let word = match (letter, width) {
                ('M' | 'L', 3..) => Some(shortened(MONTHS[date.month0() as usize], width)),
                ('E', _) => Some(shortened(WEEKDAYS[date.weekday() as usize], width)),
                ('a', _) => Some(if hour < 12 { "AM" } else { "PM" }),
                ('X', _) => Some("Z"),
                ('x', 1) => Some("+00"),
                ('x', 3 | 5) => Some("+00:00"),
                ('x' | 'Z', _) => Some("+0000"),
                ('Q', 3) => Some(["Q1", "Q2", "Q3", "Q4"][date.month0() as usize / 3]),
                ('Q', 4) => {
                    Some(["1st quarter", "2nd quarter", "3rd quarter", "4th quarter"][date.month0() as usize / 3])
                }
                ('Q', 5) => Some(["1", "2", "3", "4"][date.month0() as usize / 3]),
                ('z', 4..) => Some("Coordinated Universal Time"),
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
                'e' => Some(date.weekday().number_from_monday().into()),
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
}
