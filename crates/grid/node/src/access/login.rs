//! Turns credentials into a [`Caller`], within the limit on failed logins.

use super::caller::Identity;
use super::refusal::Refusal;
use super::{Access, Caller, Credentials, Denial, Origin, coded};
use keystead_base::clock::{Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_security::access::ScramExchange;
use keystead_security::access::{Accounts, Limiter, Login, PasswordCache, TokenKind, TokenText, Verifier};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The passwords that are hashed at a time, on threads of low priority.
const HASHING_THREADS: usize = 2;
/// The passwords that may wait for those.
const MAX_WAITING_PASSWORDS: usize = 256;

/// The state of logins at this peer.
pub(super) struct Logins {
    began: Instant,
    limiter: Mutex<Limiter>,
    cache: Mutex<PasswordCache>,
    waiting: Semaphore,
    hashing: Arc<Semaphore>,
}

impl Logins {
    pub(super) fn new(began: Instant) -> Self {
        let (waiting, hashing) = (Semaphore::new(MAX_WAITING_PASSWORDS), Arc::new(Semaphore::new(HASHING_THREADS)));
        Logins { began, limiter: Mutex::default(), cache: Mutex::default(), waiting, hashing }
    }

    fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    fn admit(&self, address: &str, login: Login<'_>, now_ms: u64) -> Result<(), Refusal> {
        match self.limiter.lock().wait_ms(address, login, now_ms) {
            Some(wait_ms) => Err(Refusal::RateLimited { wait_ms, is_token: matches!(login, Login::Token) }),
            None => Ok(()),
        }
    }

    /// Checks a password, slowly unless it was verified before. The limiter is asked here, and a failure counted before
    /// the next password is looked at, so that concurrent guesses cannot outrun it.
    fn verify(&self, attempt: &Attempt, verifier: &Verifier, now_ms: u64) -> Result<(), Refusal> {
        let Attempt { user, password, address } = attempt;
        self.admit(address, Login::Password(user), now_ms)?;
        let is_cached = self.cache.lock().knows(user, verifier, password);
        if is_cached || verifier.matches(password) {
            self.cache.lock().remember(user, address, verifier, password);
            return Ok(());
        }
        self.limiter.lock().fail(address, Login::Password(user), now_ms);
        Err(Refusal::WrongPassword)
    }
}

struct Attempt {
    user: String,
    password: String,
    address: String,
}

/// A SCRAM login that waits for the client's proof.
pub struct Scram {
    exchange: ScramExchange,
    user: String,
    origin: Origin,
}

impl Access {
    /// Identifies a caller. Failures are limited and audited. A grid without users ignores credentials, so that clients
    /// can be given theirs beforehand.
    ///
    /// # Errors
    /// `Unauthorized`; `NotReady` while this peer does not know the users; `Overloaded` when too many passwords wait.
    pub async fn authenticate(&self, credentials: Credentials, origin: Origin) -> Result<Caller, Denial> {
        self.wait_until_known().await;
        let (token, password) = match credentials {
            Credentials::None => return Ok(Caller::anonymous(origin)),
            Credentials::Token(text) => (TokenText::parse(&text), None),
            Credentials::Password { user, password } => (TokenText::parse(&password), Some((user, password))),
        };
        if let Some(token) = token.as_ref().filter(|token| token.kind == TokenKind::Peer) {
            if origin.remote.peer_certificate {
                return Ok(Caller::anonymous(origin));
            }
            if self.accounts().is_none() {
                return Ok(Caller::new(Identity::Peer(token.clone()), origin));
            }
        }
        if self.is_known() && self.accounts().is_none() && (token.is_some() || password.is_some()) {
            // The first user may just have been created on another peer.
            self.refresh().await;
        }
        let accounts = match self.accounts() {
            Some(accounts) if self.is_known() => accounts,
            _ => return self.check_login(&Caller::anonymous(origin.clone())).map(|()| Caller::anonymous(origin)),
        };
        let caller = match (token, password) {
            (None, Some((user, password))) => {
                let attempt = Arc::new(Attempt { user, password, address: origin.remote.address.clone() });
                match self.by_password(&accounts, &attempt).await? {
                    Ok(verifier) => Caller::new(Identity::Password { user: attempt.user.clone(), verifier }, origin),
                    Err(refusal) => return Err(self.failed_login(Some(&attempt.user), origin, refusal)),
                }
            }
            (token, _) => match self.by_token(token.as_ref(), &origin.remote.address).await {
                Ok(identity) => Caller::new(identity, origin),
                Err(refusal) => return Err(self.failed_login(None, origin, refusal)),
            },
        };
        self.check_login(&caller).map(|()| caller)
    }

    /// A token that was issued is never limited: it cannot be guessed. The caller then learns if it has ended.
    async fn by_token(&self, token: Option<&TokenText>, address: &str) -> Result<Identity, Refusal> {
        let recognise = || token.and_then(|token| self.recognise(token));
        if let Some(identity) = recognise() {
            return Ok(identity);
        }
        self.logins.admit(address, Login::Token, self.logins.now_ms())?;
        if token.is_some() {
            // It may just have been created on another peer.
            self.refresh().await;
        }
        recognise().ok_or_else(|| {
            self.logins.limiter.lock().fail(address, Login::Token, self.logins.now_ms());
            Refusal::WrongToken
        })
    }

    fn recognise(&self, token: &TokenText) -> Option<Identity> {
        let known = self.known.borrow();
        if token.kind == TokenKind::Peer {
            return self.is_peer_token(&known, token).then(|| Identity::Peer(token.clone()));
        }
        let stored = known.accounts.as_ref()?.tokens().get(&token.id).filter(|stored| stored.hash == token.hash)?;
        Some(Identity::Token { user: stored.user.clone(), id: token.id.clone() })
    }

    async fn by_password(&self, accounts: &Accounts, attempt: &Arc<Attempt>) -> Result<Result<Verifier, Refusal>> {
        let Attempt { user, password, address } = &**attempt;
        let verifier = accounts.verifier(user);
        if self.logins.cache.lock().continues(address, &verifier, password) {
            return Ok(Ok(verifier));
        }
        // A limited address takes no place in the queue.
        if let Err(refusal) = self.logins.admit(address, Login::Password(user), self.logins.now_ms()) {
            return Ok(Err(refusal));
        }
        let verified = self.verify(attempt, verifier.clone()).await?;
        if verified != Err(Refusal::WrongPassword) {
            return Ok(verified);
        }
        // The user or the password may just have been set on another peer.
        self.refresh().await;
        match self.accounts().map(|accounts| accounts.verifier(user)).filter(|newer| *newer != verifier) {
            Some(newer) => self.verify(attempt, newer).await,
            None => Ok(verified),
        }
    }

    async fn verify(&self, attempt: &Arc<Attempt>, verifier: Verifier) -> Result<Result<Verifier, Refusal>> {
        let (logins, attempt, now_ms) = (self.logins.clone(), attempt.clone(), self.logins.now_ms());
        self.hash(move || logins.verify(&attempt, &verifier, now_ms).map(|()| verifier)).await
    }

    /// Hashes a new password.
    ///
    /// # Errors
    /// `InvalidRequest` if it is too short or too long; `Overloaded` when too many passwords wait.
    pub async fn hash_password(&self, password: String) -> Result<Verifier> {
        self.hash(move || Verifier::new(&password)).await?.map_err(coded)
    }

    async fn hash<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let _waiting = self.logins.waiting.try_acquire().map_err(|_| {
            Error::new(Code::Overloaded, format!("this peer is checking {MAX_WAITING_PASSWORDS} passwords, its limit"))
                .remedy("try again, or use a token")
        })?;
        // The job holds the permit, because it goes on when its caller disconnects.
        let permit = self.logins.hashing.clone().acquire_owned().await;
        let job = move || {
            let _permit = permit;
            job()
        };
        run_on(&self.parts.threads, ThreadKind::Bulk, job).await
    }

    fn failed_login(&self, name: Option<&str>, origin: Origin, refusal: Refusal) -> Denial {
        let caller = Caller::new(Identity::Anonymous, origin);
        let denial = refusal.denial(&caller, None);
        // Any other name may be a password that was typed into the wrong field.
        let user = name.filter(|name| self.accounts().is_some_and(|accounts| accounts.users().contains_key(*name)));
        self.record(&caller, user, "login", "grid", Err(&denial.error));
        denial
    }
}

impl Access {
    /// Begins a SCRAM-SHA-256 login, and returns the server's first message. Call [`Access::refresh`] before it, to
    /// know a user that was just created on another peer.
    ///
    /// # Errors
    /// `Unauthorized` if the address is limited; `InvalidRequest` for a malformed message; `NotReady`.
    pub fn scram_start(&self, user: &str, client_first: &[u8], origin: Origin) -> Result<(Scram, Vec<u8>), Denial> {
        let Some(accounts) = self.accounts().filter(|_| self.is_known()) else {
            return Err(Refusal::NotKnown.denial(&Caller::anonymous(origin), None));
        };
        if let Err(refusal) = self.logins.admit(&origin.remote.address, Login::Password(user), self.logins.now_ms()) {
            return Err(self.failed_login(Some(user), origin, refusal));
        }
        let (exchange, server_first) = ScramExchange::start(accounts.verifier(user), client_first).map_err(coded)?;
        Ok((Scram { exchange, user: user.to_owned(), origin }, server_first))
    }

    /// Checks the client's proof, and returns the server's final message.
    ///
    /// # Errors
    /// `Unauthorized`; `InvalidRequest` for a malformed message.
    pub fn scram_finish(&self, scram: Scram, client_final: &[u8]) -> Result<(Caller, Vec<u8>), Denial> {
        let Scram { exchange, user, origin } = scram;
        let (address, now_ms) = (&origin.remote.address, self.logins.now_ms());
        let proved = exchange.finish(client_final).map_err(coded)?;
        // Asked again, because many exchanges may have begun before the first failed.
        let outcome = self.logins.admit(address, Login::Password(&user), now_ms).and_then(|()| {
            proved.ok_or_else(|| {
                self.logins.limiter.lock().fail(address, Login::Password(&user), now_ms);
                Refusal::WrongPassword
            })
        });
        match outcome {
            Ok(server_final) => {
                let caller = Caller::new(Identity::Password { user, verifier: exchange.verifier().clone() }, origin);
                self.check_login(&caller).map(|()| (caller, server_final))
            }
            Err(refusal) => Err(self.failed_login(Some(&user), origin, refusal)),
        }
    }
}
