//! Sources and sinks of Rust pipelines that follow their secrets.

#![warn(clippy::missing_trait_methods, reason = "a wrapper must pass every method on")]

use crate::secrets::{Built, PLACEHOLDER, Rotating, Secret, hide};
use keystead_stream::engine::ExternalResource;
use keystead_stream::{BatchId, Error, Lane, Next, Progress, Result, Sink, Source, SplitReader, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// A source that `build` makes from the values of secrets. A split keeps its connection until that fails, and is then
/// opened with the current values.
///
/// `build` must do no I/O, and the values must not decide what is read. It is called at once with `"unset"` for each
/// value, to learn the source's description and splits.
pub fn source<S: Source, const N: usize>(
    secrets: [Secret; N],
    build: impl Fn([&str; N]) -> Result<S> + Send + Sync + 'static,
) -> Result<impl Source<Event = S::Event>> {
    WithSecrets::new(secrets, build)
}

/// A sink that `build` makes from the values of secrets, and makes again when they change. The rules of [`source`]
/// apply to `build`.
pub fn sink<T, S: Sink<T>, const N: usize>(
    secrets: [Secret; N],
    build: impl Fn([&str; N]) -> Result<S> + Send + Sync + 'static,
) -> Result<impl Sink<T>> {
    WithSecrets::new(secrets, build)
}

struct WithSecrets<S> {
    /// Built with placeholders, so it is the same on every peer and at all times.
    outline: S,
    rotating: Arc<Rotating<S>>,
}

impl<S> WithSecrets<S> {
    fn new<const N: usize>(
        secrets: [Secret; N],
        build: impl Fn([&str; N]) -> Result<S> + Send + Sync + 'static,
    ) -> Result<Self> {
        let outline = build([PLACEHOLDER; N])?;
        let rotating = Rotating::new(secrets.into(), move |values| build(std::array::from_fn(|at| &*values[at])));
        Ok(WithSecrets { outline, rotating: Arc::new(rotating) })
    }
}

impl<S: Source> Source for WithSecrets<S> {
    type Event = S::Event;

    fn describe(&self) -> String {
        self.outline.describe()
    }

    fn splits(&self) -> u32 {
        self.outline.splits()
    }

    fn is_portable(&self) -> bool {
        self.outline.is_portable()
    }

    fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<S::Event>>> {
        let (inner, built) = self.rotating.with(|built| Ok((built.inner.open(split, checkpoint)?, built.clone())))?;
        Ok(Box::new(Reader { inner, built, rotating: self.rotating.clone() }))
    }

    fn external_resource(&self) -> Option<Arc<dyn ExternalResource>> {
        self.outline.external_resource()?;
        Some(self.rotating.clone())
    }
}

impl<S: Source> ExternalResource for Rotating<S> {
    fn release(&self, checkpoint: &[u8]) -> Result<()> {
        self.with(|built| built.inner.external_resource().map_or(Ok(()), |it| it.release(checkpoint)))
    }

    fn warning(&self, checkpoint: &[u8]) -> Result<Option<Error>> {
        self.with(|built| {
            let warning = built.inner.external_resource().map_or(Ok(None), |it| it.warning(checkpoint))?;
            Ok(warning.map(|warning| hide(&warning, &built.values)))
        })
    }
}

struct Reader<S: Source> {
    inner: Box<dyn SplitReader<S::Event>>,
    built: Arc<Built<S>>,
    rotating: Arc<Rotating<S>>,
}

impl<S: Source> SplitReader<S::Event> for Reader<S> {
    fn next(&mut self, now: Timestamp) -> Result<Next<S::Event>> {
        match self.inner.next(now) {
            Ok(Next::Bad { error, text }) => Ok(Next::Bad { error: hide(&error, &self.built.values), text }),
            next => next.map_err(|error| self.rotating.failed(&self.built, &error)),
        }
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.inner.checkpoint()
    }

    fn is_cheap_to_poll(&self) -> bool {
        self.inner.is_cheap_to_poll()
    }

    fn is_backfilling(&self) -> bool {
        self.inner.is_backfilling()
    }

    fn location(&self) -> String {
        self.inner.location()
    }

    fn progress(&self) -> Option<Progress> {
        self.inner.progress()
    }

    fn holds_watermark(&self) -> bool {
        self.inner.holds_watermark()
    }

    fn held_watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.inner.held_watermark(proposed)
    }

    fn lane(&self) -> Option<Lane<'_>> {
        self.inner.lane()
    }
}

impl<T, S: Sink<T>> Sink<T> for WithSecrets<S> {
    fn describe(&self) -> String {
        self.outline.describe()
    }

    fn linger(&self) -> Duration {
        self.outline.linger()
    }

    fn needs_event_time(&self) -> bool {
        self.outline.needs_event_time()
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        self.rotating.with(|built| built.inner.publish(id, events))
    }

    fn find_refused(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        self.rotating.with(|built| {
            let refused = built.inner.find_refused(id, events)?;
            Ok(refused.iter().map(|(at, error)| (*at, hide(error, &built.values))).collect())
        })
    }
}
