//! Forms of subqueries and grouping that DataFusion lacks, in terms of those that it has.

use super::upper_name;
use crate::environment::Environment;
use crate::expr::rewrite::calls::take;
use crate::rows::{RowComparisons, arguments, fields};
use crate::subqueries::ROW_TEST;
use crate::subqueries::arrays::{ELEMENTS, sort_keys};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Expr, FunctionArguments, Ident, ObjectName, SetExpr, TableFactor,
};
use keystead_sql_batch::corrections::scopes::show_tables_to_order;
use keystead_sql_batch::visit::visit_expressions;
use keystead_sql_syntax::calls::text;
use keystead_sql_syntax::{Query, invalid, refuse};
use keystead_stream::Result;
use std::ops::ControlFlow;

/// They give 64 sets in a `CUBE`.
const MAX_COMPOSITE_KEYS: usize = 6;

pub(super) fn rewrite(expr: &mut Expr, environment: &Environment) -> Result<()> {
    let is_all = matches!(expr, Expr::AllOp { .. });
    let (row, subquery, negated) = match expr {
        Expr::InSubquery { expr, subquery, negated } => (expr, subquery, *negated),
        Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. }
        | Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } => {
            let Expr::Subquery(subquery) = &mut **right else { return Ok(()) };
            (left, subquery, is_all)
        }
        Expr::Function(call) => {
            if let FunctionArguments::Subquery(query) = &mut call.args {
                *expr = array_of(query)?;
            } else if upper_name(&call.name) == "GROUPING_ID"
                && !environment.state.scalar_functions().contains_key("grouping_id")
                && !environment.state.aggregate_functions().contains_key("grouping_id")
            {
                call.name = ObjectName::from(vec![Ident::new("GROUPING")]);
            }
            return Ok(());
        }
        _ => return Ok(()),
    };
    if fields(row).is_some() {
        let rows = Box::new(Expr::Exists { subquery: subquery.clone(), negated: false });
        *expr = Expr::InList { expr: rows, list: vec![text(ROW_TEST), take(row)], negated };
    }
    Ok(())
}

/// `ARRAY(query)` as an aggregate over the query. Several columns give an array of rows.
fn array_of(query: &mut ast::Query) -> Result<Expr> {
    // Further parentheses must not hide its ORDER BY.
    while let ast::Query { with: None, order_by: None, limit_clause: None, fetch: None, body, .. } = &*query
        && let SetExpr::Query(inner) = &**body
    {
        *query = (**inner).clone();
    }
    show_tables_to_order(query);
    let keys = sort_keys(query).iter().zip(1..).map(|(key, at)| format!("`${at}`{}", key.options));
    let keys = Vec::from_iter(keys).join(", ");
    let elements = format!("ARRAY_AGG(`$0` {} {keys})", if keys.is_empty() { "" } else { "ORDER BY" });
    let from = format!("(VALUES (0)) AS `{ELEMENTS}`");
    let template = Query::parse(&format!("SELECT IFNULL((SELECT {elements} AS `$array` FROM {from}), ARRAY[])"))?;
    let mut array = template.expression().cloned().ok_or_else(|| invalid("ARRAY needs a query"))?;
    visit_expressions(&mut array, &mut |part| {
        if let Expr::Subquery(total) = part
            && let SetExpr::Select(select) = &mut *total.body
            && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
        {
            std::mem::swap(&mut **subquery, query);
        }
        ControlFlow::Continue(())
    })?;
    Ok(array)
}

/// Lists the sets of a `ROLLUP` or `CUBE` that has keys in parentheses, or is inside `GROUPING SETS`.
pub(super) fn list_sets(key: &mut Expr, copies: &mut RowComparisons, environment: &Environment) -> Result<()> {
    let is_function =
        |is_cube| environment.state.scalar_functions().contains_key(if is_cube { "cube" } else { "rollup" });
    let is_cube = matches!(key, Expr::Cube(_));
    match key {
        Expr::Rollup(parts) | Expr::Cube(parts) if parts.iter().any(|part| part.len() != 1) => {
            let parts = Vec::from_iter(parts.iter().map(Vec::from_iter));
            *key = Expr::GroupingSets(sets_of(&parts, is_cube, copies)?);
        }
        Expr::GroupingSets(sets) => {
            for set in std::mem::take(sets) {
                let nested = |name| Some((arguments(set.first().filter(|_| set.len() == 1)?, name)?, name == "CUBE"));
                match nested("ROLLUP").or_else(|| nested("CUBE")).filter(|(_, is_cube)| !is_function(*is_cube)) {
                    Some((parts, is_cube)) => {
                        let parts = Vec::from_iter(parts.into_iter().map(|part| fields(part).unwrap_or(vec![part])));
                        sets.extend(sets_of(&parts, is_cube, copies)?);
                    }
                    None => sets.push(set),
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn sets_of(parts: &[Vec<&Expr>], is_cube: bool, copies: &mut RowComparisons) -> Result<Vec<Vec<Expr>>> {
    if parts.len() > MAX_COMPOSITE_KEYS {
        let cause = format!("ROLLUP or CUBE in this form takes up to {MAX_COMPOSITE_KEYS} parts");
        return Err(refuse(cause, "use GROUPING SETS"));
    }
    let masks = (0..1_usize << parts.len()).filter(|mask| is_cube || (mask + 1).is_power_of_two());
    let sets = masks.map(|mask| {
        let chosen = parts.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
        chosen.flat_map(|(_, part)| part).map(|key| copies.copy(key)).collect()
    });
    sets.collect()
}
