//! An exact decimal number for amounts of money and quantities.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// The name under which a [`Decimal`] is serialized, and by which the file source recognises one.
pub const SERDE_NAME: &str = "KeysteadDecimal";
const MAX_SCALE: u32 = 38;

/// An exact decimal number of up to 38 digits. Arithmetic returns `None` instead of rounding or overflowing.
///
/// It is serialized as text, without trailing zeros: `4.50` and `4.5` are the same value.
///
/// ```
/// use keystead_connectors::Decimal;
///
/// let price: Decimal = "1.015".parse()?;
/// let cents = price.checked_mul(Decimal::from(3)).and_then(|total| total.round_to_units(2));
/// assert_eq!(cents, Some(305));
/// # Ok::<(), keystead_connectors::ParseDecimalError>(())
/// ```
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Decimal {
    /// The value is `digits / 10^scale`, with the smallest possible scale.
    digits: i128,
    scale: u32,
}

/// Text is not a decimal number, or has more than 38 digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ParseDecimalError;

impl Decimal {
    /// `digits / 10^scale`, or `None` if that has more than 38 decimal places.
    pub fn new(mut digits: i128, mut scale: u32) -> Option<Decimal> {
        if digits == 0 {
            return Some(Decimal::default());
        }
        while scale > 0 && digits % 10 == 0 {
            digits /= 10;
            scale -= 1;
        }
        (scale <= MAX_SCALE).then_some(Decimal { digits, scale })
    }

    /// The exact sum.
    pub fn checked_add(self, other: Decimal) -> Option<Decimal> {
        let scale = self.scale.max(other.scale);
        Decimal::new(self.digits_at(scale)?.checked_add(other.digits_at(scale)?)?, scale)
    }

    /// The exact difference.
    pub fn checked_sub(self, other: Decimal) -> Option<Decimal> {
        self.checked_add(Decimal { digits: other.digits.checked_neg()?, ..other })
    }

    /// The exact product.
    pub fn checked_mul(self, other: Decimal) -> Option<Decimal> {
        Decimal::new(self.digits.checked_mul(other.digits)?, self.scale + other.scale)
    }

    /// The value in units of `10^-places` (cents for 2), rounded to the nearest, halves away from zero.
    pub fn round_to_units(self, places: u32) -> Option<i64> {
        if places >= self.scale {
            return self.digits_at(places)?.try_into().ok();
        }
        let unit = 10_i128.pow(self.scale - places);
        let away = if (self.digits % unit).abs() >= unit / 2 { self.digits.signum() } else { 0 };
        (self.digits / unit + away).try_into().ok()
    }

    /// The value as an integer, if it is one: `13047.0` is.
    pub fn to_integer(self) -> Option<i128> {
        (self.scale == 0).then_some(self.digits)
    }

    /// The nearest floating-point number.
    pub fn to_f64(self) -> f64 {
        self.to_string().parse().unwrap_or(f64::NAN)
    }

    fn digits_at(self, scale: u32) -> Option<i128> {
        self.digits.checked_mul(10_i128.checked_pow(scale - self.scale)?)
    }

    fn parse(text: &str) -> Option<Decimal> {
        let (mantissa, exponent) = match text.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, i64::from(exponent.parse::<i16>().ok()?)),
            None => (text, 0),
        };
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let fraction = fraction.trim_end_matches('0');
        let magnitude = whole
            .chars()
            .chain(fraction.chars())
            .try_fold(0_i128, |sum, digit| sum.checked_mul(10)?.checked_add(digit.to_digit(10)?.into()))?;
        let digits = if mantissa.starts_with('-') { -magnitude } else { magnitude };
        let scale = i64::try_from(fraction.len()).ok()? - exponent;
        match u32::try_from(scale) {
            Ok(scale) => Decimal::new(digits, scale),
            Err(_) => Decimal::new(digits.checked_mul(10_i128.checked_pow((-scale).try_into().ok()?)?)?, 0),
        }
    }
}

impl From<i64> for Decimal {
    fn from(value: i64) -> Self {
        Decimal { digits: value.into(), scale: 0 }
    }
}

impl FromStr for Decimal {
    type Err = ParseDecimalError;

    /// Reads an optional sign, digits with at most one point, and an optional exponent.
    fn from_str(text: &str) -> Result<Self, ParseDecimalError> {
        Decimal::parse(text).ok_or(ParseDecimalError)
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        match (self.digits_at(scale), other.digits_at(scale)) {
            (Some(left), Some(right)) => left.cmp(&right),
            // The side that overflows has the greater magnitude, so its sign decides.
            (None, _) => self.digits.cmp(&0),
            (_, None) => 0.cmp(&other.digits),
        }
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places = self.scale as usize;
        let mut text = format!("{:0width$}", self.digits.unsigned_abs(), width = places + 1);
        if places > 0 {
            text.insert(text.len() - places, '.');
        }
        f.pad_integral(self.digits >= 0, "", &text)
    }
}

impl fmt::Debug for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for ParseDecimalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not a decimal number of at most 38 digits")
    }
}

impl std::error::Error for ParseDecimalError {}

impl Serialize for Decimal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_newtype_struct(SERDE_NAME, &self.to_string())
    }
}

impl<'de> Deserialize<'de> for Decimal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(SERDE_NAME, DecimalVisitor)
    }
}

struct DecimalVisitor;

impl<'de> de::Visitor<'de> for DecimalVisitor {
    type Value = Decimal;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a decimal number")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<Decimal, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Decimal, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<Decimal, E> {
        Ok(value.into())
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<Decimal, E> {
        Ok(Decimal { digits: value.into(), scale: 0 })
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Decimal, E> {
        self.visit_str(&value.to_string())
    }
}
