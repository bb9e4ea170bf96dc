//! Completes a window that builds on a named one, as in `OVER (w ORDER BY x)`. DataFusion would ignore the name.

use crate::syntax::{Name, invalid};
use datafusion::sql::sqlparser::ast::{
    Expr, NamedWindowDefinition, NamedWindowExpr, Select, WindowSpec, visit_expressions,
};
use keystead_stream::Result;
use std::ops::ControlFlow;

/// A clause that is copied counts against this, so that copies cannot multiply a statement's size.
const MAX_COPIED_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct NamedWindows {
    /// Those of each enclosing query.
    scopes: Vec<Vec<(String, WindowSpec)>>,
    copied: usize,
}

impl NamedWindows {
    pub(super) fn enter_query(&mut self) {
        self.scopes.push(Vec::new());
    }

    pub(super) fn leave_query(&mut self) {
        self.scopes.pop();
    }

    /// They stay known after the `SELECT`, for the query's `ORDER BY`.
    pub(super) fn define(&mut self, select: &mut Select) -> Result<()> {
        self.scopes.last_mut().into_iter().for_each(Vec::clear);
        for NamedWindowDefinition(name, window) in &mut select.named_window {
            if let NamedWindowExpr::WindowSpec(window) = window {
                self.complete(window)?;
                // A window inside its clauses could name it again, without end.
                let is_nested = |expr: &Expr| match expr {
                    Expr::Function(call) if call.over.is_some() => ControlFlow::Break(()),
                    _ => ControlFlow::Continue(()),
                };
                if visit_expressions(window, is_nested).is_break() {
                    continue;
                }
                self.scopes.last_mut().into_iter().for_each(|known| known.push((name.value.clone(), window.clone())));
            }
        }
        Ok(())
    }

    pub(super) fn complete(&mut self, window: &mut WindowSpec) -> Result<()> {
        let Some(name) = window.window_name.take() else { return Ok(()) };
        let known = || self.scopes.last().into_iter().flatten();
        let found =
            known().find(|it| it.0 == name.value).or_else(|| known().find(|it| it.0.eq_ignore_ascii_case(&name.value)));
        let Some((_, base)) = found else { return Ok(()) };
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
        Ok(())
    }
}
