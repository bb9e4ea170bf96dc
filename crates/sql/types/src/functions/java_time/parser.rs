//! Reads dates and times by a pattern.

use super::{Dialect, MONTHS, Part, Pattern, WEEKDAYS};
use crate::data::calendar::{self, DAY, HOUR, MINUTE, SECOND};
use crate::data::text::quoted;
use crate::functions::zones::{self, Zone};
use chrono::{Datelike, NaiveDate};
use keystead_stream::{Error, Result};

pub(in crate::functions) struct Parser {
    pattern: Pattern,
    /// For text that does not match, if the pattern was written for another system.
    foreign: Option<Box<Parser>>,
}

/// What has been read.
#[derive(Default)]
struct Fields<'a> {
    year: Option<u32>,
    month: Option<u32>,
    day: Option<u32>,
    day_of_year: Option<u32>,
    week: Option<u32>,
    /// Monday is 0.
    weekday: Option<u32>,
    hour: Option<u32>,
    hour_of_half: Option<u32>,
    /// 1 after noon.
    half: Option<u32>,
    minute: Option<u32>,
    second: Option<u32>,
    micros: i64,
    zone: Option<&'a str>,
}

impl Parser {
    pub(in crate::functions) fn new(source: &str, dialect: Dialect) -> Result<Parser> {
        let mut pattern = Pattern::new(source, dialect)?;
        // By Java's rules, PostgreSQL's `yyyy-mm-dd` and `YYYY-MM-DD` would put every date in January.
        if pattern.has("yYdD") && !pattern.has("MLHhkKs") {
            pattern.replace(Part::Field('m', 2), Part::Field('M', 2));
        }
        if pattern.has("ML") && !pattern.has("d") {
            pattern.replace(Part::Field('D', 2), Part::Field('d', 2));
        }
        let foreign = as_javas(source).and_then(|java| Pattern::new(&java, Dialect::Formatter).ok());
        Ok(Parser { pattern, foreign: foreign.map(|pattern| Box::new(Parser { pattern, foreign: None })) })
    }

    /// The instant in a text, which is by default in `zone`.
    /// As in Flink, text that does not match may still have the standard form.
    pub(in crate::functions) fn parse(&self, text: &str, zone: Zone) -> Result<Option<i64>> {
        let to_instant = |local| zones::to_instants(zone, local)[usize::from(self.pattern.dialect == Dialect::Simple)];
        let read = self.read(text).and_then(|fields| Some((fields.resolve(self.pattern.dialect)?, fields.zone)));
        let instant = match read {
            Some((local, Some(name))) if self.pattern.dialect == Dialect::Simple => match zones::in_text(name) {
                Some(zone) => return Ok(Some(zones::to_instants(zone, local)[1])),
                // Java would find a time, so "no match" would be wrong.
                None if zones::is_javas(name) || text.to_lowercase().contains(" time") => {
                    return Err(Error::failed(format!("the time zone {} is unknown or ambiguous", quoted(name)))
                        .with_remedy("use REPLACE to turn it into an offset such as +05:30"));
                }
                None => None,
            },
            other => other.map(|(local, _)| to_instant(local)),
        };
        match (instant.or_else(|| zones::parse_standard(text.trim_ascii(), to_instant)), &self.foreign) {
            (None, Some(foreign)) => foreign.parse(text, zone),
            (time, _) => Ok(time),
        }
    }

    fn read<'a>(&self, mut rest: &'a str) -> Option<Fields<'a>> {
        let (mut fields, is_simple) = (Fields::default(), self.pattern.dialect == Dialect::Simple);
        for (at, part) in self.pattern.parts.iter().enumerate() {
            let (letter, width) = match *part {
                Part::Plain(letter) => {
                    rest = rest.strip_prefix(letter)?;
                    continue;
                }
                Part::Field(letter, width) => (letter, width),
            };
            if is_simple {
                rest = rest.trim_start_matches([' ', '\t']);
            }
            let (field, value) = match (letter, width) {
                ('M' | 'L', 3..) => (&mut fields.month, 1 + name(&mut rest, &MONTHS, width)?),
                ('E', _) => (&mut fields.weekday, name(&mut rest, &WEEKDAYS, width)?),
                ('a', _) => (&mut fields.half, word(&mut rest, ["AM", "PM"].into_iter())?),
                ('X' | 'x' | 'Z' | 'z', _) => {
                    fields.zone = Some(zone(&mut rest, letter)?);
                    continue;
                }
                _ => {
                    if letter == 'Q' && width == 3 {
                        rest = rest.strip_prefix('Q')?;
                    }
                    let digits = digits(&mut rest, width, &self.pattern.parts[at + 1..])?;
                    let number = calendar::number(digits)?;
                    match (letter, number) {
                        ('y' | 'u' | 'Y', _) => (&mut fields.year, year(number, digits.len(), width, is_simple)?),
                        ('M' | 'L', _) => (&mut fields.month, number),
                        ('d', 1..=31) => (&mut fields.day, number),
                        ('D', _) => (&mut fields.day_of_year, number),
                        ('w', 1..=53) => (&mut fields.week, number),
                        ('e', 1..=7) => (&mut fields.weekday, number - 1),
                        ('H', ..=24) => (&mut fields.hour, number),
                        ('k', ..=24) => (&mut fields.hour, number % 24),
                        ('K', ..=11) | ('h', ..=12) => (&mut fields.hour_of_half, number % 12),
                        ('K' | 'h', ..=23) if is_simple => (&mut fields.hour, number),
                        ('m', ..=59) => (&mut fields.minute, number),
                        ('s', ..=60) => (&mut fields.second, number),
                        ('Q', 1..=4) => continue,
                        ('S', _) => {
                            fields.micros = calendar::fraction(digits)?;
                            continue;
                        }
                        _ => return None,
                    }
                }
            };
            if field.replace(value).is_some_and(|earlier| earlier != value) && !is_simple {
                return None;
            }
        }
        if is_simple { !self.pattern.parts.is_empty() } else { rest.is_empty() }.then_some(fields)
    }
}

impl Fields<'_> {
    /// The local time. Missing fields are those of 1970-01-01 00:00.
    fn resolve(&self, dialect: Dialect) -> Option<i64> {
        let (day, half) = (self.date(dialect)?, self.half.unwrap_or(0));
        let hour = self.hour.or(self.hour_of_half.map(|hour| hour + 12 * half)).unwrap_or(0);
        let has_date = self.year.is_some() && self.day.or(self.day_of_year).is_some();
        let is_other_day =
            has_date && self.weekday.is_some_and(|weekday| (day + 3).rem_euclid(7) != i64::from(weekday));
        let is_other_half = self.hour.zip(self.half).is_some_and(|(hour, half)| hour / 12 != half);
        if dialect == Dialect::Formatter && (is_other_day || is_other_half) {
            return None;
        }
        let [minute, second] = [self.minute, self.second].map(|field| i64::from(field.unwrap_or(0)));
        Some(day * DAY + i64::from(hour) * HOUR + minute * MINUTE + second * SECOND + self.micros)
    }

    fn date(&self, dialect: Dialect) -> Option<i64> {
        let year = self.year.unwrap_or(1970).cast_signed();
        if let Some(day) = self.day_of_year {
            let date = NaiveDate::from_yo_opt(year, day)?;
            return self.month.is_none_or(|month| month == date.month()).then(|| calendar::days(date));
        }
        if let (Some(week), None) = (self.week, self.day) {
            let first = calendar::days(NaiveDate::from_yo_opt(year, 1)?);
            let since_sunday = self.weekday.map_or(0, |weekday| (weekday + 1) % 7);
            return Some(first - (first + 4).rem_euclid(7) + i64::from((week - 1) * 7 + since_sunday));
        }
        let (first, day) = (NaiveDate::from_ymd_opt(year, self.month.unwrap_or(1), 1)?, self.day.unwrap_or(1));
        let last = if dialect == Dialect::Simple { 31 } else { first.num_days_in_month().into() };
        (day <= last || self.year.is_some()).then(|| calendar::days(first) + i64::from(day.min(last)) - 1)
    }
}

/// Translates a pattern that has the codes of `strftime`, or PostgreSQL's for hours.
fn as_javas(source: &str) -> Option<String> {
    const STRFTIME: [(&str, &str); 6] =
        [("%Y", "yyyy"), ("%m", "MM"), ("%d", "dd"), ("%H", "HH"), ("%M", "mm"), ("%S", "ss")];
    if let Some(at) = source.to_ascii_lowercase().find("hh24") {
        let (date, time) = (&source[..at], &source[at + 4..]);
        return (!time.contains('M') && !time.contains("SSS") && !time.contains("ss.S"))
            .then(|| format!("{}HH{}", date.replace("mm", "MM").replace("DD", "dd"), time.replacen("SS", "ss", 1)));
    }
    let java = STRFTIME.iter().fold(source.to_owned(), |text, (code, letters)| text.replace(code, letters));
    (java != source && !java.contains('%')).then_some(java)
}

fn year(number: u32, length: usize, width: usize, is_simple: bool) -> Option<u32> {
    match (length, width) {
        // Java's century moves with the clock, but a row that is replayed must give the same result.
        (2, ..=2) if is_simple && number >= 50 => Some(1_900 + number),
        (2, 1) if is_simple => Some(2_000 + number),
        (..=2, 2) => Some(2_000 + number),
        _ => (number <= 9_999 && (is_simple || length >= width.min(4))).then_some(number),
    }
}

/// Takes a number, and leaves the digits of the numbers that follow it without a separator.
fn digits<'a>(rest: &mut &'a str, width: usize, following: &[Part]) -> Option<&'a str> {
    let mut packed = following.iter().map_while(|part| match *part {
        Part::Field('M' | 'L', 3..) | Part::Field('E' | 'a' | 'X' | 'x' | 'Z' | 'z', _) | Part::Plain(_) => None,
        Part::Field(_, width) => Some(width),
    });
    // No date has more digits or packed fields than these limits, which keep the time linear.
    let available = || rest.bytes().take(32).take_while(u8::is_ascii_digit).count();
    let length = match packed.next() {
        None => available(),
        Some(next) if width == 1 => available().checked_sub(next + packed.take(8).sum::<usize>())?,
        Some(_) => width,
    };
    let (digits, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(digits)
}

/// Takes an offset, or the name of a zone, which need not be known.
fn zone<'a>(rest: &mut &'a str, letter: char) -> Option<&'a str> {
    let offset = rest.trim_start_matches(|next: char| next.is_ascii_alphabetic() || "/_".contains(next));
    let digits = offset.strip_prefix(['+', '-']);
    let after = digits.map_or(offset, |digits| digits.trim_start_matches(|next| matches!(next, '0'..='9' | ':')));
    let zone = &rest[..rest.len() - after.len()];
    *rest = after;
    let is_name = digits.is_none() && zone.len() >= 3 && matches!(letter, 'z' | 'Z');
    (is_name || zones::in_text(zone).is_some()).then_some(zone)
}

/// Takes a name in full or abbreviated, and returns its index.
fn name(rest: &mut &str, names: &[&'static str], width: usize) -> Option<u32> {
    [4, 3, width].into_iter().find_map(|width| word(rest, names.iter().map(|name| super::shortened(name, width))))
}

fn word<'a>(rest: &mut &str, words: impl Iterator<Item = &'a str>) -> Option<u32> {
    let is_next = |(_, word): &(u32, &str)| rest.get(..word.len()).is_some_and(|next| next.eq_ignore_ascii_case(word));
    let (at, word) = (0..).zip(words).find(is_next)?;
    *rest = &rest[word.len()..];
    Some(at)
}
