//! The options for TLS and credentials that every client command has.

use crate::client::ConnectOptions;
use crate::error::{Code, Error, Result};
use clap::Args;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};

/// The most that is read of a token's file, or of a password on standard input.
const MAX_SECRET_BYTES: u64 = 4096;

// An option's id has its hyphens, so that it differs from the fields of the commands, such as `user`. The options are
// global, so that they reach every subcommand of a group.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Security")]
pub(crate) struct SecurityArgs {
    /// Log in with the token in this file [env: KEYSTEAD_TOKEN_FILE, or KEYSTEAD_TOKEN]
    #[arg(id = "--token-file", long = "token-file", value_name = "FILE", global = true)]
    token_file: Option<PathBuf>,
    /// Log in with the password from KEYSTEAD_PASSWORD or a prompt [env: KEYSTEAD_USER]
    #[arg(id = "--user", long = "user", value_name = "NAME", global = true, conflicts_with = "--token-file")]
    user: Option<String>,
    /// Use TLS and trust the system's certificate authorities [env: KEYSTEAD_TLS]
    #[arg(id = "--tls", long = "tls", global = true)]
    tls: bool,
    /// Use TLS and trust this certificate authority [env: KEYSTEAD_TLS_CA]
    #[arg(id = "--tls-ca", long = "tls-ca", value_name = "FILE", global = true)]
    tls_ca: Option<PathBuf>,
    /// Present this certificate; a peer's has the role admin [env: KEYSTEAD_TLS_CERT]
    #[arg(id = "--tls-cert", long = "tls-cert", value_name = "FILE", global = true)]
    tls_cert: Option<PathBuf>,
    /// The key of that certificate [env: KEYSTEAD_TLS_KEY]
    #[arg(id = "--tls-key", long = "tls-key", value_name = "FILE", global = true)]
    tls_key: Option<PathBuf>,
    /// Send credentials without TLS beyond loopback [env: KEYSTEAD_ALLOW_PLAINTEXT]
    #[arg(id = "--allow-plaintext", long = "allow-plaintext", global = true)]
    allow_plaintext: bool,
}

impl SecurityArgs {
    /// The client's options. The variables are read only here, when a command connects.
    pub(super) fn connect_options(&self) -> Result<ConnectOptions> {
        self.clone().resolve(&|name| std::env::var(name).ok())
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
