//! Gives a source or stage the state of the saved one that computes the same, with other columns and aggregates.

use super::meaning::result;
use super::stages::Start;
use super::{Comparison, Fate};
use crate::aggregates::Call;
use crate::data::{Row, SqlType, Value, codec};
use crate::expr::{Expr, RowEvaluator};
use crate::operators::convert::{ColumnMap, Difference, conversion};
use crate::operators::state::damaged;
use crate::plan::{Join, JoinKind, Node, Op};
use crate::tables::changelog::{is_direct, marked_input, source_options};
use keystead_stream::Result;
use keystead_stream::engine::Role;
use keystead_stream::engine::savepoint::{Origin, Rekey};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The error is the reason why state does not fit, as the end of a sentence.
type Fit<T> = std::result::Result<T, String>;

fn types(node: &Node) -> Vec<SqlType> {
    node.columns.iter().map(|column| column.ty.clone()).collect()
}

/// Where each of the wanted items was.
fn positions(wanted: &[usize], saved: &[usize]) -> Vec<Option<usize>> {
    let position = |(at, item): (usize, &usize)| match saved.get(at) == Some(item) {
        true => Some(at),
        false => saved.iter().position(|saved| saved == item),
    };
    wanted.iter().enumerate().map(position).collect()
}

fn rekey(order: Vec<Option<usize>>) -> Rekey {
    Arc::new(move |saved| {
        let (mut values, mut key) = (Row::new(), Vec::new());
        codec::read_row(saved, &mut values)?;
        for at in &order {
            codec::put_key(&mut key, at.and_then(|at| values.get(at)).ok_or_else(damaged)?);
        }
        Ok(key)
    })
}

impl Comparison<'_> {
    pub(super) fn keep(&mut self, old: usize, new: usize) -> Result<Fit<()>> {
        let node = self.new.node(new);
        if node.inputs.is_empty() {
            return Ok(self.keep_source(old, new));
        }
        if self.new.routes_to(new).any(|route| !matches!(self.starts[&route.producer], Start::Kept(_))) {
            return Ok(Err("the changed query computes its input again".to_owned()));
        }
        let (from, to) = (self.old.layout.places[&old].start, self.new.layout.places[&new].start);
        let (saved, wanted) = (&self.old.definitions[&old], &self.new.definitions[&new]);
        let has_state = !self.new.graph.nodes[to].states.is_empty();
        let stores_rows = has_state && !matches!(node.op, Op::Group(_) | Op::WindowGroup(_));
        let is_changed = |input: usize| self.old.input(old, input).1.columns != self.new.input(new, input).1.columns;
        let (has_other_input, has_other_keys) = ((0..node.inputs.len()).any(is_changed), saved.keys != wanted.keys);
        // Its stage is keyed by a hash of the columns that identify a row.
        let is_hashed = marked_input(self.new.plan, node).is_some_and(|scan| is_direct(&scan.table));
        if is_hashed && has_other_keys {
            return Ok(Err("its primary key has another order".to_owned()));
        }
        let calls = positions(&wanted.calls, &saved.calls);
        if let Some(added) = calls.iter().position(Option::is_none).filter(|_| self.new.input(new, 0).0.updating) {
            let added = self.terms.text(wanted.calls[added]);
            return Ok(Err(format!("the added {added} would get retractions of rows that it has not seen")));
        }
        let derive = |input| (stores_rows && is_changed(input)).then(|| self.derive(old, new, input)).transpose();
        let derived: Vec<Option<Vec<Expr>>> = match (0..node.inputs.len()).map(derive).collect() {
            Ok(derived) => derived,
            Err(misfit) => return Ok(Err(misfit)),
        };
        let has_other_layout = match node.op {
            Op::LookupJoin(_) => has_state && (has_other_keys || saved.columns != wanted.columns),
            Op::Match(_) => has_other_input || !self.has_same_formats(from, to),
            _ => saved.calls != wanted.calls || stores_rows && has_other_input,
        };
        let mut origin = Origin::unchanged(from);
        origin.rekey = has_other_keys.then(|| rekey(positions(&wanted.keys, &saved.keys)));
        if has_other_layout || has_other_input && !calls.is_empty() {
            let difference = Difference { columns: self.column_maps(old, &derived)?, calls };
            origin.convert = conversion((self.old.plan, old), (self.new.plan, new), difference, self.functions)?;
            if origin.convert.is_none() {
                return Ok(Err("it cannot be converted for the columns that the query has now".to_owned()));
            }
        }
        self.changed_inputs.extend((has_other_input || has_other_keys).then_some(to));
        self.mapping.nodes[to] = Some(origin);
        self.note_calls(old, new)?;
        self.note_columns(old, new, &derived);
        Ok(Ok(()))
    }

    /// Whether two nodes of the graphs store their states alike. The part behind `#` covers the output's columns too.
    fn has_same_formats(&self, from: usize, to: usize) -> bool {
        let mut states = self.old.graph.nodes[from].states.iter().zip(&self.new.graph.nodes[to].states);
        states.all(|(old, new)| old.kind.split('#').next() == new.kind.split('#').next())
    }

    fn keep_source(&mut self, old: usize, new: usize) -> Fit<()> {
        let (from, to) = (self.old.layout.places[&old].clone(), self.new.layout.places[&new].clone());
        if let (Role::Source { splits: had, .. }, Role::Source { splits, .. }) =
            (&self.old.graph.nodes[from.start].role, &self.new.graph.nodes[to.start].role)
            && had != splits
        {
            return Err(format!("the table had {had} splits and now has {splits}"));
        }
        // A replication slot can be neither copied nor merged.
        let regroups = |(at, origin): (usize, &Option<Origin>)| {
            origin.as_ref().is_some_and(|origin| (at == to.start) != (origin.node == from.start))
        };
        if matches!(&self.new.node(new).op, Op::Scan(scan) if is_direct(&scan.table))
            && self.mapping.nodes.iter().enumerate().any(regroups)
        {
            let cause = format!("{} would share its source with other tables than before", self.describe_new(new));
            self.report.errors.push((cause, "change an option in all tables of one database, or in none".to_owned()));
        }
        from.zip(to).for_each(|(from, to)| self.mapping.nodes[to] = Some(Origin::unchanged(from)));
        let (mut changed, what) = (BTreeSet::new(), self.describe_new(new));
        if let (Op::Scan(was), Op::Scan(now)) = (&self.old.node(old).op, &self.new.node(new).op) {
            let (was, now) = (source_options(&was.table), source_options(&now.table));
            changed.extend(was.keys().chain(now.keys()).filter(|name| was.get(*name) != now.get(*name)).cloned());
        }
        match Vec::from_iter(changed).join("', '") {
            names if names.is_empty() => self.report.add(Fate::Kept, what),
            names => {
                self.report.add(Fate::Changed, format!("{what} continues at its position, with another '{names}'"))
            }
        }
        Ok(())
    }

    /// The columns of an input, over its saved ones. What a saved row does not tell is `NULL`, unless the row must be
    /// equal to its later retraction.
    fn derive(&self, old: usize, new: usize, input: usize) -> Fit<Vec<Expr>> {
        let (saved, (node, rows)) = (&self.old.input(old, input).1.columns, self.new.input(new, input));
        let is_by_key =
            matches!(self.new.node(new).op, Op::Normalize(_) | Op::Join(Join { kind: JoinKind::Temporal, .. }));
        let must_be_exact = node.updating && !is_by_key;
        let removed = saved.iter().find(|column| !rows.columns.contains(column));
        if let Some(removed) = removed.filter(|_| must_be_exact && node.unique_key.is_none()) {
            return Err(format!("its rows are told apart by {}, which the query lacks", self.terms.text(*removed)));
        }
        let column = |(id, ty): (&usize, SqlType)| match self.terms.derive(*id, saved) {
            Some(expr) => Ok(expr),
            None if must_be_exact => Err(format!("its rows lack {}, which the query needs", self.terms.text(*id))),
            None => Ok(Expr::Literal(Value::Null, ty)),
        };
        rows.columns.iter().zip(types(node)).map(column).collect()
    }

    fn column_maps(&self, old: usize, derived: &[Option<Vec<Expr>>]) -> Result<Vec<ColumnMap>> {
        let map = |(input, columns): (usize, &Option<Vec<Expr>>)| {
            let saved = types(self.old.input(old, input).0);
            let compile =
                |columns: &Vec<Expr>| columns.iter().map(|it| RowEvaluator::new(it, &saved, self.functions)).collect();
            columns.as_ref().map(compile).transpose().map(ColumnMap)
        };
        derived.iter().enumerate().map(map).collect()
    }

    fn note_calls(&mut self, old: usize, new: usize) -> Result<()> {
        let state = self.saved_state(old);
        let (saved, wanted) = (&self.old.definitions[&old].calls, &self.new.definitions[&new]);
        let stage = self.terms.text(wanted.id).to_owned();
        if wanted.ignored != self.old.definitions[&old].ignored {
            self.report.add(Fate::Changed, format!("{stage} continues behind another filter"));
        }
        if wanted.calls.is_empty() {
            self.report.add(Fate::Kept, stage.clone());
        }
        for (at, call) in wanted.calls.iter().chain(saved).enumerate() {
            let column = result(&mut self.terms, state, *call);
            let fate = match (saved.contains(call), wanted.calls.contains(call)) {
                (true, true) => Fate::Kept,
                (true, false) => Fate::Dropped,
                (false, _) => Fate::New,
            };
            self.report.add(fate, format!("{} {stage}", self.terms.text(*call)));
            self.dropped_calls.extend((fate == Fate::Dropped).then_some(column));
            self.added_calls.extend((fate == Fate::New).then_some(column));
            if let (Fate::New, Op::Group(group)) = (fate, &self.new.node(new).op) {
                let call = Call::new(&group.aggregates[at], &types(self.new.input(new, 0).0), self.functions)?;
                self.terms
                    .set_initial(column, Expr::Literal(call.result(&call.initial())?, group.aggregates[at].ty.clone()));
            }
        }
        Ok(())
    }

    /// Reports the columns that are `NULL` in a stage's saved rows, and tells the stages behind it.
    fn note_columns(&mut self, old: usize, new: usize, derived: &[Option<Vec<Expr>>]) {
        let (state, wanted) = (self.saved_state(old), &self.new.definitions[&new]);
        let mut passed_on = wanted.columns.iter();
        for (input, columns) in derived.iter().enumerate() {
            let own: Vec<usize> =
                passed_on.by_ref().take(self.new.input(new, input).0.columns.len()).copied().collect();
            for (id, expr) in own.into_iter().zip(columns.iter().flatten()) {
                if expr.constant().is_some_and(Value::is_null) {
                    let (name, stage) = (self.terms.text(id), self.terms.text(wanted.id));
                    self.report.add(Fate::New, format!("{name}, which is NULL in what was saved of {stage}"));
                    let column = result(&mut self.terms, state, id);
                    self.terms.set_initial(column, expr.clone());
                    self.blanks.insert(column);
                }
            }
        }
    }
}
