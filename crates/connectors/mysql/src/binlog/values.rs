//! Turns logged values into the text that a query gives for them.

use super::{Input, big_endian, json, little_endian};
use crate::catalog::{Attribute, Kind, bytes_text, double_text, float_text};
use crate::errors::malformed;
use crate::literal::{self, identifier};
use crate::session::Pool;
use bytes::Bytes;
use keystead_stream::Result;

/// The characters 0x80 to 0x9F of `latin1`. The others are those of Unicode.
const LATIN1: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
/// The bytes for up to nine digits of a decimal.
const DECIMAL_BYTES: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];

/// How the log stores a column. The number is a width in bytes, unless it is named.
#[derive(Clone, Copy)]
pub(super) enum Storage {
    Integer(usize),
    Real(usize),
    Decimal {
        precision: usize,
        scale: usize,
    },
    Bits(usize),
    Year,
    Date,
    Time {
        digits: usize,
    },
    DateTime {
        digits: usize,
    },
    Timestamp {
        digits: usize,
    },
    Enum(usize),
    Set(usize),
    /// Without its padding.
    Fixed(usize),
    Variable {
        prefix: usize,
    },
    Json {
        prefix: usize,
    },
    /// It can only be passed over.
    Opaque {
        prefix: usize,
    },
}

pub(super) enum Text<'a> {
    Same(&'a [u8]),
    New(String),
    /// An expression for the server, which alone knows all its character sets.
    Asked(String),
}

impl<'a> Text<'a> {
    pub(super) fn of(raw: &'a [u8], charset: &str) -> Text<'a> {
        let latin1 = |byte: &u8| {
            byte.checked_sub(0x80).and_then(|at| LATIN1.chars().nth(at.into())).unwrap_or(char::from(*byte))
        };
        let extends_ascii = !matches!(charset, "ucs2" | "utf16" | "utf16le" | "utf32" | "swe7");
        match charset {
            _ if charset.starts_with("utf8") || extends_ascii && raw.is_ascii() => Text::Same(raw),
            "latin1" => Text::New(raw.iter().map(latin1).collect()),
            _ => Text::Asked(format!("CONVERT({} USING {})", literal::bytes(raw), identifier(charset))),
        }
    }

    pub(super) fn resolve(self, pool: &Pool) -> Result<Bytes> {
        match self {
            Text::Same(text) => Ok(Bytes::copy_from_slice(text)),
            Text::New(text) => Ok(text.into()),
            Text::Asked(expression) => {
                let row = pool.run(|session| session.row(format!("SELECT {expression}")))?;
                row.get(0).map(Bytes::copy_from_slice).ok_or_else(malformed)
            }
        }
    }
}

fn prefix_for(most_bytes: usize) -> usize {
    if most_bytes < 256 { 1 } else { 2 }
}

impl Storage {
    /// From a `MYSQL_TYPE_*` and its parameters in a table map.
    pub(super) fn read(code: u8, parameters: &mut Input<'_>) -> Option<Storage> {
        let mut digits = || parameters.number(1).filter(|digits| *digits <= 6);
        Some(match code {
            1 | 2 | 8 => Storage::Integer(code.into()),
            3 => Storage::Integer(4),
            9 => Storage::Integer(3),
            4 | 5 => Storage::Real(parameters.number(1)?),
            10 | 14 => Storage::Date,
            13 => Storage::Year,
            15 => Storage::Variable { prefix: prefix_for(parameters.number(2)?) },
            16 => Storage::Bits(parameters.number(1)?.div_ceil(8) + parameters.number(1)?),
            17 => Storage::Timestamp { digits: digits()? },
            18 => Storage::DateTime { digits: digits()? },
            19 => Storage::Time { digits: digits()? },
            // The hidden column of a multi-valued index, with the type of its elements.
            20 => {
                let length = match parameters.number(1)? {
                    15 => 3,
                    246 => 2,
                    element => usize::from(matches!(element, 17..=19)),
                };
                parameters.take(length).map(|_| Storage::Opaque { prefix: 4 })?
            }
            // MariaDB's compressed columns.
            140 => Storage::Opaque { prefix: parameters.number(1)? },
            141 => Storage::Opaque { prefix: prefix_for(parameters.number(2)?) },
            242 | 252 | 255 => Storage::Variable { prefix: parameters.number(1)? },
            245 => Storage::Json { prefix: parameters.number(1)? },
            246 => Storage::Decimal { precision: parameters.number(1)?, scale: parameters.number(1)? },
            254 => match (parameters.number(1)?, parameters.number(1)?) {
                (247, width) => Storage::Enum(width),
                (248, width) => Storage::Set(width),
                (high, low) => Storage::Fixed((!high & 0x30) << 4 | low),
            },
            _ => return None,
        })
    }

    pub(super) fn take<'a>(self, input: &mut Input<'a>) -> Option<&'a [u8]> {
        use Storage::*;
        match self {
            Integer(width) | Real(width) | Bits(width) | Enum(width) | Set(width) => input.take(width),
            Decimal { precision, scale } => {
                input.take(groups(precision, scale)?.map(|digits| DECIMAL_BYTES[digits]).sum())
            }
            Year => input.take(1),
            Date => input.take(3),
            Time { digits } => input.take(3 + digits.div_ceil(2)),
            Timestamp { digits } => input.take(4 + digits.div_ceil(2)),
            DateTime { digits } => input.take(5 + digits.div_ceil(2)),
            Fixed(width) => input.prefixed(prefix_for(width)),
            Variable { prefix } | Json { prefix } | Opaque { prefix } => input.prefixed(prefix),
        }
    }

    /// The text of what [`Storage::take`] gave; `None` if it is not a value of this column.
    pub(super) fn text<'a>(self, raw: &'a [u8], column: &Attribute) -> Option<Text<'a>> {
        let number = || little_endian(raw);
        let padded = |width: usize| [raw, &vec![0; width.saturating_sub(raw.len())]].concat();
        Some(Text::New(match (self, &column.kind) {
            (Storage::Integer(width), Kind::Signed) => {
                ((number() << (64 - 8 * width)).cast_signed() >> (64 - 8 * width)).to_string()
            }
            (Storage::Integer(_), Kind::Unsigned) => number().to_string(),
            (Storage::Year, Kind::Unsigned) => if number() == 0 { 0 } else { 1900 + number() }.to_string(),
            (Storage::Real(4), Kind::Float) => float_text(f32::from_bits(number() as u32)),
            (Storage::Real(8), Kind::Double) => double_text(f64::from_bits(number())),
            (Storage::Decimal { precision, scale }, Kind::Decimal) => decimal(raw, precision, scale)?,
            (Storage::Bits(1), Kind::Flag) => if number() == 0 { "f" } else { "t" }.to_owned(),
            (Storage::Bits(_), Kind::Bits) | (Storage::Variable { .. }, Kind::Bytes) => bytes_text(raw),
            (Storage::Fixed(width), Kind::Bytes) => bytes_text(&padded(width)),
            (Storage::Date, Kind::Date) => {
                format!("{:04}-{:02}-{:02}", number() >> 9, number() >> 5 & 15, number() & 31)
            }
            (Storage::Time { digits }, Kind::Time) => time(packed(raw, digits), digits),
            (Storage::DateTime { digits }, Kind::DateTime) => date_time(packed(raw, digits), digits),
            (Storage::Timestamp { digits }, Kind::Timestamp) if number() == 0 => date_time(0, digits) + "+00",
            (Storage::Timestamp { digits }, Kind::Timestamp) => {
                let second = chrono::DateTime::from_timestamp(big_endian(&raw[..4]).cast_signed(), 0)?.naive_utc();
                format!("{second}{}+00", fraction(micros(big_endian(&raw[4..]), digits), digits))
            }
            (Storage::Enum(_), Kind::Enum(_)) if number() == 0 => String::new(),
            (Storage::Enum(_), Kind::Enum(labels)) => labels.get(number() as usize - 1)?.clone(),
            (Storage::Set(_), Kind::Set(labels)) => {
                let members = (0..64).filter(|at| number() >> at & 1 == 1).map(|at| labels.get(at).map(String::as_str));
                // The server writes no comma after an empty first member.
                members.skip_while(|it| *it == Some("")).collect::<Option<Vec<_>>>()?.join(",")
            }
            (Storage::Json { .. }, Kind::Json) => json::text(raw)?,
            (Storage::Fixed(_) | Storage::Variable { .. }, Kind::Text | Kind::Json) => {
                return Some(Text::of(raw, &column.charset));
            }
            (Storage::Fixed(16), Kind::Packed(name)) if name == "uuid" => {
                let digits = hex::encode(padded(16));
                [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-")
            }
            (Storage::Fixed(width), Kind::Packed(name)) => {
                return Some(Text::Asked(format!("CAST({} AS {})", literal::bytes(padded(width)), identifier(name))));
            }
            _ => return None,
        }))
    }
}

/// The digits in each group of a decimal.
fn groups(precision: usize, scale: usize) -> Option<impl Iterator<Item = usize>> {
    let whole = precision.checked_sub(scale)?;
    Some(
        [whole % 9]
            .into_iter()
            .chain(std::iter::repeat_n(9, whole / 9 + scale / 9))
            .chain([scale % 9])
            .filter(|it| *it > 0),
    )
}

pub(super) fn decimal(raw: &[u8], precision: usize, scale: usize) -> Option<String> {
    let is_negative = raw.first()? & 0x80 == 0;
    let mut bytes = Vec::from_iter(raw.iter().map(|byte| if is_negative { !byte } else { *byte }));
    bytes[0] &= 0x7F;
    let mut input = Input(&bytes);
    let group = |digits: usize| Some(format!("{:0digits$}", big_endian(input.take(DECIMAL_BYTES[digits])?)));
    let digits: String = groups(precision, scale)?.map(group).collect::<Option<_>>()?;
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let sign = if is_negative && digits.bytes().any(|digit| digit != b'0') { "-" } else { "" };
    Some(format!("{sign}{:0>1}{}{fraction}", whole.trim_start_matches('0'), if scale > 0 { "." } else { "" }))
}

/// Each stored byte has two digits.
fn micros(stored: u64, digits: usize) -> u64 {
    stored * 100_u64.pow(3 - digits.div_ceil(2) as u32)
}

/// A stored time in the form that JSON has too: a sign, the fields, and 24 bits of microseconds.
fn packed(raw: &[u8], digits: usize) -> i64 {
    let (signed, bits) = (big_endian(raw).wrapping_sub(1 << (8 * raw.len() - 1)).cast_signed(), 8 * digits.div_ceil(2));
    let size = signed.unsigned_abs();
    (size >> bits << 24 | micros(size & ((1 << bits) - 1), digits)).cast_signed().wrapping_mul(signed.signum())
}

fn fraction(micros: u64, digits: usize) -> String {
    if digits == 0 { String::new() } else { format!(".{micros:06}")[..=digits].to_owned() }
}

pub(super) fn time(packed: i64, digits: usize) -> String {
    let (sign, size) = (if packed < 0 { "-" } else { "" }, packed.unsigned_abs());
    format!(
        "{sign}{:02}:{:02}:{:02}{}",
        size >> 36,
        size >> 30 & 63,
        size >> 24 & 63,
        fraction(size & 0xFF_FFFF, digits)
    )
}

pub(super) fn date(packed: i64) -> String {
    format!("{:04}-{:02}-{:02}", (packed >> 46) / 13, (packed >> 46) % 13, packed >> 41 & 31)
}

pub(super) fn date_time(packed: i64, digits: usize) -> String {
    format!("{} {}", date(packed), time(packed & ((1 << 41) - 1), digits))
}
