//! Opens a replication connection, which `tokio_postgres` cannot. The crates that can bring a second TLS provider.

use super::session::SETTINGS;
use super::{fatal, malformed, unavailable};
use crate::Postgres;
use crate::connection::refused as postgres_refused;
use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use futures::FutureExt;
use keystead_stream::{Error, Result};
use postgres_protocol::authentication::{md5_hash, sasl};
use postgres_protocol::message::backend::{ErrorResponseBody, Header, Message};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, Host, SslMode};
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};

const READ_BYTES: usize = 128 << 10;
const COPY_BOTH: u8 = b'W';
/// The server frees the slot of a peer that is frozen or cut off after this time.
const SENDER_TIMEOUT: &str = "20s";

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

pub(super) struct Wire {
    socket: Box<dyn Socket>,
    input: BytesMut,
}

fn broken(error: impl std::fmt::Display) -> Error {
    unavailable(format!("the replication connection to PostgreSQL has failed: {error}"))
}

fn refusal(body: &ErrorResponseBody) -> Error {
    let field = |kind: u8| {
        let found = body.fields().find(|field| Ok(field.type_() == kind)).ok().flatten();
        found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned())
    };
    postgres_refused(&field(b'C').unwrap_or_default(), &field(b'M').unwrap_or_default(), field(b'D').as_deref())
}

async fn connect(database: &Postgres) -> Result<(Box<dyn Socket>, &Config)> {
    let (config, mut tls) = database.endpoint()?;
    let port = config.get_ports().first().copied().unwrap_or(5432);
    let host = match config.get_hosts() {
        _ if config.get_channel_binding() == ChannelBinding::Require => {
            return Err(fatal("change capture has no channel binding", "use sslmode=verify-full instead"));
        }
        [Host::Tcp(host)] => host,
        [Host::Unix(directory)] => {
            let socket = UnixStream::connect(directory.join(format!(".s.PGSQL.{port}"))).await.map_err(broken)?;
            return Ok((Box::new(socket), config));
        }
        _ => return Err(fatal("a replication slot is on one server", "name one host")),
    };
    let address = config.get_hostaddrs().first().map_or_else(|| host.clone(), ToString::to_string);
    let mut socket = TcpStream::connect((address, port)).await.map_err(broken)?;
    socket.set_nodelay(true).map_err(broken)?;
    if config.get_ssl_mode() != SslMode::Disable {
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        socket.write_all(&request).await.map_err(broken)?;
        if socket.read_u8().await.map_err(broken)? == b'S' {
            let tls = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut tls, host).map_err(broken)?;
            return Ok((Box::new(tls.connect(socket).await.map_err(broken)?), config));
        } else if config.get_ssl_mode() != SslMode::Prefer {
            return Err(broken("the server does not support TLS"));
        }
    }
    Ok((Box::new(socket), config))
}

impl Wire {
    /// Logs in, and runs a command that starts to copy in both directions.
    pub(super) async fn start(database: &Postgres, user: &str, command: &str) -> Result<Wire> {
        let (socket, config) = connect(database).await?;
        let mut wire = Wire { socket, input: BytesMut::new() };
        let parameters = [
            ("user", user),
            ("database", config.get_dbname().unwrap_or(user)),
            ("replication", "database"),
            ("application_name", config.get_application_name().unwrap_or_default()),
            ("options", config.get_options().unwrap_or_default()),
            ("wal_sender_timeout", SENDER_TIMEOUT),
        ];
        wire.send(|out| frontend::startup_message(parameters.into_iter().chain(SETTINGS), out)).await?;
        // A new reader may have a newer password.
        let logged_in = wire.log_in(user, config.get_password().unwrap_or_default()).await;
        logged_in.map_err(|error| unavailable(error.cause()))?;
        wire.send(|out| frontend::query(command, out)).await?;
        loop {
            match Header::parse(&wire.input).map_err(broken)?.filter(|it| wire.input.len() > it.len() as usize) {
                None => wire.read().await?,
                Some(header) if header.tag() == COPY_BOTH => {
                    drop(wire.input.split_to(header.len() as usize + 1));
                    return Ok(wire);
                }
                Some(_) => drop(wire.take()?),
            }
        }
    }

    async fn log_in(&mut self, user: &str, password: &[u8]) -> Result<()> {
        loop {
            match self.receive().await? {
                Message::AuthenticationCleartextPassword => {
                    self.send(|out| frontend::password_message(password, out)).await?;
                }
                Message::AuthenticationMd5Password(body) => {
                    let hash = md5_hash(user.as_bytes(), password, body.salt());
                    self.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
                }
                Message::AuthenticationSasl(_) => self.scram(password).await?,
                Message::ReadyForQuery(_) => return Ok(()),
                _ => {}
            }
        }
    }

    async fn scram(&mut self, password: &[u8]) -> Result<()> {
        let mut scram = sasl::ScramSha256::new(password, sasl::ChannelBinding::unsupported());
        self.send(|out| frontend::sasl_initial_response(sasl::SCRAM_SHA_256, scram.message(), out)).await?;
        let Message::AuthenticationSaslContinue(body) = self.receive().await? else { return Err(malformed()) };
        scram.update(body.data()).map_err(broken)?;
        self.send(|out| frontend::sasl_response(scram.message(), out)).await?;
        let Message::AuthenticationSaslFinal(body) = self.receive().await? else { return Err(malformed()) };
        scram.finish(body.data()).map_err(broken)
    }

    pub(super) async fn send(&mut self, write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>) -> Result<()> {
        let mut out = BytesMut::new();
        write(&mut out).map_err(broken)?;
        self.socket.write_all(&out).await.map_err(broken)?;
        self.socket.flush().await.map_err(broken)
    }

    /// Waits for more bytes, and takes all that have arrived and fit. It is safe to cancel.
    pub(super) async fn read(&mut self) -> Result<()> {
        if self.input.capacity() - self.input.len() < READ_BYTES {
            self.input.reserve(2 * READ_BYTES);
        }
        if self.socket.read_buf(&mut self.input).await.map_err(broken)? == 0 {
            return Err(broken("the server has closed it"));
        }
        // TLS gives a few records at a time. An end or an error is left for the next call to find.
        while self.input.len() < self.input.capacity()
            && let Some(Ok(1..)) = self.socket.read_buf(&mut self.input).now_or_never()
        {}
        Ok(())
    }

    /// The next message, if it has been read whole.
    pub(super) fn take(&mut self) -> Result<Option<Message>> {
        match Message::parse(&mut self.input).map_err(broken)? {
            Some(Message::ErrorResponse(body)) => Err(refusal(&body)),
            message => Ok(message),
        }
    }

    async fn receive(&mut self) -> Result<Message> {
        loop {
            match self.take()? {
                Some(message) => return Ok(message),
                None => self.read().await?,
            }
        }
    }
}
