//! Validates `host:port` strings without resolving them.

use super::sources::split_list;
use crate::error::{Code, Error, Result};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The remedy for an invalid address.
const REMEDY: &str = "write HOST:PORT, as 127.0.0.1:7401 or [::1]:7401";

/// Splits `host:port`, where an IPv6 host is in brackets. The error describes the problem.
pub(super) fn split(address: &str) -> Result<(&str, u16), &'static str> {
    if address.contains("://") {
        return Err("it begins with a scheme");
    }
    let (host, port) = address.rsplit_once(':').ok_or("it names no port")?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host = match bare {
        Some(inside) => inside,
        // A colon in an unbracketed host means an IPv6 address whose last group is not a port.
        None if host.contains(':') => return Err("an IPv6 address must be in brackets"),
        None => host,
    };
    if host.is_empty() {
        return Err("it names no host");
    }
    let allowed = |c: char| c.is_alphanumeric() || "-_.:%".contains(c);
    if !host.chars().all(allowed) {
        return Err("its host has characters that no host name has");
    }
    // Rust's parser would accept "+1".
    if !port.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("its port is not a number from 0 to 65535");
    }
    port.parse().map(|port| (host, port)).map_err(|_| "its port is not a number from 0 to 65535")
}

/// The port of `host:port`.
///
/// # Errors
/// `InvalidConfig` when the text is no such address.
pub fn port_of(option: &str, address: &str) -> Result<u16> {
    split(address).map(|(_, port)| port).map_err(|why| {
        let shown: String = address.chars().take(100).collect();
        Error::new(Code::InvalidConfig, format!("\"{}\" is not HOST:PORT: {why}", shown.escape_debug()))
            .at(format!("option {option}"))
            .remedy(REMEDY)
    })
}

/// Whether the host of `host:port` can only be reached from this machine.
pub fn is_loopback(address: &str) -> bool {
    let Ok((host, _)) = split(address) else { return false };
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// The addresses in a list, each once and in order, without surrounding blanks and empty items.
pub fn address_list(items: &[String]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    items.iter().flat_map(|item| split_list(item)).filter(|address| seen.insert(address.clone())).collect()
}

/// The default name of the peer that is reached at `address`. Peers on different hosts often share a port.
pub fn default_name(address: &str) -> String {
    let (host, port) = split(address).unwrap_or_default();
    if ["", "localhost", "127.0.0.1", "::1", "0.0.0.0", "::"].contains(&host) {
        return format!("n{port}");
    }
    let allowed = |c: char| if c.is_ascii_alphanumeric() || "-_.:".contains(c) { c } else { '_' };
    format!("n{port}-{host}").chars().map(allowed).take(128).collect()
}
