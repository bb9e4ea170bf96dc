//! Constants with Flink's types: `1` is an `INT`, `0.5` a `DECIMAL(2, 1)` and `1e3` a `DOUBLE`.

use super::{invalid, postgres};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, DataType, Expr, UnaryOperator};
use keystead_pg::Type;
use keystead_sql_syntax::sql_type;
use keystead_sql_types::data::calendar::{self, DAY, HOUR, MINUTE, SECOND, unit};
use keystead_sql_types::data::text::{parse_text, quoted};
use keystead_sql_types::data::{SqlType, Value, decimal};
use keystead_stream::Result;

/// The operator that stands for a constant.
pub(crate) const LITERAL: &str = "keystead_literal";

/// A constant of any type.
pub(crate) fn literal(value: &Value, ty: &SqlType) -> Expr {
    let json = serde_json::to_string(&(value, ty)).unwrap_or_default();
    let (left, right) = (Expr::value(ast::Value::Null), Expr::value(ast::Value::SingleQuotedString(json)));
    Expr::BinaryOp { left: Box::new(left), op: BinaryOperator::Custom(LITERAL.to_owned()), right: Box::new(right) }
}

/// Replaces a number, an interval or a string with a type in front.
pub(super) fn rewrite(expr: &mut Expr) -> Result<()> {
    let constant = match &*expr {
        Expr::TypedString(typed) => match (sql_type(&typed.data_type), typed.value.clone().into_string()) {
            (Ok(SqlType::Decimal(..)), Some(text)) if has_no_digits(&typed.data_type) => Some(exact(text.trim())?),
            (_, Some(text)) if typed.data_type == DataType::Bytea && text.starts_with("\\x") => {
                // Without valid digits it stays the bytes of its text, on which stored views may rely.
                Some(postgres::read(&text, Type::BYTEA).unwrap_or_else(|_| (Value::Bytes(text.into()), SqlType::Bytes)))
            }
            (Ok(ty), Some(text)) => {
                let has_no_precision = matches!(typed.data_type, DataType::Timestamp(None, _));
                let digits =
                    text.split_once('.').map_or(0, |(_, rest)| rest.bytes().take_while(u8::is_ascii_digit).count());
                let ty = if has_no_precision { SqlType::Timestamp(digits.min(9) as u8) } else { ty };
                Some((parse_text(&text, &ty).map_err(|error| invalid(error.cause()))?, ty))
            }
            _ => None,
        },
        Expr::Value(ast::ValueWithSpan { value: ast::Value::UnicodeStringLiteral(text), .. }) => {
            Some((Value::Text(text.clone()), SqlType::String))
        }
        Expr::Interval(_) => interval(expr)?,
        _ => signed_number(expr).map(|text| number(&text)).transpose()?,
    };
    if let Some((value, ty)) = constant {
        *expr = literal(&value, &ty);
    }
    Ok(())
}

fn has_no_digits(ty: &DataType) -> bool {
    use ast::ExactNumberInfo::None as Open;
    matches!(ty, DataType::Decimal(Open) | DataType::Dec(Open) | DataType::Numeric(Open))
}

fn signed_number(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(text, false), .. }) => Some(text.clone()),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } if matches!(**expr, Expr::Value(_)) => {
            signed_number(expr).map(|text| format!("-{text}"))
        }
        _ => None,
    }
}

fn number(text: &str) -> Result<(Value, SqlType)> {
    let out_of_range = || invalid(format!("the number {} is out of range", quoted(text)));
    if let Ok(number) = text.parse::<i64>() {
        return Ok((Value::Int(number), if SqlType::Int.holds(number) { SqlType::Int } else { SqlType::BigInt }));
    }
    if text.contains(['e', 'E']) {
        let number = text.parse::<f64>().ok().filter(|number| number.is_finite()).ok_or_else(out_of_range)?;
        return Ok((Value::Float(number), SqlType::Double));
    }
    exact(text)
}

/// A decimal with the digits that it is written with.
fn exact(text: &str) -> Result<(Value, SqlType)> {
    let unfit = || invalid(format!("the number {} is out of range or malformed", quoted(text)));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent = isize::from(exponent.parse::<i8>().map_err(|_| unfit())?);
    let unsigned = mantissa.trim_start_matches(['-', '+']);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let whole = whole.trim_start_matches('0').len().saturating_add_signed(exponent);
    let scale = fraction.len().saturating_add_signed(-exponent);
    if whole + scale > decimal::MAX_PRECISION.into() {
        return Err(unfit());
    }
    let precision = ((whole.max(1) + scale) as u8).min(decimal::MAX_PRECISION);
    let digits = decimal::parse(text, precision, scale as i8).ok_or_else(unfit)?;
    Ok((Value::Decimal(digits), SqlType::Decimal(precision, scale as i8)))
}

/// The size and type of an `INTERVAL` literal; `None` for any other expression.
pub(crate) fn interval(expr: &Expr) -> Result<Option<(Value, SqlType)>> {
    let Expr::Interval(interval) = expr else { return Ok(None) };
    let text = match &*interval.value {
        Expr::Value(value) => value.clone().into_string(),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } if interval.leading_field.is_some() => match &**expr {
            Expr::Value(value) => value.clone().into_string().map(|text| format!("-{text}")),
            _ => None,
        },
        _ => None,
    };
    let name = |field: &Option<ast::DateTimeField>| field.as_ref().map(ToString::to_string);
    let text = text.or_else(|| signed_number(&interval.value));
    let size = text.and_then(|text| match (name(&interval.leading_field), name(&interval.last_field)) {
        (Some(first), last) => fields(text.trim(), &first, last.as_ref().unwrap_or(&first)),
        // As in Postgres: INTERVAL '5 minutes'.
        (None, _) => {
            let simple = text.trim().split_once(' ').and_then(|(count, unit)| fields(count, unit.trim(), unit.trim()));
            simple.or_else(|| {
                let (size, ty) =
                    postgres::read(&text, Type::INTERVAL).ok().filter(|_| text.trim().parse::<f64>().is_err())?;
                Some((size.as_int()?, ty))
            })
        }
    });
    let (size, ty) = size.filter(|(size, ty)| ty.holds(*size)).ok_or_else(|| {
        invalid(format!("{} is not a valid interval", quoted(&expr.to_string())))
            .with_remedy("write INTERVAL '5' MINUTE, INTERVAL '1 12:30' DAY TO MINUTE or INTERVAL '1-6' YEAR TO MONTH")
    })?;
    Ok(Some((Value::Int(size), ty)))
}

/// Reads the numbers for the units from `first` to `last`.
fn fields(text: &str, first: &str, last: &str) -> Option<(i64, SqlType)> {
    let ((first, ty), (last, last_type)) = (unit(first)?, unit(last)?);
    let sizes: &[i64] = if ty == SqlType::IntervalMonth { &[12, 1] } else { &[DAY, HOUR, MINUTE, SECOND] };
    let smaller = sizes.iter().copied().filter(|size| (last..first).contains(size));
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (whole, mut total) = match unsigned.split_once('.') {
        Some((whole, fraction)) if last == SECOND => (whole, calendar::fraction(fraction)?),
        _ => (unsigned, 0),
    };
    let (mut parts, mut larger) = (whole.split([' ', ':', '-']), None);
    for size in [first].into_iter().chain(smaller) {
        let part = parts.next()?.parse::<i64>().ok()?.checked_mul(size)?;
        total = total.checked_add(Some(part).filter(|part| larger.is_none_or(|larger| *part < larger))?)?;
        larger = Some(size);
    }
    let is_whole = parts.next().is_none() && ty == last_type && larger == Some(last);
    is_whole.then(|| (if text.starts_with('-') { -total } else { total }, ty))
}
