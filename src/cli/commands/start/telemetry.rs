//! Sets up the log and the OTLP export of a peer, and writes its status lines in the log's format.

use crate::cli::render::escape;
use crate::config::{NodeConfig, Setting, Settings};
use crate::error::{Code, Error, Result};
use crate::grid::Grid;
use keystead_node::{GridService, Node};
use keystead_telemetry::export::{Config, Exporter, Source};
use keystead_telemetry::logs::{self, Format};
use keystead_telemetry::{Invalid, spans};
use serde_json::Map;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tracing::Level;

/// Whether this process logs JSON. Like the subscriber, it is global.
static JSON: AtomicBool = AtomicBool::new(false);

fn invalid(invalid: Invalid) -> Error {
    Error::new(Code::InvalidConfig, invalid.what).at(invalid.place).remedy(invalid.remedy)
}

/// Applies `--log-format` or its variable before the rest of the configuration is read, so that an error in that is
/// reported in the format too.
pub(super) fn choose_format(given: &Settings, variable: &dyn Fn(&str) -> Option<String>) {
    let text = given.get(Setting::LogFormat).map(str::to_owned).or_else(|| variable(&Setting::LogFormat.variable()));
    JSON.store(text.is_some_and(|text| text.parse() == Ok(Format::Json)), Relaxed);
}

/// A status line in the log's format.
pub(super) fn status_line(text: &str) -> String {
    match JSON.load(Relaxed) {
        true => escape::json(&logs::json_line(Level::INFO, "keystead::status", text, Map::new())),
        false => text.to_owned(),
    }
}

/// The error that ends a peer as a line of its JSON log; `None` if it logs text.
pub(crate) fn fatal_line(error: &Error) -> Option<String> {
    let fields = [("code", error.code.to_string()), ("place", error.place.clone()), ("remedy", error.remedy.clone())];
    let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
    let fields = fields.map(|(key, value)| (key.to_owned(), value.into())).collect();
    JSON.load(Relaxed).then(|| escape::json(&logs::json_line(Level::ERROR, "keystead::status", &error.what, fields)))
}

/// The export of a peer's telemetry, if an endpoint is configured.
pub(super) struct Telemetry(Option<Exporter>);

impl Telemetry {
    /// Installs the subscriber, unless an embedding program has installed its own.
    pub(super) fn start(settings: &Settings, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let format = settings.get(Setting::LogFormat).map_or(Ok(Format::Text), str::parse).map_err(invalid)?;
        JSON.store(format == Format::Json, Relaxed);
        let config = Config::new(settings.get(Setting::OtlpEndpoint), settings.get(Setting::TraceRatio), variable);
        let exporter = config.map_err(invalid)?.map(Exporter::start).transpose();
        let exporter =
            exporter.map_err(|error| Error::internal(format!("could not start the OTLP export: {error}")))?;
        match (logs::install(format, exporter.as_ref()), &exporter) {
            // `RUST_LOG=debug` alone must not create a span for every request.
            (true, None) => spans::set_ratio(0.0),
            (false, Some(_)) => tracing::warn!("--otlp-endpoint exports no spans: this program has its own subscriber"),
            _ => {}
        }
        Ok(Telemetry(exporter))
    }

    /// Begins to export the peer's spans and metrics.
    pub(super) fn observe(&self, grid: &Grid, config: &NodeConfig) {
        if let Some(exporter) = &self.0 {
            exporter.observe(Peer { node: grid.node().clone(), name: config.name.clone(), zone: config.zone.clone() });
        }
    }

    /// Exports what is left.
    pub(super) async fn shutdown(self) {
        if let Some(exporter) = self.0 {
            exporter.shutdown().await;
        }
    }
}

struct Peer {
    node: Arc<Node>,
    name: String,
    zone: Option<String>,
}

impl Source for Peer {
    fn attributes(&self) -> Vec<(&'static str, String)> {
        let mut attributes = vec![
            ("service.name", "keystead".to_owned()),
            ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
            ("service.instance.id", self.name.clone()),
            ("keystead.peer.address", self.node.address().to_owned()),
        ];
        attributes.extend(self.zone.clone().map(|zone| ("keystead.peer.zone", zone)));
        attributes.extend(self.node.grid().map(|grid| ("keystead.grid.id", grid.to_string())));
        attributes
    }

    fn metrics(&self) -> String {
        self.node.metrics()
    }
}
