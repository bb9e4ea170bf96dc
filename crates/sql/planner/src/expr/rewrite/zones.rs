//! Rewrites the syntax that means something else outside UTC.

use super::calls::take;
use datafusion::sql::sqlparser::ast::{CastKind, Expr};
use keystead_sql_syntax::calls::{call, text};
use keystead_sql_syntax::{mask, sql_type};
use keystead_sql_types::data::SqlType;
use keystead_sql_types::functions::zones::AT;
use keystead_stream::Result;

pub(crate) fn rewrite(expr: &mut Expr) -> Result<()> {
    let cast = |name, value, ty: SqlType, mask: &str| {
        call(name, [value, text(serde_json::to_string(&ty).unwrap_or_default()), text(mask)])
    };
    let is_local_clock = |name: String| name.eq_ignore_ascii_case("localtimestamp");
    let local_clock = || cast("cast", call("now", []), SqlType::Timestamp(3), "");
    *expr = match expr {
        Expr::Cast { kind, expr, data_type, format: None } if mask(data_type).contains('1') => {
            let name = if matches!(kind, CastKind::TryCast | CastKind::SafeCast) { "try_cast" } else { "cast" };
            cast(name, take(expr), sql_type(data_type)?, &mask(data_type))
        }
        Expr::TypedString(typed) if mask(&typed.data_type) == "1" => {
            cast("cast", Expr::Value(typed.value.clone()), sql_type(&typed.data_type)?, "1")
        }
        Expr::AtTimeZone { timestamp, time_zone } => call(AT, [take(timestamp), take(time_zone)]),
        Expr::Identifier(name) if is_local_clock(name.to_string()) => local_clock(),
        Expr::Function(function) if is_local_clock(function.name.to_string()) => local_clock(),
        _ => return Ok(()),
    };
    Ok(())
}
