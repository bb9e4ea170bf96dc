//! All users and tokens of a grid, as one document. Each change replaces the whole, so a rule that spans users, such as
//! keeping an admin, needs no lock.

mod change;
#[cfg(test)]
mod tests;

pub use change::Change;

use super::secret::random;
use super::{Digest, Grant, Problem, ProblemKind, Resource, Role, Verifier};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The first byte of the stored form; JSON follows.
const FORMAT: u8 = 1;

/// Fields of later versions, which a change keeps.
type Extra = serde_json::Map<String, serde_json::Value>;

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// What it may do.
    pub grants: BTreeSet<Grant>,
    /// `None` if it uses only tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Verifier>,
    /// In Unix milliseconds.
    pub created_ms: u64,
    #[serde(flatten)]
    extra: Extra,
}

impl User {
    /// Whether it holds a role on a resource.
    pub fn allows(&self, role: Role, resource: Resource<'_>) -> bool {
        self.grants.iter().any(|grant| grant.allows(role, resource))
    }
}

/// A token. It stays for a while after its end, so that its holder is told why it is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The user whose grants it has.
    pub user: String,
    /// What it is for.
    pub name: String,
    /// The hash of its text.
    pub hash: Digest,
    /// In Unix milliseconds.
    pub created_ms: u64,
    /// In Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// In Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_ms: Option<u64>,
    #[serde(flatten)]
    extra: Extra,
}

impl Token {
    /// When it was revoked or expired; `None` while it is valid.
    pub fn ended_ms(&self, now_ms: u64) -> Option<u64> {
        self.revoked_ms.or(self.expires_ms.filter(|expires| *expires <= now_ms))
    }
}

/// The users and tokens of a grid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accounts {
    grid: String,
    generation: u64,
    /// The key from which unknown users get their salts.
    decoy: Digest,
    /// The ids of the latest changes, so that a retry is not applied twice.
    changes: Vec<String>,
    users: BTreeMap<String, User>,
    tokens: BTreeMap<String, Token>,
    #[serde(flatten)]
    extra: Extra,
}

impl Accounts {
    /// The state before the first user.
    ///
    /// # Errors
    /// If the system gives no random numbers.
    pub fn new(grid: String) -> Result<Self, Problem> {
        let (changes, users, tokens, extra) = Default::default();
        Ok(Accounts { grid, generation: 0, decoy: Digest(random()?), changes, users, tokens, extra })
    }

    /// The id of the grid that they belong to.
    pub fn grid(&self) -> &str {
        &self.grid
    }

    /// The number of changes so far.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The users, by name.
    pub fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// The tokens, by id.
    pub fn tokens(&self) -> &BTreeMap<String, Token> {
        &self.tokens
    }

    /// What a password for this name is checked against: the user's verifier, or one that nothing matches.
    pub fn verifier(&self, name: &str) -> Verifier {
        let own = self.users.get(name).and_then(|user| user.password.clone());
        own.unwrap_or_else(|| Verifier::decoy(&self.decoy, name))
    }

    /// Whether some user with the grant `admin` has a password or a valid token.
    pub fn has_usable_admin(&self, now_ms: u64) -> bool {
        let has_token = |name| self.tokens.values().any(|token| token.user == name && token.ended_ms(now_ms).is_none());
        self.admins().any(|(name, user)| user.password.is_some() || has_token(name.as_str()))
    }

    fn admins(&self) -> impl Iterator<Item = (&String, &User)> {
        self.users.iter().filter(|(_, user)| user.grants.contains(&Grant::ADMIN))
    }

    /// The stored form.
    ///
    /// # Errors
    /// None in practice.
    pub fn encode(&self) -> Result<Vec<u8>, Problem> {
        let mut bytes = vec![FORMAT];
        serde_json::to_writer(&mut bytes, self).map_err(|error| {
            Problem::new(ProblemKind::Internal, format!("the users cannot be encoded: {error}"), "please report this")
        })?;
        Ok(bytes)
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// If the bytes are damaged or of a later format.
    pub fn decode(bytes: &[u8]) -> Result<Self, Problem> {
        let unreadable = |why: String| {
            let remedy = "use the version of Keystead that wrote them, or a later one";
            Problem::new(ProblemKind::Internal, format!("the stored users cannot be read: {why}"), remedy)
        };
        match bytes.split_first() {
            // The parser's own message may quote a hash.
            Some((&FORMAT, json)) => {
                serde_json::from_slice(json).map_err(|error| unreadable(format!("damage at byte {}", error.column())))
            }
            Some((format, _)) => Err(unreadable(format!("they have format {format}"))),
            None => Err(unreadable("they are empty".to_owned())),
        }
    }
}
