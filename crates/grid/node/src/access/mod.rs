//! Who may do what. Every protocol identifies its callers with [`Access::authenticate`], and passes each request
//! through [`Access::check`].
//!
//! A [`Caller`] holds only an identity. Grants are looked up at each check, so a change reaches open connections.
//! `docs/ACCESS.md` is the guide.

mod audit;
mod caller;
mod changes;
mod denial;
mod first_user;
#[cfg(test)]
mod fuzz;
mod known;
mod login;
mod refusal;

pub use caller::Caller;
pub use caller::Credentials;
pub use caller::Origin;
pub(crate) use changes::{Metadata, Plan};
pub use denial::{Denial, DenialKind};
pub use keystead_security::access::Resource;
pub use keystead_security::access::Role;
pub use login::Scram;
pub use refusal::coded;

use caller::Identity;
use keystead_base::clock::{self, Instant, Threads, WallClock};
use keystead_base::error::{Error, Result};
use keystead_base::types::NodeId;
use keystead_security::access::{Accounts, AuditLog, Grant, TokenKind, TokenText, User};
use known::Known;
use refusal::Refusal;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// How often a long stream compares its token's expiry with the wall clock, which may jump.
const EXPIRY_POLL: Duration = Duration::from_secs(10);

/// What [`Access`] needs of its peer.
pub(crate) struct Parts {
    pub(crate) metadata: Arc<dyn Metadata>,
    pub(crate) clock: Arc<dyn WallClock>,
    pub(crate) threads: Arc<dyn Threads>,
    pub(crate) node: NodeId,
    pub(crate) data: PathBuf,
    pub(crate) requires_tls: bool,
}

/// The options of a peer that concern access.
#[derive(Default)]
pub struct Options {
    pub insecure: bool,
    /// Replaces the audit log in the data directory, and is also written while there are no users.
    pub audit_log: Option<AuditLog>,
}

/// A peer's access control.
pub struct Access {
    parts: Parts,
    options: OnceLock<Options>,
    known: watch::Sender<Known>,
    /// Whether the grid is known to have no users. Spares each request a lock.
    is_open: AtomicBool,
    /// The token of the program that embeds this peer, and its text.
    own_token: Option<(TokenText, String)>,
    logins: Arc<login::Logins>,
    default_audit_log: AuditLog,
    /// Held while the note about the first user is written or removed, and shared by joins.
    noting: tokio::sync::RwLock<()>,
}

/// What a caller's identity amounts to at the moment.
enum Rights<'a> {
    All,
    /// Those of an anonymous caller on a peer that has no metadata of any grid.
    Inspect,
    Of(&'a User),
}

impl Access {
    /// Refuses everything until [`Access::settle`].
    pub(crate) fn new(parts: Parts) -> Result<Self> {
        // The simulator, whose threads are inline, must not depend on the system's random numbers.
        let own_token = (!parts.threads.inline()).then(|| TokenText::generate(TokenKind::Peer, parts.node.to_string()));
        Ok(Access {
            own_token: own_token.transpose().map_err(coded)?,
            options: OnceLock::new(),
            known: watch::Sender::default(),
            is_open: AtomicBool::new(false),
            logins: Arc::new(login::Logins::new(Instant::now())),
            default_audit_log: audit::default_log(&parts),
            noting: Default::default(),
            parts,
        })
    }

    /// Sets the options. Only the first call has an effect.
    pub fn configure(&self, options: Options) {
        drop(self.options.set(options));
    }

    /// The token with which the embedding program calls other peers.
    pub fn own_token(&self) -> Option<&str> {
        self.own_token.as_ref().map(|(_, text)| text.as_str())
    }

    /// The users and tokens that this peer enforces; `None` if there are none or it does not know them yet.
    pub fn accounts(&self) -> Option<Arc<Accounts>> {
        self.known.borrow().accounts.clone()
    }

    /// Whether users exist although anyone who reaches the port can pose as a peer.
    pub(crate) fn can_be_bypassed(&self) -> bool {
        !self.parts.requires_tls && self.accounts().is_some()
    }

    /// Whether a connection must present credentials. While the users are not known it need not, and every check fails.
    pub fn requires_login(&self, origin: &Origin) -> bool {
        !origin.remote.peer_certificate && self.known.borrow().accounts.is_some()
    }

    /// The one check. Refusals go to the audit log.
    ///
    /// # Errors
    /// `Unauthorized`; `NotReady` while this peer does not know the users.
    pub fn check(&self, caller: &Caller, role: Role, resource: Resource<'_>) -> Result<(), Denial> {
        let need = Some((role, resource));
        self.decide(caller, need).map_err(|refusal| self.refuse(caller, need, refusal))
    }

    /// As [`Access::check`], for what needs valid credentials but no grant.
    pub fn check_login(&self, caller: &Caller) -> Result<(), Denial> {
        self.decide(caller, None).map_err(|refusal| self.refuse(caller, None, refusal))
    }

    /// As [`Access::check`] without the audit log, to filter lists.
    pub fn allows(&self, caller: &Caller, role: Role, resource: Resource<'_>) -> bool {
        self.decide(caller, Some((role, resource))).is_ok()
    }

    /// As [`Access::check`], but before a refusal it looks for a grant that was just given on another peer.
    pub async fn permit(&self, caller: &Caller, role: Role, resource: Resource<'_>) -> Result<(), Denial> {
        match self.decide(caller, Some((role, resource))) {
            Ok(()) => return Ok(()),
            Err(Refusal::NotKnown) => self.wait_until_known().await,
            Err(Refusal::NoGrant) => self.refresh().await,
            Err(_) => {}
        }
        self.check(caller, role, resource)
    }

    /// The check for `recover`, which a grid without users must allow also where its metadata is lost.
    pub async fn permit_recovery(&self, caller: &Caller) -> Result<(), Denial> {
        let has_no_metadata = matches!(self.rights(&self.known.borrow(), caller), Ok(Rights::Inspect));
        if has_no_metadata { Ok(()) } else { self.permit(caller, Role::Admin, Resource::Grid).await }
    }

    /// Completes with the refusal when the check stops passing. Ends watches and subscriptions.
    pub async fn revoked(&self, caller: &Caller, role: Role, resource: Resource<'_>) -> Error {
        self.refused(caller, Some((role, resource))).await
    }

    /// Completes with the refusal when the caller's credentials stop being valid.
    pub async fn logged_out(&self, caller: &Caller) -> Error {
        self.refused(caller, None).await
    }

    async fn refused(&self, caller: &Caller, need: Option<(Role, Resource<'_>)>) -> Error {
        let mut known = self.known.subscribe();
        loop {
            known.mark_unchanged();
            match self.decide(caller, need) {
                Ok(()) => {}
                Err(Refusal::NotKnown) if self.sees_change_in_grace(&mut known).await => continue,
                Err(refusal) => return self.refuse(caller, need, refusal).into(),
            }
            let expires_ms = caller.token_id().and_then(|id| self.accounts()?.tokens().get(id)?.expires_ms);
            // `self` holds the sender, so `changed` does not fail.
            match expires_ms.map(|at| Duration::from_millis(at.saturating_sub(self.parts.clock.unix_ms()))) {
                Some(left) => {
                    drop(clock::timeout(left.clamp(Duration::from_millis(10), EXPIRY_POLL), known.changed()).await)
                }
                None => drop(known.changed().await),
            }
        }
    }

    /// The caller's current grants, as text.
    pub fn grants(&self, caller: &Caller) -> Vec<String> {
        let known = self.known.borrow();
        match self.rights(&known, caller) {
            Ok(Rights::All) => vec![Grant::ADMIN.to_string()],
            Ok(Rights::Of(user)) => user.grants.iter().map(Grant::to_string).collect(),
            Ok(Rights::Inspect) | Err(_) => Vec::new(),
        }
    }

    fn decide(&self, caller: &Caller, need: Option<(Role, Resource<'_>)>) -> Result<(), Refusal> {
        if self.is_open.load(Ordering::Acquire) && self.trusts_without_users(caller) {
            return Ok(());
        }
        let known = self.known.borrow();
        match (self.rights(&known, caller)?, need) {
            (Rights::All, _) | (_, None) => Ok(()),
            // So that `doctor` can say why the peer has not joined. It has nothing of any grid to reveal.
            (Rights::Inspect, Some((Role::Read, Resource::Any | Resource::Grid))) => Ok(()),
            (Rights::Inspect, _) => Err(Refusal::NotKnown),
            (Rights::Of(user), Some((role, resource))) if user.allows(role, resource) => Ok(()),
            (Rights::Of(_), _) => Err(Refusal::NoGrant),
        }
    }

    fn rights<'a>(&self, known: &'a Known, caller: &Caller) -> Result<Rights<'a>, Refusal> {
        if caller.is_trusted() {
            return Ok(Rights::All);
        }
        if !known.is_complete() {
            let may_inspect = self.trusts_without_users(caller) && self.has_no_metadata(known);
            return if may_inspect { Ok(Rights::Inspect) } else { Err(Refusal::NotKnown) };
        }
        let Some(accounts) = &known.accounts else {
            return if self.trusts_without_users(caller) { Ok(Rights::All) } else { Err(Refusal::NoUsersYet) };
        };
        match caller.identity() {
            Identity::Internal | Identity::Certificate => Ok(Rights::All),
            Identity::Anonymous => Err(Refusal::NoCredentials),
            Identity::Peer(token) if self.is_peer_token(known, token) => Ok(Rights::All),
            Identity::Peer(_) => Err(Refusal::WrongToken),
            Identity::Password { user, verifier } => {
                let user = accounts.users().get(user).filter(|user| user.password.as_ref() == Some(verifier));
                user.map(Rights::Of).ok_or(Refusal::PasswordChanged)
            }
            Identity::Token { id, .. } => {
                let token = accounts.tokens().get(id).filter(|token| token.revoked_ms.is_none());
                let token = token.ok_or(Refusal::RevokedToken)?;
                if token.expires_ms.is_some_and(|expires| expires <= self.parts.clock.unix_ms()) {
                    return Err(Refusal::ExpiredToken);
                }
                accounts.users().get(&token.user).map(Rights::Of).ok_or(Refusal::RevokedToken)
            }
        }
    }

    /// TLS lets a peer listen on a public address, where the first caller must not be able to make itself admin.
    fn trusts_without_users(&self, caller: &Caller) -> bool {
        !self.parts.requires_tls || caller.is_local() || self.options.get().is_some_and(|options| options.insecure)
    }

    fn is_peer_token(&self, known: &Known, token: &TokenText) -> bool {
        self.own_token.as_ref().is_some_and(|(own, _)| own == token) || known.peers.get(&token.id) == Some(&token.hash)
    }

    /// The denial for a refusal, which is also audited.
    fn refuse(&self, caller: &Caller, need: Option<(Role, Resource<'_>)>, refusal: Refusal) -> Denial {
        let denial = refusal.denial(caller, need);
        if denial.kind != DenialKind::Failed {
            let action = caller.action().or(need.map(|(role, _)| role.name())).unwrap_or("login");
            let resource = need.map_or(Resource::Grid, |(_, resource)| resource);
            self.record(caller, caller.name(), action, &resource.to_string(), Err(&denial.error));
        }
        denial
    }
}
