//! Replaces DataFusion's operators whose loops cannot be interrupted, in batch queries.

use super::{Functions, postgres, udf};
use crate::budget::metered;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, lit};

/// A constant pattern of `LIKE` up to this length takes linear time.
const SHORT_PATTERN_BYTES: usize = 256;

#[derive(Debug)]
pub(crate) struct Interruptible;

fn replacement(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let is_text = |operand: &Expr| operand.get_type(schema).is_ok_and(|ty| ty.is_string());
    let regexp_like = |arguments| metered(&postgres::interruptible_regexp_like()).call(arguments);
    let (is_negated, call) = match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let (is_negated, flags) = match op {
                Operator::RegexMatch => (false, ""),
                Operator::RegexIMatch => (false, "i"),
                Operator::RegexNotMatch => (true, ""),
                Operator::RegexNotIMatch => (true, "i"),
                _ => return None,
            };
            let arguments = vec![(**left).clone(), (**right).clone(), lit(flags)];
            (is_negated, arguments.iter().all(is_text).then(|| regexp_like(arguments))?)
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) => match func.name() {
            "regexp_like" if !udf::is_own(func) => (false, regexp_like(args.clone())),
            // `@>` and `<@` become calls of a function that is not the session's.
            "array_has_all" => (false, metered(func).call(args.clone())),
            _ => return None,
        },
        // Only queries over `pg_catalog` have DataFusion's `LIKE`.
        Expr::Like(like) if is_text(&like.expr) && is_text(&like.pattern) => {
            let constant = like.pattern.as_literal().and_then(|pattern| pattern.try_as_str()?);
            if constant.is_some_and(|pattern| pattern.len() <= SHORT_PATTERN_BYTES) {
                return None;
            }
            let function = udf::new(if like.case_insensitive { "ilike" } else { "like" }, &Functions::default());
            let escape = lit(like.escape_char.unwrap_or('\\').to_string());
            (like.negated, function.call(vec![(*like.expr).clone(), (*like.pattern).clone(), escape]))
        }
        _ => return None,
    };
    Some(if is_negated { !call } else { call })
}

impl FunctionRewrite for Interruptible {
    fn name(&self) -> &str {
        "interruptible_operators"
    }

    fn rewrite(&self, expr: Expr, schema: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        Ok(replacement(&expr, schema).map_or_else(|| Transformed::no(expr), Transformed::yes))
    }
}
