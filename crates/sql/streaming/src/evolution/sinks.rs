//! Continues the inserts. The rows that a table already has must still be found by their updates and deletes.

use super::job::Job;
use super::refill::Refill;
use super::stages::Start;
use super::terms::Id;
use super::{Comparison, Fate, Output};
use crate::plan::Op;
use crate::tables::{Connectors, Table, Writing, destination};
use keystead_stream::Result;
use keystead_stream::engine::Role;
use keystead_stream::engine::savepoint::{Item, Origin};
use std::collections::BTreeMap;

/// The state in which a keyed sink has the rows that newer ones hide.
const HIDDEN_ROWS: Item = Item::State(1);

/// By insert of the new plan: the saved inserts into the same table, if there are any.
pub(super) fn targets(old: &Job<'_>, new: &Job<'_>, connectors: Connectors) -> Result<BTreeMap<usize, Vec<usize>>> {
    let mut targets: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (old, was) in old.inserts() {
        let is_renamed = new.inserts().all(|(_, table)| table.name != was.name);
        for (new, now) in new.inserts().filter(|(_, now)| now.connector() == was.connector()) {
            let has_same_place = destination(was, connectors)?.0 == destination(now, connectors)?.0;
            // A server or a directory may have moved with its content; a map cannot.
            let may_have_moved = was.name == now.name && now.connector() != "keystead";
            if may_have_moved || has_same_place && (is_renamed || was.name == now.name) {
                targets.entry(new).or_default().push(old);
            }
        }
    }
    Ok(targets)
}

/// One insert.
struct Insert<'a> {
    at: usize,
    table: &'a Table,
    is_updating: bool,
    rows: Id,
    columns: Vec<Id>,
    /// Its nodes in the graph: the sink, and the stage in front of it.
    end: Option<usize>,
    front: Option<usize>,
}

impl<'a> Insert<'a> {
    fn all(job: &Job<'a>) -> Vec<Self> {
        let insert = |(at, table)| {
            let ((input, rows), mut place) = (job.input(at, 0), job.layout.places[&at].clone());
            let (end, front) = (place.next_back(), place.next());
            Insert { at, table, is_updating: input.updating, rows: rows.id, columns: rows.columns.clone(), end, front }
        };
        job.inserts().map(insert).collect()
    }

    /// The options that may change how a key or a row is written.
    fn formats(&self) -> Vec<(&String, &String)> {
        let is_format = |name: &str| ["format", "key.", "value.", "csv.", "json."].iter().any(|it| name.contains(it));
        self.table.options.iter().filter(|(name, _)| is_format(name) && !name.starts_with("properties.")).collect()
    }

    fn has_encoding_of(&self, other: &Insert<'_>) -> bool {
        let (a, b) = (self.table, other.table);
        a.columns.iter().map(|it| (&it.name, &it.ty)).eq(b.columns.iter().map(|it| (&it.name, &it.ty)))
            && (&a.metadata, &a.primary_key, self.formats()) == (&b.metadata, &b.primary_key, other.formats())
    }

    fn key(&self) -> (Vec<Id>, Option<&String>) {
        (self.table.primary_key.iter().map(|at| self.columns[*at]).collect(), self.table.options.get("key.format"))
    }

    fn by_name(&self) -> BTreeMap<&str, Id> {
        self.table.written().into_iter().map(|at| &*self.table.columns[at].name).zip(self.columns.clone()).collect()
    }
}

impl Comparison<'_> {
    pub(super) fn match_sinks(&mut self) -> Result<()> {
        let (mut saved, mut wanted) = (Insert::all(&self.old), Insert::all(&self.new));
        let is_blank = self.terms.dependents(&self.blanks);
        for new in wanted.iter().filter(|new| is_blank[new.rows] || new.key().0.iter().any(|column| is_blank[*column]))
        {
            let (name, blanks) = (&new.table.name, self.terms.list(&self.blanks, ", "));
            self.report.losses.push(format!("the saved state lacks {blanks}, which decides the rows of {name}"));
        }
        // Of several inserts into one table, the most similar ones are paired first.
        loop {
            let pairs = (0..saved.len()).flat_map(|old| (0..wanted.len()).map(move |new| (old, new)));
            let pairs = pairs
                .filter(|(old, new)| self.targets.get(&wanted[*new].at).is_some_and(|it| it.contains(&saved[*old].at)));
            let distance = |(old, new): &(usize, usize)| {
                (saved[*old].rows != wanted[*new].rows, saved[*old].columns != wanted[*new].columns)
            };
            let Some((old, new)) = pairs.min_by_key(distance) else { break };
            let (old, new) = (saved.remove(old), wanted.remove(new));
            self.check_columns(&old, &new);
            self.check_open_files(&old, Some(&new));
            match self.options.output {
                Output::NewView => self.start_sink(&new),
                _ => self.continue_sink(&old, &new)?,
            }
        }
        wanted.iter().for_each(|new| self.start_sink(new));
        for old in saved {
            self.check_open_files(&old, None);
            self.report.add(Fate::Dropped, format!("INSERT INTO {}", old.table.name));
        }
        Ok(())
    }

    /// The rows of a file that is open stay hidden unless an insert closes it.
    fn check_open_files(&mut self, old: &Insert<'_>, new: Option<&Insert<'_>>) {
        let place =
            |insert: &Insert<'_>| insert.table.options.get("path").map(|path| keystead_connectors::store::redact(path));
        let rolls_files = |table| self.connectors.find(table).is_ok_and(|connector| connector.rolls_files(table));
        if rolls_files(old.table)
            && old.front.is_some_and(|front| self.is_stored(front, |item| matches!(item, Item::State(_))))
            && !new.is_some_and(|new| rolls_files(new.table) && place(new) == place(old))
        {
            self.report.losses.push(format!(
                "{} has open files or uncommitted partitions, which need its path and a rolling policy",
                old.table.name
            ));
        }
    }

    /// An edited value looks like one that was removed and one that was added, but it resets a column of the table.
    fn check_columns(&mut self, old: &Insert<'_>, new: &Insert<'_>) {
        let (dropped, added) = (self.terms.dependents(&self.dropped_calls), self.terms.dependents(&self.added_calls));
        let (before, is_blank) = (old.by_name(), self.terms.dependents(&self.blanks));
        for (name, now) in new.by_name() {
            if let Some(was) = before
                .get(name)
                .filter(|was| dropped[**was] && added[now] || is_blank[now] && !self.terms.is_null(**was))
            {
                let (was, now, table) = (self.terms.text(*was), self.terms.text(now), &new.table.name);
                self.report.losses.push(format!(
                    "the savepoint has the state of {was} for {table}.{name}, but the query has {now}, which starts empty"
                ));
            }
        }
    }

    fn start_sink(&mut self, new: &Insert<'_>) {
        let (name, refill) = (&new.table.name, self.refill(new.at, self.options.output != Output::Tables));
        match (self.options.output, refill.gap) {
            (Output::Tables, _) => self.report.add(Fate::New, format!("INSERT INTO {name}")),
            (Output::NewView, None) => self.report.add(Fate::Rebuilt, format!("the rows of {name}")),
            (Output::NewView, Some(gap)) => self.report.errors.push((
                format!(
                    "the view {name} would lack its earlier rows: the state of {} does not hold them",
                    self.describe_new(gap)
                ),
                "use CREATE OR REPLACE while the stopped view still exists, or INSERT INTO a table".to_owned(),
            )),
            (Output::ReplacedView, _) => self.refuse_view(format!("the savepoint is not the state of the view {name}")),
        }
        self.replays.extend(refill.edges);
    }

    fn refuse_view(&mut self, cause: String) {
        self.report.errors.push((cause, "keep this view, and give the new one another name".to_owned()));
    }

    fn continue_sink(&mut self, old: &Insert<'_>, new: &Insert<'_>) -> Result<()> {
        let writing = destination(new.table, self.connectors)?.1;
        let is_rebuilt =
            self.new.routes_to(new.at).any(|route| !matches!(self.starts[&route.producer], Start::Kept(_)));
        let has_same_values = old.columns == new.columns && old.has_encoding_of(new);
        let states = [(&self.old, old), (&self.new, new)]
            .map(|(job, insert)| insert.front.map(|at| job.graph.nodes[at].states.clone()).unwrap_or_default());
        let (has_same_front, has_state) = (states[0] == states[1], !states[1].is_empty());
        let is_same = old.rows == new.rows && has_same_values && !is_rebuilt && has_same_front;
        let is_view = self.options.output == Output::ReplacedView;
        let only_appends = !old.is_updating && !new.is_updating;
        let keeps_front = has_same_front && (is_same || only_appends || !has_state);
        self.map_sink(old, new, keeps_front, has_state);
        let what = format!("INSERT INTO {}", new.table.name);
        if is_same || writing == Writing::Nothing || only_appends && !is_view {
            self.report.add(Fate::Kept, what);
            return Ok(());
        }
        let refill = self.refill(new.at, true);
        let mut change = match writing {
            _ if old.rows != new.rows => Some(format!("selects {}", self.terms.text(new.rows))),
            Writing::ByKey if old.key() != new.key() => Some("computes their primary key differently".to_owned()),
            Writing::ByKey if has_state && !self.can_restart_by_key(old, new, &refill) => {
                Some("gives them other values, and its state does not hold them".to_owned())
            }
            Writing::ByKey => None,
            _ if only_appends => None,
            _ if !has_same_values => Some("gives them other values, and there is no primary key".to_owned()),
            Writing::Multiset if refill.gap.is_none() => None,
            _ => Some("would write them a second time".to_owned()),
        };
        let outdated = self.outdated_column(old, new);
        let corrects = outdated.is_some() && !only_appends && refill.gap.is_none();
        let rewrites = !(only_appends && has_state) && (has_state || is_view || corrects || change.is_some());
        self.report.rewrites_view = is_view && rewrites && refill.gap.is_none();
        if is_view && !self.report.rewrites_view {
            change = change.or(outdated.map(|name| format!("gives them another value of {name}")));
        } else if let Some(name) = outdated.filter(|_| refill.gap.is_some() && change.is_none()) {
            self.report
                .add(Fate::Changed, format!("the earlier rows of {} keep their old value of {name}", new.table.name));
        }
        self.replays.extend(refill.edges.into_iter().filter(|_| rewrites));
        let Some(change) = change else {
            self.report.add(Fate::Kept, what);
            return Ok(());
        };
        let (name, rows) = (&new.table.name, self.terms.text(old.rows));
        let cause = format!("{name} has rows from the saved state of {rows}, which would go stale: the query {change}");
        if is_view {
            self.refuse_view(cause)
        } else {
            self.report.losses.push(cause)
        }
        self.report.add(Fate::Changed, format!("{what} may not update or delete its earlier rows"));
        Ok(())
    }

    fn map_sink(&mut self, old: &Insert<'_>, new: &Insert<'_>, keeps_front: bool, has_state: bool) {
        let Some((from, to)) = old.end.zip(new.end) else { return };
        let role = &self.new.graph.nodes[to].role;
        // A map's entry names its fields.
        let is_same_map = matches!(role, Role::MapSink { .. }) && *role == self.old.graph.nodes[from].role;
        self.mapping.nodes[to] = Some(Origin::unchanged(from));
        if let Some((from, to)) = old.front.zip(new.front).filter(|_| keeps_front) {
            self.mapping.nodes[to] = Some(Origin::unchanged(from));
        }
        if !old.has_encoding_of(new) && (has_state || !is_same_map) {
            self.changed_inputs.extend(new.front.into_iter().chain([to]));
        }
    }

    /// Whether a keyed sink can do without its saved rows. It takes the retraction of an unknown key as a delete, which
    /// is right if that key had one row and its changes come in order.
    fn can_restart_by_key(&self, old: &Insert<'_>, new: &Insert<'_>, refill: &Refill) -> bool {
        let unique_key = self.new.input(new.at, 0).0.unique_key.as_ref();
        let is_ordered = unique_key.is_some_and(|key| key.iter().all(|column| new.table.primary_key.contains(column)))
            || refill.retracting.iter().all(|producer| matches!(self.new.node(*producer).op, Op::Scan(_)));
        let had_hidden_rows = old.front.is_some_and(|front| self.is_stored(front, |item| item == HIDDEN_ROWS));
        // A replay does not keep the order in which the rows of a key have hidden each other.
        is_ordered && !had_hidden_rows
    }

    /// A column that is wrong in the rows which are not written again. An added one is `NULL` there.
    fn outdated_column(&self, old: &Insert<'_>, new: &Insert<'_>) -> Option<String> {
        let before = old.by_name();
        let is_misread = |(name, now): &(&str, Id)| match before.get(name) {
            Some(was) => was != now,
            None => !self.added_calls.contains(now) && self.terms.derive(*now, &old.columns).is_some(),
        };
        new.by_name().into_iter().find(is_misread).map(|(name, _)| name.to_owned())
    }
}
