//! Completes the engine's mapping: its edges, the rows in flight on them, and the timers that start replays.

use super::job::Job;
use super::refill::can_replay;
use super::terms::Id;
use super::{Comparison, Output, Report, undrained};
use crate::dataflow::replay;
use crate::plan::Op;
use keystead_stream::engine::DEAD_LETTERS;
use keystead_stream::engine::savepoint::{Convert, Item, Mapping, Origin, SavedRow};
use std::sync::Arc;

/// What tells parallel edges apart: the branches of unions that they come through, and the side of a join.
fn branches(job: &Job<'_>, edge: usize) -> Vec<(Id, usize)> {
    let edges = &job.graph.edges;
    let is_parallel = edges.iter().filter(|other| **other == edges[edge]).count() > 1;
    let route = job.layout.routes.iter().find(|route| route.edge == edge && is_parallel);
    let forks = route.into_iter().flat_map(|route| &route.steps).filter(|(at, _)| job.node(*at).inputs.len() > 1);
    forks.map(|(at, input)| (job.input(*at, *input).1.id, *input)).collect()
}

/// Adds a timer to each key, which has it emitted on these ports.
fn with_replay(convert: Option<Convert>, ports: &[u8], op: &Op) -> Convert {
    let (is_join, is_normalize) = (matches!(op, Op::Join(_)), matches!(op, Op::Normalize(_)));
    let timer = (!ports.is_empty()).then(|| SavedRow::postponed(&replay::tag(ports, &[])));
    Arc::new(move |row| {
        match row.postponed_tag() {
            // Its ports are those of the saved graph.
            Some(tag) if replay::read_tag(tag).is_some() => {
                return Err(undrained("an earlier change was not complete"));
            }
            Some(_) if is_join && timer.is_some() => return Err(undrained("a join was in the middle of a row")),
            Some(_) if timer.is_some() && is_normalize => return Err(undrained("a TRUNCATE was not complete")),
            _ => {}
        }
        let timer = timer.as_ref().filter(|_| row.item == Item::State(0) && row.value.is_some());
        let mut rows = match &convert {
            Some(convert) => convert(row)?,
            None => vec![row],
        };
        rows.extend(timer.cloned());
        Ok(rows)
    })
}

impl Comparison<'_> {
    pub(super) fn finish(mut self) -> (Report, Option<Mapping>) {
        if let Some((old, new)) = self.old.graph.find(DEAD_LETTERS).zip(self.new.graph.find(DEAD_LETTERS)) {
            self.mapping.nodes[new] = Some(Origin::unchanged(old));
        }
        self.mapping.match_edges(&self.old.graph, &self.new.graph);
        for (new, origin) in self.mapping.edges.iter_mut().enumerate() {
            origin.take_if(|old| branches(&self.old, *old) != branches(&self.new, new));
        }
        self.check_in_flight();
        self.suggest_ignoring_filters();
        self.report.states.sort_by_key(|(fate, _)| *fate);
        if self.is_identity() {
            return (self.report, None);
        }
        for (at, place) in &self.new.layout.places {
            let op = &self.new.node(*at).op;
            let Some(Some(origin)) = self.mapping.nodes.get_mut(place.start).filter(|_| can_replay(op)) else {
                continue;
            };
            let outputs = (0..=u8::MAX).zip(self.new.graph.outputs(place.start));
            let ports: Vec<u8> =
                outputs.filter(|(_, edge)| self.replays.contains(edge)).map(|(port, _)| port).collect();
            origin.convert = Some(with_replay(origin.convert.take(), &ports, op));
        }
        (self.report, Some(self.mapping))
    }

    /// Whether matching by uid gives the same.
    fn is_identity(&self) -> bool {
        let stays = |(at, origin): (usize, &Option<Origin>)| matches!(origin, Some(Origin { node, convert: None, rekey: None }) if *node == at);
        self.replays.is_empty()
            && self.old.graph.has_shape_of(&self.new.graph)
            && self.mapping.nodes.iter().enumerate().all(stays)
    }

    fn check_in_flight(&mut self) {
        let in_flight = self.saved.edges_in_flight();
        for (old, edge) in self.old.graph.edges.iter().enumerate() {
            let has_records = in_flight.contains(&old);
            if !has_records && !self.saved.is_ahead(old) {
                continue;
            }
            let can_continue = |(new, origin): (usize, &Origin)| {
                self.new.graph.inputs(new).any(|input| self.mapping.edges[input] == Some(old))
                    && origin.rekey.is_none()
                    && !(has_records && self.changed_inputs.contains(&new))
            };
            // What a removed source would have read again concerns nobody.
            let matters = has_records || self.mapping.nodes_from(edge.from).next().is_some();
            self.report.needs_drain |= matters && !self.mapping.nodes_from(edge.to).all(can_continue);
            if !has_records || self.options.output == Output::NewView {
                continue;
            }
            let receiver = self.old.layout.places.iter().find(|(_, place)| place.contains(&edge.to)).map(|(at, _)| *at);
            let is_dropped = self.mapping.nodes_from(edge.to).next().is_none();
            match receiver {
                Some(at) if self.misfits.contains_key(&at) => self.report.needs_drain = true,
                Some(at) if is_dropped && !self.fed_now(at).is_empty() => self.report.needs_drain = true,
                _ if is_dropped => self.report.losses.push(
                    "the saved state has rows that a removed insert or the dead letters had not written yet".to_owned(),
                ),
                _ => {}
            }
        }
    }
}
