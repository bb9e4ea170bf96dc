//! Checks that a client's token belongs to this grid's history. Without the check, a watch that resumes after a
//! restore would wait silently for revisions that are gone, and skip the changes that reuse them.

use super::{WatchStream, Watching};
use crate::cluster::wire;
use crate::cluster::wire::kind;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, MapDescriptor, Origin, PartitionId, Position, WatchToken};
use keystead_net::peer::Lane;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a watch waits for the checks before it begins. It must be able to resume without leaders.
const CHECK_TIME: Duration = Duration::from_secs(1);
/// Between two attempts at the checks that could not be made.
const RETRY: Duration = Duration::from_secs(2);
/// Leaders that one watch asks at a time.
const AT_ONCE: usize = 64;

/// The checks that run alongside a watch; yields the error if one fails.
pub(super) type Refutation = BoxFuture<'static, Option<Error>>;

/// A token's unconfirmed claims.
struct Claims {
    map: String,
    origin: Option<Origin>,
    revisions: Vec<(PartitionId, u64)>,
}

impl Claims {
    fn are_confirmed(&self) -> bool {
        self.origin.is_none() && self.revisions.is_empty()
    }

    fn refuted(&self, what: String) -> Error {
        Error::new(Code::InvalidToken, what)
            .at(format!("map {:?}", self.map))
            .remedy("discard what was read with this token, and watch again with a snapshot and without a token")
    }
}

impl Watching {
    /// The origin of a token that is issued now.
    pub(crate) fn origin(&self) -> Origin {
        let me = self.directory.greeting();
        let log_position = self.hosting.parts.log.acknowledged().load(Ordering::Acquire);
        Origin { node: me.node, incarnation: me.incarnation, log_position }
    }

    /// Whether this peer's directory contains the moment at which it issued a token.
    pub(crate) fn is_own_history(&self, origin: Origin) -> bool {
        !self.directory.history(|history| history.lacks((origin.incarnation, origin.log_position)))
    }

    /// Checks a token as far as that is possible now, and returns the checks that remain.
    ///
    /// # Errors
    /// `InvalidToken`.
    pub(super) async fn check_token(
        self: &Arc<Self>,
        map: &MapDescriptor,
        token: &WatchToken,
        followed: &BTreeMap<PartitionId, Position>,
    ) -> Result<Option<Refutation>> {
        let revisions = followed.keys().filter_map(|partition| Some((*partition, token.revision(*partition)?)));
        let mut claims = Claims { map: map.name.clone(), origin: token.origin, revisions: revisions.collect() };
        self.check(&mut claims).await?;
        if claims.are_confirmed() {
            return Ok(None);
        }
        let watching = self.clone();
        let remaining = async move {
            while !claims.are_confirmed() {
                clock::sleep(RETRY).await;
                if let Err(error) = watching.check(&mut claims).await {
                    return Some(error);
                }
            }
            None
        };
        Ok(Some(remaining.boxed()))
    }

    async fn check(&self, claims: &mut Claims) -> Result<()> {
        let expires = Instant::now() + CHECK_TIME + self.hosting.parts.transport.longest_round_trip() * 3;
        let is_applied_here = |partition: PartitionId, revision: u64| {
            let hosted = self.hosting.get(partition.group());
            hosted.and_then(|hosted| hosted.state.feed().map(|feed| feed.extent().1)).unwrap_or(0) >= revision
        };
        claims.revisions.retain(|(partition, revision)| !is_applied_here(*partition, *revision));
        let asked = futures::stream::iter(std::mem::take(&mut claims.revisions))
            .map(|(partition, revision)| async move { (partition, revision, self.newest(partition, expires).await) });
        let origin = clock::timeout_at(expires, self.is_grid_history(claims.origin));
        let (answers, origin) = futures::future::join(asked.buffered(AT_ONCE).collect::<Vec<_>>(), origin).await;
        for (partition, revision, answer) in answers {
            match answer {
                Ok(newest) if newest < revision => {
                    return Err(claims.refuted(format!(
                        "the token is at revision {revision} of partition {partition}, which has only reached {newest}: \
                         the grid was restored, or the token is of another grid"
                    )));
                }
                Ok(_) => {}
                Err(_) => claims.revisions.push((partition, revision)),
            }
        }
        match origin {
            Ok(Ok(true)) => claims.origin = None,
            Ok(Ok(false)) => {
                let what = "the token is of another history: the grid was restored, or the token is of another grid";
                return Err(claims.refuted(what.to_owned()));
            }
            Ok(Err(_)) | Err(_) => {}
        }
        Ok(())
    }

    /// A partition's newest revision.
    async fn newest(&self, partition: PartitionId, expires: Instant) -> Result<u64> {
        let view = self.directory.view();
        if !view.is_retired(partition.group()) {
            return self.newest_revision(partition, expires).await;
        }
        Ok(view.retired_by(partition).and_then(|it| it.last_revision(partition)).unwrap_or(u64::MAX))
    }

    /// Asks the peer that issued a token. Fails if that cannot be done now.
    async fn is_grid_history(&self, origin: Option<Origin>) -> Result<bool> {
        let Some(origin) = origin else { return Ok(true) };
        if origin.node == self.directory.me() {
            return Ok(self.is_own_history(origin));
        }
        if self.directory.view().member(origin.node).is_none() {
            self.router.catch_up().await?;
            let view = self.directory.view();
            if view.member(origin.node).is_none() {
                return Ok(view.removed.contains_key(&origin.node));
            }
        }
        if !self.directory.is_alive(origin.node) {
            return Err(Error::new(Code::PeerUnreachable, "the peer that issued the token is down"));
        }
        let (transport, question) = (&self.hosting.parts.transport, wire::encode(&origin)?);
        wire::decode(
            &transport.call(origin.node, Lane::Watch, GroupId::META, kind::ORIGIN, question, CHECK_TIME).await?,
        )
    }
}

/// The messages of a watch, which end with an error if a remaining check fails.
pub(super) fn until_refuted(messages: WatchStream, refutation: Option<Refutation>) -> WatchStream {
    let Some(refutation) = refutation else { return messages };
    let next = |state: Option<(WatchStream, futures::future::Fuse<Refutation>)>| async move {
        let (mut messages, mut refutation) = state?;
        let item = tokio::select! {
            biased;
            Some(error) = &mut refutation => Err(error),
            message = messages.next() => message?,
        };
        let rest = item.is_ok().then_some((messages, refutation));
        Some((item, rest))
    };
    futures::stream::unfold(Some((messages, refutation.fuse())), next).boxed()
}
