//! Options of `start`.

use crate::cli::args::StartArgs;
use crate::config::{Listeners, Protocol, Setting, Settings};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

#[derive(Debug, Default, Args)]
pub(crate) struct Start {
    #[command(flatten)]
    pub(crate) peer: StartArgs,
    /// Serve clients and queries without holding partitions; every start joins as a new member
    #[arg(long, conflicts_with = "weight")]
    pub(crate) no_data: bool,
    /// Disk space for the log, at least 128MiB [default: 2GiB]
    #[arg(long, value_name = "SIZE")]
    pub(crate) log_limit: Option<String>,
    /// Address for SQL over the Postgres wire protocol [default: disabled]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) postgres: Option<String>,
    /// Address for the Redis protocol [default: disabled]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) redis: Option<String>,
    #[command(flatten)]
    pub(crate) settings: SettingArgs,
}

impl Start {
    pub(super) fn listeners(&self) -> Listeners {
        let given = [(Protocol::Postgres, &self.postgres), (Protocol::Redis, &self.redis)];
        given.into_iter().filter_map(|(protocol, address)| Some((protocol, address.clone()?))).collect()
    }
}

const SECURITY: &str = "Security";
const WORKERS: &str = "Workers";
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
            "Directories that SQL, pipelines and backups may use [default: none with TLS unless --insecure, else any]",
        ],
        Setting::AllowUrls => [
            "allow-urls",
            "URLS",
            SECURITY,
            "Stores and servers that they may use, such as s3://bucket/path or kafka://host:9092 [same default]",
        ],
        Setting::AllowSecrets => [
            "allow-secrets",
            "PLACES",
            SECURITY,
            "Directories and variables (env:NAME, env:PREFIX*) that secrets may name, besides env:KEYSTEAD_SECRET_*",
        ],
        Setting::WorkerPython => [
            "worker-python",
            "PROGRAM",
            WORKERS,
            "Run the code that admins deploy with this Python [default: disabled]",
        ],
        Setting::WorkerMemory => ["worker-memory", "SIZE", WORKERS, "Memory of each deployed worker [default: 2GiB]"],
        Setting::LogFormat => ["log-format", "FORMAT", TELEMETRY, "text or json [default: text]"],
        Setting::OtlpEndpoint => {
            ["otlp-endpoint", "URL", TELEMETRY, "Export traces and metrics to this OTLP/gRPC collector"]
        }
        Setting::TraceRatio => {
            ["trace-ratio", "RATIO", TELEMETRY, "The share of requests without a trace context to trace, from 0 to 1"]
        }
    }
}

/// A flag for each [`Setting`].
#[derive(Debug, Default)]
pub(crate) struct SettingArgs(pub(super) Settings);

impl Args for SettingArgs {
    fn augment_args(command: Command) -> Command {
        command.args(Setting::ALL.map(|setting| {
            let [flag, value, heading, help] = describe(setting);
            let action = if setting.is_list() { ArgAction::Append } else { ArgAction::Set };
            Arg::new(setting.key()).long(flag).value_name(value).help_heading(heading).help(help).action(action)
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut settings = Self::default();
        settings.update_from_arg_matches(matches)?;
        Ok(settings)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in Setting::ALL {
            for text in matches.get_many::<String>(setting.key()).into_iter().flatten() {
                self.0.add(setting, text);
            }
        }
        Ok(())
    }
}
