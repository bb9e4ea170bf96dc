//! A server's address, and how a connection to it is set up.

use crate::errors::{failed, fatal};
use keystead_connectors::Allowlist;
use keystead_connectors::errors::printable;
use keystead_stream::{Error, ErrorKind, Result};
use mysql_async::{Conn, DriverError, OptsBuilder, SslOpts};
use percent_encoding::percent_decode_str;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use std::fmt;
use std::time::Duration;
use url::Url;

/// These only tune the Java drivers.
const WITHOUT_EFFECT: &str = "allowmultiqueries allowpublickeyretrieval autoreconnect cacheprepstmts characterencoding \
    prepstmtcachesize prepstmtcachesqllimit rewritebatchedstatements sockettimeout tcpkeepalive tinyint1isbit \
    usecompression usecursorfetch useserverprepstmts useunicode";
/// The protocol's limit. An event of the binlog can exceed the server's setting.
pub(crate) const MAX_PACKET_BYTES: usize = 1 << 30;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tls {
    Disabled,
    Preferred,
    Required,
    Verified,
}

/// A MySQL or MariaDB server and how to connect to it.
#[derive(Clone)]
pub struct MySql {
    /// As in a URL.
    host: String,
    port: u16,
    pub(crate) database: String,
    user: String,
    password: String,
    tls: Option<Tls>,
    authorities: Option<String>,
    pub(crate) connect_timeout: Duration,
}

impl MySql {
    /// The server at a URL such as `mysql://user:password@host:3306/shop?sslMode=VERIFY_IDENTITY`. The scheme may be
    /// `mariadb`, and may follow `jdbc:`. It does no I/O.
    pub fn new(url: &str) -> Result<MySql> {
        let is_usable = |url: &Url| {
            let has_one_host = url.host_str().is_some_and(|host| !host.contains([',', '%', '(']));
            // These are the marks of a password that was not encoded.
            let is_cut = url.fragment().is_some() || url.path().contains('@');
            matches!(url.scheme(), "mysql" | "mariadb") && has_one_host && !is_cut
        };
        let url = Url::parse(url.strip_prefix("jdbc:").unwrap_or(url)).ok().filter(is_usable).ok_or_else(|| {
            Error::new(ErrorKind::Invalid, "the URL does not name one server of MySQL or MariaDB")
                .with_remedy("write it like mysql://host:3306/database, and percent-encode special characters")
        })?;
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let server = MySql {
            host: url.host_str().unwrap_or_default().to_owned(),
            port: url.port().unwrap_or(3306),
            database: decoded(url.path().trim_start_matches('/')),
            user: decoded(url.username()),
            password: decoded(url.password().unwrap_or_default()),
            tls: None,
            authorities: None,
            connect_timeout: Duration::from_secs(10),
        };
        url.query_pairs().try_fold(server, |server, (name, value)| server.parameter(&name, &value))
    }

    /// Sets one of the URL's parameters. Of several that concern TLS, the strictest holds.
    pub fn parameter(mut self, name: &str, value: &str) -> Result<Self> {
        let wrong = |remedy: &str| {
            let name = if name.chars().all(char::is_alphanumeric) { printable(name, 60) } else { "...".to_owned() };
            let cause = format!("the connection's parameter `{name}` or its value is not supported");
            Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
        };
        let mut at_least = |tls| self.tls = self.tls.max(Some(tls));
        match (&*name.to_lowercase(), &*value.to_lowercase().replace('-', "_")) {
            ("user", _) => self.user = value.to_owned(),
            ("password", _) => self.password = value.to_owned(),
            ("sslmode", "disabled" | "disable") | ("usessl", "false") => at_least(Tls::Disabled),
            ("sslmode", "preferred") => at_least(Tls::Preferred),
            ("sslmode", "required" | "trust") | ("usessl" | "requiressl", "true") => at_least(Tls::Required),
            ("sslmode", "verify_ca" | "verify_identity" | "verify_full") | ("verifyservercertificate", "true") => {
                at_least(Tls::Verified)
            }
            ("sslmode", _) => return Err(wrong("use DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")),
            ("requiressl" | "verifyservercertificate", "false") => {}
            ("serversslcert", _) => {
                at_least(Tls::Verified);
                self.authorities = Some(value.to_owned());
            }
            ("connecttimeout", _) => {
                let millis = value.parse().ok().filter(|millis| (1..=3_600_000).contains(millis));
                self.connect_timeout =
                    Duration::from_millis(millis.ok_or_else(|| wrong("give 1 to 3600000 milliseconds"))?);
            }
            ("servertimezone" | "connectiontimezone", "utc" | "etc/utc" | "gmt" | "+00:00") => {}
            ("servertimezone" | "connectiontimezone", _) => {
                return Err(wrong(
                    "remove the time zone: a TIMESTAMP is read and written in UTC, whatever the server's zone is",
                ));
            }
            (name, _) if WITHOUT_EFFECT.split(' ').any(|known| known == name) => {}
            _ => return Err(wrong("remove it; TLS is set by `sslMode` and a PEM file in `serverSslCert`")),
        }
        Ok(self)
    }

    /// Sets the user.
    #[must_use]
    pub fn user(self, user: &str) -> Self {
        MySql { user: user.to_owned(), ..self }
    }

    /// Sets the password.
    #[must_use]
    pub fn password(self, password: &str) -> Self {
        MySql { password: password.to_owned(), ..self }
    }

    /// Checks one of the server's databases, and the file of certificates.
    pub(crate) fn check_allowed(&self, list: &Allowlist, database: &str) -> Result<()> {
        let database = String::from_iter(url::form_urlencoded::byte_serialize(database.as_bytes()));
        list.check_url(&format!("mysql://{}:{}/{database}", self.host, self.port))?;
        self.authorities.iter().try_for_each(|path| list.check_file(path.as_ref()))
    }

    fn tls_options(&self, tls: Tls) -> Result<SslOpts> {
        // The client uses the process's provider, and panics if a program has compiled two and chosen none.
        keystead_connectors::https::install_crypto_provider();
        let options = SslOpts::default().with_danger_accept_invalid_certs(tls != Tls::Verified);
        let Some(path) = &self.authorities else { return Ok(options) };
        let roots = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let roots = roots.ok().filter(|roots| !roots.is_empty()).ok_or_else(|| {
            let cause = format!("no certificate can be read from {}", printable(path, 200));
            fatal(cause, "give `serverSslCert` a PEM file that every peer sees")
        })?;
        Ok(options
            .with_disable_built_in_roots(true)
            .with_root_certs(roots.iter().map(|it| it.to_vec().into()).collect()))
    }

    pub(crate) async fn connect(self) -> Result<Conn> {
        self.check_allowed(Allowlist::installed(), &self.database)?;
        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let plain = OptsBuilder::default()
            .ip_or_hostname(self.host.trim_matches(['[', ']']))
            .tcp_port(self.port)
            .user(given(&self.user))
            .pass(given(&self.password))
            .db_name(given(&self.database))
            // Otherwise the client moves to a local socket that the server names.
            .prefer_socket(false)
            .max_allowed_packet(Some(MAX_PACKET_BYTES));
        let tls = self.tls.unwrap_or(Tls::Preferred);
        if tls != Tls::Disabled {
            match Conn::new(plain.clone().ssl_opts(self.tls_options(tls)?)).await {
                Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer)) if tls == Tls::Preferred => {}
                connected => return connected.map_err(failed),
            }
        }
        Conn::new(plain).await.map_err(failed)
    }
}

/// The host, port and database.
impl fmt::Display for MySql {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&format!("{}:{}/{}", self.host, self.port, self.database), 200))
    }
}

impl fmt::Debug for MySql {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MySql({self})")
    }
}
