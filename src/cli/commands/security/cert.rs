//! `cert`: creates a certificate authority and peers' certificates, and describes certificates.

use super::Out;
use crate::cli::render::output;
use crate::error::{Code, Error, Result};
use clap::{Args, Subcommand};
use keystead_net::invalid_tls;
use keystead_security::tls::cert::{self, Description, Identity, format_time};
use serde_json::json;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// The stem of the CA's file names.
const CA: &str = "ca";
/// The largest PEM file that is read.
const MAX_PEM_BYTES: u64 = 1 << 20;

#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Create a certificate authority: ca.crt and ca.key
    #[command(after_help = "\
Peers and clients need ca.crt. Keep ca.key off the peers: it can make a certificate with the role admin.

Example:
  keystead cert ca --dir certs")]
    Ca(CaArgs),
    /// Create a peer's certificate, signed by the directory's authority: NAME.crt and NAME.key
    #[command(after_help = "\
To renew a certificate, repeat the command with --force. A running peer reloads its files.

Example:
  keystead cert peer n1 --dir certs --host 10.0.0.1 --host n1.example.com")]
    Peer(PeerArgs),
    /// Show a certificate's name, hosts and expiry
    #[command(after_help = "Example:\n  keystead cert show certs/n1.crt")]
    Show(ShowArgs),
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The directory of the certificates
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,
    /// Replace existing files
    #[arg(long)]
    force: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CaArgs {
    /// The authority's name
    #[arg(long, default_value = "Keystead CA")]
    name: String,
    /// How long it is valid
    #[arg(long, default_value_t = 3650)]
    days: u32,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(crate) struct PeerArgs {
    /// The peer's name, which also names the files
    #[arg(value_parser = file_stem)]
    name: String,
    /// A DNS name or IP address by which clients reach the peer; loopback is always included
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<String>,
    /// How long it is valid, at most as long as the authority
    #[arg(long, default_value_t = 365)]
    days: u32,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// A PEM file with one or more certificates
    file: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

fn file_stem(name: &str) -> Result<String, &'static str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(is_allowed) {
        return Err("use letters, digits, '-', '_' and '.', and start with a letter or digit");
    }
    if name.eq_ignore_ascii_case(CA) {
        return Err("the authority's files have this name");
    }
    Ok(name.to_owned())
}

pub(crate) fn run(command: &CertCommand, out: Out<'_>) -> Result<()> {
    match command {
        CertCommand::Ca(args) => {
            save(&cert::create_ca(&args.name, args.days).map_err(invalid_tls)?, CA, &args.target, out)
        }
        CertCommand::Peer(args) => {
            let (certificate, key) = args.target.files(CA);
            let of_ca =
                |path| read(path).map_err(|error| error.remedy("run `keystead cert ca` first, with the same --dir"));
            let ca = Identity { certificate: of_ca(&certificate)?, key: of_ca(&key)? };
            let peer = cert::create_peer(&ca, &args.name, &args.hosts, args.days).map_err(invalid_tls)?;
            save(&peer, &args.name, &args.target, out)
        }
        CertCommand::Show(args) => show(args, out),
    }
}

impl Target {
    /// The certificate's file and the key's.
    fn files(&self, stem: &str) -> (PathBuf, PathBuf) {
        (self.dir.join(format!("{stem}.crt")), self.dir.join(format!("{stem}.key")))
    }
}

fn read(path: &Path) -> Result<String> {
    let failed = |what: String| {
        Error::new(Code::InvalidConfig, what).at(path.display().to_string()).remedy("name a certificate in PEM format")
    };
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_PEM_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| failed(format!("the file cannot be read: {error}")))?;
    if bytes.len() as u64 > MAX_PEM_BYTES {
        return Err(failed(format!("the file is larger than {} MiB", MAX_PEM_BYTES >> 20)));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn save(identity: &Identity, stem: &str, target: &Target, out: Out<'_>) -> Result<()> {
    let (certificate, key) = target.files(stem);
    if let Some(taken) = [&key, &certificate].into_iter().find(|path| !target.force && path.symlink_metadata().is_ok())
    {
        let remedy = match stem {
            CA => "choose another --dir; --force replaces the authority, and its certificates stop being trusted",
            _ => "choose another name, or pass --force to replace it",
        };
        return Err(Error::new(Code::InvalidConfig, "the file exists").at(taken.display().to_string()).remedy(remedy));
    }
    // Both are complete before either gets its name, so a full disk cannot separate a certificate from its key.
    let write = || {
        std::fs::create_dir_all(&target.dir)?;
        let staged = [
            (stage(&target.dir, &identity.key, 0o600)?, &key),
            (stage(&target.dir, &identity.certificate, 0o644)?, &certificate),
        ];
        for (file, path) in staged {
            if target.force { file.persist(path) } else { file.persist_noclobber(path) }
                .map_err(|error| error.error)?;
        }
        Ok(())
    };
    write().map_err(|error: io::Error| {
        Error::new(Code::InvalidConfig, format!("the files cannot be written: {error}"))
            .at(target.dir.display().to_string())
            .remedy("name a writable directory with --dir")
    })?;
    let (certificate, key) = (certificate.display().to_string(), key.display().to_string());
    for description in cert::describe(&identity.certificate).map_err(invalid_tls)? {
        if target.json {
            let mut fields = description_json(&description);
            (fields["certificate"], fields["key"]) = (json!(certificate), json!(key));
            output::json(out, &fields)?;
        } else {
            let hosts =
                if description.is_ca { String::new() } else { format!(" for {}", description.hosts.join(", ")) };
            let until = format_time(description.not_after);
            output::line(out, &format!("wrote {certificate} and {key}, valid{hosts} until {until}"))?;
        }
    }
    Ok(())
}

/// Writes a temporary file, which only its owner can read until it has `mode`.
fn stage(dir: &Path, text: &str, mode: u32) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(dir)?;
    file.write_all(text.as_bytes())?;
    #[cfg(unix)]
    file.as_file().set_permissions(std::os::unix::fs::PermissionsExt::from_mode(mode))?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn kind(description: &Description) -> &'static str {
    match (description.is_ca, description.is_peer) {
        (true, _) => "ca",
        (_, true) => "peer",
        _ => "other",
    }
}

fn description_json(description: &Description) -> serde_json::Value {
    json!({
        "subject": description.subject,
        "issuer": description.issuer,
        "kind": kind(description),
        "hosts": description.hosts,
        "not_before_ms": description.not_before.saturating_mul(1000),
        "not_after_ms": description.not_after.saturating_mul(1000),
        "expired": description.has_expired(),
        "sha256": description.fingerprint,
    })
}

fn show(args: &ShowArgs, out: Out<'_>) -> Result<()> {
    let found =
        cert::describe(read(&args.file)?).map_err(|error| invalid_tls(error).at(args.file.display().to_string()))?;
    if args.json {
        return output::json(out, &json!({ "certificates": found.iter().map(description_json).collect::<Vec<_>>() }));
    }
    for (index, description) in found.iter().enumerate() {
        if index > 0 {
            output::line(out, "")?;
        }
        let left = match description.has_expired() {
            true => "expired".to_owned(),
            false => format!("{} d left", (description.not_after - cert::now()) / 86_400),
        };
        let valid =
            format!("{} to {} ({left})", format_time(description.not_before), format_time(description.not_after));
        let hosts = description.hosts.join(", ");
        for (name, text) in [
            ("subject", description.subject.as_str()),
            ("issuer", &description.issuer),
            ("kind", kind(description)),
            ("hosts", &hosts),
            ("valid", &valid),
            ("sha256", &description.fingerprint),
        ] {
            if !text.is_empty() {
                output::line(out, &format!("{name:<8} {text}"))?;
            }
        }
    }
    Ok(())
}
