//! The kind `bench`: each user's total at every one of a fixed series of generated events.
//!
//! Event `i` of `n` has `h = mix(i)`, the user `h mod users` (signed, rounded down), the amount `(h >> 40) mod 10000`
//! and the time `1,600,000,000,000 ms + i * 30 days / n`. With `skewed`, `users` is first halved `mix(h) mod (1 + log2 users)`
//! times.

use keystead_base::clock::{SystemClock, WallClock};
use keystead_stream::{DAY, Error, Generator, HOUR, NoWatermarks, Pipeline, Subscription, Timestamp, sum};
use keystead_util::mix;
use serde::Deserialize;

/// The uid of the stage.
pub const TOTALS: &str = "totals";
/// The stage's counter that sums `mix(user * 2^32 + total)` over all outputs, modulo 2^64.
pub const CHECKSUM: &str = "checksum";
/// The uid of the subscription that gets the creation time of sampled events, in Unix milliseconds.
pub const SAMPLES: &str = "samples";

const SAMPLE_EVERY: u64 = 4_096;
const START_MS: u64 = 1_600_000_000_000;
const LENGTH_MS: u64 = 30 * 86_400_000;
/// With more, `i * LENGTH_MS` would overflow.
const MAX_EVENTS: u64 = u64::MAX / LENGTH_MS;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    events: u64,
    users: u32,
    #[serde(default)]
    total: Total,
    #[serde(default)]
    skewed: bool,
    /// Events per second; by default as many as possible.
    rate: Option<u64>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Total {
    #[default]
    Daily,
    Hourly,
    Sum,
}

/// The user, the amount or total, and the creation time of a sampled event or else 0.
type Event = (u64, i64, u64);

pub(super) fn define(p: &Pipeline, Arguments { events, users, total, skewed, rate }: Arguments) {
    if users == 0 || !(1..=MAX_EVENTS).contains(&events) {
        return p.refuse(Error::failed(format!("the benchmark needs at least one user, and 1 to {MAX_EVENTS} events")));
    }
    let generate = move |index: u64| -> (Event, Timestamp) {
        let hash = mix(index);
        let users = if skewed { users >> (mix(hash) % u64::from(1 + users.ilog2())) } else { users };
        let user = hash.cast_signed().rem_euclid(users.into()).cast_unsigned();
        // A replay reads the clock again. That is harmless: neither routing nor totals depend on it.
        let created = if index.is_multiple_of(SAMPLE_EVERY) { SystemClock.unix_ms() } else { 0 };
        let time = Timestamp((START_MS + index * LENGTH_MS / events).cast_signed());
        ((user, ((hash >> 40) % 10_000).cast_signed(), created), time)
    };
    let by_user = p
        .source("events", Generator::new(Some(events), generate).rate(rate.unwrap_or(0)))
        .event_time(|(_, time)| *time, NoWatermarks)
        .map(|(event, _)| event)
        .key_by(|event| event.0);
    let week = |bucket| {
        let output = |(user, _, created): Event, totals: &[i64]| (user, totals[0], created);
        by_user.rolling_with(TOTALS, [7 * DAY], bucket, sum(|event: &Event| event.1), output)
    };
    let totals = match total {
        Total::Daily => week(DAY),
        Total::Hourly => week(HOUR),
        Total::Sum => by_user.reduce(TOTALS, |(_, sum, _), (user, amount, created)| (user, sum + amount, created)),
    };
    totals
        .inspect(|(user, total, _), metrics| metrics.count(CHECKSUM, mix((user << 32).wrapping_add_signed(*total))))
        .flat_map(|(_, _, created)| (created != 0).then_some(created))
        .sink(SAMPLES, Subscription::new());
}
