//! The parts of a connector that connect, built with the current values of a table's secrets.

#![warn(clippy::missing_trait_methods, reason = "a wrapper must pass every method on")]

use super::Resolver;
use crate::functions::Functions;
use keystead_connectors::secrets::{Built, Rotating, hide};
use keystead_connectors::sql::lookup::Find;
use keystead_connectors::sql::sink::End;
use keystead_connectors::sql::source::{Batch, BatchReader, Open, Prepare, Prepared};
use keystead_connectors::sql::{Connector, Table};
use keystead_stream::engine::{Publisher, Record};
use keystead_stream::{BatchId, Error, ErrorKind, Next, Progress, Result, Timestamp};
use std::sync::Arc;

/// A reader keeps its connection until that fails: not every scan can be opened again in its middle.
pub(in crate::tables) fn open(
    connector: &'static dyn Connector,
    table: &Table,
    read: Vec<usize>,
    functions: &Functions,
) -> Result<Open> {
    let build = move |table: &Table| Ok(connector.source(table, &read)?.open);
    let rotating = Arc::new(Resolver::of(functions).rotating(table, build)?);
    Ok(Arc::new(move |split, checkpoint| {
        let (inner, built) = rotating.with(|built| Ok(((built.inner)(split, checkpoint)?, built.clone())))?;
        Ok(Box::new(Reader { inner, built, rotating: rotating.clone() }))
    }))
}

pub(in crate::tables) fn find(
    connector: &'static dyn Connector,
    table: &Table,
    keys: Vec<(usize, usize)>,
    functions: &Functions,
) -> Result<Find> {
    let build = move |table: &Table| Ok(connector.lookup(table, &keys)?.find);
    let rotating = Resolver::of(functions).rotating(table, build)?;
    Ok(Arc::new(move |key, cx| rotating.with(|built| (built.inner)(key, cx))))
}

/// `outline` was built with placeholders.
pub(in crate::tables) fn publisher(
    connector: &'static dyn Connector,
    table: &Table,
    outline: Arc<dyn Publisher>,
    functions: &Functions,
) -> Result<Arc<dyn Publisher>> {
    let build = move |table: &Table| match connector.target(table)?.end {
        End::Publish { publisher, .. } => Ok(publisher),
        _ => Err(Error::new(ErrorKind::Fatal, "a secret has changed the kind of the sink")),
    };
    Ok(Arc::new(Writer { outline, rotating: Resolver::of(functions).rotating(table, build)? }))
}

struct Reader {
    inner: Box<dyn BatchReader>,
    built: Arc<Built<Open>>,
    rotating: Arc<Rotating<Open>>,
}

impl BatchReader for Reader {
    fn next(&mut self, now: Timestamp) -> Result<Next<Batch>> {
        match self.inner.next(now) {
            Ok(Next::Bad { error, text }) => Ok(Next::Bad { error: hide(&error, &self.built.values), text }),
            next => next.map_err(|error| self.rotating.failed(&self.built, &error)),
        }
    }

    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>> {
        self.inner.checkpoint(taken)
    }

    fn prepare_with(&mut self, prepare: Prepare) {
        self.inner.prepare_with(prepare);
    }

    fn take_prepared(&mut self) -> Option<Prepared> {
        self.inner.take_prepared()
    }

    fn continues_after(&self, row: usize) -> bool {
        self.inner.continues_after(row)
    }

    fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.inner.watermark(proposed)
    }

    fn location(&self, row: usize) -> String {
        self.inner.location(row)
    }

    fn progress(&self) -> Option<Progress> {
        self.inner.progress()
    }
}

struct Writer {
    outline: Arc<dyn Publisher>,
    rotating: Rotating<Arc<dyn Publisher>>,
}

impl Publisher for Writer {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        self.rotating.with(|built| built.inner.publish(id, records))
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        self.rotating.with(|built| {
            let refused = built.inner.find_refused(id, records)?;
            Ok(refused.iter().map(|(at, error)| (*at, hide(error, &built.values))).collect())
        })
    }

    fn describe_refused(&self, record: &Record<'_>) -> String {
        self.outline.describe_refused(record)
    }
}
