//! Reads several layers as one sequence, in which the newest entry of each key wins.

use crate::lsm::block::Entry;
use crate::lsm::run::Cursor;
use keystead_base::error::Result;
use std::cmp::Ordering;
use std::ops::ControlFlow;

/// A memtable or a run, at some entry.
pub(crate) enum Layer<'a> {
    Memory(Option<Entry<'a>>, Box<dyn Iterator<Item = Entry<'a>> + 'a>),
    Run(Cursor<'a>),
}

impl<'a> Layer<'a> {
    pub(crate) fn of(mut entries: impl Iterator<Item = Entry<'a>> + 'a) -> Self {
        Layer::Memory(entries.next(), Box::new(entries))
    }

    fn entry(&self) -> Option<Entry<'_>> {
        match self {
            Layer::Memory(entry, _) => *entry,
            Layer::Run(cursor) => cursor.entry(),
        }
    }

    fn advance(&mut self) -> Result<()> {
        match self {
            Layer::Memory(entry, rest) => *entry = rest.next(),
            Layer::Run(cursor) => cursor.advance()?,
        }
        Ok(())
    }
}

/// Visits each key's entry, tombstones included. The layers come newest first.
pub(crate) fn visit(
    mut layers: Vec<Layer<'_>>,
    is_descending: bool,
    mut visitor: impl FnMut(Entry<'_>) -> Result<ControlFlow<()>>,
) -> Result<()> {
    let ahead = if is_descending { Ordering::Greater } else { Ordering::Less };
    let mut equal = Vec::with_capacity(layers.len());
    loop {
        let mut first: Option<Entry<'_>> = None;
        for (at, entry) in layers.iter().enumerate().filter_map(|(at, layer)| Some((at, layer.entry()?))) {
            let order = first.map_or(ahead, |first| entry.0.cmp(first.0));
            if order == ahead {
                first = Some(entry);
                equal.clear();
            }
            if order != ahead.reverse() {
                equal.push(at);
            }
        }
        let Some(entry) = first else { return Ok(()) };
        if visitor(entry)?.is_break() {
            return Ok(());
        }
        equal.iter().try_for_each(|at| layers[*at].advance())?;
    }
}
