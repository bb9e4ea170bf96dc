//! The TLS options of `start`.

use crate::config::{NodeConfig, Options, Setting, Settings};
use crate::error::{Code, Error, Result};
use crate::grid::GridBuilder;
use keystead_net::TlsMode;
use keystead_net::invalid_tls;

const FILES: [Setting; 3] = [Setting::TlsCert, Setting::TlsKey, Setting::TlsCa];

/// The certificate, the key and the CA, and the mode; `None` if no TLS option is set.
fn given(settings: &Settings) -> Result<Option<([&str; 3], TlsMode)>> {
    let mode = settings.get(Setting::TlsMode).map(str::parse::<TlsMode>).transpose().map_err(invalid_tls)?;
    match FILES.map(|setting| settings.get(setting)) {
        [Some(certificate), Some(key), Some(ca)] => Ok(Some(([certificate, key, ca], mode.unwrap_or_default()))),
        [None, None, None] if mode.is_none() => Ok(None),
        _ => {
            let missing = FILES.into_iter().filter(|setting| settings.get(*setting).is_none()).map(Setting::key);
            Err(Error::new(Code::InvalidConfig, "TLS needs a certificate, its key and a CA")
                .at(format!("option {}", missing.collect::<Vec<_>>().join(", ")))
                .remedy("give --tls-cert, --tls-key and --tls-ca together; `keystead cert` creates the files"))
        }
    }
}

/// As [`NodeConfig::from_options`], but the mode `required` also allows addresses that are open to the network.
pub(super) fn node_config(options: Options, settings: &Settings) -> Result<NodeConfig> {
    let insecure = options.insecure.unwrap_or(false);
    let is_required = given(settings)?.is_some_and(|(_, mode)| mode == TlsMode::Required);
    let config = NodeConfig::from_options(Options { insecure: Some(insecure || is_required), ..options })?;
    Ok(NodeConfig { insecure, ..config })
}

/// Passes the options to the builder.
pub(super) fn configure(builder: GridBuilder, settings: &Settings) -> Result<GridBuilder> {
    Ok(match given(settings)? {
        Some(([certificate, key, ca], mode)) => builder.tls(certificate, key, ca).tls_mode(mode),
        None => builder,
    })
}
