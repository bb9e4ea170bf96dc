//! Turns `--allow-files`, `--allow-urls` and `--allow-secrets` into the process's allowlist.

use crate::config::{NodeConfig, Setting, Settings};
use crate::error::{Code, Error, Result};
use crate::stream::{self, Allowlist};

/// A peer with a certificate is meant to serve callers that it does not trust, so a list that is not given is empty.
/// Any other peer allows every file and URL unless told otherwise.
pub(super) fn allowlist(config: &NodeConfig, settings: &Settings, savepoint_dir: Option<&str>) -> Result<Allowlist> {
    let is_limited = |setting| settings.is_given(setting) || settings.is_given(Setting::TlsCert) && !config.insecure;
    let mut list =
        Allowlist::default().secrets(settings.list(Setting::AllowSecrets)).map_err(invalid("allow_secrets"))?;
    if is_limited(Setting::AllowFiles) {
        list = list.files(settings.list(Setting::AllowFiles)).map_err(invalid("allow_files"))?;
    }
    if is_limited(Setting::AllowFiles) || settings.is_given(Setting::AllowSecrets) {
        list = list.protect(&config.data).map_err(invalid("data"))?;
        if let Some(key) = settings.get(Setting::TlsKey) {
            list = list.protect(key).map_err(invalid("tls_key"))?;
        }
        if let Some(log) = settings.get(Setting::AuditLog) {
            // With its rotated files.
            for suffix in ["", ".1", ".2", ".3", ".4"] {
                list = list.protect(format!("{log}{suffix}")).map_err(invalid("audit_log"))?;
            }
        }
    }
    if is_limited(Setting::AllowUrls) {
        list = list.urls(settings.list(Setting::AllowUrls)).map_err(invalid("allow_urls"))?;
    }
    match savepoint_dir {
        Some(url) => list.store(url).map_err(invalid("savepoint_dir")),
        None => Ok(list),
    }
}

pub(super) fn invalid(option: &'static str) -> impl Fn(stream::Error) -> Error {
    move |error| {
        let invalid = Error::new(Code::InvalidConfig, error.cause()).at(format!("option {option}"));
        if error.remedy().is_empty() { invalid } else { invalid.remedy(error.remedy()) }
    }
}
