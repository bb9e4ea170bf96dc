//! Users, grants and tokens, through the `Access` service.

use crate::Client;
use crate::core::Peer;
use crate::peers::{CALL_TIMEOUT, GridChannel, error_of};
use crate::retry::{Delivery, Failure, Order, Policy, Timeout, Turn, within};
use futures::future::BoxFuture;
use grid_proto::keystead::v1;
use grid_proto::keystead::v1::access_client::AccessClient;
use keystead_base::clock::Instant;
use keystead_base::error::{Error, Result};
use serde::Serialize;
use std::fmt;
use std::time::Duration;
use tonic::{Response, Status};

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct UserInfo {
    /// Its name.
    pub name: String,
    /// Its grants, such as `write:map:orders*`.
    pub grants: Vec<String>,
    /// Whether it can log in with a password.
    pub has_password: bool,
    /// When it was created, in Unix milliseconds.
    pub created_ms: u64,
}

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TokenInfo {
    /// Identifies it in lists, in the audit log and for revocation.
    pub id: String,
    /// The user whose grants it has.
    pub user: String,
    /// What it is for; may be empty.
    pub name: String,
    /// When it was created, in Unix milliseconds.
    pub created_ms: u64,
    /// When it expires, in Unix milliseconds.
    pub expires_ms: Option<u64>,
    /// When it was revoked, in Unix milliseconds.
    pub revoked_ms: Option<u64>,
}

/// A token that was just created.
#[derive(Clone)]
#[non_exhaustive]
pub struct NewToken {
    /// Its description.
    pub info: TokenInfo,
    /// The token itself. The grid stores only its hash, so it cannot be shown again.
    pub secret: String,
}

impl fmt::Debug for NewToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewToken").field("info", &self.info).finish_non_exhaustive()
    }
}

/// The caller, as the grid sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Identity {
    /// Its user; `None` for an anonymous caller or a peer certificate.
    pub user: Option<String>,
    /// What it may do.
    pub grants: Vec<String>,
    /// How it was identified: `anonymous`, `password`, `token`, `certificate` or `internal`.
    pub method: String,
    /// The id of its token, if it used one.
    pub token_id: Option<String>,
    /// Whether the grid has users.
    pub has_users: bool,
}

impl Client {
    /// The grid's users and tokens. Nothing is sent.
    pub fn users(&self) -> Users {
        Users { client: self.clone() }
    }
}

/// Manages users, grants and tokens.
///
/// A grant is `read`, `write` or `admin` for the whole grid, or `ROLE:map:NAME` or `ROLE:pipeline:NAME`, where `NAME`
/// may end in `*`. Every method can fail with `Unauthorized`. A change is not repeated once it may have been applied:
/// if its answer is lost, it fails with `OutcomeUnknown`.
#[derive(Clone)]
pub struct Users {
    client: Client,
}

/// Sends a request once.
type Attempt<R, T> = fn(AccessClient<GridChannel>, R) -> BoxFuture<'static, Result<Response<T>, Status>>;

/// The [`Attempt`] that calls this method of the service.
macro_rules! rpc {
    ($method:ident) => {
        |mut stub, request| Box::pin(async move { stub.$method(request).await })
    };
}

impl Users {
    /// Describes the caller.
    ///
    /// # Errors
    /// `Unauthorized` for invalid credentials.
    pub async fn whoami(&self) -> Result<Identity> {
        let reply = self.read(v1::WhoAmIRequest {}, rpc!(who_am_i)).await?;
        let v1::WhoAmIReply { user, grants, method, token_id, has_users } = reply;
        Ok(Identity { user, grants, method, token_id, has_users })
    }

    /// Creates a user. Without a password it can use only tokens. The first user must have the grant `admin`, and from
    /// then on the grid requires credentials, also of this client.
    ///
    /// # Errors
    /// If the name is taken, or the name, a grant or the password is invalid.
    pub async fn create(&self, name: &str, grants: &[&str], password: Option<&str>) -> Result<UserInfo> {
        let (name, password) = (name.to_owned(), password.map(str::to_owned));
        let has_secret = password.is_some();
        let request = v1::CreateUserRequest { name, grants: owned(grants), password };
        user_of(self.change(request, has_secret, rpc!(create_user)).await?)
    }

    /// Lists the users, by name.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn list(&self) -> Result<Vec<UserInfo>> {
        let reply = self.read(v1::ListUsersRequest {}, rpc!(list_users)).await?;
        Ok(reply.users.into_iter().map(user_from_wire).collect())
    }

    /// Deletes a user and its tokens, and returns the user.
    ///
    /// # Errors
    /// If there is no such user, or it is the last admin.
    pub async fn delete(&self, name: &str) -> Result<UserInfo> {
        user_of(self.change(v1::DeleteUserRequest { name: name.to_owned() }, false, rpc!(delete_user)).await?)
    }

    /// Sets a user's password, or removes it. Clients that use the old one lose their access.
    ///
    /// # Errors
    /// If there is no such user, or the password is invalid.
    pub async fn set_password(&self, name: &str, password: Option<&str>) -> Result<UserInfo> {
        let request = v1::SetPasswordRequest { name: name.to_owned(), password: password.map(str::to_owned) };
        user_of(self.change(request, password.is_some(), rpc!(set_password)).await?)
    }

    /// Adds grants to a user.
    ///
    /// # Errors
    /// If there is no such user, or a grant is invalid.
    pub async fn grant(&self, name: &str, grants: &[&str]) -> Result<UserInfo> {
        let request = v1::ChangeGrantsRequest { name: name.to_owned(), add: owned(grants), remove: Vec::new() };
        user_of(self.change(request, false, rpc!(change_grants)).await?)
    }

    /// Removes grants from a user, exactly as they are listed.
    ///
    /// # Errors
    /// If there is no such user, or the grid would lose its last admin.
    pub async fn revoke(&self, name: &str, grants: &[&str]) -> Result<UserInfo> {
        let request = v1::ChangeGrantsRequest { name: name.to_owned(), add: Vec::new(), remove: owned(grants) };
        user_of(self.change(request, false, rpc!(change_grants)).await?)
    }

    /// Creates a token with a user's grants. `name` says what it is for and may be empty. Without a lifetime it does
    /// not expire.
    ///
    /// # Errors
    /// If there is no such user, or the name or the lifetime is invalid.
    pub async fn create_token(&self, user: &str, name: &str, lifetime: Option<Duration>) -> Result<NewToken> {
        let expires_in_ms = lifetime.map(|lifetime| u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX));
        let request = v1::CreateTokenRequest { user: user.to_owned(), name: name.to_owned(), expires_in_ms };
        let reply = self.change(request, true, rpc!(create_token)).await?;
        Ok(NewToken { info: token_of(reply.token)?, secret: reply.secret })
    }

    /// Lists one user's tokens, or all that the caller may see. Recently revoked and expired ones are included.
    ///
    /// # Errors
    /// The grid's error, or `PeerUnreachable`.
    pub async fn tokens(&self, user: Option<&str>) -> Result<Vec<TokenInfo>> {
        let request = v1::ListTokensRequest { user: user.map(str::to_owned) };
        let reply = self.read(request, rpc!(list_tokens)).await?;
        Ok(reply.tokens.into_iter().map(token_from_wire).collect())
    }

    /// Revokes the token with this id, which also ends the streams that use it.
    ///
    /// # Errors
    /// If there is no such token.
    pub async fn revoke_token(&self, id: &str) -> Result<TokenInfo> {
        token_of(self.change(v1::RevokeTokenRequest { id: id.to_owned() }, false, rpc!(revoke_token)).await?.token)
    }

    fn policy(&self, timeout: Timeout) -> Policy<'static> {
        Policy::read(Instant::now() + self.client.shared.config.deadline, Order::Turns, timeout)
    }

    fn read_timeout(&self) -> Duration {
        CALL_TIMEOUT.min(self.client.shared.config.deadline / 2)
    }

    /// Tries the peers in turn until one answers a request that changes nothing.
    async fn read<R: Clone + Send, T: Send + 'static>(&self, request: R, send: Attempt<R, T>) -> Result<T> {
        let policy = self.policy(Timeout::Fixed(self.read_timeout()));
        let answered = self.client.shared.peers.call(policy, move |turn| {
            let request = request.clone();
            async move { self.once(&turn.peer, request, send).await.map_err(Failure::sent) }
        });
        Ok(answered.await?.1)
    }

    /// Sends a change, and repeats it only after an error that proves it was not applied. `has_secret`: the request or
    /// its reply holds a password or a token.
    async fn change<R, T>(&self, request: R, has_secret: bool, send: Attempt<R, T>) -> Result<T>
    where
        R: Clone + Send,
        T: Send + 'static,
    {
        let shared = &self.client.shared;
        let remedy = "`keystead user list` and `keystead token list` show whether the change was made";
        let policy = Policy { delivery: Delivery::AtMostOnce { remedy }, ..self.policy(Timeout::PerStep) };
        let answered = shared.peers.call(policy, move |Turn { peer, .. }| {
            let request = request.clone();
            async move {
                self.probe(&peer, has_secret).await.map_err(Failure::unsent)?;
                within(&peer, shared.config.deadline, self.once(&peer, request, send)).await.map_err(Failure::sent)
            }
        });
        Ok(answered.await?.1)
    }

    /// Checks that a change can be sent to a peer. A connection to a dead peer looks open until it is used.
    async fn probe(&self, peer: &Peer, has_secret: bool) -> Result<()> {
        within(peer, self.read_timeout(), self.once(peer, v1::WhoAmIRequest {}, rpc!(who_am_i))).await?;
        if has_secret { self.client.shared.peers.check_confidential(peer) } else { Ok(()) }
    }

    async fn once<R, T>(&self, peer: &Peer, request: R, send: Attempt<R, T>) -> Result<T> {
        let reply = send(self.client.shared.peers.access(peer).await?, request).await;
        reply.map(tonic::Response::into_inner).map_err(|status| error_of(&status))
    }
}

fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

fn user_from_wire(user: v1::User) -> UserInfo {
    let v1::User { name, grants, has_password, created_ms } = user;
    UserInfo { name, grants, has_password, created_ms }
}

fn user_of(reply: v1::UserReply) -> Result<UserInfo> {
    reply.user.map(user_from_wire).ok_or_else(|| Error::internal("a reply without the user"))
}

fn token_from_wire(token: v1::Token) -> TokenInfo {
    let v1::Token { id, user, name, created_ms, expires_ms, revoked_ms } = token;
    TokenInfo { id, user, name, created_ms, expires_ms, revoked_ms }
}

fn token_of(token: Option<v1::Token>) -> Result<TokenInfo> {
    token.map(token_from_wire).ok_or_else(|| Error::internal("a reply without the token"))
}
