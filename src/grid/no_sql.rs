//! Stands in for the module `sql` in a build without that feature.

use crate::compute::Registry;
use crate::config::Limits;
use crate::error::Result;
use crate::stream::Kinds;
use keystead_net::Listener;
use keystead_net::grpc::Routes;
use keystead_node::{Node, Ports};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

#[derive(Default)]
pub(super) struct Setup {}

pub(super) struct Sql;

impl Setup {
    pub(super) fn install(
        self,
        _: &Ports,
        _: &Arc<keystead_workers::Hub>,
        _: super::secrets::PeerSecrets,
        _: &mut Registry,
        _: &mut Kinds,
    ) -> Result<Sql> {
        Ok(Sql)
    }
}

impl Sql {
    pub(super) fn attach(&self, _: &Arc<Node>, _: &Limits) -> Routes {
        Routes::default()
    }

    /// Never called: the configuration check refuses the listener.
    pub(super) fn serve_postgres(&self, _: Box<dyn Listener>, _: CancellationToken) {}
}
