//! Reads a constant such as `'\x00ff'` as an `INSERT` does, where it takes the type of the bytes beside it.

use super::planner::comparison;
use super::udf;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, ExprSchemable, lit};
use keystead_sql_types::data::SqlType;
use keystead_sql_types::functions::Functions;

/// The functions whose arguments take a common type.
const UNIFYING: [&str; 8] = ["case", "simple_case", "if", "coalesce", "ifnull", "nullif", "greatest", "least"];

fn bytes_of(operand: &Expr) -> Option<Vec<u8>> {
    hex::decode(operand.as_literal()?.try_as_str()??.strip_prefix("\\x")?).ok()
}

fn has_operand(expr: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    use TreeNodeRecursion::{Continue, Stop};
    expr.apply_children(|operand| Ok(if test(operand) { Stop } else { Continue })).is_ok_and(|end| end == Stop)
}

pub(super) fn decode(expr: Expr, schema: &DFSchema, functions: &Functions) -> Result<Transformed<Expr>> {
    let is_bytes = |operand: &Expr| operand.get_type(schema).is_ok_and(|ty| ty == SqlType::Bytes.to_arrow());
    if !has_operand(&expr, |operand| bytes_of(operand).is_some()) || !has_operand(&expr, is_bytes) {
        return Ok(Transformed::no(expr));
    }
    let types = match &expr {
        Expr::BinaryExpr(binary) if comparison(binary.op).is_some() => vec![SqlType::Bytes; 2],
        Expr::Between(_) => vec![SqlType::Bytes; 3],
        Expr::InList(list) => vec![SqlType::Bytes; 1 + list.list.len()],
        Expr::ScalarFunction(call) if udf::is_own(&call.func) && UNIFYING.contains(&call.name()) => {
            udf::parameters(call.name(), &call.args, schema, functions).unwrap_or_default()
        }
        _ => Vec::new(),
    };
    let mut types = types.into_iter();
    expr.map_children(|operand| {
        let bytes = types.next().filter(|ty| *ty == SqlType::Bytes).and_then(|_| bytes_of(&operand));
        Ok(bytes.map_or(Transformed::no(operand), |bytes| Transformed::yes(lit(bytes))))
    })
}
