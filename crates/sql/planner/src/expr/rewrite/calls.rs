//! Turns special syntax into calls of plain functions.

use super::{invalid, literal};
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, CastKind, CeilFloorKind, CharacterLength, DataType, DateTimeField, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArgumentClause, FunctionArgumentList, FunctionArguments, Ident, JsonNullClause,
    TrimWhereField, UnaryOperator,
};
use keystead_sql_syntax::calls::{call, not, text};
use keystead_sql_syntax::sql_type;
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::Result;

pub fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(ast::Value::Null))
}

/// The second argument of a cast is its type as JSON.
fn cast(name: &str, value: Expr, ty: &SqlType) -> Expr {
    call(name, [value, text(serde_json::to_string(ty).unwrap_or_default())])
}

fn is_parameter(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, ast::Value::Placeholder(_)))
}

pub(super) fn rewrite(expr: &mut Expr) -> Result<()> {
    let matching = |name, negated: &bool, value: &mut Expr, pattern: &mut Expr, escape: &mut Option<Box<Expr>>| {
        not(*negated, call(name, [take(value), take(pattern)].into_iter().chain(escape.as_deref_mut().map(take))))
    };
    *expr = match expr {
        // DataFusion infers a parameter's type from its own cast, and knows further types.
        Expr::Cast { expr, .. } if is_parameter(expr) => return Ok(()),
        Expr::Cast { data_type: DataType::Regclass, .. } => return Ok(()),
        Expr::Cast { kind, expr, data_type, format: None } => {
            let name = if matches!(kind, CastKind::TryCast | CastKind::SafeCast) { "try_cast" } else { "cast" };
            match sql_type(data_type) {
                Ok(ty) => limit_length(cast(name, keep_fraction(take(expr), data_type), &ty), data_type),
                Err(_) if matches!(data_type, DataType::Custom(..) | DataType::Array(_)) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => call("negate", [take(expr)]),
        Expr::Case { operand, conditions, else_result, .. } => {
            let name = if operand.is_some() { "simple_case" } else { "case" };
            let branches = conditions.drain(..).flat_map(|branch| [branch.condition, branch.result]);
            let default = else_result.as_deref_mut().map_or_else(|| Expr::value(ast::Value::Null), take);
            call(name, operand.as_deref_mut().map(take).into_iter().chain(branches).chain([default]))
        }
        Expr::Like { negated, any: false, expr, pattern, escape_char } => {
            matching("like", negated, expr, pattern, escape_char)
        }
        Expr::ILike { negated, any: false, expr, pattern, escape_char } => {
            matching("ilike", negated, expr, pattern, escape_char)
        }
        Expr::SimilarTo { negated, expr, pattern, escape_char } => {
            matching("similar_to", negated, expr, pattern, escape_char)
        }
        Expr::RLike { negated, expr, pattern, .. } => matching("regexp", negated, expr, pattern, &mut None),
        Expr::Extract { field, expr, .. } => call("extract", [text(field.to_string()), take(expr)]),
        Expr::Floor { expr, field } => rounding("floor", expr, field)?,
        Expr::Ceil { expr, field } => rounding("ceil", expr, field)?,
        Expr::Position { expr, r#in } => call("locate", [take(expr), take(r#in)]),
        Expr::Substring { expr, substring_from, substring_for, .. } => {
            let from = substring_from.as_deref_mut().map_or_else(|| literal(&Value::Int(1), &SqlType::Int), take);
            call("substring", [take(expr), from].into_iter().chain(substring_for.as_deref_mut().map(take)))
        }
        Expr::Trim { trim_where, trim_what, expr, trim_characters } => {
            let name = match trim_where {
                Some(TrimWhereField::Leading) => "ltrim",
                Some(TrimWhereField::Trailing) => "rtrim",
                Some(TrimWhereField::Both) | None => "btrim",
            };
            let characters =
                trim_what.as_deref_mut().map(take).into_iter().chain(trim_characters.take().into_iter().flatten());
            call(name, [take(expr)].into_iter().chain(characters))
        }
        Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
            let required = [take(expr), take(overlay_what), take(overlay_from)];
            call("overlay", required.into_iter().chain(overlay_for.as_deref_mut().map(take)))
        }
        // DataFusion reads a name behind a dot only as a part of a column's name.
        Expr::CompoundFieldAccess { root, access_chain } => {
            let is_name = matches!(**root, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
            for access in access_chain.iter_mut().skip_while(|access| is_name && matches!(access, AccessExpr::Dot(_))) {
                if let AccessExpr::Dot(Expr::Identifier(field)) = access {
                    *access = AccessExpr::Dot(text(&field.value));
                }
            }
            return Ok(());
        }
        Expr::Prefixed { prefix, value } => match prefix.value.to_uppercase().as_str() {
            "_UTF8" | "_UTF16" => Expr::Nested(Box::new(take(value))),
            _ => {
                return Err(invalid(format!("the character set {prefix} is not supported")).with_remedy("leave it out"));
            }
        },
        Expr::Array(array) => call("array", array.elem.drain(..)),
        Expr::Tuple(fields) if !fields.is_empty() => call("row", fields.drain(..)),
        Expr::Identifier(Ident { value, quote_style: None, .. }) => {
            let Some(clock) = clock(&value.to_lowercase()) else { return Ok(()) };
            clock
        }
        Expr::Function(function) => {
            let Some(replacement) = special_call(function)? else { return Ok(()) };
            replacement
        }
        _ => return Ok(()),
    };
    Ok(())
}

/// A cast to `TIME(p)` keeps the digits that one to `TIME` drops.
fn keep_fraction(value: Expr, ty: &DataType) -> Expr {
    let DataType::Time(Some(digits @ 1..=9), _) = ty else { return value };
    call("time for cast", [value, literal(&Value::Int(digits.cast_signed()), &SqlType::Int)])
}

/// A cast to `VARCHAR(n)` cuts, and one to `CHAR(n)` also pads.
fn limit_length(value: Expr, ty: &DataType) -> Expr {
    let count = |length: &u64| literal(&Value::Int(i64::try_from(*length).unwrap_or(i64::MAX)), &SqlType::BigInt);
    match ty {
        DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. })) => call("left", [value, count(length)]),
        DataType::Char(Some(CharacterLength::IntegerLength { length, .. })) => {
            call("rpad", [value, count(length), text(" ")])
        }
        DataType::Char(None) => call("rpad", [value, count(&1), text(" ")]),
        _ => value,
    }
}

fn rounding(name: &str, value: &mut Expr, kind: &CeilFloorKind) -> Result<Expr> {
    match kind {
        CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) => Ok(call(name, [take(value)])),
        CeilFloorKind::DateTimeField(unit) => Ok(call(name, [take(value), text(unit.to_string())])),
        CeilFloorKind::Scale(_) => Err(invalid("FLOOR and CEIL take no scale").with_remedy("use ROUND or TRUNCATE")),
    }
}

/// The clock functions that need no parentheses.
fn clock(name: &str) -> Option<Expr> {
    match name {
        "current_timestamp" | "localtimestamp" => Some(call("now", [])),
        "current_date" => Some(cast("cast", call("now", []), &SqlType::Date)),
        "current_time" | "localtime" => {
            Some(cast("cast", cast("cast", call("now", []), &SqlType::Timestamp(0)), &SqlType::Time))
        }
        _ => None,
    }
}

fn special_call(function: &mut Function) -> Result<Option<Expr>> {
    let [name] = &function.name.0[..] else { return Ok(None) };
    let name = name.as_ident().map(|name| name.value.to_lowercase()).unwrap_or_default();
    let FunctionArguments::List(list) = &mut function.args else { return Ok(clock(&name)) };
    Ok(match (name.as_str(), &mut list.args[..]) {
        ("current_row_timestamp", []) => Some(call("now", [])),
        ("unix_timestamp", []) => Some(call("extract", [text("EPOCH"), call("now", [])])),
        ("timestampadd" | "timestampdiff", [FunctionArg::Unnamed(FunctionArgExpr::Expr(unit)), ..]) => {
            if let Expr::Identifier(word) = unit {
                *unit = text(word.value.clone());
            }
            None
        }
        ("json_string", [FunctionArg::Unnamed(FunctionArgExpr::Expr(json))]) if is_json(json) => {
            Some(Expr::Nested(Box::new(take(json))))
        }
        ("listagg", _) if !function.within_group.is_empty() && list.clauses.is_empty() && function.over.is_none() => {
            list.clauses.push(FunctionArgumentClause::OrderBy(std::mem::take(&mut function.within_group)));
            None
        }
        ("map", _) => Some(call("map_of", arguments(list)?)),
        ("json_arrayagg" | "json_objectagg", _) => {
            let is_on_null = |clause: &mut _| matches!(clause, FunctionArgumentClause::JsonNullClause(_));
            for clause in list.clauses.extract_if(.., is_on_null) {
                let keeps_nulls = clause == FunctionArgumentClause::JsonNullClause(JsonNullClause::NullOnNull);
                list.args
                    .push(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::value(ast::Value::Boolean(keeps_nulls)))));
            }
            None
        }
        ("json_object" | "json_array", _) => {
            let keeps_nulls = match list.clauses[..] {
                [] => name == "json_object",
                [FunctionArgumentClause::JsonNullClause(ref clause)] => *clause == JsonNullClause::NullOnNull,
                _ => return Err(invalid(format!("{} takes only NULL ON NULL or ABSENT ON NULL", function.name))),
            };
            let mut all = vec![Expr::value(ast::Value::Boolean(keeps_nulls))];
            for (at, argument) in arguments(list)?.into_iter().enumerate() {
                let is_key = name == "json_object" && at % 2 == 0;
                all.push(if is_key || is_json(&argument) { argument } else { call("json_string", [argument]) });
            }
            Some(call(&format!("{name}_of"), all))
        }
        _ => clock(&name),
    })
}

/// Whether it makes JSON, which an enclosing object or array takes as it is.
fn is_json(expr: &Expr) -> bool {
    let is_constructor = |name: String| ["json", "json_object", "json_array"].contains(&name.to_lowercase().as_str());
    match expr {
        Expr::Nested(inner) => is_json(inner),
        Expr::Function(function) => is_constructor(function.name.to_string()),
        _ => false,
    }
}

/// Takes the arguments; `key VALUE value` gives two.
fn arguments(list: &mut FunctionArgumentList) -> Result<Vec<Expr>> {
    let mut all = Vec::new();
    for argument in list.args.drain(..) {
        match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => all.push(value),
            FunctionArg::ExprNamed { name, arg: FunctionArgExpr::Expr(value), .. } => all.extend([name, value]),
            FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } => {
                let is_text = name.quote_style == Some('\'');
                all.extend([if is_text { text(name.value) } else { Expr::Identifier(name) }, value]);
            }
            other => return Err(invalid(format!("{other} is not a value"))),
        }
    }
    Ok(all)
}
