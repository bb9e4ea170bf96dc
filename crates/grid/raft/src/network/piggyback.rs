//! Piggybacks commit notifications on appends that carry entries. While entries are frequent, an empty append to a
//! follower lingers and is dropped if one with entries follows, since that carries the newer commit index. Appends with
//! entries are never delayed, and neither is the notification after an isolated write.
//!
//! The leader has already responded to the client by then. Only the follower's applied state, which local reads see, is
//! delayed. The linger time is short if that replica's changes are being watched.

use crate::types::TypeConfig;
use futures::{Stream, StreamExt, stream};
use keystead_base::clock::{self, Instant};
use openraft::raft::AppendEntriesRequest;
use std::time::Duration;

type Append = AppendEntriesRequest<TypeConfig>;

struct Piggyback<S, P> {
    appends: S,
    ended: bool,
    linger: P,
    /// When entries were last sent.
    last: Option<Instant>,
    /// The time between the last two appends with entries.
    between: Duration,
}

impl<S: Stream<Item = Append> + Unpin, P: Fn() -> Duration> Piggyback<S, P> {
    async fn take(&mut self) -> Option<Append> {
        if self.ended {
            return None;
        }
        let taken = self.appends.next().await;
        self.ended = taken.is_none();
        taken
    }

    async fn next(mut self) -> Option<(Append, Self)> {
        let mut next = self.take().await?;
        let linger = (self.linger)();
        if next.entries.is_empty() && self.between < linger {
            let until = Instant::now() + linger;
            while next.entries.is_empty()
                && let Ok(Some(later)) = clock::timeout_at(until, self.take()).await
            {
                next = later;
            }
        }
        if !next.entries.is_empty() {
            let now = Instant::now();
            self.between = self.last.map_or(Duration::MAX, |last| now - last);
            self.last = Some(now);
        }
        Some((next, self))
    }
}

/// Wraps the appends so that commit notifications linger for up to `linger`.
pub(super) fn piggybacked<S, P>(appends: S, linger: P) -> impl Stream<Item = Append> + Unpin + Send
where
    S: Stream<Item = Append> + Unpin + Send,
    P: Fn() -> Duration + Send,
{
    let gathering = Piggyback { appends, ended: false, linger, last: None, between: Duration::MAX };
    Box::pin(stream::unfold(gathering, Piggyback::next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc_codec::log_id;
    use crate::types::{Entry, EntryPayload, LeaderId, Vote};
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    fn append(commit: u64, entry: Option<u64>) -> Append {
        AppendEntriesRequest {
            vote: Vote { leader_id: LeaderId { term: 1, voted_for: 1 }, committed: true },
            prev_log_id: None,
            leader_commit: Some(log_id(1, commit)),
            entries: entry
                .map(|at| Entry { log_id: log_id(1, at), payload: EntryPayload::Blank })
                .into_iter()
                .collect(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_waits_for_entries_that_come_often_and_entries_wait_for_nothing() {
        let (sender, receiver) = mpsc::unbounded_channel();
        let linger = Duration::from_millis(40);
        let mut piggybacked = piggybacked(UnboundedReceiverStream::new(receiver), move || linger);
        let start = Instant::now();
        let send = |commit, entry| sender.send(append(commit, entry)).expect("listens");
        let told = |next: Option<Append>| {
            let next = next.expect("one");
            (next.leader_commit.map_or(0, |id| id.index), next.entries.len())
        };
        send(1, Some(2));
        send(2, None);
        send(2, Some(3));
        assert_eq!(told(piggybacked.next().await), (1, 1));
        assert_eq!(told(piggybacked.next().await), (2, 0), "sent immediately after an isolated write");
        assert_eq!(told(piggybacked.next().await), (2, 1));
        for (commit, entry) in [(3, None), (4, None), (4, Some(5)), (5, None)] {
            send(commit, entry);
        }
        assert_eq!(told(piggybacked.next().await), (4, 1), "the commits were piggybacked");
        assert_eq!(start.elapsed(), Duration::ZERO);
        assert_eq!((told(piggybacked.next().await), start.elapsed()), ((5, 0), linger), "it waits no longer");
        send(6, None);
        drop(sender);
        assert_eq!(told(piggybacked.next().await), (6, 0), "the last commit is sent although nothing follows");
        assert_eq!(start.elapsed(), linger);
        assert!(piggybacked.next().await.is_none());
    }
}
