//! The `Access` service.

use super::Requester;
use grid_proto::keystead::v1;
use keystead_base::clock;
use keystead_base::error::{Error, Result};
use keystead_node::access::{Access, Caller, Resource, Role, coded};
use keystead_security::access::{Accounts, Change, Grant, Token, TokenKind, TokenText, User, Verifier, random_id};
use keystead_wire as wire;
use std::sync::Arc;
use tonic::{Request, Response, Status};

type Call<T> = Result<Response<T>, Status>;

#[derive(Clone)]
pub(crate) struct UserEdge(pub(crate) Arc<Access>);

fn split<T>(request: Request<T>) -> Result<(Caller, T), Status> {
    Ok((Requester::of(&request)?.caller, request.into_inner()))
}

async fn answer<T>(work: impl Future<Output = Result<T>>) -> Call<T> {
    work.await.map(Response::new).map_err(|error| wire::status(&error))
}

fn grants_from_wire(texts: &[String]) -> Result<Vec<Grant>> {
    texts.iter().map(|text| text.parse().map_err(coded)).collect()
}

fn user_to_wire((name, user): (&String, &User)) -> v1::User {
    v1::User {
        name: name.clone(),
        grants: user.grants.iter().map(Grant::to_string).collect(),
        has_password: user.password.is_some(),
        created_ms: user.created_ms,
    }
}

fn token_to_wire((id, token): (&String, &Token)) -> v1::Token {
    let Token { user, name, created_ms, expires_ms, revoked_ms, .. } = token.clone();
    v1::Token { id: id.clone(), user, name, created_ms, expires_ms, revoked_ms }
}

impl UserEdge {
    /// Applies a change, and returns the accounts after and before it. It runs as a task of its own, so that it is
    /// audited even if the caller disconnects.
    async fn change(&self, caller: Caller, change: Change) -> Result<(Accounts, Arc<Accounts>)> {
        let access = self.0.clone();
        let changed = clock::spawn(async move { access.change(&caller, &change).await }).await;
        let changed = changed.map_err(|_| Error::internal("a change of users ended without a result"))??;
        Ok((changed.after, changed.before))
    }

    async fn change_user(&self, caller: Caller, name: &str, change: Change) -> Result<v1::UserReply> {
        let (after, before) = self.change(caller, change).await?;
        let user = after.users().get_key_value(name).or(before.users().get_key_value(name));
        Ok(v1::UserReply { user: user.map(user_to_wire) })
    }

    async fn change_token(&self, caller: Caller, id: &str, change: Change) -> Result<Option<v1::Token>> {
        Ok(self.change(caller, change).await?.0.tokens().get_key_value(id).map(token_to_wire))
    }

    async fn hash(&self, password: Option<String>) -> Result<Option<Verifier>> {
        match password {
            Some(password) => self.0.hash_password(password).await.map(Some),
            None => Ok(None),
        }
    }
}

#[tonic::async_trait]
impl v1::access_server::Access for UserEdge {
    async fn who_am_i(&self, request: Request<v1::WhoAmIRequest>) -> Call<v1::WhoAmIReply> {
        let (caller, _) = split(request)?;
        Ok(Response::new(v1::WhoAmIReply {
            user: caller.name().map(str::to_owned),
            grants: self.0.grants(&caller),
            method: caller.method().to_owned(),
            token_id: caller.token_id().map(str::to_owned),
            has_users: self.0.accounts().is_some(),
        }))
    }

    async fn create_user(&self, request: Request<v1::CreateUserRequest>) -> Call<v1::UserReply> {
        let (caller, v1::CreateUserRequest { name, grants, password }) = split(request)?;
        answer(async {
            let (grants, password) = (grants_from_wire(&grants)?, self.hash(password).await?);
            self.change_user(caller, &name, Change::CreateUser { user: name.clone(), grants, password }).await
        })
        .await
    }

    async fn list_users(&self, request: Request<v1::ListUsersRequest>) -> Call<v1::ListUsersReply> {
        let (caller, _) = split(request)?;
        answer(async {
            self.0.refresh().await;
            // The first user may have appeared since the guard's check.
            let accounts = self.0.accounts();
            self.0.check(&caller, Role::Admin, Resource::Grid)?;
            Ok(v1::ListUsersReply { users: accounts.iter().flat_map(|all| all.users()).map(user_to_wire).collect() })
        })
        .await
    }

    async fn delete_user(&self, request: Request<v1::DeleteUserRequest>) -> Call<v1::UserReply> {
        let (caller, v1::DeleteUserRequest { name }) = split(request)?;
        answer(self.change_user(caller, &name, Change::DeleteUser { user: name.clone() })).await
    }

    async fn set_password(&self, request: Request<v1::SetPasswordRequest>) -> Call<v1::UserReply> {
        let (caller, v1::SetPasswordRequest { name, password }) = split(request)?;
        answer(async {
            // Before the slow hash.
            self.0.check_issuer(&caller, &name)?;
            let change = Change::SetPassword { user: name.clone(), password: self.hash(password).await? };
            self.change_user(caller, &name, change).await
        })
        .await
    }

    async fn change_grants(&self, request: Request<v1::ChangeGrantsRequest>) -> Call<v1::UserReply> {
        let (caller, v1::ChangeGrantsRequest { name, add, remove }) = split(request)?;
        answer(async {
            let (add, remove) = (grants_from_wire(&add)?, grants_from_wire(&remove)?);
            self.change_user(caller, &name, Change::Grants { user: name.clone(), add, remove }).await
        })
        .await
    }

    async fn create_token(&self, request: Request<v1::CreateTokenRequest>) -> Call<v1::CreateTokenReply> {
        let (caller, v1::CreateTokenRequest { user, name, expires_in_ms: lifetime_ms }) = split(request)?;
        answer(async {
            let generated = random_id().and_then(|id| TokenText::generate(TokenKind::User, id));
            let (TokenText { id, hash, .. }, secret) = generated.map_err(coded)?;
            let change = Change::CreateToken { id: id.clone(), user, name, hash, lifetime_ms };
            Ok(v1::CreateTokenReply { token: self.change_token(caller, &id, change).await?, secret })
        })
        .await
    }

    async fn list_tokens(&self, request: Request<v1::ListTokensRequest>) -> Call<v1::ListTokensReply> {
        let (caller, v1::ListTokensRequest { user }) = split(request)?;
        answer(async {
            self.0.refresh().await;
            let accounts = self.0.accounts();
            let is_admin = self.0.allows(&caller, Role::Admin, Resource::Grid);
            let owner = user.as_deref().or(caller.name().filter(|_| !is_admin));
            match owner {
                Some(owner) if Some(owner) == caller.name() => self.0.check_login(&caller)?,
                _ => self.0.check(&caller, Role::Admin, Resource::Grid)?,
            }
            let tokens = accounts.iter().flat_map(|all| all.tokens());
            let mut tokens: Vec<_> =
                tokens.filter(|(_, token)| owner.is_none_or(|owner| token.user == owner)).map(token_to_wire).collect();
            tokens.sort_by(|a, b| (&a.user, a.created_ms).cmp(&(&b.user, b.created_ms)));
            Ok(v1::ListTokensReply { tokens })
        })
        .await
    }

    async fn revoke_token(&self, request: Request<v1::RevokeTokenRequest>) -> Call<v1::RevokeTokenReply> {
        let (caller, v1::RevokeTokenRequest { id }) = split(request)?;
        let change = Change::RevokeToken { id: id.clone() };
        answer(async { Ok(v1::RevokeTokenReply { token: self.change_token(caller, &id, change).await? }) }).await
    }
}
