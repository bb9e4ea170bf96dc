//! The console's login sessions and their cookie. Sessions live in one peer's memory. The caller passes the time,
//! counted from any fixed origin.

use crate::guard;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use http::header::{COOKIE, HeaderMap};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use std::collections::BTreeMap;
use std::time::Duration;

/// A session ends this long after the login.
pub const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// A session ends when it has not been used for this long.
pub const IDLE_TIME: Duration = Duration::from_secs(3600);
/// The most sessions of a peer. A further login ends the least recently used session of the user who has the most.
pub const MAX_SESSIONS: usize = 1024;

struct Session<T> {
    user: String,
    value: T,
    opened: Duration,
    used: Duration,
}

impl<T> Session<T> {
    fn is_valid(&self, now: Duration) -> bool {
        now < self.opened + LIFETIME && now < self.used + IDLE_TIME
    }
}

/// The open sessions, by the hash of their secret, so that the time of a lookup reveals nothing about the secret.
pub struct Sessions<T>(BTreeMap<Vec<u8>, Session<T>>);

impl<T> Default for Sessions<T> {
    fn default() -> Self {
        Sessions(BTreeMap::new())
    }
}

fn hashed(secret: &str) -> Vec<u8> {
    digest(&SHA256, secret.as_bytes()).as_ref().to_vec()
}

impl<T> Sessions<T> {
    /// Opens a session and returns its secret; `None` if the system has no source of randomness.
    pub fn open(&mut self, user: &str, value: T, now: Duration) -> Option<String> {
        let mut bytes = [0; 32];
        SystemRandom::new().fill(&mut bytes).ok()?;
        let secret = BASE64_URL_SAFE_NO_PAD.encode(bytes);
        self.0.retain(|_, session| session.is_valid(now));
        if self.0.len() >= MAX_SESSIONS {
            let mut counts = BTreeMap::<&str, usize>::new();
            self.0.values().for_each(|session| *counts.entry(&session.user).or_default() += 1);
            let rank = |session: &Session<T>| (counts.get(session.user.as_str()), std::cmp::Reverse(session.used));
            let evicted = self.0.iter().max_by_key(|(_, session)| rank(session))?.0.clone();
            self.0.remove(&evicted);
        }
        self.0.insert(hashed(&secret), Session { user: user.to_owned(), value, opened: now, used: now });
        Some(secret)
    }

    /// The value of a valid session. This counts as a use.
    pub fn get(&mut self, secret: &str, now: Duration) -> Option<&T> {
        let session = self.0.get_mut(&hashed(secret)).filter(|session| session.is_valid(now))?;
        session.used = now;
        Some(&session.value)
    }

    /// Ends a session, if it exists.
    pub fn close(&mut self, secret: &str) {
        self.0.remove(&hashed(secret));
    }
}

/// The session cookie for the address that a request was sent to.
pub struct Cookie {
    name: String,
    is_secure: bool,
}

impl Cookie {
    /// Browsers share cookies among the ports of a host, so the name includes the port that the browser used.
    pub fn of(request: &HeaderMap, is_secure: bool) -> Self {
        let port = guard::host(request).and_then(|host| guard::split(host)?.1);
        // With this prefix, neither a plaintext page nor a sibling domain can set the cookie.
        let (prefix, default) = if is_secure { ("__Host-", 443) } else { ("", 80) };
        Cookie { name: format!("{prefix}keystead-session-{}", port.unwrap_or(default)), is_secure }
    }

    /// The secret that a request carries.
    pub fn read<'a>(&self, request: &'a HeaderMap) -> Option<&'a str> {
        // Other programs on the same host may have set cookies that are not ASCII.
        let pairs = request.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let mut pairs = pairs.filter_map(|pair| std::str::from_utf8(pair).ok()?.trim().split_once('='));
        pairs.find(|(name, _)| *name == self.name).map(|(_, secret)| secret)
    }

    /// The `Set-Cookie` value that stores a secret, or without one deletes the cookie.
    pub fn set(&self, secret: Option<&str>) -> String {
        let (secret, seconds) = secret.map_or(("", 0), |secret| (secret, LIFETIME.as_secs()));
        let secure = if self.is_secure { "; Secure" } else { "" };
        format!("{}={secret}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_session_ends_when_it_is_idle_old_or_closed() {
        let mut sessions = Sessions::default();
        let [idle, busy, closed] = [1, 2, 3].map(|value| sessions.open("ann", value, Duration::ZERO).expect("opens"));
        sessions.close(&closed);
        assert_eq!(sessions.get(&closed, SECOND), None);
        assert_eq!(sessions.get("", SECOND), None);
        assert_eq!(sessions.get(&idle, IDLE_TIME), None);
        for seconds in (0..LIFETIME.as_secs()).step_by(600) {
            assert_eq!(sessions.get(&busy, Duration::from_secs(seconds)), Some(&2));
        }
        assert_eq!(sessions.get(&busy, LIFETIME), None);
    }

    #[test]
    fn a_user_with_many_logins_displaces_only_their_own() {
        let mut sessions = Sessions::default();
        let other = sessions.open("ann", 0, Duration::ZERO).expect("opens");
        let open = |at| sessions.open("bob", at, SECOND * at).expect("opens");
        let own: Vec<String> = (1..=MAX_SESSIONS as u32 + 1).map(open).collect();
        let now = SECOND * 2000;
        assert_eq!(sessions.0.len(), MAX_SESSIONS);
        assert_eq!(sessions.get(&other, now), Some(&0));
        assert_eq!(sessions.get(&own[1], now), None);
        assert_eq!(sessions.get(&own[2], now), Some(&3));
    }

    #[test]
    fn each_port_has_its_own_cookie() {
        let mut request = HeaderMap::new();
        request.insert("host", HeaderValue::from_static("localhost:81"));
        let line = b"a=\xff; keystead-session-811=x; keystead-session-81=y";
        request.insert(COOKIE, HeaderValue::from_bytes(line).expect("a header"));
        let (plain, secure) = (Cookie::of(&request, false), Cookie::of(&request, true));
        assert_eq!((plain.read(&request), secure.read(&request)), (Some("y"), None));
        assert_eq!(plain.set(None), "keystead-session-81=; Path=/; Max-Age=0; HttpOnly; SameSite=Strict");
        let expected = "__Host-keystead-session-81=s; Path=/; Max-Age=43200; HttpOnly; SameSite=Strict; Secure";
        assert_eq!(secure.set(Some("s")), expected);
    }
}
