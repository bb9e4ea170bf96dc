//! The role that each command needs, and `AUTH` and `ACL`.

use super::{Host, Session};
use crate::args::{Fail, Result, SYNTAX, fail, is, unknown_subcommand, word};
use crate::reply::{OK, Reply};
use crate::table::{self, Spec};
use bytes::Bytes;

/// The user of a connection that has not logged in, and of an `AUTH` without a name.
pub const DEFAULT_USER: &str = "default";

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the default user. Are you \
                           sure your configuration is correct?";
pub(super) const HELLO_NEEDS_LOGIN: &str = "NOAUTH HELLO must be called with the client already authenticated, \
                                            otherwise the HELLO <proto> AUTH <user> <pass> option can be used to \
                                            authenticate the client and select the RESP protocol version at the same \
                                            time";

/// What a user may do with Redis's keys. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Reading and subscribing.
    Read,
    /// Writing and publishing.
    Write,
    /// What affects all keys, or other connections.
    Admin,
}

/// Why a command or a login is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denied {
    /// The connection has no valid credentials.
    Credentials,
    /// Its user lacks the role.
    Role,
    /// The grid has no users, so there is nobody to log in as.
    NoUsers,
    /// Another cause, with the text for the client.
    Other(String),
}

/// The role that a command needs; `None` if it is served before the login.
fn role_of(spec: &Spec, args: &[Bytes]) -> Option<Role> {
    if spec.is_data() {
        return Some(if spec.writes() { Role::Write } else { Role::Read });
    }
    let has_subcommand = |names: &[&str]| names.iter().any(|name| is(&args[1], name));
    Some(match spec.name {
        "auth" | "hello" | "quit" | "reset" => return None,
        "ping" | "echo" | "time" | "select" | "role" | "info" | "command" | "wait" | "waitaof" => Role::Read,
        "asking" | "readonly" | "readwrite" => Role::Read,
        "multi" | "exec" | "discard" | "watch" | "unwatch" => Role::Read,
        "scan" | "keys" | "randomkey" | "dbsize" => Role::Read,
        "subscribe" | "psubscribe" | "ssubscribe" | "unsubscribe" | "punsubscribe" | "sunsubscribe" => Role::Read,
        "pubsub" => Role::Read,
        "acl" if has_subcommand(&["whoami"]) => Role::Read,
        "client" if has_subcommand(&["id", "info", "getname", "setname", "setinfo", "no-evict", "no-touch"]) => {
            Role::Read
        }
        "client" if has_subcommand(&["tracking", "caching", "getredir", "trackinginfo", "reply"]) => Role::Read,
        "function" if has_subcommand(&["list", "stats", "dump"]) => Role::Read,
        "function" if has_subcommand(&["load", "delete"]) => Role::Write,
        "cluster" if has_subcommand(&["slots", "shards", "nodes", "info", "keyslot", "myid"]) => Role::Read,
        "script" if has_subcommand(&["load", "exists"]) => Role::Read,
        "publish" | "spublish" | "move" => Role::Write,
        // Also every command that is added to the table and not to this list.
        _ => Role::Admin,
    })
}

/// The subcommand, of a command that has them.
pub(super) fn subcommand(spec: &Spec, args: &[Bytes]) -> Option<String> {
    let has_them = !spec.is_data()
        && matches!(spec.name, "acl" | "client" | "cluster" | "config" | "function" | "script" | "slowlog");
    args.get(1)
        .filter(|name| has_them && name.len() <= 32 && name.iter().all(u8::is_ascii_graphic))
        .map(|name| word(name))
}

/// A command's name as Redis gives it in errors, such as `client|kill`.
fn full_name(spec: &Spec, args: &[Bytes]) -> String {
    subcommand(spec, args).map_or_else(|| spec.name.to_owned(), |name| format!("{}|{name}", spec.name))
}

impl<H: Host> Session<H> {
    /// Checks the role of a command. A pipeline asks the host once for each role, and again after each wait.
    #[inline]
    pub(super) fn permit(&mut self, spec: &Spec, args: &[Bytes]) -> Result<()> {
        match role_of(spec, args) {
            Some(role) if self.granted < Some(role) => {
                self.host.check(role).map_err(|denied| self.refusal(denied, &full_name(spec, args)))?;
                self.granted = Some(role);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn refusal(&self, denied: Denied, command: &str) -> Fail {
        match denied {
            Denied::Credentials => fail("NOAUTH Authentication required."),
            Denied::NoUsers => fail(NO_PASSWORD),
            Denied::Role => {
                format!("NOPERM User {} has no permissions to run the '{command}' command", self.user()).into()
            }
            Denied::Other(text) => text.into(),
        }
    }

    /// Turns a reader's `EVAL` into `EVAL_RO`, because libraries send the former also for scripts that only read.
    pub(super) fn restrict_script(&self, spec: &'static Spec, args: &mut [Bytes]) -> &'static Spec {
        if !spec.writes() || self.granted >= Some(Role::Write) || self.host.allows(Role::Write) {
            return spec;
        }
        let Some(read_only) = table::named(format!("{}_ro", spec.name).as_bytes()) else { return spec };
        args[0] = read_only.name.into();
        read_only
    }

    /// Whether the client counts on messages: those of its subscriptions, or invalidations of its cache.
    pub fn expects_messages(&self) -> bool {
        self.has_subscriptions() || self.cached.is_some()
    }

    /// Ends such a client's connection if it may no longer read.
    pub fn check_subscriber(&mut self) {
        if self.expects_messages()
            && let Err(denied) = self.host.check(Role::Read)
        {
            Reply::Error(self.refusal(denied, "subscribe").into_text()).encode(self.resp3, &mut self.out);
            self.is_closing = true;
        }
    }

    fn user(&self) -> &str {
        self.host.user().unwrap_or(DEFAULT_USER)
    }

    /// As in Redis, a failed login leaves the connection with the user that it had.
    pub(super) async fn log_in(&mut self, user: &[u8], secret: &[u8]) -> Result<()> {
        match self.host.log_in(&String::from_utf8_lossy(user), &String::from_utf8_lossy(secret)).await {
            Ok(()) => {
                self.note_user();
                Ok(())
            }
            Err(Denied::Credentials) => Err(fail("WRONGPASS invalid username-password pair or user is disabled.")),
            Err(denied) => Err(self.refusal(denied, "auth")),
        }
    }

    pub(super) fn note_user(&mut self) {
        self.granted = None;
        let user = self.user().to_owned();
        self.update(|client| client.user = user);
    }

    pub(super) async fn auth(&mut self, args: &[Bytes]) -> Result<Reply> {
        match &args[1..] {
            [secret] => self.log_in(DEFAULT_USER.as_bytes(), secret).await.map(|()| OK),
            [user, secret] => self.log_in(user, secret).await.map(|()| OK),
            _ => Err(SYNTAX),
        }
    }

    pub(super) fn acl(&self, args: &[Bytes]) -> Result<Reply> {
        match &args[1..] {
            [subcommand] if is(subcommand, "whoami") => Ok(Reply::bulk(self.user().to_owned())),
            _ => Err(unknown_subcommand(args)),
        }
    }
}
