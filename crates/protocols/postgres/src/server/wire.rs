//! Reads and writes the protocol's messages, and gives errors their SQLSTATE.

use bytes::BytesMut;
use keystead_sql_tables::store::{ACCESS_DENIED, UNIQUE_VIOLATION, WRITE_CONFLICT};
use keystead_stream::engine::contain;
use keystead_stream::{Error, ErrorKind};
use pgwire::error::{ErrorInfo, PgWireError};
use pgwire::messages::response::NoticeResponse;
use pgwire::messages::{
    DecodeContext, PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend, ProtocolVersion,
};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

/// A statement with its parameters.
const MAX_MESSAGE_BYTES: usize = 4 << 20;
/// A message of a client that has not logged in.
const MAX_LOGIN_MESSAGE_BYTES: usize = 10_000;
/// The first words of the requests for SSL and for GSS encryption.
const ENCRYPTION_REQUESTS: [u32; 2] = [80_877_103, 80_877_104];

/// A stream of bytes in both directions.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A client's connection, with or without TLS.
pub type Socket = Box<dyn Io>;

/// How far a connection has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Up to the startup message. Messages have no type byte.
    Startup,
    Login,
    Session,
}

/// An error for the client.
#[derive(Debug)]
pub struct Failure(pub Box<ErrorInfo>);

pub type Result<T, E = Failure> = std::result::Result<T, E>;

impl Failure {
    pub fn new(sqlstate: &str, message: impl Into<String>) -> Self {
        // A NUL would end the field.
        let message = message.into().replace('\0', " ");
        Failure(Box::new(ErrorInfo::new("ERROR".to_owned(), sqlstate.to_owned(), message)))
    }

    pub fn protocol(message: impl Into<String>) -> Self {
        Failure::new("08P01", message)
    }

    pub fn with_state(sqlstate: &str, error: &Error) -> Self {
        let code = error.code().map(|code| format!("KS{code}: ")).unwrap_or_default();
        let place = if error.location().is_empty() { String::new() } else { format!(" ({})", error.location()) };
        let mut failure = Failure::new(sqlstate, format!("{code}{}{place}", error.cause()));
        failure.0.hint = Some(error.remedy().replace('\0', " ")).filter(|remedy| !remedy.is_empty());
        failure
    }

    /// Says that a message must be handled on the session's threads. No client sees it.
    pub(super) fn deferral() -> Self {
        Failure::new("", "")
    }

    pub(super) fn is_deferral(&self) -> bool {
        self.0.code.is_empty()
    }

    pub fn is_fatal(&self) -> bool {
        self.0.severity == "FATAL"
    }

    /// The error that ends a connection.
    pub fn fatal(mut self) -> Self {
        self.0.severity = "FATAL".to_owned();
        self
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let sqlstate = match error.kind() {
            _ if error.code() == Some(ACCESS_DENIED) => "42501",
            ErrorKind::Failed if error.code() == Some(UNIQUE_VIOLATION) => "23505",
            ErrorKind::Failed | ErrorKind::Unavailable if error.code() == Some(WRITE_CONFLICT) => "40001",
            ErrorKind::Invalid => "42000",
            ErrorKind::BadInput | ErrorKind::Failed => "22000",
            ErrorKind::TooLarge => "54000",
            ErrorKind::Unavailable => "53000",
            _ => "XX000",
        };
        Failure::with_state(sqlstate, &error)
    }
}

impl From<crate::Error> for Failure {
    fn from(error: crate::Error) -> Self {
        match error {
            crate::Error::State(sqlstate, message) => Failure::new(sqlstate, message),
            crate::Error::NoSuchObject(message) => Failure::new("42704", message),
            crate::Error::Engine(error) => error.into(),
        }
    }
}

impl From<PgWireError> for Failure {
    fn from(error: PgWireError) -> Self {
        let info = ErrorInfo::from(error);
        Failure::new(&info.code, info.message)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::new("08006", error.to_string()).fatal()
    }
}

pub struct Reader {
    socket: ReadHalf<Socket>,
    buffer: BytesMut,
}

pub struct Writer {
    socket: WriteHalf<Socket>,
    buffer: BytesMut,
}

pub fn split(socket: Socket) -> (Reader, Writer) {
    let (read, write) = tokio::io::split(socket);
    (Reader { socket: read, buffer: BytesMut::new() }, Writer { socket: write, buffer: BytesMut::new() })
}

/// Undoes [`split`]. What the two have buffered is lost.
pub fn unsplit(reader: Reader, writer: Writer) -> Socket {
    reader.socket.unsplit(writer.socket)
}

fn word(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Takes a message off a buffer if all of it is there.
pub fn decode(buffer: &mut BytesMut, phase: Phase) -> Result<Option<Frontend>> {
    let is_starting = phase == Phase::Startup;
    let offset = usize::from(!is_starting);
    let Some(length) = word(buffer, offset).map(|length| length as usize) else { return Ok(None) };
    let limit = if phase == Phase::Session { MAX_MESSAGE_BYTES } else { MAX_LOGIN_MESSAGE_BYTES };
    if !(4..=limit).contains(&length) {
        return Err(Failure::protocol(format!("a message claims {length} bytes; the limit is {limit}")));
    }
    if buffer.len() < offset + length {
        return Ok(None);
    }
    let mut message = buffer.split_to(offset + length);
    let mut context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
    context.awaiting_frontend_startup = is_starting;
    context.awaiting_frontend_ssl =
        is_starting && word(&message, 4).is_some_and(|code| ENCRYPTION_REQUESTS.contains(&code));
    // pgwire panics on some messages that are shorter than their fields.
    match contain(|| Ok(Frontend::decode(&mut message, &context))) {
        Ok(Ok(Some(message))) => Ok(Some(message)),
        Ok(Err(error)) => Err(error.into()),
        Ok(Ok(None)) | Err(_) => Err(Failure::protocol("a message is shorter than its fields")),
    }
}

impl Reader {
    /// The next message; `None` if the client has closed the connection.
    pub async fn next(&mut self, phase: Phase) -> Result<Option<Frontend>> {
        loop {
            if let Some(message) = decode(&mut self.buffer, phase)? {
                return Ok(Some(message));
            }
            if !self.fill().await {
                return Ok(None);
            }
        }
    }

    pub fn has_unread(&self) -> bool {
        !self.buffer.is_empty()
    }

    async fn fill(&mut self) -> bool {
        self.buffer.reserve(8 << 10);
        self.socket.read_buf(&mut self.buffer).await.is_ok_and(|bytes| bytes > 0)
    }

    /// Completes when the client has gone. What it sends until then is kept.
    pub async fn closed(&mut self) {
        while self.buffer.len() < MAX_MESSAGE_BYTES {
            if !self.fill().await {
                return;
            }
        }
        std::future::pending().await
    }
}

impl Writer {
    pub fn push(&mut self, message: Backend) -> Result<()> {
        let start = self.buffer.len();
        message.encode(&mut self.buffer).inspect_err(|_| self.buffer.truncate(start)).map_err(Failure::from)
    }

    pub fn error(&mut self, failure: Failure) -> Result<()> {
        self.push(Backend::ErrorResponse((*failure.0).into()))
    }

    pub fn notice(&mut self, severity: &str, message: String) -> Result<()> {
        let sqlstate = if severity == "WARNING" { "01000" } else { "00000" };
        let fields = [(b'S', severity), (b'V', severity), (b'C', sqlstate), (b'M', &message)];
        let fields = fields.map(|(code, text)| (code, text.to_owned())).into();
        self.push(Backend::NoticeResponse(NoticeResponse::new(fields)))
    }

    /// Sends what has been pushed. It is cancel safe.
    pub async fn flush(&mut self) -> io::Result<()> {
        self.socket.write_all_buf(&mut self.buffer).await?;
        self.socket.flush().await
    }

    /// Sends what has been pushed and ends the stream, which over TLS takes a message.
    pub async fn close(&mut self) -> io::Result<()> {
        self.flush().await?;
        self.socket.shutdown().await
    }

    /// Flushes if much is waiting.
    pub async fn relieve(&mut self) -> io::Result<()> {
        if self.buffer.len() >= 64 << 10 { self.flush().await } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn damaged_messages_are_errors_and_consume_only_themselves() {
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        let (mut decoded, mut refused) = (0, 0);
        for _ in 0..300 {
            let body: Vec<u8> = (0..random.random_range(0..12)).map(|_| random.random_range(0..3)).collect();
            let kind = b"QPBDECSx"[random.random_range(0..8)];
            let bytes = [&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), &body, b"S\0\0\0\x04"].concat();
            let mut buffer = BytesMut::from(&bytes[..]);
            *if decode(&mut buffer, Phase::Session).is_ok() { &mut decoded } else { &mut refused } += 1;
            assert!(matches!(decode(&mut buffer, Phase::Session), Ok(Some(Frontend::Sync(_)))));
        }
        assert!(decoded > 0 && refused > 0);
        assert!(decode(&mut BytesMut::from(&b"Q\x7f\0\0\0"[..]), Phase::Session).is_err(), "refused before it is read");
    }
}
