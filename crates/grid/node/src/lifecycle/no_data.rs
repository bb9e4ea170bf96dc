//! The start and the end of a peer without data. It is a new member at every start, and keeps only its audit log.

use super::node::Node;
use super::settings::NodeSettings;
use crate::cluster::identity::IdentityFile;
use crate::cluster::ports::Ports;
use keystead_base::clock::{self, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_meta::{MemberIntent, MetaView, intend};
use std::io::ErrorKind;
use std::time::Duration;

/// In the data directory. It has the copy of the metadata, and the files of deployed workers.
const WORKING_DIR: &str = "no-data";
/// A peer that cannot announce its departure in this time is removed when it is declared dead.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
const FORGET_EVERY: Duration = Duration::from_secs(10);

/// Gives the peer weight 0, and an empty directory within its locked data directory.
pub(super) async fn prepare(ports: &Ports, settings: &mut NodeSettings) -> Result<()> {
    if settings.seeds.is_empty() {
        let error = Error::new(Code::InvalidConfig, "a peer without data cannot create a grid").at("option no_data");
        return Err(error.remedy("name peers of the grid with --seeds"));
    }
    let (disk, data) = (ports.disk.clone(), settings.data.clone());
    let renew = move || {
        let place = data.display().to_string();
        if IdentityFile::new(disk.clone(), &data).exists() {
            let error = Error::new(Code::InvalidConfig, "the data directory belongs to a peer with data").at(place);
            return Err(error.remedy("choose another --data, or start that peer without --no-data"));
        }
        let working = data.join(WORKING_DIR);
        match std::fs::remove_dir_all(&working) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(super::opening::unusable(&error).at(place)),
            _ => disk.create_dir_all(&working).map(|()| working).map_err(|it| super::opening::unusable(&it).at(place)),
        }
    };
    settings.data = run_on(&ports.threads, ThreadKind::Backend, renew).await??;
    settings.weight = 0;
    Ok(())
}

impl Node {
    /// Frees what this peer keeps about former members without data. It repeats, because one may call again.
    pub(super) async fn forget_former_members(&self) {
        let mut view = self.directory.watch_view();
        while view.wait_for(|view| view.removed_without_data().next().is_some()).await.is_ok() {
            clock::sleep(FORGET_EVERY).await;
            for node in self.directory.view().removed_without_data().map(|removed| removed.row.node) {
                self.transport.forget(node);
                self.hosting.parts.gate.forget(node);
                self.recover.absence.forget(node);
            }
        }
    }

    /// Asks the grid to remove this peer, if it holds no data.
    pub(super) async fn leave_if_without_data(&self) {
        if !self.directory.is_without_data() {
            return;
        }
        let leave = |view: &MetaView| intend(view, &self.id().to_string(), MemberIntent::Removing);
        if let Ok(Err(error)) = clock::timeout(LEAVE_TIMEOUT, self.meta_store.change(leave)).await {
            tracing::debug!(%error, "could not ask the grid to remove this peer");
        }
    }
}
