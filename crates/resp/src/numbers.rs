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
    let number: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    let overflows = number.is_infinite() && text.iter().any(u8::is_ascii_digit);
    (!number.is_nan() && !overflows).then_some(number)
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
