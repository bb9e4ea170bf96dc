//! Completes a window that builds on a named one, as in `OVER (w ORDER BY x)`. DataFusion would ignore the name.

use super::normalize::flow;
use datafusion::sql::sqlparser::ast::{
    self, Expr, NamedWindowDefinition, NamedWindowExpr, Select, VisitorMut, WindowSpec, WindowType, visit_expressions,
};
use keystead_sql_syntax::{Name, invalid, unknown};
use keystead_stream::{Error, Result};
use std::ops::ControlFlow;

/// A clause that is copied counts against this, so that copies cannot multiply a statement's size.
const MAX_COPIED_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct NamedWindows {
    /// Those of each enclosing query.
    scopes: Vec<Vec<(String, WindowSpec)>>,
    copied: usize,
}

impl VisitorMut for NamedWindows {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.scopes.push(Vec::new());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        flow(self.define(select))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Function(ast::Function { over: Some(WindowType::WindowSpec(window)), .. }) => {
                flow(self.complete(window))
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

impl NamedWindows {
    /// They stay known after the `SELECT`, for the query's `ORDER BY`.
    fn define(&mut self, select: &mut Select) -> Result<()> {
        // A window inside a definition could name that definition again, without end.
        let is_window = |expr: &Expr| match expr {
            Expr::Function(call) if call.over.is_some() => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        };
        let mut windows =
            Vec::from_iter(select.named_window.iter_mut().filter_map(|NamedWindowDefinition(name, it)| {
                if let NamedWindowExpr::WindowSpec(window) = it { Some((&name.value, window)) } else { None }
            }));
        windows.retain(|(_, window)| visit_expressions(&**window, is_window).is_continue());
        if let Some(known) = self.scopes.last_mut() {
            *known = windows.iter().map(|(name, window)| (String::clone(name), WindowSpec::clone(window))).collect();
        }
        windows.into_iter().try_for_each(|(_, window)| self.complete(window))
    }

    fn complete(&mut self, window: &mut WindowSpec) -> Result<()> {
        let known = self.scopes.last().map_or(&[][..], Vec::as_slice);
        // Definitions may name each other in a cycle.
        for _ in 0..=known.len() {
            let Some(name) = window.window_name.take() else { break };
            let in_any_case = || known.iter().find(|it| it.0.eq_ignore_ascii_case(&name.value));
            let Some((_, base)) = known.iter().find(|it| it.0 == name.value).or_else(in_any_case) else {
                let names = known.iter().map(|it| it.0.as_str());
                return Err(unknown("window", &name.value, names).at(Name::from(&name).location()));
            };
            self.copied += base.to_string().len();
            if self.copied > MAX_COPIED_BYTES {
                let cause = format!("with their names replaced, the windows exceed {MAX_COPIED_BYTES} bytes");
                return Err(invalid(cause).at(Name::from(&name).location()));
            }
            if window.partition_by.is_empty() {
                window.partition_by.clone_from(&base.partition_by);
            }
            if window.order_by.is_empty() {
                window.order_by.clone_from(&base.order_by);
            }
            window.window_frame = window.window_frame.take().or_else(|| base.window_frame.clone());
            window.window_name.clone_from(&base.window_name);
        }
        Ok(())
    }
}
