//! Numbers as Redis reads and prints them.

/// An integer in canonical form: no plus sign, leading zero or space.
pub(crate) fn parse_int(text: &[u8]) -> Option<i64> {
    match text {
        b"0" => Some(0),
        [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] => std::str::from_utf8(text).ok()?.parse().ok(),
        _ => None,
    }
}

/// A number that is not NaN, and is infinite only if it says so.
pub(crate) fn parse_double(text: &[u8]) -> Option<f64> {
    let number: f64 = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok().or_else(|| parse_hex(text)))?;
    let overflows = number.is_infinite() && text.iter().any(u8::is_ascii_digit);
    (!number.is_nan() && !overflows).then_some(number)
}

/// C's hexadecimal form, such as `-0x1.8p3`, with up to 32 digits.
fn parse_hex(text: &str) -> Option<f64> {
    let (sign, text) =
        text.strip_prefix('-').map_or((1.0, text.strip_prefix('+').unwrap_or(text)), |rest| (-1.0, rest));
    let text = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"))?;
    let (mantissa, exponent) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = Some([whole, fraction].concat()).filter(|digits| digits.len() <= 32 && !digits.starts_with('+'))?;
    let exponent = i32::from(exponent.parse::<i16>().ok()?) - 4 * fraction.len() as i32;
    let number = u128::from_str_radix(&digits, 16).ok()? as f64;
    // In two steps, because the power alone may be out of range.
    let scaled = number * 2_f64.powi(exponent / 2) * 2_f64.powi(exponent - exponent / 2);
    (scaled != 0.0 || number == 0.0).then_some(sign * scaled)
}

/// The shortest text that reads back as the same number, in the layout of Redis 7.2.
pub(crate) fn format_double(number: f64) -> String {
    if !number.is_finite() || number == 0.0 {
        return number.to_string().to_lowercase();
    }
    if number.fract() == 0.0 && number.abs() <= (i64::MAX / 2) as f64 {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
    let last_place = exponent - digits + 1;
    let is_plain = if last_place >= 0 { exponent < digits + 7 } else { last_place > -7 || exponent.abs() < 4 };
    if is_plain { number.to_string() } else { format!("{mantissa}e{exponent:+}") }
}

/// A number with 17 decimal places, without trailing zeros.
pub(crate) fn format_decimal(number: f64) -> String {
    trim_zeros(&format!("{number:.17}"))
}

fn trim_zeros(text: &str) -> String {
    match text.trim_end_matches('0').trim_end_matches('.') {
        "-0" => "0".to_owned(),
        trimmed => trimmed.to_owned(),
    }
}

/// The sum for `INCRBYFLOAT`; `None` if it is not finite. Redis adds in extended precision and prints 17 decimal
/// places, so that 0.1 + 0.2 is 0.3. Adding in fixed point has the same effect.
pub(crate) fn add_decimals(a: f64, b: f64) -> Option<String> {
    const PLACES: usize = 17;
    const ONE: u128 = 10_u128.pow(PLACES as u32);
    let fixed = |number: f64| {
        let text = number.to_string();
        let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
        format!("{whole}{fraction:0<PLACES$.PLACES$}").parse::<i128>().ok()
    };
    match fixed(a).zip(fixed(b)).and_then(|(a, b)| a.checked_add(b)) {
        Some(sum) => {
            let (sign, size) = (if sum < 0 { "-" } else { "" }, sum.unsigned_abs());
            Some(trim_zeros(&format!("{sign}{}.{:0PLACES$}", size / ONE, size % ONE)))
        }
        None => (a + b).is_finite().then(|| (a + b).to_string()),
    }
}
