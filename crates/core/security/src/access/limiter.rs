//! Limits failed logins by source address, with a token bucket for each. No limit applies to a user as such, so
//! failures at one address never lock a user out at another.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// When there are this many buckets, the one that is nearest to full is forgotten.
const MAX_BUCKETS: usize = 8_192;
/// Longer than any user's name.
const MAX_NAME_CHARS: usize = 65;

/// A bucket allows `burst` failures at once, and then one for each interval.
#[derive(Clone, Copy)]
struct Rate {
    burst: u64,
    interval_ms: u64,
}

const PER_NAME: Rate = Rate { burst: 10, interval_ms: 6_000 };
const PER_ADDRESS: Rate = Rate { burst: 50, interval_ms: 2_000 };

/// What was tried.
#[derive(Clone, Copy, Debug)]
pub enum Login<'a> {
    /// The password of this user.
    Password(&'a str),
    /// A token. These count apart, so that a client with an outdated token does not block passwords.
    Token,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Clone)]
enum Subject {
    Name(String),
    AllNames,
    Tokens,
}

type Key = (Option<IpAddr>, Subject);

/// The failed logins at one peer. Times are monotonic milliseconds.
#[derive(Default)]
pub struct Limiter {
    /// When each bucket is full again.
    full_at: BTreeMap<Key, u64>,
}

/// The host that `ip:port` belongs to. One IPv6 host usually owns a whole /64.
pub fn source_host(address: &str) -> Option<IpAddr> {
    Some(match address.parse::<SocketAddr>().ok()?.ip().to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip => ip,
    })
}

fn buckets(address: &str, login: Login<'_>) -> Vec<(Key, Rate)> {
    let source = source_host(address);
    match login {
        Login::Token => vec![((source, Subject::Tokens), PER_NAME)],
        Login::Password(name) => vec![
            ((source, Subject::Name(name.chars().take(MAX_NAME_CHARS).collect())), PER_NAME),
            ((source, Subject::AllNames), PER_ADDRESS),
        ],
    }
}

impl Limiter {
    /// How long the address must wait before it tries this login; `None` if it may try now.
    pub fn wait_ms(&self, address: &str, login: Login<'_>, now_ms: u64) -> Option<u64> {
        let wait = |(key, rate): (Key, Rate)| {
            let full_at = self.full_at.get(&key)?;
            Some(full_at.saturating_sub(now_ms + (rate.burst - 1) * rate.interval_ms))
        };
        buckets(address, login).into_iter().filter_map(wait).max().filter(|wait| *wait > 0)
    }

    /// Counts a failure.
    pub fn fail(&mut self, address: &str, login: Login<'_>, now_ms: u64) {
        for (key, rate) in buckets(address, login) {
            if self.full_at.len() >= MAX_BUCKETS && !self.full_at.contains_key(&key) {
                self.make_room(now_ms);
            }
            let full_at = self.full_at.entry(key).or_default();
            *full_at = (now_ms.max(*full_at) + rate.interval_ms).min(now_ms + rate.burst * rate.interval_ms);
        }
    }

    /// Forgets the eighth of the buckets that is nearest to full, so that the scan is rare.
    fn make_room(&mut self, now_ms: u64) {
        let mut buckets: Vec<_> = std::mem::take(&mut self.full_at).into_iter().collect();
        buckets.sort_by_key(|(_, full_at)| *full_at);
        self.full_at = buckets.into_iter().skip(MAX_BUCKETS / 8).filter(|(_, full_at)| *full_at > now_ms).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: Login<'_> = Login::Password("ann");

    fn after_failures(address: &str, login: Login<'_>) -> Limiter {
        let mut limiter = Limiter::default();
        for _ in 0..PER_NAME.burst {
            assert_eq!(limiter.wait_ms(address, login, 0), None);
            limiter.fail(address, login, 0);
        }
        limiter
    }

    #[test]
    fn a_burst_is_followed_by_one_attempt_for_each_interval() {
        let mut limiter = after_failures("10.0.0.1:1", ANN);
        assert_eq!(limiter.wait_ms("10.0.0.1:2", ANN, 1_000), Some(5_000));
        assert_eq!(limiter.wait_ms("[::ffff:10.0.0.1]:2", ANN, 1_000), Some(5_000));
        assert_eq!(limiter.wait_ms("10.0.0.1:2", ANN, 6_000), None);
        limiter.fail("10.0.0.1:2", ANN, 6_000);
        assert_eq!(limiter.wait_ms("10.0.0.1:2", ANN, 6_000), Some(6_000));
    }

    #[test]
    fn other_addresses_users_and_tokens_are_not_affected() {
        let limiter = after_failures("10.0.0.1:1", ANN);
        assert_eq!(limiter.wait_ms("10.0.0.2:1", ANN, 0), None);
        assert_eq!(limiter.wait_ms("10.0.0.1:1", Login::Password("bob"), 0), None);
        assert_eq!(limiter.wait_ms("10.0.0.1:1", Login::Token, 0), None);
        assert_eq!(after_failures("10.0.0.1:1", Login::Token).wait_ms("10.0.0.1:1", ANN, 0), None);
    }

    #[test]
    fn changing_the_name_or_the_low_bits_of_ipv6_does_not_help() {
        let mut limiter = Limiter::default();
        for attempt in 0..PER_ADDRESS.burst {
            limiter.fail(&format!("[2001:db8::{attempt}]:1"), Login::Password(&attempt.to_string()), 0);
        }
        assert!(limiter.wait_ms("[2001:db8::ffff]:1", ANN, 0).is_some());
        assert_eq!(limiter.wait_ms("[2001:db8:0:1::1]:1", ANN, 0), None);
    }

    #[test]
    fn memory_is_bounded_and_the_worst_source_stays_limited() {
        let mut limiter = after_failures("10.0.0.1:1", ANN);
        for source in 0..3 * MAX_BUCKETS {
            limiter.fail(&format!("11.0.{}.{}:1", source / 256, source % 256), Login::Token, 0);
        }
        assert!(limiter.full_at.len() <= MAX_BUCKETS);
        assert!(limiter.wait_ms("10.0.0.1:1", ANN, 0).is_some());
    }
}
