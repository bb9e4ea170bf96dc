//! Carries one pipeline's messages to one peer, one frame at a time, so that they arrive in order.
//!
//! A frame is answered on receipt. After a failure the queue is dropped: probes and reports repair the loss.

use super::message::{Generation, Message, encode_frame};
use super::news::News;
use crate::cluster::{Call, Cluster};
use keystead_base::clock;
use keystead_base::types::NodeId;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::time::Duration;

/// A frame is closed when it has this many bytes.
const FRAME_BYTES: usize = 1 << 20;
/// Further messages are dropped.
const MAX_QUEUED_BYTES: usize = 64 << 20;
const TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(50);

#[derive(Default)]
struct Queue {
    messages: VecDeque<Message>,
    bytes: usize,
    is_sending: bool,
}

pub(super) struct Link {
    pub node: NodeId,
    generation: Generation,
    epoch: Arc<AtomicU64>,
    cluster: Arc<dyn Cluster>,
    queue: Mutex<Queue>,
    failed: AtomicBool,
    news: Arc<News>,
}

impl Link {
    pub fn new(
        node: NodeId,
        generation: Generation,
        epoch: Arc<AtomicU64>,
        cluster: Arc<dyn Cluster>,
        news: Arc<News>,
    ) -> Arc<Self> {
        Arc::new(Link {
            node,
            generation,
            epoch,
            cluster,
            queue: Mutex::default(),
            failed: AtomicBool::new(false),
            news,
        })
    }

    pub fn send(self: &Arc<Self>, message: Message) {
        let mut queue = self.queue.lock();
        if queue.bytes < MAX_QUEUED_BYTES {
            queue.bytes += message.size();
            queue.messages.push_back(message);
        }
        if !std::mem::replace(&mut queue.is_sending, true) {
            drop(queue);
            clock::spawn(self.clone().drain());
        }
    }

    pub fn has_failure(&self) -> bool {
        self.failed.load(Relaxed)
    }

    /// Whether a frame has failed since the last call.
    pub fn take_failure(&self) -> bool {
        self.failed.swap(false, Relaxed)
    }

    async fn drain(self: Arc<Self>) {
        while let Some(messages) = self.next_frame() {
            // Read after the messages were made, so it is at least the epoch of the state that they came from.
            let frame = encode_frame(self.generation, self.epoch.load(SeqCst), &messages);
            if let Err(error) = self.cluster.call(self.node, Call::Frame, frame, TIMEOUT).await {
                tracing::debug!(%error, node = %self.node, "a pipeline's frame was not delivered");
                self.failed.store(true, Relaxed);
                self.news.note_change();
                *self.queue.lock() = Queue { is_sending: true, ..Queue::default() };
                clock::sleep(PAUSE_AFTER_FAILURE).await;
            }
        }
    }

    fn next_frame(&self) -> Option<Vec<Message>> {
        let mut queue = self.queue.lock();
        let (mut messages, mut bytes) = (Vec::new(), 0);
        while bytes < FRAME_BYTES
            && let Some(message) = queue.messages.pop_front()
        {
            bytes += message.size();
            messages.push(message);
        }
        queue.bytes -= bytes;
        queue.is_sending = !messages.is_empty();
        queue.is_sending.then_some(messages)
    }
}

#[cfg(test)]
mod tests;
