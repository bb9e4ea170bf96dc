//! `user`: users, their grants and their passwords.

use super::{Out, date, remark};
use crate::cli::args::Connection;
use crate::cli::render::output;
use crate::cli::security::{SecurityArgs, prompt, read_secret};
use crate::client::{Identity, UserInfo};
use crate::error::{Code, Error, Result};
use clap::{Args, Subcommand};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Create a user; once one exists, the grid requires credentials
    #[command(after_help = "\
A grant is read, write or admin for the whole grid, or ROLE:map:NAME or ROLE:pipeline:NAME, where NAME may end in *.
Each role includes the lower ones. The first user needs the grant admin.

Example:
  keystead user create ann --grant admin
  keystead user create shop --grant 'write:map:orders*' --no-password --user ann")]
    Create(CreateArgs),
    /// List the users and their grants
    #[command(after_help = "Example:\n  keystead user list")]
    List(Connection),
    /// Delete a user and its tokens
    #[command(after_help = "Example:\n  keystead user delete shop")]
    Delete(NameArgs),
    /// Set or remove a user's password
    #[command(after_help = "Example:\n  keystead user password ann --user ann")]
    Password(PasswordArgs),
    /// Add grants to a user
    #[command(after_help = "Example:\n  keystead user grant shop read:map:prices 'admin:pipeline:shop-*'")]
    Grant(GrantArgs),
    /// Remove grants from a user
    #[command(after_help = "Example:\n  keystead user revoke shop read:map:prices")]
    Revoke(GrantArgs),
    /// Show which user and grants your credentials have
    #[command(after_help = "Example:\n  keystead user whoami --token-file shop.token")]
    Whoami(Connection),
}

#[derive(Debug, Args)]
pub(crate) struct NameArgs {
    /// The user's name
    name: String,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct PasswordArgs {
    #[command(flatten)]
    target: NameArgs,
    /// Read the new password from standard input instead of asking for it
    #[arg(long)]
    password_stdin: bool,
    /// No password: the user logs in only with tokens
    #[arg(long, conflicts_with = "password_stdin")]
    no_password: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// What the user may do; repeat it for more
    #[arg(long = "grant", value_name = "GRANT", required = true)]
    grants: Vec<String>,
    #[command(flatten)]
    user: PasswordArgs,
}

#[derive(Debug, Args)]
pub(crate) struct GrantArgs {
    #[command(flatten)]
    target: NameArgs,
    /// Grants such as read, write:map:orders* or admin:pipeline:alerts
    #[arg(value_name = "GRANT", required = true)]
    grants: Vec<String>,
}

impl UserCommand {
    fn connection(&self) -> &Connection {
        match self {
            UserCommand::List(connection) | UserCommand::Whoami(connection) => connection,
            UserCommand::Delete(target)
            | UserCommand::Create(CreateArgs { user: PasswordArgs { target, .. }, .. })
            | UserCommand::Password(PasswordArgs { target, .. })
            | UserCommand::Grant(GrantArgs { target, .. })
            | UserCommand::Revoke(GrantArgs { target, .. }) => &target.connection,
        }
    }
}

impl PasswordArgs {
    fn new_password(&self) -> Result<Option<String>> {
        if self.no_password {
            return Ok(None);
        }
        if self.password_stdin {
            let refused = |why: String| {
                Error::new(Code::InvalidConfig, format!("standard input holds no password: {why}"))
                    .remedy("pipe the password in as one line")
            };
            let password = read_secret(std::io::stdin()).map_err(|error| refused(error.to_string()))?;
            return match password.lines().count() {
                1 => Ok(Some(password)),
                lines => Err(refused(format!("it has {lines} lines"))),
            };
        }
        let remedy = "pass --password-stdin or --no-password";
        let name = crate::cli::render::escape::text(&self.target.name);
        let password = prompt(&format!("New password for {name}: "), remedy)?;
        if prompt("Repeat it: ", remedy)? != password {
            return Err(Error::new(Code::InvalidConfig, "the two passwords differ").remedy("run the command again"));
        }
        Ok(Some(password))
    }
}

pub(crate) async fn run(command: &UserCommand, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    let connection = command.connection();
    let users = security.connect(connection).await?.users();
    let (user, done) = match command {
        UserCommand::List(_) => return list(&users.list().await?, connection.json, out),
        UserCommand::Whoami(_) => return whoami(&users.whoami().await?, connection.json, out),
        UserCommand::Create(args) => {
            let is_first = !users.whoami().await?.has_users;
            let password = args.user.new_password()?;
            let user = users.create(&args.user.target.name, &texts(&args.grants), password.as_deref()).await?;
            if is_first && !connection.json {
                remark(&format!(
                    "The grid now requires credentials. Get a token with: keystead token create {0}{1}",
                    user.name,
                    if user.has_password { format!(" --user {}", user.name) } else { String::new() }
                ));
            }
            (user, "created")
        }
        UserCommand::Delete(args) => (users.delete(&args.name).await?, "deleted"),
        UserCommand::Password(args) => {
            let user = users.set_password(&args.target.name, args.new_password()?.as_deref()).await?;
            (user, if args.no_password { "has no password" } else { "has a new password" })
        }
        UserCommand::Grant(args) => (users.grant(&args.target.name, &texts(&args.grants)).await?, "changed"),
        UserCommand::Revoke(args) => (users.revoke(&args.target.name, &texts(&args.grants)).await?, "changed"),
    };
    if connection.json {
        return output::json(out, &json!(user));
    }
    output::line(out, &format!("user {} {done} (grants: {})", user.name, grants(&user.grants)))
}

fn texts(grants: &[String]) -> Vec<&str> {
    grants.iter().map(String::as_str).collect()
}

fn grants(grants: &[String]) -> String {
    if grants.is_empty() { "none".to_owned() } else { grants.join(", ") }
}

fn list(users: &[UserInfo], json: bool, out: Out<'_>) -> Result<()> {
    if json {
        return output::json(out, &json!({ "users": users }));
    }
    if users.is_empty() {
        return output::line(out, "no users; `keystead user create NAME --grant admin` creates the first");
    }
    let row = |user: &UserInfo| {
        let password = if user.has_password { "yes" } else { "no" };
        vec![user.name.clone(), password.to_owned(), date(user.created_ms), grants(&user.grants)]
    };
    output::table(out, &["NAME", "PASSWORD", "CREATED", "GRANTS"], &[], &users.iter().map(row).collect::<Vec<_>>())
}

fn whoami(identity: &Identity, json: bool, out: Out<'_>) -> Result<()> {
    if json {
        return output::json(out, &json!(identity));
    }
    let nobody = if identity.has_users { "none" } else { "none (the grid has no users)" };
    let token = identity.token_id.as_ref().map(|id| format!(" {id}")).unwrap_or_default();
    output::line(out, &format!("user    {}", identity.user.as_deref().unwrap_or(nobody)))?;
    output::line(out, &format!("login   {}{token}", identity.method))?;
    output::line(out, &format!("grants  {}", grants(&identity.grants)))
}
