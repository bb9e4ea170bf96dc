//! Replaces DataFusion's operators whose loops cannot be interrupted, in batch queries.

use super::{postgres, udf};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::Operator::{ILikeMatch, LikeMatch, NotILikeMatch, NotLikeMatch};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, lit};
use keystead_sql_batch::budget::metered;
use keystead_sql_types::functions::Functions;

/// A constant pattern of `LIKE` up to this length takes linear time.
const SHORT_PATTERN_BYTES: usize = 256;

#[derive(Debug)]
pub struct Interruptible;

fn replacement(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let is_text = |operand: &Expr| operand.get_type(schema).is_ok_and(|ty| ty.is_string());
    let regexp_like = |arguments| metered(&postgres::interruptible_regexp_like()).call(arguments);
    let matching = |name, text: &Expr, pattern: &Expr, escape: Option<char>| {
        let escape = lit(escape.unwrap_or('\\').to_string());
        let call = || udf::new(name, &Functions::default()).call(vec![text.clone(), pattern.clone(), escape]);
        (is_text(text) && is_text(pattern)).then(call)
    };
    let like = |ignores_case, text: &Expr, pattern: &Expr, escape| {
        let constant = pattern.as_literal().and_then(|pattern| pattern.try_as_str()?);
        if constant.is_some_and(|pattern| pattern.len() <= SHORT_PATTERN_BYTES) {
            return None;
        }
        matching(if ignores_case { "ilike" } else { "like" }, text, pattern, escape)
    };
    let (is_negated, call) = match expr {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (LikeMatch | ILikeMatch | NotLikeMatch | NotILikeMatch),
            right,
        }) => {
            let call = like(matches!(op, ILikeMatch | NotILikeMatch), left, right, None)?;
            (matches!(op, NotLikeMatch | NotILikeMatch), call)
        }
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
        // Only queries over `pg_catalog` have these two. DataFusion takes the second's pattern for a regular expression.
        Expr::Like(test) => (test.negated, like(test.case_insensitive, &test.expr, &test.pattern, test.escape_char)?),
        Expr::SimilarTo(test) => (test.negated, matching("similar_to", &test.expr, &test.pattern, test.escape_char)?),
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

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::common::ScalarValue;
    use datafusion::execution::FunctionRegistry;
    use datafusion::logical_expr::binary_expr;
    use datafusion::prelude::SessionContext;
    use std::sync::Arc;

    #[test]
    fn long_patterns_of_operators_are_replaced_and_a_users_function_is_not() {
        let replaced = |expr| replacement(&expr, &DFSchema::empty()).map(|call| call.to_string());
        for (operator, start) in [(LikeMatch, "like("), (NotILikeMatch, "NOT ilike(")] {
            assert!(replaced(binary_expr(lit("a"), operator, lit("%".repeat(300)))).unwrap().starts_with(start));
        }
        let arguments = || vec![lit("a"), lit("b")];
        assert!(replaced(datafusion::functions::regex::regexp_like().call(arguments())).is_some());
        assert_eq!(replaced(udf::new("regexp_like", &Functions::default()).call(arguments())), None);
    }

    #[tokio::test]
    async fn similar_to_follows_the_standard() {
        let mut state = crate::functions::default_session().build();
        state.register_function_rewrite(Arc::new(Interruptible)).unwrap();
        let query = "SELECT 'abc' SIMILAR TO '(a|x)%' AND 'abc' NOT SIMILAR TO 'b'";
        let batches = SessionContext::new_with_state(state).sql(query).await.unwrap().collect().await.unwrap();
        assert_eq!(ScalarValue::try_from_array(batches[0].column(0), 0).unwrap(), true.into());
    }
}
