//! Options of `start`.

use crate::config::{Listeners, Protocol, Setting, Settings};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use std::path::PathBuf;

/// `start`. Every option can also come from a `KEYSTEAD_*` variable or from the file.
#[derive(Debug, Args)]
#[command(
    after_help = "Options override environment variables (KEYSTEAD_LISTEN and so on), which override the file. The log goes to \
     standard error; RUST_LOG=warn reduces it.\n\nExample, three peers on one machine:\n  \
     S=127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403\n  keystead start --name n1 --listen 127.0.0.1:7401 --seeds $S \
     &\n  keystead start --name n2 --listen 127.0.0.1:7402 --seeds $S &\n  keystead start --name n3 --listen \
     127.0.0.1:7403 --seeds $S &"
)]
pub(crate) struct StartArgs {
    /// The peer's name, for people [default: from its address, as n7401 or n7401-10.0.0.5]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Listen address for clients and peers; port 0 picks a free port [default: 127.0.0.1:7401]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) listen: Option<String>,
    /// Address advertised to clients and peers [default: the listen address]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,
    /// Address for the console, the REST API, /healthz, /readyz and /metrics [default: disabled]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) http: Option<String>,
    /// Addresses to find the grid by, in any order; a name stands for all its addresses
    /// [default: none, a grid of one]
    #[arg(long, value_name = "A,B,C", value_delimiter = ',')]
    pub(crate) seeds: Option<Vec<String>>,
    /// The data directory [default: the platform's, with keystead/LISTEN_PORT]
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Pins the partitions of a new grid; `keystead repartition` changes them later
    /// [default: the grid chooses, by its peers, data and load]
    #[arg(long)]
    pub(crate) partitions: Option<u32>,
    /// Replicas per partition of a new grid [default: 3]
    #[arg(long)]
    pub(crate) replicas: Option<u32>,
    /// Storage backend: sled, memory or fjall (if compiled in) [default: sled]
    #[arg(long, value_parser = backend)]
    pub(crate) backend: Option<crate::config::Backend>,
    /// RAM limit, such as 512MiB, or none; rows that do not fit are served from disk, but the memory backend refuses
    /// writes [default: in a container a share of its limit, otherwise none]
    #[arg(long, value_name = "SIZE")]
    pub(crate) memory_limit: Option<String>,
    /// The peer's zone
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// The peer's share of partitions, relative to the others' [default: 1]
    #[arg(long)]
    pub(crate) weight: Option<u32>,
    /// Allow a network-reachable address even though traffic is not encrypted
    #[arg(long)]
    pub(crate) insecure: bool,
    /// Stop when standard input ends; for programs that start peers
    #[arg(long, hide = true)]
    pub(crate) exit_with_parent: bool,
    /// Source address for connections to other peers, so that a proxy can identify them
    #[arg(long, hide = true, value_name = "IP")]
    pub(crate) connect_from: Option<std::net::IpAddr>,
    /// A TOML file with these options [default: none]
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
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

impl StartArgs {
    pub(crate) fn listeners(&self) -> Listeners {
        let given = [(Protocol::Postgres, &self.postgres), (Protocol::Redis, &self.redis)];
        given.into_iter().filter_map(|(protocol, address)| Some((protocol, address.clone()?))).collect()
    }
}

/// Parses a backend name. The error omits its code, because the usage message adds one.
fn backend(text: &str) -> Result<crate::config::Backend, String> {
    text.parse().map_err(|error: crate::error::Error| error.what)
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
pub(crate) struct SettingArgs(pub(crate) Settings);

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
