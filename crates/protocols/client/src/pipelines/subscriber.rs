//! Reads a subscription sink, and resumes on another peer when its stream breaks.

use super::calls::is_final;
use super::{RunningPipeline, SubscriptionToken};
use crate::core::Peer;
use crate::peers::error_of;
use crate::retry::Delivery;
use grid_proto::keystead::v1;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_wire::pipelines as convert;
use keystead_wire::report::{Output, OutputPage};
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::marker::PhantomData;
use std::time::Duration;
use tonic::Streaming;

/// A peer that sends nothing for this long is abandoned; an idle stream has a page every two seconds.
const SILENCE: Duration = Duration::from_secs(8);

/// Reads the committed outputs of a subscription sink: each once, in order within a partition, through any failover.
///
/// The grid keeps outputs until [`Subscriber::acknowledge`], and slows the pipeline down when too many are waiting.
/// Acknowledge after every batch, or at the latest when no output comes: the pipeline may be waiting for it.
/// To survive a crash of the reading program, store [`Subscriber::token`] with the effects of the outputs, then
/// acknowledge, and start again with [`Subscriber::resume_from`].
///
/// The reading methods are cancel safe.
pub struct Subscriber<T> {
    pipeline: RunningPipeline,
    sink: String,
    token: SubscriptionToken,
    stream: Option<(Peer, Streaming<v1::OutputPage>)>,
    /// The page that is being consumed, and the index of its next output.
    page: Option<(OutputPage, usize)>,
    has_ended: bool,
    events: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Subscriber<T> {
    /// The next output; `None` after the last one of a finished pipeline.
    ///
    /// # Errors
    /// As [`Subscriber::next_outputs`]; `ValueMismatch` if the output is not a `T`, which leaves it unconsumed.
    pub async fn next(&mut self) -> Result<Option<T>> {
        self.fill().await?;
        let Some(output) = self.peek() else { return Ok(None) };
        let event = serde_json::from_slice(&output.json).map_err(|error| {
            let what = format!("an output of {} cannot be read as {}: {error}", self.sink, type_name::<T>());
            Error::new(Code::ValueMismatch, what).remedy("subscribe with the sink's type, or with serde_json::Value")
        })?;
        self.consume();
        Ok(Some(event))
    }

    /// The outputs that have arrived, at least one; `None` after the last one of a finished pipeline.
    ///
    /// # Errors
    /// As [`Subscriber::next`].
    pub async fn next_batch(&mut self) -> Result<Option<Vec<T>>> {
        let Some(first) = self.next().await? else { return Ok(None) };
        let mut events = vec![first];
        // An output that cannot be read ends the batch; the next call reports it.
        while let Some(event) = self.peek().and_then(|output| serde_json::from_slice(&output.json).ok()) {
            events.push(event);
            self.consume();
        }
        Ok(Some(events))
    }
}

impl<T> Subscriber<T> {
    pub(super) fn new(pipeline: RunningPipeline, sink: &str) -> Self {
        let (sink, token) = (sink.to_owned(), SubscriptionToken::default());
        Subscriber { pipeline, sink, token, stream: None, page: None, has_ended: false, events: PhantomData }
    }

    /// Continues after the outputs that a token covers.
    #[must_use]
    pub fn resume_from(self, token: SubscriptionToken) -> Self {
        Subscriber { token, stream: None, page: None, has_ended: false, ..self }
    }

    /// Covers exactly the outputs that have been returned.
    pub fn token(&self) -> &SubscriptionToken {
        &self.token
    }

    /// As [`Subscriber::next_batch`], undecoded and with each output's partition, position and time: at most
    /// `limit` outputs, and at least one.
    ///
    /// # Errors
    /// `NoSuchJob` for an unknown sink or a cancelled pipeline, `InvalidToken` for a token of another sink or launch,
    /// `Compacted` if outputs after the token were acknowledged; the last peer's error if none answers for the
    /// client's deadline.
    pub async fn next_outputs(&mut self, limit: usize) -> Result<Option<Vec<Output>>> {
        self.fill().await?;
        let mut outputs = Vec::new();
        while let Some(output) = self.peek().filter(|_| outputs.len() < limit.max(1)) {
            outputs.push(output.clone());
            self.consume();
        }
        Ok(Some(outputs).filter(|outputs| !outputs.is_empty()))
    }

    /// Lets the grid delete the outputs that have been returned. It works on whole batches: those of a batch that
    /// [`Subscriber::next`] has returned only in part stay until a later call.
    ///
    /// # Errors
    /// What the grid answers, or `PeerUnreachable`.
    pub async fn acknowledge(&mut self) -> Result<()> {
        let Some(token) = self.token.page.clone() else { return Ok(()) };
        let (pipeline, sink) = (self.pipeline.name.clone(), self.sink.clone());
        let request = v1::AcknowledgeRequest { pipeline, sink, token, deadline_ms: 0 };
        let reply = self.pipeline.pipelines.call(request, |mut stub, request, deadline_ms| {
            Box::pin(async move { stub.acknowledge(v1::AcknowledgeRequest { deadline_ms, ..request }).await })
        });
        reply.await.map(drop)
    }

    fn peek(&self) -> Option<&Output> {
        self.page.as_ref().and_then(|(page, at)| page.outputs.get(*at))
    }

    fn consume(&mut self) {
        if let Some((page, at)) = &self.page
            && let Some(output) = page.outputs.get(*at)
        {
            self.token.consume(output);
        }
        self.settle();
    }

    /// Skips the outputs that the token covers, and moves the token past the page once none is left.
    fn settle(&mut self) {
        let Some((page, at)) = &mut self.page else { return };
        while page.outputs.get(*at).is_some_and(|output| self.token.covers(output)) {
            *at += 1;
        }
        if *at == page.outputs.len() {
            self.token.pass(page.token.clone(), &page.outputs);
            self.has_ended = page.is_last;
            self.page = None;
        }
    }

    /// Receives pages until one has a new output or the subscription ends.
    async fn fill(&mut self) -> Result<()> {
        let mut give_up = None;
        while self.page.is_none() && !self.has_ended {
            let (peer, pages) = match &mut self.stream {
                Some(stream) => stream,
                none => none.insert(Box::pin(open(&self.pipeline, &self.sink, &self.token)).await?),
            };
            let lost = |what: &str| Error::new(Code::PeerUnreachable, what).at(&**peer);
            let error = match clock::timeout(SILENCE, pages.message()).await {
                Ok(Ok(Some(page))) => {
                    self.page = Some((convert::outputs_from_wire(page), 0));
                    self.settle();
                    give_up = None;
                    continue;
                }
                Ok(Ok(None)) => lost("the peer ended the subscription"),
                Ok(Err(status)) => error_of(&status),
                Err(clock::Elapsed) => lost("the peer has been silent"),
            };
            let pipelines = &self.pipeline.pipelines;
            pipelines.failed(peer, &error);
            self.stream = None;
            let config = &pipelines.client.shared.config;
            if is_final(&error) || Instant::now() >= *give_up.get_or_insert(Instant::now() + config.deadline) {
                return Err(error);
            }
            clock::sleep(config.backoff_max).await;
        }
        Ok(())
    }
}

async fn open(
    pipeline: &RunningPipeline,
    sink: &str,
    token: &SubscriptionToken,
) -> Result<(Peer, Streaming<v1::OutputPage>)> {
    let request =
        v1::SubscribeRequest { pipeline: pipeline.name.clone(), sink: sink.to_owned(), token: token.page.clone() };
    let pipelines = &pipeline.pipelines;
    pipelines
        .attempts(Delivery::Read, request, |mut stub, request, _| {
            Box::pin(async move { stub.subscribe(request).await })
        })
        .await
}
