//! Binds one `SELECT`.

use super::aggregates::directions;
use super::binder::{Binder, Calls, Named};
use super::expressions::column_name;
use super::join::Inputs;
use super::rows::{Bound, Origin, Relation, Rows};
use super::selection::Selection;
use crate::syntax::tree::{Expr, Select, SortKey};
use crate::{Error, Result, Type, Value};
use std::rc::Rc;

/// As in Postgres.
const MAX_COLUMNS: usize = 1_664;

/// A column of the result.
struct Output<'a> {
    name: String,
    source: Written<'a>,
}

enum Written<'a> {
    Expr(&'a Expr),
    /// One of the columns of a `*`.
    Column(Bound),
}

/// The values of `OFFSET` and `LIMIT`.
#[derive(Default)]
pub(super) struct Page(pub(super) Vec<Bound>);

impl Page {
    /// The rows to skip, and the rows to take.
    pub(super) fn counts(&self) -> Result<(usize, usize)> {
        let count = |at: usize, default| match self.0.get(at).map(Bound::value).transpose()? {
            Some(Value::Int(count)) => {
                usize::try_from(count).map_err(|_| Error::new("2201W", "LIMIT and OFFSET must not be negative"))
            }
            _ => Ok(default),
        };
        Ok((count(0, 0)?, count(1, usize::MAX)?))
    }
}

/// The columns of the result that a key names, by their position or name.
fn positions(key: &Expr, outputs: &[Output<'_>]) -> Result<Vec<usize>> {
    match key {
        Expr::Constant(Value::Int(position), _) if (1..=outputs.len() as i64).contains(position) => {
            Ok(vec![*position as usize - 1])
        }
        Expr::Constant(Value::Int(position), _) => {
            Err(Error::new("42P10", format!("position {position} is not in select list")))
        }
        Expr::Name(path) if path.len() == 1 => {
            Ok((0..outputs.len()).filter(|at| outputs[*at].name == path[0]).collect())
        }
        _ => Ok(Vec::from_iter(
            outputs.iter().position(|output| matches!(output.source, Written::Expr(expr) if expr == key)),
        )),
    }
}

impl Binder {
    /// Binds the clauses after `FROM`, whose tables are `inputs`.
    pub(super) fn select(
        &mut self,
        mut inputs: Inputs,
        select: &Select,
        order: &[SortKey],
        page: Page,
    ) -> Result<Relation> {
        select.filter.iter().try_for_each(|filter| self.conditions(filter, &mut inputs.conditions))?;
        let outputs = self.outputs(select)?;
        let group = select.group.iter().map(|key| self.group_key(key, &outputs)).collect::<Result<Vec<_>>>()?;
        self.scope.ungrouped.clear();
        self.scope.calls = Some(Calls::default());
        let having = select.having.as_ref().map(|having| self.typed(having, Type::BOOL)).transpose()?;
        if self.scope.calls.as_ref().is_some_and(|calls| calls.sets.len() + calls.rankings.len() > 0) {
            return Err(Error::unsupported("a set or window in HAVING"));
        }
        let mut values = outputs.iter().map(|output| self.output(output)).collect::<Result<Vec<_>>>()?;
        for key in order.iter().map(|(key, _)| key).chain(select.distinct.iter().flatten()) {
            values.push(self.sort_key(key, &outputs, &values)?);
        }
        let calls = self.scope.calls.take().unwrap_or_default();
        let is_grouped = !group.is_empty() || having.is_some() || !calls.aggregates.is_empty();
        let decides = |key: Origin, column: Origin| match (key, column) {
            (Origin::Column(table, 0), Origin::Column(other, _)) if self.scope.identified.contains(&table) => {
                table == other
            }
            _ => key == column,
        };
        let is_loose =
            |(origin, _): &&(Origin, String)| is_grouped && !group.iter().any(|key| decides(key.origin, *origin));
        if let Some((_, name)) = self.scope.ungrouped.iter().find(is_loose) {
            return Err(Error::new("42803", format!("column \"{name}\" must appear in GROUP BY or in an aggregate")));
        }
        let (width, directions) = (outputs.len(), directions(order));
        let distinct = select
            .distinct
            .as_ref()
            .map(|keys| if keys.is_empty() { 0..width } else { width + order.len()..values.len() });
        let columns = outputs.into_iter().zip(&values).map(|(output, value)| (output.name, value.ty)).collect();
        let selection = Selection { join: inputs.order()?, group: is_grouped.then_some(group), having, calls, values };
        let run = move || {
            let ((skip, take), mut seen) = (page.counts()?, std::collections::BTreeSet::new());
            if take == 0 {
                return Ok(Rc::default());
            }
            let needs_all = !directions.is_empty() || distinct.is_some();
            let mut rows = selection.rows(if needs_all { usize::MAX } else { skip.saturating_add(take) })?;
            rows.sort(width, &directions);
            let kept = rows.iter().filter(|row| distinct.clone().is_none_or(|keys| seen.insert(row[keys].to_vec())));
            Rows::of(kept.skip(skip).take(take).map(|row| Ok(&row[..width])))
        };
        Ok(Relation { columns, run: Rc::new(run) })
    }

    fn outputs<'a>(&mut self, select: &'a Select) -> Result<Vec<Output<'a>>> {
        let mut outputs = Vec::new();
        for (expr, alias) in &select.items {
            let before = outputs.len();
            if let Expr::Star(table) = expr {
                let belongs =
                    |column: &&Named| table.as_ref().map_or(!column.is_merged, |table| column.table == *table);
                let output = |column: &Named| Output {
                    name: column.name.clone(),
                    source: Written::Column(column.bound.clone()),
                };
                outputs.extend(self.scope.columns.iter().filter(belongs).map(output));
            } else {
                let name = alias.as_deref().or_else(|| column_name(expr)).unwrap_or("?column?").to_owned();
                outputs.push(Output { name, source: Written::Expr(expr) });
            }
            self.charge(outputs[before..].iter().map(|output| size_of::<Named>() + output.name.len()).sum())?;
            if outputs.len() == before {
                return Err(Error::new("42P01", "a * names no table of FROM"));
            }
            if outputs.len() > MAX_COLUMNS {
                return Err(Error::new("54011", format!("a select list has at most {MAX_COLUMNS} columns")));
            }
        }
        Ok(outputs)
    }

    fn output(&mut self, output: &Output<'_>) -> Result<Bound> {
        match &output.source {
            Written::Expr(expr) => self.expr(expr),
            Written::Column(bound) => {
                self.scope.ungrouped.push((bound.origin, output.name.clone()));
                Ok(bound.clone())
            }
        }
    }

    /// In `GROUP BY`, a table's column hides a selected one.
    fn group_key(&mut self, key: &Expr, outputs: &[Output<'_>]) -> Result<Bound> {
        let is_input =
            matches!(key, Expr::Name(path) if self.scope.columns.iter().any(|column| column.name == path[0]));
        let key = match positions(key, outputs)?.first().filter(|_| !is_input).map(|at| &outputs[*at].source) {
            Some(Written::Column(bound)) => return Ok(bound.clone()),
            Some(Written::Expr(expr)) => expr,
            None => key,
        };
        self.scope.group.push(key.clone());
        self.expr(key)
    }

    fn sort_key(&mut self, key: &Expr, outputs: &[Output<'_>], values: &[Bound]) -> Result<Bound> {
        match positions(key, outputs)?[..] {
            [] => self.expr(key),
            [first, ref rest @ ..] if rest.iter().all(|at| values[*at].origin == values[first].origin) => {
                Ok(values[first].clone())
            }
            [first, ..] => Err(Error::new("42702", format!("ORDER BY \"{}\" is ambiguous", outputs[first].name))),
        }
    }
}
