//! Replaces a materialized view's comparisons with `NOW()` by columns that change as time passes.

use super::graph::{Graph, Rel, Role};
use keystead_sql_streaming::plan::{Deadline, Op};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::expr::Expr;

/// The microseconds that an expression adds to `NOW()`.
fn clock_offset(expr: &Expr) -> Option<i64> {
    let Expr::Call(name, arguments, SqlType::Timestamp(3..)) = expr else { return None };
    let span =
        |expr: &Expr| if let Expr::Literal(Value::Int(span), SqlType::IntervalDay) = expr { Some(*span) } else { None };
    match (name.as_str(), &arguments[..]) {
        ("now", []) => Some(0),
        ("cast", [clock]) => clock_offset(clock),
        ("+", [a, b]) => [(a, b), (b, a)].into_iter().find_map(|(clock, b)| clock_offset(clock)?.checked_add(span(b)?)),
        ("-", [clock, b]) => clock_offset(clock)?.checked_sub(span(b)?),
        _ => None,
    }
}

/// A comparison as `NOW() >= time + offset`, and whether it is the negation of that.
fn as_deadline(expr: &Expr) -> Option<(&Expr, i64, bool)> {
    let Expr::Call(name, arguments, _) = expr else { return None };
    let (small, large, is_strict) = match (name.as_str(), &arguments[..]) {
        ("<", [a, b]) | (">", [b, a]) => (a, b, true),
        ("<=", [a, b]) | (">=", [b, a]) => (a, b, false),
        _ => return None,
    };
    let found = match clock_offset(large) {
        Some(offset) => (small, i64::from(is_strict).checked_sub(offset)?, false),
        None => (large, i64::from(!is_strict).checked_sub(clock_offset(small)?)?, true),
    };
    Some(found).filter(|(time, ..)| !time.is_volatile())
}

/// Each comparison becomes a column from `first` on, in the order of `found`.
fn extract(expr: &mut Expr, first: usize, found: &mut Vec<(Expr, i64)>) {
    if let Some((time, offset, is_negated)) = as_deadline(expr) {
        let deadline = (time.clone(), offset);
        let at = found.iter().position(|known| *known == deadline).unwrap_or(found.len());
        found.extend((at == found.len()).then_some(deadline));
        let result = Expr::Column(first + at);
        *expr = if is_negated { Expr::Call("not".to_owned(), vec![result], SqlType::Boolean) } else { result };
    } else if let Expr::Call(_, arguments, _) = expr {
        arguments.iter_mut().for_each(|argument| extract(argument, first, found));
    }
}

impl Graph {
    /// The input with the results of these expressions' comparisons appended; `None` if they have none.
    pub(super) fn with_deadlines<'a>(&mut self, input: &Rel, exprs: impl Iterator<Item = &'a mut Expr>) -> Option<Rel> {
        let (width, mut found) = (self.columns(input.node).len(), Vec::new());
        exprs.filter(|_| self.follows_clock).for_each(|expr| extract(expr, width, &mut found));
        found.first()?;
        let (mut values, mut deadlines) = (Vec::from_iter((0..width).map(Expr::Column)), Vec::new());
        for (time, offset) in found {
            let column = values.iter().position(|known| *known == time).unwrap_or(values.len());
            values.extend((column == values.len()).then_some(time));
            deadlines.push(Deadline::new(column, offset));
        }
        let results = values.len()..values.len() + deadlines.len();
        let timed = self.project(input.node, None, values);
        let added = (0..deadlines.len()).map(|at| Column::new(format!("$passed{at}"), SqlType::Boolean));
        let columns = self.columns(timed).iter().cloned().chain(added).collect();
        let node = self.add(Op::Deadlines(deadlines), vec![timed], columns);
        let roles: Vec<Role> = input.roles.iter().map(|role| role.untimed()).collect();
        Some(self.select(&Rel { node, roles }, (0..width).chain(results)))
    }
}
