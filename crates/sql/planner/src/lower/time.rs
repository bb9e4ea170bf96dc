//! Time attributes and windows.

use super::graph::{Graph, Rel, Role};
use crate::relations::WINDOW_TYPE;
use keystead_sql_streaming::plan::{AssignWindows, Op, Window, zones};
use keystead_sql_syntax::refuse;
use keystead_sql_types::data::{Column, Value};
use keystead_sql_types::expr::Expr;
use keystead_stream::{Error, Result};

pub(super) const WINDOW_ROLES: [Role; 3] = [Role::WindowStart, Role::WindowEnd, Role::EventTime];

pub(super) fn window_columns() -> [Column; 3] {
    ["window_start", "window_end", "window_time"].map(|name| Column::new(name, WINDOW_TYPE))
}

/// Where a column of windowed rows comes from.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    /// A column of the window function's input.
    Input(usize),
    /// An expression over those.
    Computed,
    /// It depends on the window.
    Window,
}

/// Windowed rows as they are before each is copied for its windows.
pub(super) struct Unwindowed {
    pub(super) node: usize,
    pub(super) assign: AssignWindows,
    pub(super) origins: Vec<Origin>,
}

impl Graph {
    /// Checks that an operator can take rows in the order of a column, and says whether that is processing time.
    pub(super) fn is_by_arrival(&self, input: &Rel, time: usize, clause: &str) -> Result<bool> {
        match input.roles[time] {
            _ if self.is_updating(input.node) => Err(updating_input(clause)),
            Role::EventTime => Ok(false),
            Role::ProcessingTime => Ok(true),
            _ => Err(self.not_a_time(input, time, clause)),
        }
    }

    pub(super) fn not_a_time(&self, input: &Rel, column: usize, clause: &str) -> Error {
        let name = &self.columns(input.node)[column].name;
        let remedy = "use a column with a WATERMARK, a PROCTIME() column or window_time, unchanged; GROUP BY, top-N \
                      and regular joins make it an ordinary timestamp, as outer joins do on their optional side";
        refuse(format!("{clause} needs a time attribute, but `{name}` is not one"), remedy).at(first_word(clause))
    }

    pub(super) fn assign_windows(&mut self, input: &Rel, window: Window, time: usize, keys: &[usize]) -> Result<Rel> {
        let clause = match window {
            Window::Tumble { .. } => "TUMBLE",
            Window::Hop { .. } => "HOP",
            Window::Cumulate { .. } => "CUMULATE",
            Window::Session { .. } => "SESSION",
        };
        // With this role a retraction has the time of the row that it retracts, so it finds that row's windows.
        let retracts = input.roles[time] == Role::EventTime && clause != "SESSION";
        let node = match !retracts && self.is_by_arrival(input, time, clause)? {
            true => self.timed_by_arrival(input.node, clause)?,
            false => input.node,
        };
        let columns = self.columns(node).iter().cloned().chain(window_columns()).collect();
        let node = self.add(Op::AssignWindows(AssignWindows { window, keys: keys.to_vec() }), vec![node], columns);
        Ok(Rel { node, roles: input.roles.iter().map(|role| role.untimed()).chain(WINDOW_ROLES).collect() })
    }

    /// The same rows, with the time at which they are read as their event time.
    pub(super) fn timed_by_arrival(&mut self, node: usize, clause: &str) -> Result<usize> {
        let old = self.nodes[node].clone();
        match old.op {
            Op::Scan(mut scan) => {
                let (width, mut columns) = (old.columns.len(), old.columns);
                let clock = Expr::call("proctime", Vec::new(), &[], &self.functions)?;
                columns.push(Column::new("$proctime", clock.ty(&[])));
                scan.projection.push(clock);
                scan.watermark = Some((width, Expr::Column(width)));
                zones::set(&mut scan, self.functions.zone());
                let timed = self.add(Op::Scan(scan), Vec::new(), columns);
                Ok(self.project(timed, None, (0..width).map(Expr::Column).collect()))
            }
            Op::Calc { .. } | Op::Union | Op::Unnest { .. } | Op::LookupJoin(_) => {
                let inputs =
                    old.inputs.iter().map(|input| self.timed_by_arrival(*input, clause)).collect::<Result<_>>()?;
                Ok(self.add(old.op, inputs, old.columns))
            }
            _ => Err(refuse(
                format!("{clause} by processing time must come before aggregations and joins other than lookups"),
                "use event time",
            )),
        }
    }

    /// Undoes the window function that `node` is, or is a projection of. Columns that depend on the window become
    /// `NULL`. An aggregation can then keep one slice of state for each row, however many windows overlap.
    pub(super) fn unwindowed(&mut self, node: usize) -> Option<Unwindowed> {
        let input = *self.nodes[node].inputs.first()?;
        match self.nodes[node].op.clone() {
            Op::AssignWindows(assign) => {
                let width = self.columns(input).len();
                let nulls = [(); 3].map(|()| Expr::Literal(Value::Null, WINDOW_TYPE));
                let node = self.project(input, None, (0..width).map(Expr::Column).chain(nulls).collect());
                Some(Unwindowed {
                    node,
                    assign,
                    origins: (0..width).map(Origin::Input).chain([Origin::Window; 3]).collect(),
                })
            }
            Op::Calc { filter, projection } => {
                let inner = self.unwindowed(input)?;
                let origin = |value: &Expr| match value {
                    Expr::Column(index) => inner.origins[*index],
                    _ if value.columns().iter().any(|index| inner.origins[*index] == Origin::Window) => Origin::Window,
                    _ => Origin::Computed,
                };
                // As in Flink, a filter then applies before sessions are formed.
                if filter.as_ref().is_some_and(|filter| origin(filter) == Origin::Window) {
                    return None;
                }
                let origins = projection.iter().map(origin).collect();
                Some(Unwindowed { node: self.project(inner.node, filter, projection), assign: inner.assign, origins })
            }
            _ => None,
        }
    }
}

pub(super) fn updating_input(clause: &str) -> Error {
    let remedy =
        "its input has a GROUP BY without a window, an outer join, a top-N or a changelog source; apply it first";
    refuse(format!("{clause} needs an input that only adds rows, but this one updates them"), remedy)
        .at(first_word(clause))
}

fn first_word(clause: &str) -> &str {
    clause.split(' ').next().unwrap_or(clause)
}
