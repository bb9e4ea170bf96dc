//! A small blocking client, for reading from a Redis server or a peer.

use crate::reply::Reply;
use bytes::Bytes;
use keystead_util::percent_decoded_setting;
use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REPLY_BYTES: usize = 256 << 20;

/// Where a server is, and how to log in.
#[derive(Clone, PartialEq, Eq)]
pub struct Url {
    /// `host:port`.
    pub address: String,
    /// The arguments of `AUTH`.
    login: Vec<Bytes>,
    database: u32,
}

impl Url {
    /// Parses `[redis://][[user]:password@]host[:port][/database]`.
    ///
    /// # Errors
    /// What is wrong, without the password.
    pub fn parse(text: &str) -> std::result::Result<Self, &'static str> {
        let rest = match text.split_once("://") {
            Some(("redis", rest)) => rest,
            Some(_) => return Err("the URL must start with redis://; TLS is not supported"),
            None => text,
        };
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
        let database =
            if database.is_empty() { 0 } else { database.parse().map_err(|_| "the database is not a number")? };
        if address.is_empty() {
            return Err("the URL has no host");
        }
        let has_port = address.contains(':') && !address.ends_with(']');
        let address = if has_port { address.to_owned() } else { format!("{address}:6379") };
        let login = login
            .splitn(2, ':')
            .filter(|part| !part.is_empty())
            .map(|part| percent_decoded_setting(part).map(Bytes::from));
        Ok(Url { address, login: login.collect::<Option<_>>().ok_or("the login has an invalid % escape")?, database })
    }

    /// The same login at another address.
    #[must_use]
    pub fn at(&self, address: String) -> Self {
        Url { address, ..self.clone() }
    }
}

/// A connection that speaks RESP2.
pub struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
    /// Where the next reply starts in `input`.
    start: usize,
}

impl Connection {
    /// Connects, logs in and selects the database.
    pub fn open(url: &Url) -> Result<Self> {
        let mut connected = Err(Error::new(ErrorKind::NotFound, "the host has no address"));
        for address in url.address.to_socket_addrs()? {
            connected = connected.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }
        let stream = connected?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        stream.set_write_timeout(Some(REPLY_TIMEOUT))?;
        let mut connection = Connection { stream, input: Vec::new(), start: 0 };
        if !url.login.is_empty() {
            connection.call(&[&["AUTH".into()], &url.login[..]].concat())?;
        }
        if url.database != 0 {
            connection.call(&["SELECT", &url.database.to_string()])?;
        }
        Ok(connection)
    }

    /// Sends a command without waiting for its reply.
    pub fn send(&mut self, args: &[impl AsRef<[u8]>]) -> Result<()> {
        self.stream.write_all(&Reply::bulks(args.iter().map(|arg| arg.as_ref().to_vec())).to_bytes(false))
    }

    /// Reads the next reply, which may be [`Reply::Error`].
    pub fn receive(&mut self) -> Result<Reply> {
        loop {
            let decoded = Reply::decode(&self.input[self.start..]);
            if let Some((reply, length)) = decoded.map_err(|why| Error::new(ErrorKind::InvalidData, why))? {
                self.start += length;
                return Ok(reply);
            }
            self.input.drain(..std::mem::take(&mut self.start));
            let filled = self.input.len();
            if filled > MAX_REPLY_BYTES {
                return Err(Error::new(ErrorKind::InvalidData, "a reply exceeds the limit of 256 MiB"));
            }
            self.input.resize(filled + filled.clamp(16 << 10, 1 << 20), 0);
            let read = self.stream.read(&mut self.input[filled..]);
            self.input.truncate(filled + read.as_ref().map_or(0, |read| *read));
            if read? == 0 {
                return Err(Error::new(ErrorKind::UnexpectedEof, "the server closed the connection"));
            }
        }
    }

    /// Runs a command. The server's error becomes one of kind `Other`.
    pub fn call(&mut self, args: &[impl AsRef<[u8]>]) -> Result<Reply> {
        self.send(args)?;
        match self.receive()? {
            Reply::Error(text) => Err(Error::other(text)),
            reply => Ok(reply),
        }
    }
}
