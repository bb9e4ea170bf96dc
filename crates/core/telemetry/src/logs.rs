//! The log on standard error, as text or as JSON lines.

use crate::Invalid;
use crate::export::Exporter;
use crate::targets::{PublicTargets, translate_filter};
use serde_json::{Map, Value};
use std::io::IsTerminal;
use tracing::Level;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// For people.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl std::str::FromStr for Format {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match text {
            "text" => Ok(Format::Text),
            "json" => Ok(Format::Json),
            _ => Err(Invalid::option("log_format", format!("{text:?} is not a log format"), "use text or json")),
        }
    }
}

/// Logs to standard error at the level set by `RUST_LOG`, `info` by default, and sends the spans of requests to the
/// exporter. Returns false, and changes nothing, if the process already has a subscriber.
pub fn install(format: Format, exporter: Option<&Exporter>) -> bool {
    let asked = std::env::var("RUST_LOG").ok().filter(|asked| !asked.is_empty());
    // The last directive for a target wins, so `RUST_LOG` can re-enable openraft's logs.
    let filter = format!("openraft=off,chitchat=error,{}", asked.as_deref().unwrap_or("info"));
    let filter = EnvFilter::builder().parse_lossy(translate_filter(&filter));
    // Internal errors would report a closed standard error with `eprintln!`, which panics.
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).log_internal_errors(false);
    let lines = match format {
        Format::Text => lines.with_ansi(std::io::stderr().is_terminal()).boxed(),
        Format::Json => lines
            .json()
            .flatten_event(true)
            .with_current_span(false)
            .with_span_list(false)
            .map_event_format(PublicTargets)
            .boxed(),
    };
    let mut layers = vec![lines.with_filter(filter).boxed()];
    layers.extend(exporter.and_then(Exporter::layer));
    let installed = tracing::subscriber::set_global_default(Registry::default().with(layers)).is_ok();
    if installed && format == Format::Json {
        // The default hook writes several lines of text. A peer survives panics in user code, so they do occur.
        std::panic::set_hook(Box::new(log_panic));
    }
    installed
}

fn log_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let mut fields = Map::new();
    let backtrace = std::backtrace::Backtrace::capture();
    if backtrace.status() == std::backtrace::BacktraceStatus::Captured {
        fields.insert("backtrace".to_owned(), backtrace.to_string().into());
    }
    let line = json_line(Level::ERROR, "keystead::panic", &panic.to_string(), fields) + "\n";
    drop(std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()));
}

/// A line with the keys of the JSON log, for output that `RUST_LOG` must not suppress.
pub fn json_line(level: Level, target: &str, message: &str, mut fields: Map<String, Value>) -> String {
    let mut timestamp = String::new();
    // Writing to a string cannot fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    for (key, value) in
        [("timestamp", &*timestamp), ("level", level.as_str()), ("target", target), ("message", message)]
    {
        fields.insert(key.to_owned(), value.into());
    }
    Value::Object(fields).to_string()
}
