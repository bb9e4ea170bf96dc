//! Changes of users and tokens, with their rules and limits.

use super::{Accounts, Extra, Token, User};
use crate::access::problem::quoted;
use crate::access::secret::is_hex;
use crate::access::{Digest, Grant, Problem, ProblemKind, Verifier};

pub(super) const MAX_USERS: usize = 256;
pub(super) const MAX_GRANTS: usize = 64;
/// Valid tokens of one user.
pub(super) const MAX_USER_TOKENS: usize = 64;
/// Including ended ones, which give way to new ones.
pub(super) const MAX_TOKENS: usize = 1_024;
/// The document is one row, and must fit into one log entry.
pub(super) const MAX_BYTES: usize = 512 << 10;
const MAX_NAME_BYTES: usize = 64;
/// How long an ended token stays listed.
pub(super) const KEEP_ENDED_MS: u64 = 30 * 24 * 3_600_000;
const REMEMBERED_CHANGES: usize = 32;

/// A change of users or tokens.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are those of `User` and `Token`")]
pub enum Change {
    /// Creates a user.
    CreateUser { user: String, grants: Vec<Grant>, password: Option<Verifier> },
    /// Deletes a user and its tokens.
    DeleteUser { user: String },
    /// Sets or removes a password.
    SetPassword { user: String, password: Option<Verifier> },
    /// Removes grants, then adds others.
    Grants { user: String, add: Vec<Grant>, remove: Vec<Grant> },
    /// Creates a token.
    CreateToken { id: String, user: String, name: String, hash: Digest, lifetime_ms: Option<u64> },
    /// Revokes a token.
    RevokeToken { id: String },
}

fn limit(cause: String, remedy: &str) -> Problem {
    Problem::new(ProblemKind::Limit, cause, remedy)
}

fn check_user_name(name: &str) -> Result<(), Problem> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    let remedy = format!("use 1 to {MAX_NAME_BYTES} letters, digits, '-', '_', '.' or '@'");
    Err(Problem::new(ProblemKind::Invalid, format!("{} is not a valid user name", quoted(name)), remedy))
}

impl Accounts {
    /// Whether the change with this id has been applied.
    pub fn includes(&self, id: &str) -> bool {
        self.changes.iter().any(|applied| applied == id)
    }

    /// The accounts after a change. `id` is unique to the change.
    ///
    /// # Errors
    /// If the change is malformed, contradicts the current users, exceeds a limit or leaves no admin.
    pub fn changed(&self, id: &str, change: &Change, now_ms: u64) -> Result<Accounts, Problem> {
        let mut next = self.clone();
        next.tokens.retain(|_, token| token.ended_ms(now_ms).is_none_or(|ended| ended + KEEP_ENDED_MS > now_ms));
        next.apply(change.clone(), now_ms)?;
        if next.admins().next().is_none() {
            let (cause, remedy) = match self.users.is_empty() {
                true => ("the first user must have the grant admin", "create it with --grant admin"),
                false => ("this is the last user with the grant admin", "give another user that grant first"),
            };
            return Err(Problem::new(ProblemKind::Conflict, cause, remedy));
        }
        if next.users.values().any(|user| user.grants.len() > MAX_GRANTS) {
            return Err(limit(format!("a user has at most {MAX_GRANTS} grants"), "grant a prefix, such as map:shop*"));
        }
        next.generation += 1;
        next.changes.push(id.to_owned());
        next.changes.drain(..next.changes.len().saturating_sub(REMEMBERED_CHANGES));
        // Taking access away must work at any size.
        let adds = match change {
            Change::CreateUser { .. } | Change::CreateToken { .. } => true,
            Change::Grants { add, .. } => !add.is_empty(),
            Change::DeleteUser { .. } | Change::SetPassword { .. } | Change::RevokeToken { .. } => false,
        };
        if adds && next.encode()?.len() > MAX_BYTES {
            let cause = format!("all users, grants and tokens together take at most {} KiB", MAX_BYTES >> 10);
            return Err(limit(cause, "delete users or grants that are not needed"));
        }
        Ok(next)
    }

    fn apply(&mut self, change: Change, now_ms: u64) -> Result<(), Problem> {
        match change {
            Change::CreateUser { user, grants, password } => {
                check_user_name(&user)?;
                if self.users.contains_key(&user) {
                    let remedy = "choose another name, or change that user's grants or password";
                    return Err(Problem::new(ProblemKind::Conflict, format!("the user {user:?} exists"), remedy));
                }
                if self.users.len() >= MAX_USERS {
                    return Err(limit(format!("a grid has at most {MAX_USERS} users"), "delete one"));
                }
                let grants = grants.into_iter().collect();
                self.users.insert(user, User { grants, password, created_ms: now_ms, extra: Extra::new() });
            }
            Change::DeleteUser { user } => {
                self.user_mut(&user)?;
                self.users.remove(&user);
                self.tokens.retain(|_, token| token.user != user);
            }
            Change::SetPassword { user, password } => self.user_mut(&user)?.password = password,
            Change::Grants { user, add, remove } => {
                let grants = &mut self.user_mut(&user)?.grants;
                // Ignoring this would leave the operator believing that a wider grant had been narrowed.
                if let Some(absent) = remove.iter().find(|grant| !grants.contains(grant)) {
                    let cause = format!("the user {user:?} does not have the grant {absent}");
                    return Err(Problem::new(ProblemKind::NotFound, cause, "name it as `keystead user list` shows it"));
                }
                grants.retain(|grant| !remove.contains(grant));
                grants.extend(add);
            }
            Change::CreateToken { id, user, name, hash, lifetime_ms } => {
                self.user_mut(&user)?;
                if name.len() > MAX_NAME_BYTES || name.chars().any(char::is_control) {
                    let remedy = format!("use at most {MAX_NAME_BYTES} bytes, without control characters");
                    return Err(Problem::new(ProblemKind::Invalid, "the token's name is not valid", remedy));
                }
                // The upper bound keeps the time within what every JSON parser and calendar can hold.
                if lifetime_ms.is_some_and(|lifetime| !(1..=36_500 * 24 * 3_600_000).contains(&lifetime)) {
                    let remedy = "use 1 ms to 100 years, or no expiry";
                    return Err(Problem::new(ProblemKind::Invalid, "the token's lifetime is out of range", remedy));
                }
                self.make_room_for_token(&user, now_ms)?;
                let (expires_ms, extra) = (lifetime_ms.map(|lifetime| now_ms + lifetime), Extra::new());
                self.tokens
                    .insert(id, Token { user, name, hash, created_ms: now_ms, expires_ms, revoked_ms: None, extra });
            }
            Change::RevokeToken { id } => {
                let token = self.tokens.get_mut(&id).ok_or_else(|| {
                    // Something else than an id may be the token itself.
                    let shown = if is_hex(&id, 16) { id.as_str() } else { "with this id" };
                    let remedy = "`keystead token list` shows the ids, which have 16 hex digits";
                    Problem::new(ProblemKind::NotFound, format!("there is no token {shown}"), remedy)
                })?;
                token.revoked_ms.get_or_insert(now_ms);
            }
        }
        Ok(())
    }

    fn user_mut(&mut self, name: &str) -> Result<&mut User, Problem> {
        self.users.get_mut(name).ok_or_else(|| {
            let cause = format!("there is no user {}", quoted(name));
            Problem::new(ProblemKind::NotFound, cause, "`keystead user list` shows the users")
        })
    }

    fn make_room_for_token(&mut self, user: &str, now_ms: u64) -> Result<(), Problem> {
        let own = self.tokens.values().filter(|token| token.user == user && token.ended_ms(now_ms).is_none());
        if own.count() >= MAX_USER_TOKENS {
            return Err(limit(format!("a user has at most {MAX_USER_TOKENS} valid tokens"), "revoke one"));
        }
        if self.tokens.len() >= MAX_TOKENS {
            let ended = self.tokens.iter().filter_map(|(id, token)| Some((token.ended_ms(now_ms)?, id.clone())));
            let full = || limit(format!("a grid has at most {MAX_TOKENS} valid tokens"), "revoke one");
            let (_, oldest) = ended.min().ok_or_else(full)?;
            self.tokens.remove(&oldest);
        }
        Ok(())
    }
}
