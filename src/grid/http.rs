//! The HTTP listener: probes, metrics, the REST API and the console.

use super::GridBuilder;
use crate::clock;
use crate::config::NodeConfig;
use crate::error::{Code, Error, Result};
use keystead_api::rest::{self, Site};
use keystead_net::grpc::Routes;
use keystead_net::{Acceptor, Listener, Network};
use keystead_node::Node;
use keystead_web::guard::Hosts;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

impl GridBuilder {
    /// Further host names under which the console and the REST API may be reached, such as that of a load balancer.
    /// `*.example.com` covers all subdomains. Always allowed are IP addresses, `localhost`, and the names in the peer's
    /// own addresses and certificate. Refusing other names prevents DNS rebinding.
    #[must_use]
    pub fn http_hosts<S: Into<String>>(mut self, hosts: impl IntoIterator<Item = S>) -> Self {
        self.http_hosts = hosts.into_iter().map(Into::into).collect();
        self
    }
}

/// A listener that is bound but not yet served.
pub(super) struct Bound {
    listener: Box<dyn Listener>,
    hosts: Vec<String>,
}

/// Binds the address, if there is one. This precedes the start of the node, so that a port in use leaves nothing to
/// undo.
pub(super) async fn bind(network: &dyn Network, config: &NodeConfig, mut hosts: Vec<String>) -> Result<Option<Bound>> {
    if let Some(wrong) = hosts.iter().find(|host| !Hosts::is_valid(host)) {
        let error = Error::new(Code::InvalidConfig, format!("{wrong:?} is not a host name")).at("option http_hosts");
        return Err(error.remedy("give names such as grid.example.com or *.example.com, without a scheme or a path"));
    }
    let Some(address) = &config.http else { return Ok(None) };
    let refused = |error| Error::cannot_listen("TCP", &error).at(format!("option http, {address}"));
    let listener = network.listen(address).await.map_err(refused)?;
    hosts.extend([address, &config.listen].into_iter().chain(&config.advertise).cloned());
    Ok(Some(Bound { listener, hosts }))
}

impl Bound {
    /// Serves in the background until `stop` is cancelled. Returns the bound address.
    pub(super) fn serve(
        self,
        node: &Arc<Node>,
        services: Routes,
        acceptor: &Acceptor,
        stop: CancellationToken,
    ) -> String {
        let address = self.listener.local_addr();
        node.stats.set_url(url(&address, node.address(), acceptor.requires_tls()));
        let hosts = Hosts::new(self.hosts.into_iter().chain(acceptor.hosts()));
        clock::spawn(rest::serve(self.listener, Site::new(node.clone(), services, acceptor.clone(), hosts), stop));
        address
    }
}

/// Where others reach the listener. One on all interfaces is reached at the peer's advertised host.
fn url(bound: &str, advertised: &str, is_tls: bool) -> String {
    let scheme = if is_tls { "https" } else { "http" };
    match (bound.parse::<SocketAddr>(), advertised.rsplit_once(':')) {
        (Ok(bound), Some((host, _))) if bound.ip().is_unspecified() => format!("{scheme}://{host}:{}", bound.port()),
        _ => format!("{scheme}://{bound}"),
    }
}
