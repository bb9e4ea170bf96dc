//! Takes pushed events to the instance that hosts their source, and waits for their commit.

use super::{Answer, Leader, Request, find_node, unexpected};
use crate::exchange::PushRequest;
use crate::layout::Layout;
use crate::runtime::Runtime;
use crate::service::Push;
use crate::stored::producer_key;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_meta::pipelines::{PipelineRow, PipelineState};
use keystead_partition::rows::decode_number;
use keystead_stream::engine::Role;
use tokio::sync::oneshot;

const MAX_PRODUCER_BYTES: usize = 128;
const MAX_PUSH_BYTES: usize = 1 << 20;
const MAX_PUSH_EVENTS: usize = 65_536;
/// The requests that may wait for one source; further ones are refused.
const MAX_WAITING: usize = 1_024;
const MAX_WAITING_BYTES: usize = 8 << 20;

fn size(push: &Push) -> usize {
    push.events.iter().map(|event| event.len()).sum()
}

impl Runtime {
    pub(crate) async fn push_to(&self, row: &PipelineRow, source: &str, push: Push, until: Instant) -> Result<u64> {
        let node = find_node(row, source, "push source", |role| matches!(role, Role::Push { .. }))?;
        if !(1..=MAX_PRODUCER_BYTES).contains(&push.producer.len()) {
            let remedy = format!("name the producer with 1 to {MAX_PRODUCER_BYTES} bytes");
            return Err(Error::new(Code::InvalidName, "the producer's name is empty or too long").remedy(remedy));
        }
        if size(&push) > MAX_PUSH_BYTES || push.events.len() > MAX_PUSH_EVENTS {
            let what = format!("a push holds at most {MAX_PUSH_EVENTS} events and {MAX_PUSH_BYTES} bytes");
            return Err(Error::new(Code::TooLarge, what).remedy("push fewer or smaller events at a time"));
        }
        let layout = Layout::new(row, &self.env.cluster.view());
        // The host keeps its first slot in a split.
        match self.ask_at(row, layout.slots(layout.host(node, 0)).first.0, Request::Push { node, push }, until).await?.0
        {
            Answer::Pushed(next) => Ok(next),
            _ => Err(unexpected()),
        }
    }
}

impl Leader<'_> {
    pub(super) async fn push(&self, node: usize, push: Push) -> Result<Answer> {
        let Some(endpoint) = self.endpoint() else { return self.push_while_stopped(node, &push).await };
        let (reply, committed) = oneshot::channel();
        {
            let mut shared = endpoint.shared();
            let waiting = shared.pushes.entry(node).or_default();
            waiting.retain(|request| !request.reply.is_closed());
            let bytes: usize = waiting.iter().map(|request| size(&request.push)).sum();
            if waiting.len() >= MAX_WAITING || bytes >= MAX_WAITING_BYTES {
                return Err(
                    Error::new(Code::Overloaded, "too many pushes are waiting").remedy("push the same events again")
                );
            }
            waiting.push(PushRequest { push, reply });
        }
        endpoint.wake.notify_one();
        drop(endpoint);
        let stopped = |_| Error::new(Code::OutcomeUnknown, "the source stopped before it answered");
        let next = committed.await.map_err(stopped)?;
        if next.is_err() {
            // A refusal has no commit behind it, and a deposed leader may lack the producer's latest events.
            self.port.confirm().await?;
        }
        next.map(Answer::Pushed)
    }

    /// Without an instance only a repeated push succeeds: its answer may have been lost when the pipeline finished.
    async fn push_while_stopped(&self, node: usize, push: &Push) -> Result<Answer> {
        self.runtime.env.cluster.refresh().await?;
        let view = self.runtime.env.cluster.view();
        let state = view.pipelines.get(&self.row.name).map_or(self.row.state, |each| each.row.state);
        self.port.confirm().await?;
        let stored = self.port.rows.get(&producer_key(self.layout.progress(node), &push.producer))?;
        let next = stored.and_then(|row| decode_number(&row)).unwrap_or(0);
        let is_repeated = push.events.is_empty() || push.first.saturating_add(push.events.len() as u64) <= next;
        let what = format!("pipeline {:?} is {}", self.row.name, state.name());
        match state {
            _ if is_repeated && (!push.finish || state == PipelineState::Finished) => Ok(Answer::Pushed(next)),
            PipelineState::Running => Err(Error::new(Code::NotReady, "the source is starting").remedy("push again")),
            PipelineState::Paused => Err(Error::new(Code::Overloaded, what).remedy("resume it, and push again")),
            _ => Err(Error::new(Code::ConditionFailed, what).remedy("`keystead pipeline show` says more")),
        }
    }
}
