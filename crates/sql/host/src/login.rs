//! TLS and the login of one Postgres connection.

use super::caller::sql_caller;
use super::errors::of_statement;
use keystead_base::error::{Code, Error, Retry};
use keystead_net::{Acceptor, Remote, Seat};
use keystead_node::access::{Access, Credentials, Denial, DenialKind, Origin, Scram};
use keystead_sql::postgres::{Login, Method, Refusal, Socket};
use keystead_sql::session;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The user name that announces a token as the password. The server chooses the method before it sees the password, and
/// a token's hash cannot answer SCRAM. No user can have this name.
const TOKEN_USER: &str = "+token";
/// How long a login waits for a starting peer to learn the users.
const STARTUP_WAIT: Duration = Duration::from_secs(15);

pub struct PostgresLogin {
    access: Arc<Access>,
    acceptor: Acceptor,
    remote: Remote,
    scram: Option<Scram>,
    token_user: Option<String>,
    /// Given up when the login has ended, either way.
    _seat: Option<Seat>,
}

fn refusal(Denial { kind, error }: Denial) -> Refusal {
    let may_retry = error.code.retry() != Retry::Never;
    let error = of_statement(*error);
    match kind {
        DenialKind::Unauthenticated | DenialKind::Forbidden => Refusal::Credentials(error),
        DenialKind::Failed if may_retry => Refusal::Unavailable(error),
        DenialKind::RateLimited | DenialKind::Failed => Refusal::Connection(error),
    }
}

fn needs_tls(what: &str) -> Refusal {
    let remedy = "connect with sslmode=verify-full, and the grid's CA as sslrootcert";
    Refusal::Connection(of_statement(Error::new(Code::Unauthorized, what).remedy(remedy)))
}

impl PostgresLogin {
    pub fn new(access: Arc<Access>, acceptor: Acceptor, address: String, seat: Option<Seat>) -> Self {
        PostgresLogin {
            access,
            acceptor,
            remote: Remote::plaintext(address),
            scram: None,
            token_user: None,
            _seat: seat,
        }
    }

    fn origin(&self) -> Origin {
        Origin { protocol: "postgres", remote: self.remote.clone() }
    }

    fn is_private(&self) -> bool {
        let address = self.remote.address.parse::<SocketAddr>();
        self.remote.tls || address.is_ok_and(|address| address.ip().to_canonical().is_loopback())
    }
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl Login for PostgresLogin {
    fn has_tls(&self) -> bool {
        self.acceptor.has_tls()
    }

    async fn handshake(&mut self, socket: Socket) -> io::Result<Socket> {
        let (io, remote) = self.acceptor.handshake(Box::new(socket), self.remote.address.clone()).await?;
        self.remote = remote;
        Ok(Box::new(io))
    }

    async fn method(&mut self, user: &str) -> Result<Method, Refusal> {
        if self.acceptor.requires_tls() && !self.remote.tls {
            return Err(needs_tls("this peer requires TLS"));
        }
        self.access.is_known_within(STARTUP_WAIT).await;
        // The user may just have been created on another peer.
        self.access.refresh().await;
        match user {
            _ if !self.access.requires_login(&self.origin()) => Ok(Method::Trust),
            TOKEN_USER if self.is_private() => Ok(Method::Token),
            TOKEN_USER => Err(needs_tls("a token is accepted only over TLS or on loopback")),
            _ => Ok(Method::Scram),
        }
    }

    async fn authenticate(&mut self, token: Option<String>) -> Result<Arc<dyn session::Caller>, Refusal> {
        let has_token = token.is_some();
        let caller = self.access.authenticate(token.map_or(Credentials::None, Credentials::Token), self.origin()).await;
        match caller.and_then(|caller| self.access.check_login(&caller).map(|()| caller)).map_err(refusal) {
            Ok(caller) => {
                self.token_user = caller.name().map(str::to_owned);
                Ok(sql_caller(self.access.clone(), caller))
            }
            Err(Refusal::Credentials(error)) if !has_token => Err(Refusal::Connection(error)),
            Err(refusal) => Err(refusal),
        }
    }

    fn token_user(&self) -> Option<String> {
        self.token_user.clone()
    }

    fn scram_start(&mut self, user: &str, client_first: &[u8]) -> Result<Vec<u8>, Refusal> {
        let (scram, server_first) = self.access.scram_start(user, client_first, self.origin()).map_err(refusal)?;
        self.scram = Some(scram);
        Ok(server_first)
    }

    fn scram_finish(&mut self, client_final: &[u8]) -> Result<(Arc<dyn session::Caller>, Vec<u8>), Refusal> {
        let scram = self.scram.take().ok_or_else(|| refusal(Error::internal("SCRAM has not been started").into()))?;
        let (caller, server_final) = self.access.scram_finish(scram, client_final).map_err(refusal)?;
        Ok((sql_caller(self.access.clone(), caller), server_final))
    }
}
