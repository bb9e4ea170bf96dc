//! The options for TLS and credentials that every client command has. [`Connection`](super::args::Connection) cannot
//! gain fields, so they are added to the definition here and reach `connect` through a task-local value.

use crate::client::ConnectOptions;
use crate::error::{Code, Error, Result};
use clap::{Arg, ArgAction, ArgMatches};
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};

/// The most that is read of a token's file, or of a password on standard input.
const MAX_SECRET_BYTES: u64 = 4096;

/// The options that take no value.
pub(super) const FLAGS: [&str; 2] = ["--tls", "--allow-plaintext"];
/// The options that take one.
pub(super) const WITH_VALUE: [&str; 5] = ["--token-file", "--user", "--tls-ca", "--tls-cert", "--tls-key"];

tokio::task_local! {
    static GIVEN: SecurityArgs;
}

/// What the command line says. The variables are read when the command connects.
#[derive(Clone, Debug, Default)]
pub(super) struct SecurityArgs {
    token_file: Option<PathBuf>,
    user: Option<String>,
    tls: bool,
    tls_ca: Option<PathBuf>,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    allow_plaintext: bool,
}

fn is_client_command(command: &clap::Command) -> bool {
    command.get_arguments().any(|argument| argument.get_id() == "endpoint")
}

/// Adds the options to every command, at any depth, that has `--endpoint`.
pub(super) fn with_options(command: clap::Command) -> clap::Command {
    let command = command.mut_subcommands(with_options);
    if !is_client_command(&command) {
        return command;
    }
    // An option's id has its hyphens, so that it differs from every id that is derived from a field.
    let option = |id: &'static str, help: &'static str| {
        Arg::new(id).long(id.trim_start_matches('-')).help(help).help_heading("Security")
    };
    let file = |id, help| option(id, help).value_name("FILE").value_parser(clap::value_parser!(PathBuf));
    let flag = |id, help| option(id, help).action(ArgAction::SetTrue);
    command.args([
        file("--token-file", "Log in with the token in this file [env: KEYSTEAD_TOKEN_FILE, or KEYSTEAD_TOKEN]"),
        option("--user", "Log in with the password from KEYSTEAD_PASSWORD or a prompt [env: KEYSTEAD_USER]")
            .value_name("NAME")
            .conflicts_with("--token-file"),
        flag("--tls", "Use TLS and trust the system's certificate authorities [env: KEYSTEAD_TLS]"),
        file("--tls-ca", "Use TLS and trust this certificate authority [env: KEYSTEAD_TLS_CA]"),
        file("--tls-cert", "Present this certificate; a peer's has the role admin [env: KEYSTEAD_TLS_CERT]"),
        file("--tls-key", "The key of that certificate [env: KEYSTEAD_TLS_KEY]"),
        flag("--allow-plaintext", "Send credentials without TLS beyond loopback [env: KEYSTEAD_ALLOW_PLAINTEXT]"),
    ])
}

/// The options for the command that is running.
pub(super) fn connect_options() -> Result<ConnectOptions> {
    let given = GIVEN.try_with(SecurityArgs::clone).unwrap_or_default();
    given.resolve(&|name| std::env::var(name).ok())
}

impl SecurityArgs {
    /// Reads the options of the innermost command.
    pub(super) fn from_matches(definition: &clap::Command, matches: &ArgMatches) -> Self {
        if let Some((name, inner)) = matches.subcommand()
            && let Some(command) = definition.find_subcommand(name)
        {
            return Self::from_matches(command, inner);
        }
        if !is_client_command(definition) {
            return Self::default();
        }
        let file = |id: &str| matches.get_one::<PathBuf>(id).cloned();
        SecurityArgs {
            token_file: file("--token-file"),
            user: matches.get_one::<String>("--user").cloned(),
            tls: matches.get_flag("--tls"),
            tls_ca: file("--tls-ca"),
            tls_cert: file("--tls-cert"),
            tls_key: file("--tls-key"),
            allow_plaintext: matches.get_flag("--allow-plaintext"),
        }
    }

    /// Makes the options apply to the futures that `run` blocks on.
    pub(super) fn apply<T>(self, run: impl FnOnce() -> T) -> T {
        GIVEN.sync_scope(self, run)
    }

    /// Completes the options from the variables, and reads the secrets. An empty variable counts as unset.
    fn resolve(self, variable: &dyn Fn(&str) -> Option<String>) -> Result<ConnectOptions> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let file = |given: Option<PathBuf>, name: &str| given.or_else(|| variable(name).map(PathBuf::from));
        let flag = |given: bool, name: &str| Ok::<_, Error>(given || is_true(name, variable(name))?);
        let mut options = ConnectOptions::new();
        if flag(self.tls, "KEYSTEAD_TLS")? {
            options = options.tls();
        }
        if flag(self.allow_plaintext, "KEYSTEAD_ALLOW_PLAINTEXT")? {
            options = options.allow_plaintext();
        }
        if let Some(ca) = file(self.tls_ca, "KEYSTEAD_TLS_CA") {
            options = options.tls_ca(ca);
        }
        match (file(self.tls_cert, "KEYSTEAD_TLS_CERT"), file(self.tls_key, "KEYSTEAD_TLS_KEY")) {
            (Some(certificate), Some(key)) => options = options.tls_identity(certificate, key),
            (None, None) => {}
            _ => {
                return Err(Error::new(Code::InvalidConfig, "a certificate and its key are needed together")
                    .remedy("pass both --tls-cert and --tls-key, or neither"));
            }
        }
        let password = |user: &str| variable("KEYSTEAD_PASSWORD").map_or_else(|| ask_password(user), Ok);
        // Any option overrides every variable.
        Ok(if let Some(path) = self.token_file {
            options.token(read_token(&path)?)
        } else if let Some(user) = self.user {
            options.password(&user, password(&user)?)
        } else if let Some(token) = variable("KEYSTEAD_TOKEN") {
            options.token(token)
        } else if let Some(path) = variable("KEYSTEAD_TOKEN_FILE") {
            options.token(read_token(path.as_ref())?)
        } else if let Some(user) = variable("KEYSTEAD_USER") {
            options.password(&user, password(&user)?)
        } else {
            options
        })
    }
}

fn is_true(name: &str, value: Option<String>) -> Result<bool> {
    match value.map(|value| value.to_ascii_lowercase()).as_deref() {
        Some("1" | "true" | "yes") => Ok(true),
        None | Some("0" | "false" | "no") => Ok(false),
        Some(_) => Err(Error::new(Code::InvalidConfig, "the value is neither true nor false")
            .at(format!("variable {name}"))
            .remedy("write true or false")),
    }
}

/// Reads a secret's text, without the line ending.
pub(super) fn read_secret(source: impl Read) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    source.take(MAX_SECRET_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_SECRET_BYTES {
        return Err(std::io::Error::other(format!("it has more than {MAX_SECRET_BYTES} bytes")));
    }
    let text = String::from_utf8(bytes).map_err(|_| std::io::Error::other("it is not UTF-8"))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn read_token(path: &Path) -> Result<String> {
    std::fs::File::open(path).and_then(read_secret).map_err(|error| {
        // A token that was given instead of its file's name must not reach a log.
        let place = Some(path.display().to_string()).filter(|name| !name.starts_with("ks_"));
        Error::new(Code::InvalidConfig, format!("the token's file cannot be read: {error}"))
            .at(place.unwrap_or_else(|| "option --token-file".to_owned()))
            .remedy("name a file that holds the token, or put the token itself in KEYSTEAD_TOKEN")
    })
}

fn ask_password(user: &str) -> Result<String> {
    let user = super::render::escape::text(user);
    prompt(&format!("Password of {user}: "), "set KEYSTEAD_PASSWORD, or use a token")
}

/// Asks for a password on the terminal, without echo. `remedy` is for scripts, which have none.
pub(super) fn prompt(question: &str, remedy: &str) -> Result<String> {
    let failed =
        |why: String| Error::new(Code::InvalidConfig, format!("a password is needed, but {why}")).remedy(remedy);
    if !std::io::stderr().is_terminal() {
        return Err(failed("there is no terminal to ask on".to_owned()));
    }
    rpassword::prompt_password(question).map_err(|error| failed(format!("it could not be read: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(given: SecurityArgs, variables: &[(&str, &str)]) -> Result<String> {
        let variable = |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, v)| (*v).to_owned());
        given.resolve(&variable).map(|options| format!("{options:?}"))
    }

    #[test]
    fn options_override_variables_and_empty_variables_are_unset() {
        let all = [("KEYSTEAD_TOKEN", "t"), ("KEYSTEAD_USER", "bob"), ("KEYSTEAD_PASSWORD", "p")];
        assert!(resolved(SecurityArgs::default(), &all).expect("valid").contains("Token"));
        let ann = SecurityArgs { user: Some("ann".to_owned()), ..SecurityArgs::default() };
        assert!(resolved(ann, &all).expect("valid").contains("\"ann\""));
        let empty = [("KEYSTEAD_TOKEN", ""), ("KEYSTEAD_TLS_CA", ""), ("KEYSTEAD_TLS", "")];
        assert_eq!(resolved(SecurityArgs::default(), &empty).expect("valid"), format!("{:?}", ConnectOptions::new()));
        for wrong in [("KEYSTEAD_TLS", "maybe"), ("KEYSTEAD_TLS_KEY", "n1.key")] {
            assert_eq!(resolved(SecurityArgs::default(), &[wrong]).expect_err("invalid").code, Code::InvalidConfig);
        }
    }
}
