//! The audit log of an embedded peer.

use super::GridBuilder;
use crate::clock::{ThreadKind, run_on};
use crate::error::{Code, Error, Result};
use keystead_node::Ports;
use keystead_security::access::AuditLog;
use std::path::PathBuf;

impl GridBuilder {
    /// Where administrative actions and refusals are recorded, also while the grid has no users. The default is
    /// `audit.log` in the data directory.
    #[must_use]
    pub fn audit_log(mut self, file: impl Into<PathBuf>) -> Self {
        self.audit_log = Some(file.into());
        self
    }
}

/// Opens the chosen file, so that a wrong path stops the start instead of losing events.
pub(super) async fn open(file: Option<PathBuf>, ports: &Ports) -> Result<Option<AuditLog>> {
    let Some(file) = file else { return Ok(None) };
    let (place, clock) = (format!("option audit_log, {}", file.display()), ports.clock.clone());
    let log = AuditLog::new(file, move || clock.unix_ms());
    let checked = run_on(&ports.threads, ThreadKind::Backend, move || log.check().map(|()| log)).await?;
    checked.map(Some).map_err(|error| {
        Error::new(Code::InvalidConfig, format!("the audit log cannot be written: {error}"))
            .at(place)
            .remedy("name a file in a directory that exists and is writable")
    })
}
