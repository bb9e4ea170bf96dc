//! Users, tokens, roles and the audit log. Nothing here reads a clock or knows a protocol.

mod accounts;
mod audit;
mod grant;
mod limiter;
mod password_cache;
mod problem;
mod scram;
mod secret;
mod token;

pub use accounts::{Accounts, Change, Token, User};
pub use audit::{AuditEvent, AuditLog, Outcome};
pub use grant::{Grant, Resource, Role};
pub use limiter::{Limiter, Login, source_host};
pub use password_cache::PasswordCache;
pub use problem::{Problem, ProblemKind};
pub use scram::{ScramExchange, Verifier};
pub use secret::{Digest, random_id};
pub use token::{TokenKind, TokenText};
