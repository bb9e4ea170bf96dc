//! A database's address, a small pool of connections to it, and which of its errors are retried.

use super::parameters::Parameters;
use super::tls;
use keystead_connectors::Allowlist;
use keystead_connectors::errors::invalid;
use keystead_connectors::errors::printable;
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use std::error::Error as _;
use std::fmt;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::{Client, Config};

/// The most connections that one table has from one peer.
const CONNECTIONS: usize = 4;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A peer that is frozen in a transaction loses its locks after a minute. The others make text mean the same everywhere.
const SETTINGS: &str = "SET idle_in_transaction_session_timeout = '60s'; SET TimeZone = 'UTC'; SET bytea_output = 'hex'; \
    SET extra_float_digits = 3; SET default_transaction_isolation = 'read committed'";

/// A PostgreSQL database and how to connect to it.
#[derive(Clone)]
pub struct Postgres {
    config: Config,
    verifies: bool,
    authorities: Option<String>,
}

impl Postgres {
    /// The database at a URL such as `postgresql://user:password@host:5432/shop?sslmode=verify-full`, which may start
    /// with `jdbc:`. It does no I/O.
    pub fn new(url: &str) -> Result<Postgres> {
        let wrong = |cause: String| invalid(cause).with_remedy("write it like postgresql://host:5432/database");
        let url = url.strip_prefix("jdbc:").unwrap_or(url);
        if !url.starts_with("postgresql://") && !url.starts_with("postgres://") {
            return Err(wrong("the URL is not one of PostgreSQL".to_owned()));
        }
        let (address, query) = url.split_once('?').unwrap_or((url, ""));
        let Parameters { libpq, mode, authorities, schema, name } = Parameters::parse(query)?;
        // The parser's message may quote a part of a password.
        let mut config: Config = format!("{address}?{}", libpq.join("&"))
            .parse()
            .map_err(|_| wrong("the URL is malformed; special characters need percent-encoding".to_owned()))?;
        if config.get_hosts().is_empty() {
            return Err(wrong("the URL names no host".to_owned()));
        }
        let (ssl_mode, verifies) = match mode.as_deref() {
            Some("disable") => (SslMode::Disable, false),
            None | Some("prefer" | "allow") => (SslMode::Prefer, false),
            Some("require") => (SslMode::Require, false),
            Some("verify-ca" | "verify-full") => (SslMode::Require, true),
            Some(_) => return Err(invalid("`sslmode` must be disable, prefer, require, verify-ca or verify-full")),
        };
        let name = name.or(config.get_application_name().map(str::to_owned));
        config.ssl_mode(ssl_mode).application_name(name.as_deref().unwrap_or("keystead"));
        config.connect_timeout(config.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT));
        if let Some(schema) = schema {
            let path = schema.replace('\\', "\\\\").replace(char::is_whitespace, "\\ ");
            config.options(format!("{} -c search_path={path}", config.get_options().unwrap_or_default()));
        }
        Ok(Postgres { config, verifies, authorities })
    }

    /// Sets the user.
    #[must_use]
    pub fn user(mut self, user: &str) -> Self {
        self.config.user(user);
        self
    }

    /// Sets the password.
    #[must_use]
    pub fn password(mut self, password: &str) -> Self {
        self.config.password(password);
        self
    }

    /// Checks every server that the configuration names, and its file of certificates.
    pub(crate) fn check_allowed(&self, list: &Allowlist) -> Result<()> {
        let (ports, addresses) = (self.config.get_ports(), self.config.get_hostaddrs());
        let database = self.config.get_dbname().unwrap_or_default();
        let database: String = url::form_urlencoded::byte_serialize(database.as_bytes()).collect();
        for (index, host) in self.config.get_hosts().iter().enumerate() {
            let port = ports.get(index).or(ports.first()).unwrap_or(&5432);
            // `hostaddr` replaces the host.
            let host = match (addresses.get(index), host) {
                (Some(address), _) => address.to_string(),
                (None, Host::Tcp(host)) => host.clone(),
                (None, Host::Unix(directory)) => {
                    list.check_file(directory)?;
                    continue;
                }
            };
            list.check_url(&format!(
                "postgresql://{}:{port}/{database}",
                keystead_connectors::allowlist::host_in_url(&host)
            ))?;
        }
        let mut file = self.authorities.iter().filter(|path| *path != "system");
        file.try_for_each(|path| list.check_file(path.as_ref()))
    }

    /// What a connection needs, provided that the allowlist permits one.
    #[doc(hidden)]
    pub fn endpoint(&self) -> Result<(&Config, tokio_postgres_rustls::MakeRustlsConnect)> {
        self.check_allowed(Allowlist::installed())?;
        Ok((&self.config, tls::connector(self.verifies, self.authorities.as_deref())?))
    }

    #[doc(hidden)]
    pub async fn connect(&self) -> Result<Client> {
        let (config, tls) = self.endpoint()?;
        let (client, connection) = config.connect(tls).await.map_err(failed)?;
        runtime()?.spawn(connection);
        client.batch_execute(SETTINGS).await.map_err(failed)?;
        Ok(client)
    }
}

/// The host, port and database.
impl fmt::Display for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = if let Some(Host::Tcp(host)) = self.config.get_hosts().first() { host.as_str() } else { "socket" };
        let (port, database) = (self.config.get_ports().first().unwrap_or(&5432), self.config.get_dbname());
        f.write_str(&printable(&format!("{host}:{port}/{}", database.unwrap_or_default()), 200))
    }
}

impl fmt::Debug for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Postgres({self})")
    }
}

/// Sources and sinks block, and may be created and dropped within any other runtime, so connections have their own.
fn runtime() -> Result<&'static Runtime> {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    let built =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name("postgres").enable_all().build();
    let built =
        built.map_err(|error| Error::new(ErrorKind::Unavailable, format!("no thread can be started: {error}")))?;
    RUNTIME.set(built).unwrap_or_else(Runtime::shutdown_background);
    runtime()
}

/// The connections of one table.
pub(super) struct Pool {
    pub(super) database: Postgres,
    permits: Semaphore,
    idle: Mutex<Vec<Client>>,
}

impl Pool {
    pub(super) fn new(database: Postgres) -> Arc<Pool> {
        Arc::new(Pool { database, permits: Semaphore::new(CONNECTIONS), idle: Mutex::default() })
    }

    /// Runs some work on a connection and waits for it. Work that fails or times out closes its connection.
    pub(super) fn run<T: Send + 'static, F: Future<Output = Result<(Client, T)>> + Send>(
        self: &Arc<Self>,
        timeout: Duration,
        work: impl FnOnce(Client) -> F + Send + 'static,
    ) -> Result<T> {
        let (pool, (sender, receiver)) = (Arc::clone(self), mpsc::channel());
        let task = runtime()?.spawn(async move {
            let _permit = pool.permits.acquire().await;
            let idle = || pool.idle.lock();
            let outcome = async {
                let open = std::iter::from_fn(|| idle().pop()).find(|client| !client.is_closed());
                let client = if let Some(client) = open { client } else { pool.database.connect().await? };
                let (client, value) = work(client).await?;
                idle().push(client);
                Ok(value)
            };
            let _ = sender.send(outcome.await);
        });
        let outcome: Result<T> = receiver.recv_timeout(timeout).unwrap_or_else(|_| {
            task.abort();
            Err(Error::new(ErrorKind::Unavailable, format!("PostgreSQL has not answered within {timeout:?}")))
        });
        outcome.map_err(|error| error.at(self.database.to_string()))
    }
}

/// Whether a value causes an error: a data exception, a constraint, a view's check option, a trigger's `RAISE`, or an
/// index entry that is too large.
pub(super) fn is_about_a_row(error: &tokio_postgres::Error) -> bool {
    is_code_of_a_row(error.code().map_or("", |code| code.code()))
}

fn is_code_of_a_row(code: &str) -> bool {
    matches!(code.get(..2), Some("22" | "23" | "44")) || matches!(code, "P0001" | "54000")
}

/// The error of one row, to which the error policy applies.
pub(super) fn row_failed(error: tokio_postgres::Error) -> Error {
    Error::failed(failed(error).cause())
}

/// Only errors that may go away by themselves are retried.
pub fn failed(error: tokio_postgres::Error) -> Error {
    let Some(refusal) = error.as_db_error() else {
        let cause = format!("{error}{}", error.source().map(|source| format!(": {source}")).unwrap_or_default());
        let lasts =
            ["certificate", "invalid configuration", "does not support TLS"].iter().any(|word| cause.contains(word));
        let cause = format!("PostgreSQL cannot be reached: {}", printable(&cause, 300));
        return match lasts {
            true => Error::new(ErrorKind::Fatal, cause).with_remedy("check the URL, the user and the certificates"),
            false => Error::new(ErrorKind::Unavailable, cause),
        };
    };
    refused(refusal.code().code(), refusal.message(), refusal.detail())
}

/// The error for a server's message with this SQLSTATE.
pub fn refused(code: &str, message: &str, detail: Option<&str>) -> Error {
    let remedy = match code.get(..2).unwrap_or_default() {
        // Connections, read-only standbys, deadlocks, a full disk, locks, shutdowns and I/O.
        "08" | "25" | "40" | "53" | "57" | "58" => "",
        _ if matches!(code, "55P03" | "55006") => "",
        "28" | "3D" => "check the database, the user and the password",
        _ if is_code_of_a_row(code) => {
            "correct the table and resume the pipeline, or launch it from a savepoint with the error policy dead-letter"
        }
        _ if code == "42P10" => "give the table a primary key or unique index on the key's columns",
        _ => "change the table or its permissions, and resume the pipeline",
    };
    let detail = detail.map(|detail| format!(" ({detail})")).unwrap_or_default();
    let cause = format!("PostgreSQL reports {code}: {}", printable(&format!("{message}{detail}"), 400));
    Error::new(if remedy.is_empty() { ErrorKind::Unavailable } else { ErrorKind::Fatal }, cause).with_remedy(remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_jdbc_and_libpq_write_them_and_never_shown_with_their_password() {
        let url =
            "jdbc:postgresql://db:6432/shop?user=a&password=hunter2&ssl=true&currentSchema=x&stringtype=unspecified";
        let database = Postgres::new(url).unwrap();
        assert_eq!(format!("{database:?}"), "Postgres(db:6432/shop)");
        assert_eq!((database.config.get_password(), database.verifies), (Some(&b"hunter2"[..]), true));
        assert_eq!(database.config.get_options(), Some(" -c search_path=x"));
        for url in
            ["jdbc:mysql://a:hunter2@db/x", "postgresql://db/x?hunter2=1", "postgresql:///x", "postgres://db:hunter2"]
        {
            let error = Postgres::new(url).unwrap_err();
            assert!(error.kind() == ErrorKind::Invalid && !error.to_string().contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn parameters_of_the_java_driver_are_taken_or_named() {
        let parse = |query: &str| Postgres::new(&format!("jdbc:postgresql://db/shop?{query}"));
        let taken = "connectTimeout=3&socketTimeout=30&tcpKeepAlive=false&prepareThreshold=0&targetServerType=primary";
        assert!(Postgres::new("postgresql://app@db/shop?password=p@ss:w0rd").is_ok());
        let config = parse(taken).unwrap().config;
        assert_eq!((config.get_connect_timeout(), config.get_keepalives()), (Some(&Duration::from_secs(3)), false));
        assert_eq!(config.get_target_session_attrs(), tokio_postgres::config::TargetSessionAttrs::ReadWrite);
        for (query, said) in [
            ("sslcert=a.pem", "`sslcert`"),
            ("connectTimeout=soon", "`connectTimeout`"),
            ("connect_timeout=soon", "`connect_timeout`"),
            ("user=a&surprise=1", "parameter 2"),
        ] {
            assert!(parse(query).unwrap_err().cause().contains(said), "{query}");
        }
    }
}
