//! What the TLS connections of a peer share: its certificates and their reload, its mode, and the record of failures.

use super::TlsMode;
use keystead_base::clock::{self, Instant};
use keystead_security::tls::cert::{self, format_time};
use keystead_security::tls::{PeerTls, Reload};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How often the certificate files are read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A failure with the same host and cause is logged once in this period.
const LOG_PERIOD: Duration = Duration::from_secs(60);
/// The most failures that are logged in one period.
const MAX_LOGGED: usize = 64;
/// The warning about the expiry starts this many seconds before it.
const EXPIRY_NOTICE: i64 = 14 * 86_400;
/// Seconds between those warnings.
const EXPIRY_REPEAT: i64 = 3600;

pub(super) struct State {
    pub(super) certificates: PeerTls,
    pub(super) mode: TlsMode,
    pub(super) failures: AtomicU64,
    logged: Mutex<BTreeMap<String, Instant>>,
}

impl State {
    /// Starts to poll the files, until the state is dropped.
    pub(super) fn start(certificates: PeerTls, mode: TlsMode) -> Arc<Self> {
        let expires = format_time(certificates.certificate().not_after);
        tracing::info!(mode = mode.name(), expires, "TLS is enabled");
        let state = Arc::new(State { certificates, mode, failures: AtomicU64::new(0), logged: Mutex::default() });
        clock::spawn(poll(Arc::downgrade(&state)));
        state
    }

    /// Records that an incoming connection was not admitted.
    pub(super) fn refused(&self, from: &str, cause: &str, remedy: &str) {
        let host = from.rsplit_once(':').map_or(from, |(host, _)| host);
        if self.count(format!("from {host} {cause}")) {
            tracing::warn!(from, remedy, "an incoming connection was refused: {cause}");
        }
    }

    /// Records that the handshake with a dialled peer failed.
    pub(super) fn failed(&self, to: &str, cause: &str, remedy: &str) {
        if self.count(format!("to {to} {cause}")) {
            tracing::warn!(to, remedy, "the TLS handshake with a peer failed: {cause}");
        }
    }

    /// Counts a failure, and returns whether to log it.
    fn count(&self, key: String) -> bool {
        self.failures.fetch_add(1, Relaxed);
        let mut logged = self.logged.lock();
        logged.retain(|_, at| at.elapsed() < LOG_PERIOD);
        let is_new = logged.len() < MAX_LOGGED && !logged.contains_key(&key);
        if is_new {
            logged.insert(key, Instant::now());
        }
        is_new
    }
}

async fn poll(state: Weak<State>) {
    // When the expiry was last mentioned, and whether it had passed.
    let mut warned: Option<(i64, bool)> = None;
    while let Some(state) = state.upgrade() {
        let reload = move || (state.certificates.reload(), state.certificates.certificate().not_after);
        let Ok((outcome, not_after)) = tokio::task::spawn_blocking(reload).await else { return };
        let expires = format_time(not_after);
        match outcome {
            Reload::Unchanged => {}
            Reload::Replaced => tracing::info!(expires, "reloaded the TLS certificate, key and CA"),
            Reload::Failed(error) => {
                tracing::warn!(remedy = error.remedy, "keeping the previous TLS certificate, key and CA: {error}");
            }
        }
        let now = cert::now();
        let has_expired = now > not_after;
        if not_after - now < EXPIRY_NOTICE
            && warned.is_none_or(|(at, had_expired)| had_expired != has_expired || now - at >= EXPIRY_REPEAT)
        {
            warned = Some((now, has_expired));
            if has_expired {
                tracing::error!(
                    "this peer's TLS certificate expired at {expires}: new connections fail until it is replaced"
                );
            } else {
                tracing::warn!("this peer's TLS certificate expires at {expires}: replace its files");
            }
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}
