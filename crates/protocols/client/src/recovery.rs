//! Inspecting and recovering from a permanent loss of quorum.

use super::Client;
use grid_proto::keystead::v1;
use keystead_base::error::Result;
use keystead_wire as wire;
use keystead_wire::report::RecoveryReport;

impl Client {
    /// Reports the groups that have lost their quorum. With `accept_data_loss`, they are force-recovered from the
    /// surviving replicas and the lost members are permanently removed.
    ///
    /// Returns before recovery completes: poll until the report shows no loss. If a response is lost, the request is
    /// retried and the next report covers only the groups that are still lost, so call this without `accept_data_loss`
    /// first to get the full report.
    ///
    /// # Errors
    /// `NotReady` while unreachable peers may still return, or another error from the grid.
    pub async fn recover(&self, accept_data_loss: bool) -> Result<RecoveryReport> {
        let request = v1::RecoverRequest { accept_data_loss };
        wire::recovery_from_wire(self.ask(|mut client| async move { client.recover(request).await }).await?)
    }
}
