//! Walks syntax trees with any visitor through one compiled traversal.
//!
//! sqlparser compiles its traversal of several hundred node types again for each type of visitor.

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, ObjectName, OrderBy, OrderByExpr, Query, Select, Statement, TableFactor, ValueWithSpan,
    VisitMut, VisitorMut,
};
use keystead_stream::{Error, Result};
use std::ops::ControlFlow;

/// Lets a visitor change a tree, up to its first error.
pub fn visit(tree: &mut impl VisitMut, visitor: &mut dyn VisitorMut<Break = Error>) -> Result<()> {
    tree.visit(&mut Erased(visitor)).break_value().map_or(Ok(()), Err)
}

/// Calls `each` for every expression, after the expressions inside it.
pub fn visit_expressions(tree: &mut Expr, each: &mut dyn FnMut(&mut Expr) -> ControlFlow<Error>) -> Result<()> {
    visit(tree, &mut Expressions(each))
}

struct Expressions<'a>(&'a mut dyn FnMut(&mut Expr) -> ControlFlow<Error>);

impl VisitorMut for Expressions<'_> {
    type Break = Error;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.0(expr)
    }
}

struct Erased<'a>(&'a mut dyn VisitorMut<Break = Error>);

macro_rules! forward {
    ($($node:ty: $($method:ident),+;)+) => {$($(
        fn $method(&mut self, node: &mut $node) -> ControlFlow<Error> {
            self.0.$method(node)
        }
    )+)+};
}

#[deny(clippy::missing_trait_methods, reason = "a method that is not forwarded would never be called")]
impl VisitorMut for Erased<'_> {
    type Break = Error;

    forward! {
        Query: pre_visit_query, post_visit_query;
        Select: pre_visit_select, post_visit_select;
        ObjectName: pre_visit_relation, post_visit_relation;
        TableFactor: pre_visit_table_factor, post_visit_table_factor;
        Expr: pre_visit_expr, post_visit_expr;
        Statement: pre_visit_statement, post_visit_statement;
        ValueWithSpan: pre_visit_value, post_visit_value;
        Ident: pre_visit_ident, post_visit_ident;
        OrderBy: pre_visit_order_by, post_visit_order_by;
        OrderByExpr: pre_visit_order_by_expr, post_visit_order_by_expr;
        GroupByExpr: pre_visit_group_by, post_visit_group_by;
    }
}
