//! The start of a connection: TLS, the startup message and the login.

use super::Server;
use crate::session::{Caller, Error, Shared};
use bytes::Bytes;
use keystead_pg::catalog::DATABASE;
use keystead_pg::server::wire::{self, Failure, Phase, Reader, Result, Socket, Writer};
use keystead_pg::settings::Settings;
use keystead_sql_syntax::databases::is_default_qualifier;
use pgwire::messages::response::{GssEncResponse, SslResponse};
use pgwire::messages::startup::{Authentication, NegotiateProtocolVersion, PasswordMessageFamily, Startup};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend, SslNegotiationMetaMessage};
use std::io;
use std::sync::Arc;

const SCRAM: &str = "SCRAM-SHA-256";

/// How a client proves who it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// It need not.
    Trust,
    /// With its password, by SCRAM-SHA-256 without channel binding.
    Scram,
    /// With a token, which it sends as a password.
    Token,
}

/// Why a login failed.
#[derive(Clone, Debug)]
pub enum Refusal {
    /// The password or token is wrong.
    Credentials(Error),
    /// This connection may not log in, whatever it sends.
    Connection(Error),
    /// The peer cannot decide at the moment.
    Unavailable(Error),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Credentials(error) => Failure::with_state("28P01", &error.lowered()),
            Refusal::Connection(error) => Failure::with_state("28000", &error.lowered()),
            Refusal::Unavailable(error) => Failure::with_state("57P03", &error.lowered()),
        }
    }
}

/// The peer's certificates and users, for one connection.
#[async_trait::async_trait]
pub trait Login: Send + 'static {
    /// Whether the peer has a certificate.
    fn has_tls(&self) -> bool;

    /// Runs the TLS handshake.
    async fn handshake(&mut self, socket: Socket) -> io::Result<Socket>;

    /// How the user of the startup message logs in.
    async fn method(&mut self, user: &str) -> Result<Method, Refusal>;

    /// Ends a login by [`Method::Token`], or without a token one by [`Method::Trust`].
    async fn authenticate(&mut self, token: Option<String>) -> Result<Arc<dyn Caller>, Refusal>;

    /// Answers the client's first SCRAM message.
    fn scram_start(&mut self, user: &str, client_first: &[u8]) -> Result<Vec<u8>, Refusal>;

    /// Checks the client's final SCRAM message, and answers it.
    fn scram_finish(&mut self, client_final: &[u8]) -> Result<(Arc<dyn Caller>, Vec<u8>), Refusal>;

    /// The user whose token has logged in.
    fn token_user(&self) -> Option<String> {
        None
    }
}

/// Who has logged in.
pub(super) struct Client {
    pub(super) caller: Arc<dyn Caller>,
    pub(super) user: String,
    pub(super) is_trusted: bool,
    pub(super) settings: Settings,
    pub(super) database: Database,
}

/// The database that a client has named.
pub(super) enum Database {
    Default,
    /// `postgres` or the user's name, which drivers send if they are given none.
    Implied(String),
    Other(String),
}

impl Database {
    fn of(name: Option<&str>, user: &str) -> Self {
        match name.filter(|name| !name.is_empty() && !is_default_qualifier(name)) {
            None => Database::Default,
            Some(name) if name == user || name == "postgres" => Database::Implied(name.to_owned()),
            Some(name) => Database::Other(name.to_owned()),
        }
    }

    /// Refuses all but the default database. In another, `public` and the catalogue would still mean the default's tables.
    pub(super) async fn check(&self, shared: &Shared) -> Result<()> {
        let name = match self {
            Database::Default => return Ok(()),
            Database::Implied(name) if !shared.has_database(name).await? => return Ok(()),
            Database::Implied(name) | Database::Other(name) => name,
        };
        let cause = format!("cannot connect to the database {name:?}: a connection starts in \"{DATABASE}\"");
        let remedy = format!("connect to {DATABASE}, and run USE to work in another database");
        Err(Failure::with_state("3D000", &Error::invalid(cause, remedy).lowered()))
    }
}

/// A connection after its login. Without a client it only carried a cancellation, or the client has left.
pub(super) struct Started {
    pub(super) reader: Reader,
    pub(super) writer: Writer,
    pub(super) client: Result<Option<Client>>,
}

/// What a client sent before its startup message, or that message.
enum Opening {
    Tls,
    Startup(Startup),
    Ended,
}

pub(super) async fn start(server: &Server, socket: Socket, mut login: Box<dyn Login>) -> io::Result<Started> {
    let ((mut reader, mut writer), mut offers_tls) = (wire::split(socket), login.has_tls());
    let client = loop {
        match open(server, &mut reader, &mut writer, offers_tls).await {
            Ok(Opening::Tls) => {
                (reader, writer) = wire::split(login.handshake(wire::unsplit(reader, writer)).await?);
                offers_tls = false;
            }
            Ok(Opening::Startup(startup)) => break log_in(&mut *login, &startup, &mut reader, &mut writer).await,
            Ok(Opening::Ended) => break Ok(None),
            Err(failure) => break Err(failure),
        }
    };
    Ok(Started { reader, writer, client })
}

async fn open(server: &Server, reader: &mut Reader, writer: &mut Writer, offers_tls: bool) -> Result<Opening> {
    loop {
        let refusal = match reader.next(Phase::Startup).await? {
            Some(Frontend::Startup(startup)) => return Ok(Opening::Startup(startup)),
            Some(Frontend::SslNegotiation(SslNegotiationMetaMessage::PostgresSsl(_))) if offers_tls => {
                // A third party could have added these bytes, so they must not count as sent over TLS.
                if reader.has_unread() {
                    return Err(Failure::protocol("received unencrypted data after the SSL request"));
                }
                send(writer, Backend::SslResponse(SslResponse::Accept)).await?;
                return Ok(Opening::Tls);
            }
            Some(Frontend::SslNegotiation(SslNegotiationMetaMessage::PostgresGss(_))) => {
                Backend::GssEncResponse(GssEncResponse::Refuse)
            }
            Some(Frontend::SslNegotiation(_)) => Backend::SslResponse(SslResponse::Refuse),
            // Its key is the proof. Most clients send it without TLS, even if their connection has it.
            Some(Frontend::CancelRequest(request)) => {
                request.secret_key.as_i32().inspect(|secret| server.cancellers.cancel((request.pid, *secret)));
                return Ok(Opening::Ended);
            }
            _ => return Ok(Opening::Ended),
        };
        send(writer, refusal).await?;
    }
}

async fn send(writer: &mut Writer, message: Backend) -> Result<()> {
    writer.push(message)?;
    Ok(writer.flush().await?)
}

/// Sends a request for credentials, and returns the body of the answer. `None` if the client has left, as psql does to
/// prompt for a password.
async fn ask(reader: &mut Reader, writer: &mut Writer, request: Authentication) -> Result<Option<Bytes>> {
    send(writer, Backend::Authentication(request)).await?;
    match reader.next(Phase::Login).await? {
        Some(Frontend::PasswordMessageFamily(PasswordMessageFamily::Raw(body))) => Ok(Some(body.freeze())),
        None | Some(Frontend::Terminate(_)) => Ok(None),
        Some(_) => Err(Failure::protocol("expected a password message")),
    }
}

/// The first SCRAM message in a `SASLInitialResponse`: after the mechanism's name, a NUL and a length.
fn client_first(body: &[u8]) -> Result<&[u8]> {
    let rest = body.strip_prefix(SCRAM.as_bytes()).and_then(|rest| rest.strip_prefix(b"\0"));
    let rest = rest.ok_or_else(|| Failure::protocol(format!("the only SASL mechanism is {SCRAM}")))?;
    match rest.split_first_chunk() {
        Some((length, message)) if u32::from_be_bytes(*length) as usize == message.len() => Ok(message),
        _ => Err(Failure::protocol("the SASL message has a wrong length")),
    }
}

async fn log_in(
    login: &mut dyn Login,
    startup: &Startup,
    reader: &mut Reader,
    writer: &mut Writer,
) -> Result<Option<Client>> {
    if startup.protocol_number_major != 3 {
        return Err(Failure::new("0A000", "only version 3 of the protocol is supported"));
    }
    let options: Vec<String> = startup.parameters.keys().filter(|key| key.starts_with("_pq_.")).cloned().collect();
    if startup.protocol_number_minor > 0 || !options.is_empty() {
        writer.push(Backend::NegotiateProtocolVersion(NegotiateProtocolVersion::new(3 << 16, options)))?;
    }
    let user = startup.parameters.get("user").map_or("", String::as_str);
    let method = login.method(user).await?;
    let caller = match method {
        Method::Trust => login.authenticate(None).await?,
        Method::Token => {
            let Some(body) = ask(reader, writer, Authentication::CleartextPassword).await? else { return Ok(None) };
            let token = String::from_utf8_lossy(body.strip_suffix(b"\0").unwrap_or(&body)).into_owned();
            login.authenticate(Some(token)).await?
        }
        Method::Scram => {
            let offer = Authentication::SASL(vec![SCRAM.to_owned()]);
            let Some(body) = ask(reader, writer, offer).await? else { return Ok(None) };
            let challenge = Authentication::SASLContinue(login.scram_start(user, client_first(&body)?)?.into());
            let Some(body) = ask(reader, writer, challenge).await? else { return Ok(None) };
            let (caller, signature) = login.scram_finish(&body)?;
            writer.push(Backend::Authentication(Authentication::SASLFinal(signature.into())))?;
            caller
        }
    };
    writer.push(Backend::Authentication(Authentication::Ok))?;
    let settings = Settings::at_startup(&startup.parameters)?;
    Ok(Some(Client {
        caller,
        user: login.token_user().unwrap_or_else(|| user.to_owned()),
        is_trusted: method == Method::Trust,
        settings,
        database: Database::of(startup.parameters.get("database").map(String::as_str), user),
    }))
}
