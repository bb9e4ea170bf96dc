//! Keeps a peer's access control in step with the meta group, and keeps a copy of the users in the data directory.
//!
//! After a start, the local metadata may be from before the first user. The peer therefore answers nothing until its
//! metadata is current, or until it is clear that the meta group has no quorum. The copy then says whether there are
//! users. It also outlives a meta group that is rebuilt from an older replica.

use super::meta_store::MetaStore;
use crate::access::{Access, Metadata, Plan};
use crate::admin::status::Status;
use crate::cluster::directory::Directory;
use crate::cluster::ports::Ports;
use crate::cluster::wire::kind;
use crate::routing::router::Router;
use keystead_base::clock::{self, Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId};
use keystead_meta::MetaView;
use keystead_net::peer::Lane;
use keystead_security::access::Accounts;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The copy's name in the data directory.
pub(crate) const COPY_FILE: &str = "users";
/// The name of the empty file that says that the first user has been announced.
const EXPECTED_FILE: &str = "users-expected";
/// How long a member may take to note the announcement.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting peer waits for its own member row before it asks the meta group directly.
const MEMBER_ROW_WAIT: Duration = Duration::from_millis(500);
/// How long it keeps asking while a majority of the meta group seems to be alive.
const QUORUM_WAIT: Duration = Duration::from_secs(10);
/// Backoff after a failure to save or to write back the users.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// The cluster metadata as access control sees it.
pub(crate) struct UserMetadata {
    pub(crate) store: Arc<MetaStore>,
    pub(crate) router: Arc<Router>,
    pub(crate) status: Arc<Status>,
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl Metadata for UserMetadata {
    fn view(&self) -> Arc<MetaView> {
        self.store.directory().view()
    }

    fn is_outside_a_grid(&self) -> bool {
        self.store.directory().greeting().grid.is_none()
    }

    // Each is asked, because gossip takes a peer for alive for seconds after its crash.
    async fn unreachable(&self) -> Vec<String> {
        let (view, me) = (self.view(), self.store.directory().me());
        let members = view.members.values().map(|member| &member.row);
        let others = members.filter(|row| row.node != me && !view.removed.contains_key(&row.node));
        let asked = others
            .map(|row| async { self.status.report_of(row.node, false).await.is_none().then(|| row.name.clone()) });
        futures::future::join_all(asked.collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }

    async fn announce_first_user(&self) -> Result<Vec<NodeId>> {
        let (view, directory) = (self.view(), self.store.directory());
        let others = view.members.keys().filter(|node| **node != directory.me() && !view.removed.contains_key(node));
        let told = others.map(|node| async move {
            let (kind, payload) = (kind::EXPECT_USERS, bytes::Bytes::new());
            let call = self.status.transport.call(*node, Lane::Request, GroupId::META, kind, payload, ANNOUNCE_TIMEOUT);
            let Err(error) = call.await else { return Ok(()) };
            let (name, cause) = (directory.name_of(*node), error.brief());
            let what = format!("every member must learn of the first user, but {name} has not: {cause}");
            let remedy = "repair or remove it, and try again; the members that were told refuse requests for 30 s";
            Err(Error::new(Code::ConditionFailed, what).remedy(remedy))
        });
        futures::future::try_join_all(told.collect::<Vec<_>>()).await?;
        Ok(view.members.keys().copied().collect())
    }

    async fn note_expectation(&self, is_expected: bool) -> Result<()> {
        let parts = &self.status.hosting.parts;
        let (disk, path) = (parts.ports.disk.clone(), parts.data.join(EXPECTED_FILE));
        let write = move || if is_expected { disk.write_atomically(&path, &[]) } else { disk.remove(&path) };
        match run_on(&parts.ports.threads, ThreadKind::Backend, write).await? {
            Err(error) if is_expected || error.kind() != io::ErrorKind::NotFound => {
                Err(Error::new(Code::DiskFailed, format!("cannot change {EXPECTED_FILE}: {error}")))
            }
            _ => Ok(()),
        }
    }

    async fn catch_up(&self) -> Result<()> {
        self.store.catch_up().await.map_err(|error| self.router.for_clients(error))
    }

    async fn change(&self, plan: Plan<'_>) -> Result<()> {
        self.store.change(|view| Ok(((), plan(view)?))).await.map_err(|error| self.router.for_clients(error))
    }
}

/// The task that feeds [`Access`].
pub(crate) struct UserFollower {
    pub(crate) access: Arc<Access>,
    pub(crate) store: Arc<MetaStore>,
    pub(crate) ports: Ports,
    pub(crate) copy: PathBuf,
}

impl UserFollower {
    fn directory(&self) -> &Directory {
        self.store.directory()
    }

    /// Runs until the future is dropped.
    pub(crate) async fn work(&self) {
        let mut saved = self.load().await;
        if saved.is_none() && self.has_note().await {
            tracing::warn!(
                "the file {EXPECTED_FILE} announces a first user: this peer refuses requests until it has it"
            );
            self.access.set_expected(Some(Instant::now()));
        }
        self.wait_for_current_metadata().await;
        let mut view = self.directory().watch_view();
        self.access.follow(&self.directory().view());
        self.access.settle();
        // Saving and repairing may take long, and must not delay a revocation.
        let mut follower = view.clone();
        let follow = async {
            while follower.changed().await.is_ok() {
                self.access.follow(&self.directory().view());
            }
        };
        let keep = async {
            let mut has_warned = false;
            loop {
                view.mark_unchanged();
                self.access.follow(&self.directory().view());
                if self.access.can_be_bypassed() && !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!("the grid has users but TLS is not required: anyone who can connect can be a peer");
                }
                if !self.keep_copy(&mut saved).await {
                    clock::sleep(RETRY_BACKOFF).await;
                } else if view.changed().await.is_err() {
                    return;
                }
            }
        };
        futures::future::join3(follow, keep, self.access.settle_expectations()).await;
    }

    /// Whether the first user was announced before this start. A note that cannot be read counts.
    async fn has_note(&self) -> bool {
        let (disk, path) = (self.ports.disk.clone(), self.copy.with_file_name(EXPECTED_FILE));
        let read = run_on(&self.ports.threads, ThreadKind::Backend, move || disk.read(&path)).await;
        !read.is_ok_and(|read| read.is_err_and(|error| error.kind() == io::ErrorKind::NotFound))
    }

    /// Reads the copy, which only a peer that was in a grid before this start can have.
    async fn load(&self) -> Option<Arc<Accounts>> {
        let grid = self.directory().greeting().grid?.to_string();
        let (disk, path) = (self.ports.disk.clone(), self.copy.clone());
        let read = run_on(&self.ports.threads, ThreadKind::Backend, move || disk.read(&path)).await;
        let copy = match read.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => Err(error.to_string()),
            Ok(bytes) => Accounts::decode(&bytes).map_err(|problem| problem.cause),
        };
        match copy {
            Ok(accounts) if accounts.grid() != grid => {}
            Ok(accounts) => self.access.load(Some(accounts)),
            Err(error) => {
                let file = self.copy.display();
                tracing::error!(error, %file, "this peer refuses requests until it has the users from the meta group");
                self.access.load(None);
            }
        }
        self.access.accounts()
    }

    async fn wait_for_current_metadata(&self) {
        let directory = self.directory();
        let (me, incarnation) = (directory.me(), directory.identity().incarnation);
        let mut view = directory.watch_view();
        let mut asking_since = None;
        loop {
            // The row was written after this start, so metadata that has it is newer than the start.
            let has_own_row = |view: &Arc<MetaView>| view.member(me).is_some_and(|row| row.incarnation == incarnation);
            if clock::timeout(MEMBER_ROW_WAIT, async { view.wait_for(has_own_row).await.is_ok() }).await.is_ok() {
                return;
            }
            // A new peer has no earlier knowledge to fall back on. Nor has one that is replaying the log from before
            // it joined.
            let stale = directory.view();
            let was_member = stale.member(me).is_some() || (stale.grid.is_none() && incarnation.0 > 1);
            if directory.greeting().grid.is_none() {
                continue;
            }
            if !was_member {
                // `doctor` must be able to say why a peer that has joined gets no metadata.
                if stale.grid.is_none() && self.store.catch_up().await.is_err() {
                    self.access.cut_off();
                }
                continue;
            }
            if self.store.catch_up().await.is_ok() {
                return;
            }
            // Metadata that arrives later starts from before the first user, so the grid must not count as open.
            if stale.grid.is_none() && self.access.accounts().is_none() {
                self.access.cut_off();
                continue;
            }
            let since = *asking_since.get_or_insert_with(Instant::now);
            let voters = stale.replicas(GroupId::META);
            let alive = voters.iter().filter(|(_, node)| directory.is_alive(*node)).count();
            if 2 * alive <= voters.len() || since.elapsed() >= QUORUM_WAIT {
                return;
            }
        }
    }

    /// Saves the users if they have changed, and writes them back if the meta group has lost them. Returns whether
    /// nothing is left to do.
    async fn keep_copy(&self, saved: &mut Option<Arc<Accounts>>) -> bool {
        let Some(accounts) = self.access.accounts() else { return true };
        let mut is_saved = saved.as_ref() == Some(&accounts);
        if !is_saved {
            let (disk, path, copy) = (self.ports.disk.clone(), self.copy.clone(), accounts.clone());
            let write = move || disk.write_atomically(&path, &copy.encode().map_err(io::Error::other)?);
            let written = run_on(&self.ports.threads, ThreadKind::Backend, write).await;
            match written.unwrap_or_else(|error| Err(io::Error::other(error))) {
                Ok(()) => (*saved, is_saved) = (Some(accounts), true),
                Err(error) => tracing::error!(%error, file = %self.copy.display(), "could not save the users"),
            }
        }
        match self.access.repair().await {
            Ok(true) => tracing::warn!("the meta group had lost changes of users; they are restored from this peer"),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(%error, "could not compare the users with the meta group's");
                return false;
            }
        }
        is_saved
    }
}
