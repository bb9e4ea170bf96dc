//! `token`: creates, lists and revokes tokens.

use super::{Out, date, remark};
use crate::cli::args::Connection;
use crate::cli::render::output;
use crate::cli::security::SecurityArgs;
use crate::client::TokenInfo;
use crate::clock::{SystemClock, WallClock};
use crate::error::Result;
use clap::{Args, Subcommand};
use serde_json::json;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token with a user's grants, and print it once
    #[command(after_help = "\
Only the token goes to standard output. The grid stores its hash, so it cannot be shown again.

Example:
  (umask 077; keystead token create shop --name checkout --expires 30d > shop.token)")]
    Create(CreateArgs),
    /// List tokens: all for an admin, otherwise your own
    #[command(after_help = "Example:\n  keystead token list shop")]
    List(ListArgs),
    /// Revoke a token, and end the streams that use it
    #[command(after_help = "Example:\n  keystead token revoke 3fa09c12d4e7b856")]
    Revoke(RevokeArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The user whose grants the token has
    user: String,
    /// What the token is for, shown by `token list`
    #[arg(long)]
    name: Option<String>,
    /// Its lifetime, such as 12h or 30d [default: it does not expire]
    #[arg(long, value_name = "TIME", value_parser = crate::config::parse_duration)]
    expires: Option<Duration>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Only this user's tokens
    user: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// The token's id, as `token list` shows it
    id: String,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(command: &TokenCommand, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    match command {
        TokenCommand::Create(args) => create(args, security, out).await,
        TokenCommand::List(args) => list(args, security, out).await,
        TokenCommand::Revoke(args) => {
            let token = security.connect(&args.connection).await?.users().revoke_token(id_of(&args.id)).await?;
            if args.connection.json {
                return output::json(out, &json!(token));
            }
            output::line(out, &format!("token {} of {} revoked", token.id, token.user))
        }
    }
}

/// Takes the id out of a whole token, so that a leaked one can be pasted and its secret goes no further.
fn id_of(text: &str) -> &str {
    text.strip_prefix("ks_").and_then(|rest| rest.split('_').next()).unwrap_or(text)
}

async fn create(args: &CreateArgs, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    let users = security.connect(&args.connection).await?.users();
    let token = users.create_token(&args.user, args.name.as_deref().unwrap_or_default(), args.expires).await?;
    if args.connection.json {
        let mut fields = json!(token.info);
        fields["token"] = token.secret.into();
        return output::json(out, &fields);
    }
    let expiry = token.info.expires_ms.map_or("does not expire".to_owned(), |ms| format!("expires {}", date(ms)));
    remark(&format!("Token {} of {} {expiry}. It is shown only this once.", token.info.id, token.info.user));
    output::line(out, &token.secret)
}

async fn list(args: &ListArgs, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    let tokens = security.connect(&args.connection).await?.users().tokens(args.user.as_deref()).await?;
    if args.connection.json {
        return output::json(out, &json!({ "tokens": tokens }));
    }
    if tokens.is_empty() {
        return output::line(out, "no tokens");
    }
    let now = SystemClock.unix_ms();
    let row = |token: &TokenInfo| {
        let state = match (token.revoked_ms, token.expires_ms) {
            (Some(_), _) => "revoked",
            (None, Some(expires)) if expires <= now => "expired",
            (None, _) => "active",
        };
        let expires = token.expires_ms.map_or("never".to_owned(), date);
        vec![
            token.id.clone(),
            token.user.clone(),
            state.to_owned(),
            date(token.created_ms),
            expires,
            token.name.clone(),
        ]
    };
    let head = ["ID", "USER", "STATE", "CREATED", "EXPIRES", "NAME"];
    output::table(out, &head, &[], &tokens.iter().map(row).collect::<Vec<_>>())
}
