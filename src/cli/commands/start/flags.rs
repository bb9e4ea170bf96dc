//! The flags of `start` for security and telemetry.

use crate::config::{Setting, Settings};
use clap::{Arg, ArgAction, ArgMatches};

const SECURITY: &str = "Security";
const TELEMETRY: &str = "Telemetry";

/// The flag, the name of its value, its heading and its help.
fn describe(setting: Setting) -> [&'static str; 4] {
    match setting {
        Setting::TlsCert => {
            ["tls-cert", "FILE", SECURITY, "This peer's certificate (PEM); enables TLS on every listener"]
        }
        Setting::TlsKey => ["tls-key", "FILE", SECURITY, "The certificate's private key (PEM)"],
        Setting::TlsCa => ["tls-ca", "FILE", SECURITY, "The CA that signs the certificates of all peers (PEM)"],
        Setting::TlsMode => [
            "tls-mode",
            "MODE",
            SECURITY,
            "allowed, preferred or required: the steps that move a running grid to TLS [default: required]",
        ],
        Setting::HttpHosts => {
            ["http-hosts", "NAMES", SECURITY, "More host names by which the console and REST API may be reached"]
        }
        Setting::AuditLog => {
            ["audit-log", "FILE", SECURITY, "Where the audit log goes [default: audit.log in the data directory]"]
        }
        Setting::AllowFiles => [
            "allow-files",
            "DIRS",
            SECURITY,
            "Directories that SQL, pipelines and backups may use [default: none with TLS, else any]",
        ],
        Setting::AllowUrls => [
            "allow-urls",
            "URLS",
            SECURITY,
            "Stores and servers that they may use, such as s3://bucket/path or kafka://host:9092 [same default]",
        ],
        Setting::LogFormat => ["log-format", "FORMAT", TELEMETRY, "text or json [default: text]"],
        Setting::OtlpEndpoint => {
            ["otlp-endpoint", "URL", TELEMETRY, "Export traces and metrics to this OTLP/gRPC collector"]
        }
        Setting::TraceRatio => {
            ["trace-ratio", "RATIO", TELEMETRY, "The share of requests without a trace context to trace, from 0 to 1"]
        }
    }
}

/// A flag for each setting.
pub(crate) fn setting_arguments() -> [Arg; Setting::ALL.len()] {
    Setting::ALL.map(|setting| {
        let [flag, value, heading, help] = describe(setting);
        let action = if setting.is_list() { ArgAction::Append } else { ArgAction::Set };
        Arg::new(setting.key()).long(flag).value_name(value).help_heading(heading).help(help).action(action)
    })
}

/// The settings on the command line of `start`.
pub(crate) fn given_settings(matches: &ArgMatches) -> Settings {
    let mut settings = Settings::default();
    for setting in Setting::ALL {
        for text in matches.get_many::<String>(setting.key()).into_iter().flatten() {
            settings.add(setting, text);
        }
    }
    settings
}
