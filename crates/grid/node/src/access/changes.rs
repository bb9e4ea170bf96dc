//! Changes users and tokens in the meta group.

use super::caller::Identity;
use super::first_user::WRITE_WITHIN;
use super::{Access, Caller, Denial, Resource, Role, coded};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::NodeId;
use keystead_meta::{MetaView, RowChange, access as rows};
use keystead_security::access::{Accounts, Change, random_id};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// How long the first user waits for members that have only just started, and how often it looks.
const MEMBERS_WAIT: Duration = Duration::from_secs(2);
const MEMBERS_POLL: Duration = Duration::from_millis(50);

/// Computes row changes from the metadata. It runs again after a conflict.
pub(crate) type Plan<'a> = &'a (dyn Fn(&MetaView) -> Result<Vec<RowChange>> + Sync);

/// The cluster metadata, as the node provides it.
#[async_trait::async_trait]
pub(crate) trait Metadata: Send + Sync {
    /// The local copy.
    fn view(&self) -> Arc<MetaView>;

    /// Whether this peer has neither founded nor joined a grid.
    fn is_outside_a_grid(&self) -> bool;

    /// The names of the members that do not answer now.
    async fn unreachable(&self) -> Vec<String>;

    /// Makes every other member expect the first user. Returns the members, this one included.
    async fn announce_first_user(&self) -> Result<Vec<NodeId>>;

    /// Writes or removes this peer's note that the first user is expected.
    async fn note_expectation(&self, is_expected: bool) -> Result<()>;

    /// Brings the local copy up to date with every earlier change, within about a second.
    async fn catch_up(&self) -> Result<()>;

    /// Writes a change, and waits until the local copy has it.
    async fn change(&self, plan: Plan<'_>) -> Result<()>;
}

/// The accounts on both sides of a change.
pub struct Changed {
    pub before: Arc<Accounts>,
    pub after: Accounts,
}

impl Access {
    /// Whether the caller may set a password or create a token for a user. Users need their password for that, or a
    /// stolen token could outlive its revocation.
    pub fn check_issuer(&self, caller: &Caller, owner: &str) -> Result<(), Denial> {
        match caller.identity() {
            Identity::Password { user, .. } if user == owner => self.check_login(caller),
            _ => self.check(caller, Role::Admin, Resource::Grid),
        }
    }

    fn check_change(&self, caller: &Caller, accounts: &Accounts, change: &Change) -> Result<(), Denial> {
        let is_own = |id: &str| accounts.tokens().get(id).is_some_and(|token| Some(&*token.user) == caller.name());
        match change {
            Change::SetPassword { user, .. } | Change::CreateToken { user, .. } => self.check_issuer(caller, user),
            Change::RevokeToken { id } if is_own(id) => self.check_login(caller),
            _ => self.check(caller, Role::Admin, Resource::Grid),
        }
    }

    /// Checks, applies and audits a change. This peer enforces it when the call returns.
    ///
    /// # Errors
    /// `Unauthorized`; those of the change's rules; those of the meta group.
    pub async fn change(&self, caller: &Caller, change: &Change) -> Result<Changed> {
        let outcome = self.apply(caller, change).await;
        // The check has audited a refusal.
        if !outcome.as_ref().is_err_and(|error| error.code == Code::Unauthorized) {
            let (action, resource) = describe(change);
            self.audit(caller, action, &resource, outcome.as_ref().map(drop));
        }
        outcome
    }

    async fn apply(&self, caller: &Caller, change: &Change) -> Result<Changed> {
        let metadata = &self.parts.metadata;
        metadata.catch_up().await?;
        self.follow(&metadata.view());
        let (id, changed) = (random_id().map_err(coded)?, Mutex::new(None));
        let mut announced = None;
        if self.accounts().is_none() && matches!(change, Change::CreateUser { .. }) {
            self.check(caller, Role::Admin, Resource::Grid)?;
            // The announcement closes the grid for a while, so an invalid change must fail before it.
            let none = Accounts::new(String::new()).map_err(coded)?;
            self.changed(caller, &none, &id, change)?;
            self.wait_for_members().await?;
            let until = Instant::now() + WRITE_WITHIN;
            announced = Some((metadata.announce_first_user().await?, until));
            self.expect_users().await?;
            // To see the members that have joined meanwhile.
            metadata.catch_up().await?;
        }
        let plan = |view: &MetaView| {
            // The caller is checked against the users that the change replaces, so only one can be the first.
            self.follow(view);
            let before = match self.accounts() {
                Some(accounts) if accounts.includes(&id) => return Ok(Vec::new()),
                Some(accounts) => accounts,
                None => {
                    let grid = view.grid.as_ref().map(|grid| grid.row.grid.to_string());
                    Arc::new(Accounts::new(grid.unwrap_or_default()).map_err(coded)?)
                }
            };
            match announced.as_ref().filter(|_| self.accounts().is_none()) {
                None => self.check_change(caller, &before, change)?,
                Some((told, until)) if Instant::now() < *until && view.members.keys().all(|it| told.contains(it)) => {}
                Some(_) => {
                    let what = "the first user was not created: a peer has joined meanwhile, or the grid was too slow";
                    return Err(Error::new(Code::ConditionFailed, what).remedy("try again in half a minute"));
                }
            }
            let after = self.changed(caller, &before, &id, change)?;
            let changes = vec![rows::replace(view, after.encode().map_err(coded)?)];
            *changed.lock() = Some(Changed { before, after });
            Ok(changes)
        };
        metadata.change(&plan).await?;
        self.follow(&metadata.view());
        let changed = changed.into_inner();
        changed.ok_or_else(|| Error::internal("a change of users was written without being planned"))
    }

    /// The accounts after a change, unless that is invalid or would lock every admin out.
    fn changed(&self, caller: &Caller, before: &Accounts, id: &str, change: &Change) -> Result<Accounts> {
        let now_ms = self.parts.clock.unix_ms();
        let after = before.changed(id, change, now_ms).map_err(coded)?;
        let had_way_in = before.users().is_empty() || before.has_usable_admin(now_ms);
        if had_way_in && !after.has_usable_admin(now_ms) && !caller.is_trusted() && !is_embedded(caller) {
            return Err(Error::new(Code::ConditionFailed, "after this change no admin could log in")
                .remedy("give an admin a password or another token"));
        }
        Ok(after)
    }

    /// Checks that the announcement of the first user can reach every member.
    async fn wait_for_members(&self) -> Result<()> {
        let (metadata, until) = (&self.parts.metadata, Instant::now() + MEMBERS_WAIT);
        loop {
            let unreachable = metadata.unreachable().await.join(", ");
            if unreachable.is_empty() {
                return Ok(());
            }
            if Instant::now() >= until {
                let what =
                    format!("every member must learn of the first user, but these are unreachable: {unreachable}");
                return Err(Error::new(Code::ConditionFailed, what).remedy("start them, or remove them"));
            }
            clock::sleep(MEMBERS_POLL).await;
        }
    }

    /// Writes this peer's users back if the meta group has older ones, as it may after a forced recovery. Returns
    /// whether it did.
    ///
    /// # Errors
    /// Those of the meta group.
    pub(crate) async fn repair(&self) -> Result<bool> {
        let missing = |view: &MetaView| {
            self.follow(view);
            let is_ahead = |own: &Arc<Accounts>| {
                let stored = rows::stored(view).map(|(_, bytes)| Accounts::decode(bytes));
                stored.is_none_or(|stored| stored.is_ok_and(|stored| stored.generation() < own.generation()))
            };
            self.accounts().filter(is_ahead)
        };
        let metadata = &self.parts.metadata;
        if missing(&metadata.view()).is_none() {
            return Ok(false);
        }
        metadata.catch_up().await?;
        let is_missing = missing(&metadata.view()).is_some();
        let plan = |view: &MetaView| match missing(view) {
            Some(own) => Ok(vec![rows::replace(view, own.encode().map_err(coded)?)]),
            None => Ok(Vec::new()),
        };
        metadata.change(&plan).await.map(|()| is_missing)
    }
}

fn is_embedded(caller: &Caller) -> bool {
    matches!(caller.identity(), Identity::Peer(_))
}

/// A change's action and resource in the audit log.
fn describe(change: &Change) -> (&'static str, String) {
    let signed = |sign: char, grants: &[keystead_security::access::Grant]| -> String {
        grants.iter().map(|grant| format!(" {sign}{grant}")).collect()
    };
    match change {
        Change::CreateUser { user, grants, .. } => ("user.create", format!("user:{user}{}", signed('+', grants))),
        Change::DeleteUser { user } => ("user.delete", format!("user:{user}")),
        Change::SetPassword { user, .. } => ("user.password", format!("user:{user}")),
        Change::Grants { user, add, remove } => {
            ("user.grant", format!("user:{user}{}{}", signed('-', remove), signed('+', add)))
        }
        Change::CreateToken { id, user, .. } => ("token.create", format!("token:{id} user:{user}")),
        // A longer text may be the token itself.
        Change::RevokeToken { id } => ("token.revoke", format!("token:{}", id.chars().take(16).collect::<String>())),
    }
}
