//! What this peer knows of the users. It only moves forward: no older metadata removes a user or revives a token.

use super::Access;
use keystead_base::clock::{self, Instant};
use keystead_meta::{MetaView, access as rows};
use keystead_security::access::{Accounts, Digest};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a request waits for a starting peer to learn the users. That takes a write in the meta group, and perhaps an
/// election. It is below the default deadline, so that a client can still try another peer.
const STARTUP_WAIT: Duration = Duration::from_secs(8);

#[derive(Default)]
pub(super) struct Known {
    /// Whether the metadata is as current as it can get since the start.
    is_settled: bool,
    /// Whether users exist that this peer could not read.
    is_damaged: bool,
    /// Whether the peer has tried and failed to get any metadata since its restart.
    is_cut_off: bool,
    /// When the first user was announced, or the peer started with a note of that.
    pub(super) expected: Option<Instant>,
    pub(super) accounts: Option<Arc<Accounts>>,
    /// The hashes of the members' own tokens, by node id.
    pub(super) peers: BTreeMap<String, Digest>,
    /// The versions of the metadata and of its row of users that were read last.
    view_version: u64,
    row_revision: Option<u64>,
}

impl Known {
    pub(super) fn is_complete(&self) -> bool {
        self.is_settled && !self.is_damaged && !self.awaits_users()
    }

    pub(super) fn awaits_users(&self) -> bool {
        self.expected.is_some() && self.accounts.is_none()
    }

    fn adopt(&mut self, accounts: Accounts) {
        self.is_damaged = false;
        if self.accounts.as_ref().is_none_or(|known| known.generation() <= accounts.generation()) {
            self.accounts = Some(Arc::new(accounts));
        }
    }
}

impl Access {
    /// `change` returns whether open streams must be checked again.
    fn update(&self, change: impl FnOnce(&mut Known) -> bool) {
        self.known.send_if_modified(|known| {
            let is_changed = change(known);
            self.is_open.store(known.is_complete() && known.accounts.is_none(), Ordering::Release);
            is_changed
        });
    }

    /// Takes the users and the members' tokens from the metadata.
    pub fn follow(&self, view: &MetaView) {
        self.update(|known| {
            if view.version <= known.view_version {
                return false;
            }
            known.view_version = view.version;
            let peers = rows::peer_tokens(view);
            let has_other_peers = std::mem::replace(&mut known.peers, peers) != known.peers;
            let row = rows::stored(view).filter(|(revision, _)| known.row_revision != Some(*revision));
            let Some((revision, bytes)) = row else { return has_other_peers };
            known.row_revision = Some(revision);
            match Accounts::decode(bytes) {
                Ok(accounts) => known.adopt(accounts),
                Err(problem) => {
                    tracing::error!(%problem, "this peer refuses all users");
                    known.is_damaged = true;
                }
            }
            true
        });
    }

    /// Takes the users from this peer's own copy; `None` if that is damaged.
    pub(crate) fn load(&self, copy: Option<Accounts>) {
        self.update(|known| {
            match copy {
                Some(accounts) => known.adopt(accounts),
                None => known.is_damaged |= known.accounts.is_none(),
            }
            true
        });
    }

    /// Starts to answer requests with what is known.
    pub(crate) fn settle(&self) {
        self.update(|known| !std::mem::replace(&mut known.is_settled, true));
    }

    pub(crate) fn set_expected(&self, since: Option<Instant>) {
        self.update(|known| std::mem::replace(&mut known.expected, since) != since);
    }

    /// Records that the peer has restarted without metadata or a copy of the users, and cannot get them.
    pub(crate) fn cut_off(&self) {
        self.update(|known| !std::mem::replace(&mut known.is_cut_off, true));
    }

    /// Whether the peer has nothing of any grid to reveal, and is not about to get it.
    pub(super) fn has_no_metadata(&self, known: &Known) -> bool {
        let metadata = &self.parts.metadata;
        let may_have_users = known.is_damaged || known.awaits_users();
        metadata.is_outside_a_grid() || (known.is_cut_off && !may_have_users && metadata.view().grid.is_none())
    }

    /// Whether users are known to exist, even if this peer cannot read them.
    pub fn has_sign_of_users(&self) -> bool {
        let known = self.known.borrow();
        known.accounts.is_some() || known.is_damaged
    }

    /// Whether the first user has been announced, and has not arrived.
    pub fn awaits_users(&self) -> bool {
        self.known.borrow().awaits_users()
    }

    /// Whether the grid is known to have no users.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Whether this peer knows which users there are.
    pub fn is_known(&self) -> bool {
        self.is_open.load(Ordering::Acquire) || self.known.borrow().is_complete()
    }

    /// Gives a peer that is starting time to learn the users.
    pub async fn wait_until_known(&self) {
        if !self.is_known() {
            let mut known = self.known.subscribe();
            let is_over = |known: &Known| (known.is_settled && !known.awaits_users()) || self.has_no_metadata(known);
            let _ = clock::timeout(STARTUP_WAIT, async { known.wait_for(is_over).await.is_ok() }).await;
        }
    }

    /// Waits until this peer knows the users, for protocols whose clients do not retry. Returns whether it does.
    pub async fn is_known_within(&self, timeout: Duration) -> bool {
        let mut known = self.known.subscribe();
        self.is_known()
            || clock::timeout(timeout, async { known.wait_for(Known::is_complete).await.is_ok() })
                .await
                .unwrap_or(false)
    }

    /// Tries to learn of every change that was made on any peer before this call.
    pub async fn refresh(&self) {
        // Without a quorum nothing can have changed.
        drop(self.parts.metadata.catch_up().await);
        self.follow(&self.parts.metadata.view());
    }

    /// The fields of this peer's member row that let other peers recognise its own token.
    pub(crate) fn member_fields(&self) -> impl Iterator<Item = (String, serde_json::Value)> {
        self.own_token.iter().map(|(token, _)| rows::peer_token_field(token.hash))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Access, Caller, Metadata, Origin, Parts, Plan, Resource, Role};
    use keystead_base::clock::{self, Inline, SystemClock};
    use keystead_base::error::{Code, Result};
    use keystead_base::types::NodeId;
    use keystead_meta::MetaView;
    use keystead_net::Remote;
    use std::sync::Arc;
    use std::time::Duration;

    /// The metadata of a member that has not heard from the meta group yet.
    struct Behind;

    #[async_trait::async_trait]
    impl Metadata for Behind {
        fn view(&self) -> Arc<MetaView> {
            Arc::default()
        }

        fn is_outside_a_grid(&self) -> bool {
            false
        }

        async fn unreachable(&self) -> Vec<String> {
            Vec::new()
        }

        async fn announce_first_user(&self) -> Result<Vec<NodeId>> {
            std::future::pending().await
        }

        async fn note_expectation(&self, _: bool) -> Result<()> {
            std::future::pending().await
        }

        async fn catch_up(&self) -> Result<()> {
            std::future::pending().await
        }

        async fn change(&self, _: Plan<'_>) -> Result<()> {
            std::future::pending().await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_outwaits_a_slow_start_but_not_an_endless_one() {
        let data = tempfile::tempdir().expect("a directory");
        let parts = Parts {
            metadata: Arc::new(Behind),
            clock: Arc::new(SystemClock),
            threads: Arc::new(Inline),
            node: NodeId(1),
            data: data.path().to_owned(),
            requires_tls: false,
        };
        let access = Access::new(parts).expect("is created");
        let caller = Caller::anonymous(Origin { protocol: "grpc", remote: Remote::plaintext("127.0.0.1:1") });
        let permit = || access.permit(&caller, Role::Write, Resource::Grid);
        assert!(permit().await.is_err_and(|denial| denial.error.code == Code::NotReady));

        let slow_start = async {
            clock::sleep(Duration::from_secs(5)).await;
            access.settle();
        };
        assert!(tokio::join!(permit(), slow_start).0.is_ok());
    }
}
