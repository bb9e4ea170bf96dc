//! The operators of a statement while they are being added, and what their columns mean.

use super::draws::Draws;
use super::{fuse, properties, prune};
use keystead_sql_streaming::plan::{Frame, Node, Op};
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_types::data::{Column, SqlType};
use keystead_sql_types::expr::Expr;
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use std::collections::BTreeMap;

/// What a column says about time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Plain,
    /// The event time of the row's record.
    EventTime,
    /// The event time of a row of an upsert table. The retraction of a version does not have that version's time.
    VersionTime,
    ProcessingTime,
    /// The right side's time after an interval join. It is at most these milliseconds before the event time.
    JoinedTime(u64),
    /// The bounds of a window. The record's event time is the window's last millisecond.
    WindowStart,
    WindowEnd,
}

impl Role {
    /// The role of an expression over columns with these roles.
    pub(super) fn of(value: &Expr, input: &[Role]) -> Role {
        match value {
            Expr::Column(index) => input.get(*index).copied().unwrap_or(Role::Plain),
            Expr::Call(name, ..) if name == "proctime" => Role::ProcessingTime,
            _ => Role::Plain,
        }
    }

    /// The role behind an operator that does not keep the event time of its records.
    pub(super) fn untimed(self) -> Role {
        if self == Role::ProcessingTime { self } else { Role::Plain }
    }
}

/// The output of an operator, and the roles of its columns.
#[derive(Clone, Debug)]
pub(super) struct Rel {
    pub(super) node: usize,
    pub(super) roles: Vec<Role>,
}

impl Rel {
    /// Which of these columns are the start and end of a window.
    pub(super) fn window(&self, columns: &[usize]) -> Option<(usize, usize)> {
        let find = |role| columns.iter().copied().find(|column| self.roles[*column] == role);
        find(Role::WindowStart).zip(find(Role::WindowEnd))
    }

    /// Whether a column is the same for all rows of a window.
    pub(super) fn is_of_window(&self, column: usize) -> bool {
        matches!(self.roles[column], Role::WindowStart | Role::WindowEnd | Role::EventTime)
    }
}

pub(crate) struct Graph {
    pub(super) functions: Functions,
    pub(super) connectors: Connectors,
    pub(super) nodes: Vec<Node>,
    /// The chains of `OVER` frames in the saved plan that this one continues.
    pub(crate) frames: Vec<Vec<Frame>>,
    /// Whether it is part of a batch query.
    pub(crate) is_batch: bool,
    /// Whether comparisons with `NOW()` change as time passes.
    pub(crate) follows_clock: bool,
    /// Whether it also uses the operators that would change the plans, and so the state, of statements that can do
    /// without them: those for volatile values of updated rows, and for joins and deduplication by a joined time.
    pub(crate) is_second_try: bool,
    /// The random calls of what is being lowered.
    pub(super) draws: Draws,
    /// Those of each node that has any.
    drawn: BTreeMap<usize, Draws>,
}

impl Graph {
    pub(crate) fn new(functions: &Functions, connectors: Connectors) -> Self {
        Graph {
            functions: functions.clone(),
            connectors,
            nodes: Vec::new(),
            frames: Vec::new(),
            is_batch: false,
            follows_clock: false,
            is_second_try: false,
            draws: Draws::new(),
            drawn: BTreeMap::new(),
        }
    }

    pub(crate) fn columns(&self, node: usize) -> &[Column] {
        &self.nodes[node].columns
    }

    pub(crate) fn is_updating(&self, node: usize) -> bool {
        self.nodes[node].updating
    }

    pub(super) fn types(&self, node: usize) -> Vec<SqlType> {
        self.columns(node).iter().map(|column| column.ty.clone()).collect()
    }

    pub(crate) fn add_sink(&mut self, op: Op, input: usize, columns: Vec<Column>) {
        properties::push(&mut self.nodes, op, vec![input], columns, self.connectors);
    }

    /// The nodes that the sinks need, with only the columns that they need.
    pub(crate) fn finish(mut self) -> Result<Vec<Node>> {
        self.guard_divisions();
        let nodes = fuse::fuse(prune::prune(self.nodes, self.connectors), self.connectors);
        let nodes = if self.is_second_try { super::stamps::add(nodes, self.connectors) } else { nodes };
        properties::check(&nodes)?;
        Ok(nodes)
    }

    /// Adds an operator, unless an equal one exists. So equal scans and subqueries run once.
    pub(super) fn add(&mut self, op: Op, inputs: Vec<usize>, columns: Vec<Column>) -> usize {
        let same_types =
            |node: &Node| node.columns.iter().map(|column| &column.ty).eq(columns.iter().map(|column| &column.ty));
        let draws =
            Some(&self.draws).filter(|it| !it.is_empty() && op.expressions().into_iter().any(Expr::is_volatile));
        let known = self.nodes.iter().enumerate().position(|(at, node)| {
            node.inputs == inputs && same_types(node) && node.op == op && self.drawn.get(&at) == draws
        });
        let at = known.unwrap_or_else(|| properties::push(&mut self.nodes, op, inputs, columns, self.connectors));
        self.drawn.extend(draws.map(|draws| (at, draws.clone())));
        at
    }

    /// Adds an operator whose output has no time attributes.
    pub(super) fn plain(&mut self, op: Op, inputs: Vec<usize>, columns: Vec<Column>) -> Rel {
        let roles = vec![Role::Plain; columns.len()];
        Rel { node: self.add(op, inputs, columns), roles }
    }

    pub(crate) fn project(&mut self, node: usize, filter: Option<Expr>, values: Vec<Expr>) -> usize {
        self.calc(&Rel { node, roles: Vec::new() }, filter, values).node
    }

    pub(super) fn calc(&mut self, input: &Rel, filter: Option<Expr>, values: Vec<Expr>) -> Rel {
        self.named_calc(input, filter, values, &[])
    }

    /// Names matter only to `EXPLAIN`.
    pub(super) fn named_calc(
        &mut self,
        input: &Rel,
        mut filter: Option<Expr>,
        mut values: Vec<Expr>,
        names: &[&str],
    ) -> Rel {
        let timed = self.with_deadlines(input, values.iter_mut().chain(&mut filter));
        let input = timed.as_ref().unwrap_or(input);
        let roles = values.iter().map(|value| Role::of(value, &input.roles)).collect();
        let types = self.types(input.node);
        if filter.is_none() && fuse::is_identity(&values, types.len()) {
            return Rel { node: input.node, roles };
        }
        let column = |(index, value): (usize, &Expr)| match (value, names.get(index)) {
            (Expr::Column(from), _) => self.columns(input.node)[*from].clone(),
            (_, Some(name)) => Column::new(*name, value.ty(&types)),
            (_, None) => Column::new(format!("${index}"), value.ty(&types)),
        };
        let columns = values.iter().enumerate().map(column).collect();
        Rel { node: self.add(Op::Calc { filter, projection: values }, vec![input.node], columns), roles }
    }

    /// Keeps the rows for which all conditions hold.
    pub(super) fn keep(&mut self, input: &Rel, conditions: Vec<Expr>) -> Rel {
        self.calc(input, conditions.into_iter().reduce(Expr::and), (0..input.roles.len()).map(Expr::Column).collect())
    }

    pub(super) fn select(&mut self, input: &Rel, columns: impl IntoIterator<Item = usize>) -> Rel {
        self.calc(input, None, columns.into_iter().map(Expr::Column).collect())
    }

    pub(super) fn extend(&mut self, input: &Rel, operands: Operands) -> Rel {
        self.calc(input, None, operands.values)
    }
}

/// The columns of an input, followed by the values that an operator needs as further columns.
pub(super) struct Operands {
    values: Vec<Expr>,
}

impl Operands {
    pub(super) fn of(input: &Rel) -> Self {
        Operands { values: (0..input.roles.len()).map(Expr::Column).collect() }
    }

    /// The column that has this value.
    pub(super) fn column(&mut self, value: Expr) -> usize {
        self.values.iter().position(|known| *known == value).unwrap_or_else(|| {
            self.values.push(value);
            self.values.len() - 1
        })
    }
}
