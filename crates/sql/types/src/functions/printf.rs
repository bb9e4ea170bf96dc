//! `PRINTF`, with the formats of Java's `Formatter`. A format that Java rejects for its arguments gives `NULL`.

use super::library::{Builtin, later};
use super::site::{Args, Bound, check_length};
use crate::data::text::to_text;
use crate::data::{SqlType, Value};
use keystead_stream::{Error, Result};

pub(super) const FUNCTIONS: &[Builtin] = &[later(&["printf"], |site| {
    let types = [&[SqlType::String], &site.types[1..site.count(|count| count >= 1)?]].concat();
    let format = site.prepare(0, parse)?;
    let kernel = {
        let types = types.clone();
        move |a: Args<'_>| match a.optional_text(0) {
            Some(text) => format.with(text, |parts| parts.as_ref().map_or(Ok(Value::Null), |it| print(it, a, &types))),
            None => Ok(Value::Null),
        }
    };
    site.function(&types, 1, SqlType::String, kernel).map(Bound::with_nulls)
})];

enum Part {
    Text(String),
    /// With the position of its argument, from 1.
    Field(Field, usize),
}

struct Field {
    flags: String,
    width: usize,
    precision: Option<usize>,
    /// In lower case.
    conversion: char,
    is_upper: bool,
}

fn take<'a>(rest: &mut &'a str, letters: &str) -> &'a str {
    let (taken, after) = rest.split_at(rest.find(|letter| !letters.contains(letter)).unwrap_or(rest.len()));
    *rest = after;
    taken
}

fn number(rest: &mut &str) -> Option<usize> {
    Some(take(rest, "0123456789"))
        .filter(|digits| !digits.is_empty())
        .map(|digits| digits.parse().unwrap_or(usize::MAX))
}

fn parse(mut rest: &str) -> Result<Option<Vec<Part>>> {
    let (mut parts, mut counted, mut last) = (Vec::new(), 0, 0);
    while let Some((text, after)) = rest.split_once('%') {
        parts.push(Part::Text(text.to_owned()));
        rest = after;
        let position = number(&mut rest).filter(|_| rest.starts_with('$'));
        rest = if position.is_some() { &rest[1..] } else { after };
        let Some(field) = Field::read(&mut rest) else { return Ok(None) };
        check_length(field.width.max(field.precision.unwrap_or(0)))?;
        match field.conversion {
            'a' | 'h' | 't' => {
                return Err(Error::failed(format!("PRINTF does not support %{}", field.conversion))
                    .with_remedy("use %s, for a time with DATE_FORMAT"));
            }
            _ if !field.is_valid() => return Ok(None),
            'n' => parts.push(Part::Text("\n".to_owned())),
            '%' => parts.push(Part::Field(field, 0)),
            _ => {
                if !field.has('<') {
                    counted += usize::from(position.is_none());
                    last = position.unwrap_or(counted);
                }
                if last == 0 {
                    return Ok(None);
                }
                parts.push(Part::Field(field, last));
            }
        }
    }
    parts.push(Part::Text(rest.to_owned()));
    Ok(Some(parts))
}

fn print(parts: &[Part], a: Args<'_>, types: &[SqlType]) -> Result<Value> {
    let mut out = String::new();
    for part in parts {
        match part {
            Part::Text(text) => out.push_str(text),
            Part::Field(field, at) => {
                let Some(text) = types.get(*at).and_then(|ty| field.convert(a.value(*at), ty)) else {
                    return Ok(Value::Null);
                };
                let text = if field.is_upper { text.to_uppercase() } else { text };
                let blanks = " ".repeat(field.width.saturating_sub(text.chars().count()));
                out.extend(if field.has('-') { [text, blanks] } else { [blanks, text] });
            }
        }
        check_length(out.len())?;
    }
    Ok(Value::Text(out))
}

impl Field {
    fn read(rest: &mut &str) -> Option<Field> {
        let (flags, width) = (take(rest, "-#+ 0,(<").to_owned(), number(rest).unwrap_or(0));
        let precision = match take(rest, ".") {
            "" => None,
            "." => Some(number(rest)?),
            _ => return None,
        };
        let letter = rest.chars().next().filter(|letter| "aAbBcCdeEfgGhHnosStTxX%".contains(*letter))?;
        *rest = &rest[1..];
        Some(Field {
            flags,
            width,
            precision,
            conversion: letter.to_ascii_lowercase(),
            is_upper: letter.is_uppercase(),
        })
    }

    fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    fn is_valid(&self) -> bool {
        let allowed = match self.conversion {
            'd' | 'g' => "<-+ 0,(",
            'e' => "<-+ 0#(",
            'f' => "<-+ 0,#(",
            'o' | 'x' => "<-0#",
            '%' | 'n' => "-",
            _ => "<-",
        };
        let conflicts = self.has('+') && self.has(' ') || self.has('-') && self.has('0');
        let fits_width = if self.width == 0 { !self.flags.contains(['-', '0']) } else { self.conversion != 'n' };
        self.flags.char_indices().all(|(at, flag)| allowed.contains(flag) && !self.flags[..at].contains(flag))
            && (self.precision.is_none() || "bsefg".contains(self.conversion))
            && fits_width
            && !conflicts
    }

    fn convert(&self, value: &Value, ty: &SqlType) -> Option<String> {
        let cut = |text: &str| text.chars().take(self.precision.unwrap_or(usize::MAX)).collect();
        Some(match (self.conversion, value) {
            ('%', _) => "%".to_owned(),
            ('b', Value::Null) | ('b' | 's', Value::Bool(false)) => cut("false"),
            ('b', _) | ('s', Value::Bool(true)) => cut("true"),
            (_, Value::Null) => cut("null"),
            ('s', _) => cut(&to_text(value, ty)),
            ('c', Value::Int(code)) if ty.integer_bits()? <= 32 => char::from_u32(u32::try_from(*code).ok()?)?.into(),
            ('d', Value::Int(number)) if ty.is_integer() => {
                self.signed(*number < 0, &number.unsigned_abs().to_string())
            }
            ('o' | 'x', Value::Int(number)) => {
                let bits = number.cast_unsigned() & (u64::MAX >> (64 - ty.integer_bits()?));
                let (radix, digits) =
                    if self.conversion == 'o' { ("0", format!("{bits:o}")) } else { ("0x", format!("{bits:x}")) };
                self.padded(if self.has('#') { radix } else { "" }, &digits, "")
            }
            ('e' | 'f' | 'g', Value::Float(number)) if number.is_nan() => "NaN".to_owned(),
            ('e' | 'f' | 'g', Value::Float(number)) if number.is_infinite() => {
                let (before, after) = self.signs(*number < 0.0);
                [before, "Infinity", after].concat()
            }
            ('e' | 'f' | 'g', Value::Float(number)) => {
                let shortest = format!("{:e}", number.abs()).replace('.', "");
                let (digits, exponent) = shortest.split_once('e')?;
                let digits = Digits { digits: digits.into(), point: exponent.parse::<isize>().ok()? + 1 };
                self.signed(number.is_sign_negative(), &self.fraction(digits))
            }
            ('e' | 'f' | 'g', Value::Decimal(number)) => {
                let digits = number.unsigned_abs().to_string().into_bytes();
                let point = if *number == 0 { 1 } else { digits.len().cast_signed() - isize::from(ty.digits()?.1) };
                self.signed(*number < 0, &self.fraction(Digits { digits, point }))
            }
            _ => return None,
        })
    }

    fn fraction(&self, mut number: Digits) -> String {
        let precision = self.precision.unwrap_or(6).cast_signed();
        let kept = match self.conversion {
            'f' => number.point + precision,
            'e' => precision + 1,
            _ => precision.max(1),
        };
        number.round(kept);
        match self.conversion {
            'f' => number.fixed(precision, self.has('#')),
            'g' if (-3..=kept).contains(&number.point) => number.fixed(kept - number.point, false),
            _ => {
                let exponent = std::mem::replace(&mut number.point, 1) - 1;
                format!("{}e{exponent:+03}", number.fixed(kept - 1, self.has('#')))
            }
        }
    }

    fn signs(&self, is_negative: bool) -> (&'static str, &'static str) {
        match is_negative {
            true if self.has('(') => ("(", ")"),
            true => ("-", ""),
            false => (["+", " "].into_iter().find(|flag| self.flags.contains(flag)).unwrap_or_default(), ""),
        }
    }

    fn signed(&self, is_negative: bool, magnitude: &str) -> String {
        let ((before, after), mut grouped) = (self.signs(is_negative), magnitude.to_owned());
        if self.has(',') {
            let whole = magnitude.find(['.', 'e']).unwrap_or(magnitude.len());
            (1..whole).rev().skip(2).step_by(3).for_each(|at| grouped.insert(at, ','));
        }
        self.padded(before, &grouped, after)
    }

    fn padded(&self, before: &str, digits: &str, after: &str) -> String {
        let zeros =
            if self.has('0') { self.width.saturating_sub(before.len() + digits.len() + after.len()) } else { 0 };
        [before, &"0".repeat(zeros), digits, after].concat()
    }
}

/// A magnitude in ASCII digits. Java rounds these and not the binary fraction, so that 0.15 becomes 0.2.
struct Digits {
    digits: Vec<u8>,
    /// How many of them precede the decimal point.
    point: isize,
}

impl Digits {
    fn at(&self, index: isize) -> char {
        usize::try_from(index).ok().and_then(|at| self.digits.get(at)).map_or('0', |digit| char::from(*digit))
    }

    fn round(&mut self, kept: isize) {
        let is_up = self.at(kept) >= '5';
        self.digits.truncate(kept.max(0).cast_unsigned());
        if is_up {
            while self.digits.pop_if(|digit| *digit == b'9').is_some() {}
            match self.digits.last_mut() {
                Some(digit) => *digit += 1,
                None => (self.digits, self.point) = (vec![b'1'], self.point + 1),
            }
        }
    }

    fn fixed(&self, places: isize, forces_point: bool) -> String {
        let whole = (0.min(self.point - 1)..self.point).map(|index| self.at(index));
        let point = (places > 0 || forces_point).then_some('.');
        whole.chain(point).chain((self.point..self.point + places).map(|index| self.at(index))).collect()
    }
}
