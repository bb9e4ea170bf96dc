//! Batches queued frames into one message, because a message costs far more than a frame.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::mpsc::UnboundedReceiver;

/// A queued frame, with a guard that is released when it leaves the queue.
pub(super) struct Queued<F, G> {
    pub(super) frame: F,
    pub(super) bytes: usize,
    /// Dropped when the frame is packed, or with the queue.
    pub(super) _held: G,
}

/// Bytes counted against a limit until dropped.
pub(super) struct HeldBytes {
    count: Arc<AtomicUsize>,
    bytes: usize,
}

impl HeldBytes {
    /// Reserves bytes; `None` if that would exceed the limit. One frame always fits when nothing else is held.
    pub(super) fn take(count: &Arc<AtomicUsize>, bytes: usize, limit: usize) -> Option<HeldBytes> {
        let fits = |held: usize| (held == 0 || held + bytes <= limit).then_some(held + bytes);
        count.try_update(Relaxed, Relaxed, fits).ok()?;
        Some(HeldBytes { count: count.clone(), bytes })
    }
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        self.count.fetch_sub(self.bytes, Relaxed);
    }
}

/// Waits for one frame and adds the other ready ones, up to about `limit` bytes. `None` when the queue is closed.
pub(super) async fn batch<F, G>(queue: &mut UnboundedReceiver<Queued<F, G>>, limit: usize) -> Option<Vec<F>> {
    let first = queue.recv().await?;
    // Other runnable tasks may have frames for the same connection.
    tokio::task::yield_now().await;
    let mut bytes = first.bytes;
    let mut frames = vec![first.frame];
    while bytes < limit {
        let Ok(next) = queue.try_recv() else { break };
        bytes += next.bytes;
        frames.push(next.frame);
    }
    Some(frames)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc;

    #[tokio::test]
    async fn ready_frames_travel_together_up_to_the_limit() {
        let (sender, mut queue) = mpsc::unbounded_channel();
        for frame in 0..5 {
            assert!(sender.send(Queued { frame, bytes: 40, _held: () }).is_ok());
        }
        drop(sender);
        assert_eq!(batch(&mut queue, 100).await, Some(vec![0, 1, 2]));
        assert_eq!(batch(&mut queue, 100).await, Some(vec![3, 4]));
        assert_eq!(batch(&mut queue, 100).await, None);
    }

    #[test]
    fn held_bytes_are_bounded_and_given_back() {
        let count = Arc::new(AtomicUsize::new(0));
        let large = HeldBytes::take(&count, 200, 100);
        assert!(large.is_some(), "a single frame passes");
        assert!(HeldBytes::take(&count, 1, 100).is_none());
        drop(large);
        assert!(HeldBytes::take(&count, 60, 100).is_some());
        assert_eq!(count.load(Relaxed), 0);
    }
}
