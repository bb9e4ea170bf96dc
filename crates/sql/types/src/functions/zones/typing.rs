//! Types the calls and casts of a statement outside UTC, and makes their conversions explicit.

use super::{AT, MARK, PREFIX, Zone, named};
use crate::data::instants::{self, Mark, digit, has_any, is_instant, masked, pairs};
use crate::data::{SqlType, Value};
use crate::expr::Expr;
use crate::functions::Functions;
use arrow::datatypes::DataType;
use keystead_stream::{Error, ErrorKind, Result};

/// The functions that take an instant as its local time. So do those of embedders and workers.
const LOCAL: &str = "extract year quarter month week hour minute second dayofyear dayofmonth dayofweek printf";

/// Makes a call as in UTC.
type Plain<'a> = &'a dyn Fn(&str, Vec<Expr>) -> Result<Expr>;

impl Functions {
    /// The functions for planning in a session's zone. Evaluation does not depend on it.
    #[must_use]
    pub fn in_zone(&self, zone: Option<Zone>) -> Functions {
        Functions { zone, ..self.clone() }
    }

    /// `None` is UTC.
    pub fn zone(&self) -> Option<Zone> {
        self.zone
    }
}

fn text(text: impl Into<String>) -> Expr {
    Expr::Literal(Value::Text(text.into()), SqlType::String)
}

fn text_of(expr: Option<&Expr>) -> &str {
    if let Some(Expr::Literal(Value::Text(text), _)) = expr { text } else { "" }
}

fn unsupported(what: &str, remedy: &str) -> Error {
    Error::new(ErrorKind::Invalid, format!("{what} is not supported outside UTC")).with_remedy(remedy)
}

/// Casts between types that may have instants.
pub fn cast(value: Expr, (from, to): (&DataType, &DataType), input: &[SqlType], zone: Option<Zone>) -> Result<Expr> {
    convert(value, (from, to), input, zone, &|value| value.cast(input, &SqlType::from_arrow(to)?))
}

/// Puts the conversions around a cast that knows no zones.
pub fn convert(
    value: Expr,
    (from, to): (&DataType, &DataType),
    input: &[SqlType],
    zone: Option<Zone>,
    cast: &dyn Fn(Expr) -> Result<Expr>,
) -> Result<Expr> {
    let Some(zone) = zone else { return cast(value) };
    let call = |name: &str, value: Expr, mask: Option<String>| {
        let ty = value.ty(input);
        let arguments = [value].into_iter().chain(mask.map(text)).chain([text(zone.to_string())]);
        Expr::Call([PREFIX, name].concat(), arguments.collect(), ty)
    };
    let shift = |name, value, own, other| {
        let is_alone = |(mark, other): (&Mark, &DataType)| mark.is_some() && !is_instant(other) && !other.is_null();
        let mask: String = pairs(own, other).into_iter().map(is_alone).map(digit).collect();
        if mask.contains('1') { call(name, value, mask.contains('0').then_some(mask)) } else { value }
    };
    let is_text = |ty: &DataType| SqlType::from_arrow(ty) == Ok(SqlType::String);
    match pairs(to, from).iter().any(|(mark, from)| mark.is_some() && is_text(from)) {
        true if is_instant(to) => cast(call("utc_text", value, None)),
        true => Err(unsupported("a cast of text to a TIMESTAMP_LTZ within an array, map or row", "cast each part")),
        false => Ok(shift("instant", cast(shift("local", value, from, to))?, to, from)),
    }
}

/// The parameters of a call with their instants. A local time that meets an instant becomes one.
pub fn targets(name: &str, parameters: &[SqlType], types: &[DataType]) -> Vec<DataType> {
    let parameters: Vec<DataType> = parameters.iter().map(SqlType::to_arrow).collect();
    let group = |at: usize| match name {
        "row" | "map_from_arrays" | "sort key" => at,
        "map_of" => at % 2,
        "simple_case" => usize::from(at == 0 || at % 2 == 1 && at + 1 < types.len()),
        _ => 0,
    };
    let mut groups: Vec<Vec<Mark>> = vec![Vec::new(); types.len().max(2)];
    for (at, (parameter, ty)) in parameters.iter().zip(types).enumerate() {
        let (marks, found) = (&mut groups[group(at)], pairs(parameter, ty));
        marks.resize(marks.len().max(found.len()), None);
        for (mark, (_, given)) in marks.iter_mut().zip(found) {
            if let DataType::Timestamp(_, zone @ Some(_)) = given {
                mark.clone_from(zone);
            }
        }
    }
    parameters.iter().enumerate().map(|(at, it)| instants::marked(it, &mut groups[group(at)].iter().cloned())).collect()
}

/// The result of a function that passes timestamps on.
fn passed_on(name: &str, result: &DataType, targets: &[DataType]) -> Result<DataType> {
    let (count, mut all) = (instants::marks(result).len(), targets.iter().map(instants::marks));
    let marks: Vec<Mark> = match name {
        "row" | "map_from_arrays" | "map_of" | "map_keys" => all.flatten().take(count).collect(),
        "item" | "map_values" => all.next().map(|it| it[it.len().saturating_sub(count)..].to_vec()).unwrap_or_default(),
        _ => all.rfind(|marks| !marks.is_empty()).unwrap_or_default(),
    };
    if count > 0 && marks.len() != count {
        return Err(unsupported(&format!("{} of a TIMESTAMP_LTZ", name.to_uppercase()), "cast it to TIMESTAMP"));
    }
    Ok(instants::marked(result, &mut marks.into_iter()))
}

/// The stored form and the type of a call whose arguments have these types. A cast may end with a mask.
pub fn call(
    name: &str,
    (mut arguments, types): (Vec<Expr>, &[DataType]),
    input: &[SqlType],
    functions: &Functions,
    plain: Plain<'_>,
) -> Result<(Expr, DataType)> {
    let typed = |expr: Expr, mask: &str| {
        let ty = masked(&expr.ty(input).to_arrow(), mask, functions.zone);
        Ok((expr, ty))
    };
    let Some(zone) = functions.zone else { return typed(plain(name, arguments)?, "") };
    let in_zone = |arguments| plain(&[PREFIX, name].concat(), [arguments, vec![text(zone.to_string())]].concat());
    let is_foreign = functions.is_users(name);
    match (if is_foreign { "" } else { name }, types) {
        (MARK, [_, _]) => typed(arguments.remove(0), text_of(arguments.first())),
        ("cast" | "try_cast", [from, _, ..]) => {
            let value = arguments.remove(0);
            let cast = |value| plain(name, vec![value, arguments[0].clone()]);
            let (_, to) = typed(cast(Expr::Literal(Value::Null, SqlType::Null))?, text_of(arguments.get(1)))?;
            Ok((convert(value, (from, &to), input, Some(zone), &cast)?, to))
        }
        (AT, [from, _]) => {
            let unknown = || unsupported("AT TIME ZONE with this zone", "write a constant such as 'Europe/Berlin'");
            let other = named(text_of(arguments.get(1))).ok_or_else(unknown)?;
            let to = masked(&SqlType::Timestamp(6).to_arrow(), if is_instant(from) { "0" } else { "1" }, Some(zone));
            Ok((cast(arguments.remove(0), (from, &to), input, Some(other))?, to))
        }
        ("now" | "proctime" | "to_timestamp_ltz", _) => typed(plain(name, arguments)?, "1"),
        ("to_timestamp", [seconds]) if seconds.is_numeric() => typed(plain(name, arguments)?, "1"),
        ("from_unixtime" | "unix_timestamp", [_, ..]) => typed(in_zone(arguments)?, ""),
        ("floor" | "ceil" | "ceiling" | "date_format", [time, _]) if is_instant(time) => {
            typed(in_zone(arguments)?, "1")
        }
        ("extract", _) if text_of(arguments.first()).eq_ignore_ascii_case("epoch") => {
            typed(plain(name, arguments)?, "")
        }
        ("json_string", [time]) if is_instant(time) => {
            let open = plain("rtrim", vec![plain(name, arguments)?, text("\"")])?;
            typed(plain("||", vec![open, text("Z\"")])?, "")
        }
        ("typeof", [time, ..]) if is_instant(time) => {
            typed(plain("replace", vec![plain(name, arguments)?, text("TIMESTAMP"), text("TIMESTAMP_LTZ")])?, "")
        }
        _ if !types.iter().any(has_any) => typed(plain(name, arguments)?, ""),
        _ => {
            let is_local = is_foreign || name == "time for cast" || LOCAL.split(' ').any(|local| local == name);
            let targets = match is_local {
                true => types.iter().map(instants::local).collect(),
                false => targets(name, &functions.parameters(name, &arguments, input)?, types),
            };
            let converted = arguments.into_iter().zip(types.iter().zip(&targets)).map(|(value, (from, to))| {
                if has_any(from) || has_any(to) { cast(value, (from, to), input, Some(zone)) } else { Ok(value) }
            });
            let (expr, ty) = typed(plain(name, converted.collect::<Result<_>>()?)?, "")?;
            Ok((expr, if is_local { ty } else { passed_on(name, &ty, &targets)? }))
        }
    }
}
