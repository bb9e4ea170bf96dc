//! Closes the gap around the creation of the first user.
//!
//! A member that misses that entry would take the grid to be open, after a restart or behind a cut. So every member is
//! told first, and notes it on disk. From then on it refuses requests until it has the users, or until the meta group
//! shows that the creation has failed.

use super::Access;
use super::known::Known;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use std::time::Duration;
use tokio::sync::watch;

/// The first user is written within this time of the announcement, or not at all.
pub(super) const WRITE_WITHIN: Duration = Duration::from_secs(10);
/// After this time, current metadata without users proves that none will come. The rest of it is for a write that is
/// on its way to the meta group's leader.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// How long open streams wait for the announced user, so that those with a right to go on are not ended.
const STREAM_GRACE: Duration = Duration::from_secs(5);

impl Access {
    /// Stops serving as an open grid, also after a restart.
    ///
    /// # Errors
    /// When that cannot be noted on disk.
    pub(crate) async fn expect_users(&self) -> Result<()> {
        let _turn = self.noting.write().await;
        self.parts.metadata.note_expectation(true).await?;
        self.set_expected(Some(Instant::now()));
        Ok(())
    }

    /// Adds a member, unless it could miss the announcement. An announcement waits for this.
    ///
    /// # Errors
    /// `NotReady` while the first user is expected; those of `join`.
    pub(crate) async fn before_announcement(&self, join: impl Future<Output = Result<()>>) -> Result<()> {
        let _turn = self.noting.read().await;
        if self.awaits_users() {
            return Err(Error::new(Code::NotReady, "the grid's first user is being created"));
        }
        join.await
    }

    /// Waits for a change while the users are not known. False if the announced first user is overdue.
    pub(super) async fn sees_change_in_grace(&self, known: &mut watch::Receiver<Known>) -> bool {
        let announced = Some(known.borrow()).filter(|known| known.awaits_users()).and_then(|known| known.expected);
        match announced {
            Some(since) => clock::timeout_at(since + STREAM_GRACE, known.changed()).await.is_ok(),
            None => known.changed().await.is_ok(),
        }
    }

    /// Ends each expectation when it is clear what has become of it. Runs until the future is dropped.
    pub(crate) async fn settle_expectations(&self) {
        let (mut known, mut reported) = (self.known.subscribe(), None);
        loop {
            let since = known.wait_for(|known| known.expected.is_some()).await.ok().and_then(|known| known.expected);
            let Some(since) = since else { return };
            clock::sleep_until(since + GIVE_UP_AFTER).await;
            if let Err(error) = self.end_expectation(since).await {
                if self.awaits_users() && reported.replace(since) != Some(since) {
                    tracing::warn!(%error, "this peer stays closed until it learns whether the first user was created");
                }
                clock::sleep(RETRY_AFTER).await;
            }
        }
    }

    async fn end_expectation(&self, since: Instant) -> Result<()> {
        let metadata = &self.parts.metadata;
        metadata.catch_up().await?;
        self.follow(&metadata.view());
        let _turn = self.noting.write().await;
        if self.known.borrow().expected == Some(since) {
            // With users the note stays: it guards the peer if their copy could not be saved.
            if !self.has_sign_of_users() {
                metadata.note_expectation(false).await?;
                tracing::warn!("the announced first user was not created, so the grid is open again");
            }
            self.set_expected(None);
        }
        Ok(())
    }
}
