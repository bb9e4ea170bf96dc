//! The documented names of log targets. Events are emitted by the layer crates, under other names, but filters and log
//! processors know them as `keystead::raft` and so on.

use std::fmt;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Each public name, and the module that it stands for. A module comes before those that contain it.
const MODULES: &[(&str, &str)] = &[
    ("keystead::access", "keystead_node::access"),
    ("keystead::compute", "keystead_partition::compute"),
    ("keystead::membership", "keystead_net::membership"),
    ("keystead::ring", "keystead_meta::ring"),
    ("keystead::api::wire", "keystead_wire"),
    ("keystead::node::sql", "keystead_sql_host"),
    ("keystead::api", "keystead_api"),
    ("keystead::client", "keystead_client"),
    ("keystead::meta", "keystead_meta"),
    ("keystead::net", "keystead_net"),
    ("keystead::node", "keystead_node"),
    ("keystead::partition", "keystead_partition"),
    ("keystead::raft", "keystead_raft"),
    ("keystead::storage", "keystead_storage"),
    ("keystead::stream", "keystead_runtime"),
    ("keystead::clock", "keystead_base::clock"),
    ("keystead::config", "keystead_base::config"),
    ("keystead::failpoint", "keystead_base::failpoint"),
    ("keystead::flow", "keystead_base::flow"),
];

/// The rest of `path`, if it is `module` or lies in it.
fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    path.strip_prefix(module).filter(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Adds to each directive of a `RUST_LOG` filter those for the modules that its target stands for.
pub(crate) fn translate_filter(filter: &str) -> String {
    let mut directives = Vec::new();
    for directive in filter.split(',') {
        directives.push(directive.to_owned());
        let (target, level) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
        // `keystead` alone needs no translation: a target matches every name that begins with it.
        if !target.starts_with("keystead::") {
            continue;
        }
        let inside = MODULES.iter().find_map(|(public, module)| Some(format!("{module}{}", below(target, public)?)));
        let contained = MODULES.iter().filter(|(public, _)| public.starts_with(target) && *public != target);
        let modules = inside.into_iter().chain(contained.map(|(_, module)| (*module).to_owned()));
        directives.extend(modules.map(|module| module + level));
    }
    directives.join(",")
}

fn public_path(target: &str) -> Option<String> {
    MODULES.iter().find_map(|(public, module)| Some(format!("{public}{}", below(target, module)?)))
}

/// A JSON format whose key `target` holds the public path.
pub(crate) struct PublicTargets<F>(pub F);

impl<S, N, F> FormatEvent<S, N> for PublicTargets<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let target = event.metadata().target();
        let Some(public) = public_path(target) else { return self.0.format_event(context, writer, event) };
        let mut line = String::new();
        self.0.format_event(context, Writer::new(&mut line), event)?;
        // Quotes within a value are escaped, so this matches only a key and its value.
        writer.write_str(&line.replace(&format!(r#""target":"{target}""#), &format!(r#""target":"{public}""#)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Seek};
    use std::sync::Arc;
    use tracing_subscriber::EnvFilter;

    /// The targets of the JSON lines that pass a filter.
    fn logged(filter: &str) -> Vec<String> {
        let file = Arc::new(tempfile::tempfile().unwrap());
        let lines = tracing_subscriber::fmt().json().flatten_event(true).map_event_format(PublicTargets);
        let subscriber = lines.with_env_filter(EnvFilter::new(translate_filter(filter))).with_writer(file.clone());
        tracing::subscriber::with_default(subscriber.finish(), || {
            tracing::debug!(target: "keystead_raft::group", "x");
            tracing::debug!(target: "keystead_raft::lease", "x");
            tracing::debug!(target: "keystead_node::access::login", "x");
            tracing::debug!(target: "keystead_sql_host::host", "x");
            tracing::debug!(target: "keystead_sql::session", "x");
            tracing::warn!(target: "keystead::audit", "x");
        });
        let mut text = String::new();
        (&*file).rewind().unwrap();
        (&*file).read_to_string(&mut text).unwrap();
        let target = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["target"].as_str().unwrap().into();
        text.lines().map(target).collect()
    }

    #[test]
    fn filters_and_json_lines_use_the_public_paths() {
        assert_eq!(logged("keystead::raft=debug"), ["keystead::raft::group", "keystead::raft::lease"]);
        assert_eq!(logged("warn,keystead::raft::lease"), ["keystead::raft::lease", "keystead::audit"]);
        assert_eq!(logged("keystead::raft=debug,keystead::raft::group=off"), ["keystead::raft::lease"]);
        assert_eq!(logged("keystead::access=debug"), ["keystead::access::login"]);
        assert!(logged("keystead::node=debug").contains(&"keystead::node::sql::host".to_owned()));
        assert_eq!(logged("keystead_sql::session=debug"), ["keystead_sql::session"]);
        assert_eq!(logged("keystead=debug").len(), 6);
    }
}
