//! Rewrites the expressions of a syntax tree, so that DataFusion plans them with Flink's types and functions.
//!
//! Special syntax becomes calls of plain functions. A constant becomes an operator of our own, whose right operand is
//! the typed value as JSON, and which `functions::planner` turns into a literal.

pub mod calls;
mod literals;
pub mod postgres;
mod templates;
pub(crate) mod zones;

pub(crate) use literals::{LITERAL, interval, literal};

use datafusion::sql::sqlparser::ast::{
    Expr, Fetch, GroupByExpr, LimitClause, NamedWindowExpr, OrderByKind, Query, Select, Spanned, TableFactor, Value,
    VisitMut, VisitorMut, WindowFrame, WindowSpec, WindowType,
};
use keystead_sql_batch::visit::visit;
use keystead_stream::{Error, ErrorKind, Result};
use std::ops::ControlFlow;

/// Rewrites all expressions. Column positions, limits, window frames and the arguments of table functions stay.
pub(crate) fn rewrite<T: VisitMut>(node: &mut T) -> Result<()> {
    visit(node, &mut Rewriter::default())
}

fn invalid(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, cause)
}

/// What must not be rewritten is taken out of the tree on the way down, and put back on the way up.
#[derive(Default)]
struct Rewriter {
    limits: Vec<(Option<LimitClause>, Option<Fetch>)>,
    frames: Vec<Option<WindowFrame>>,
    /// For each enclosing query and table: whether it is a table function.
    is_table_function: Vec<bool>,
}

/// Marks a column position with the parser's flag for long numbers, which [`literals::rewrite`] leaves alone.
fn keep_position(expr: &mut Expr) {
    if let Expr::Value(value) = expr
        && let Value::Number(_, is_long) = &mut value.value
    {
        *is_long = true;
    }
}

fn window_of(expr: &mut Expr) -> Option<&mut WindowSpec> {
    let Expr::Function(function) = expr else { return None };
    if let Some(WindowType::WindowSpec(window)) = &mut function.over { Some(window) } else { None }
}

fn named_windows(select: &mut Select) -> impl DoubleEndedIterator<Item = &mut WindowSpec> {
    select.named_window.iter_mut().filter_map(|definition| match &mut definition.1 {
        NamedWindowExpr::WindowSpec(window) => Some(window),
        NamedWindowExpr::NamedWindow(_) => None,
    })
}

impl VisitorMut for Rewriter {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.is_table_function.push(false);
        self.limits.push((query.limit_clause.take(), query.fetch.take()));
        if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) {
            keys.iter_mut().for_each(|key| keep_position(&mut key.expr));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.is_table_function.pop();
        (query.limit_clause, query.fetch) = self.limits.pop().unwrap_or_default();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            keys.iter_mut().for_each(keep_position);
        }
        self.frames.extend(named_windows(select).map(|window| window.window_frame.take()));
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        named_windows(select).rev().for_each(|window| window.window_frame = self.frames.pop().flatten());
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        self.is_table_function.push(matches!(
            table,
            TableFactor::Table { args: Some(_), .. } | TableFactor::Function { .. } | TableFactor::TableFunction { .. }
        ));
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, _: &mut TableFactor) -> ControlFlow<Error> {
        self.is_table_function.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if self.is_table_function.last() != Some(&true)
            && let Err(error) = literals::rewrite(expr).and_then(|()| calls::rewrite(expr))
        {
            let start = expr.span().start;
            let location = format!("line {}, column {}", start.line, start.column);
            return ControlFlow::Break(if start.line > 0 { error.at(location) } else { error });
        }
        self.frames.extend(window_of(expr).map(|window| window.window_frame.take()));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Some(window) = window_of(expr) {
            window.window_frame = self.frames.pop().flatten();
        }
        ControlFlow::Continue(())
    }
}
