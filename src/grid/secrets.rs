//! Gives a peer's pipelines the secrets of its own grid.

use super::GridBuilder;
use crate::stream::{Error, ErrorKind, Result};
use keystead_connectors::secrets::{Secret, Secrets};
use keystead_meta::secrets::Origin;
use keystead_node::Node;
use std::sync::{Arc, OnceLock, Weak};

impl GridBuilder {
    /// The secrets that `CREATE SECRET` makes in this peer's grid, for the pipelines that are registered here. They can
    /// be read once the peer has started.
    pub fn secrets(&self) -> Secrets {
        let own = self.secrets.clone();
        Secrets::new(move |name| own.read(name))
    }
}

/// Pipelines are registered before their node exists.
#[derive(Clone, Default)]
pub(super) struct PeerSecrets(Arc<OnceLock<Weak<Node>>>);

impl PeerSecrets {
    pub(super) fn attach(&self, node: &Arc<Node>) {
        self.0.get_or_init(|| Arc::downgrade(node));
    }

    /// A secret that is missing is waited for, since this peer's metadata may lag.
    pub(super) fn read(&self, name: &str) -> Result<String> {
        let unavailable = |cause: &str, remedy: &str| Error::new(ErrorKind::Unavailable, cause).with_remedy(remedy);
        let view = self.0.get().and_then(Weak::upgrade).map(|node| node.directory.view());
        let value = match view.as_ref().map(|view| view.secrets.get(name)) {
            Some(Some(Origin::Value(value))) => Ok(value.clone()),
            Some(Some(Origin::File(path))) => Secret::file(path).read(),
            Some(Some(Origin::Variable(variable))) => Secret::variable(variable).read(),
            Some(None) => Err(unavailable(&format!("the secret {name:.128} does not exist"), "use CREATE SECRET")),
            None => Err(unavailable("the peer is not running", "read the secret while it is")),
        };
        value.map_err(|error| error.at(format!("secret {name:.128}")))
    }
}
