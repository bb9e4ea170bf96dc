//! Measures a partition's recent command rate and its hottest keys.
//!
//! It samples one command in [`SAMPLE_ONE_IN`] and tracks [`TRACKED_KEYS`] keys with the Space-Saving algorithm (Metwally, Agrawal, El
//! Abbadi 2005): a new key replaces the one with the lowest count and inherits that count as its error.

use keystead_base::clock::Instant;
use keystead_base::types::HotKey;
use keystead_base::types::footprint::{Access, Footprint, Keys};
use keystead_util::mix;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use xxhash_rust::xxh3::Xxh3;

/// One command in this many is sampled.
const SAMPLE_ONE_IN: u64 = 8;
/// Keys tracked per time window.
const TRACKED_KEYS: usize = 32;
/// The window length. A reading covers one to two windows, once that much time has passed.
const SPAN: Duration = Duration::from_secs(10);
/// Keys reported in a reading.
const REPORTED_KEYS: usize = 3;
/// Bytes of a key and of its map's name that are kept for display.
const DISPLAY_BYTES: usize = 64;
/// The minimum number of samples for a key's share to be meaningful.
const MIN_SAMPLES: u64 = 64;

/// A partition's recent load.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeatReading {
    /// Commands a second.
    pub per_second: u64,
    /// Commands that were refused because the queue was too long, in the same time.
    pub refused: u64,
    /// The hottest keys, the hottest first.
    pub keys: Vec<HotKey>,
}

/// Counts a partition's commands.
#[derive(Debug, Default)]
pub struct Heat {
    commands: AtomicU64,
    refused: AtomicU64,
    busy_us: AtomicU64,
    /// When the busy time was last read, its total then, and the share since the reading before.
    busy: Mutex<Option<(Instant, u64, u32)>>,
    spans: Mutex<Spans>,
}

impl Heat {
    /// Records an answered command. Its footprint is needed only if it is sampled.
    pub(crate) fn record<'a>(&self, footprint: impl FnOnce() -> Footprint<'a>) {
        let number = self.commands.fetch_add(1, Relaxed);
        // Hash the counter so that sampling does not alias with periodic workloads.
        let drawn = mix(number);
        if drawn.is_multiple_of(SAMPLE_ONE_IN) {
            self.sample(Instant::now(), number, drawn / SAMPLE_ONE_IN, footprint());
        }
    }

    pub(super) fn commands(&self) -> u64 {
        self.commands.load(Relaxed)
    }

    /// Records a command that was rejected because the queue was too long.
    pub fn refused(&self) {
        self.refused.fetch_add(1, Relaxed);
    }

    /// Records the duration of a turn.
    pub(crate) fn add_busy(&self, time: Duration) {
        self.busy_us.fetch_add(time.as_micros() as u64, Relaxed);
    }

    /// The share of time spent in turns, in percent, between the last two readings that were a second or more apart.
    pub(crate) fn busy_percent(&self, now: Instant) -> u32 {
        let (total, mut last) = (self.busy_us.load(Relaxed), self.busy.lock());
        let (at, before, percent) = last.get_or_insert((now, total, 0));
        let span = now.saturating_duration_since(*at);
        if span >= Duration::from_secs(1) {
            *percent = (total.saturating_sub(*before) * 100 / span.as_micros() as u64).min(100) as u32;
            (*at, *before) = (now, total);
        }
        *percent
    }

    fn sample(&self, now: Instant, number: u64, drawn: u64, footprint: Footprint<'_>) {
        let mut spans = self.spans.lock();
        let refused = self.refused.load(Relaxed);
        let span = spans.at(now, number, refused);
        span.samples += 1;
        if let Some((map, key)) = worked_on(footprint, drawn) {
            span.add(map, key);
        }
    }

    /// The load up to `now`.
    pub fn read(&self, now: Instant) -> HeatReading {
        let (commands, refused) = (self.commands.load(Relaxed), self.refused.load(Relaxed));
        let mut spans = self.spans.lock();
        spans.at(now, commands, refused);
        let (Some(first), all) = (spans.first(), spans.all()) else { return HeatReading::default() };
        let seconds = now.saturating_duration_since(first.began).as_secs_f64().max(1.0);
        HeatReading {
            per_second: (commands.saturating_sub(first.commands) as f64 / seconds).round() as u64,
            refused: refused.saturating_sub(first.refused),
            keys: hottest(&all),
        }
    }
}

/// The entry that a command accesses: a random one if there are several, none for a scan.
fn worked_on(footprint: Footprint<'_>, drawn: u64) -> Option<(&str, &[u8])> {
    let one_of = |count: usize| (drawn % count.max(1) as u64) as usize;
    let key = match footprint.keys {
        Keys::Many(keys) => keys.get(one_of(keys.len())),
        Keys::Entries(entries) => entries.get(one_of(entries.len())).map(|(key, _)| key),
        Keys::Checked(_, writes) if !writes.is_empty() => writes.get(one_of(writes.len())).map(|(key, _)| key),
        keys => keys.first(),
    };
    let of = match footprint.access {
        Access::Task(name) => name,
        Access::Read | Access::Write => footprint.map?,
    };
    Some((of, key?))
}

/// The current and the previous window.
#[derive(Debug, Default)]
struct Spans {
    last: Option<Span>,
    now: Option<Span>,
}

impl Spans {
    /// The window that contains `now`; `commands` and `refused` are the current totals.
    fn at(&mut self, now: Instant, commands: u64, refused: u64) -> &mut Span {
        let age = self.now.as_ref().map(|span| now.saturating_duration_since(span.began));
        if age.is_some_and(|age| age >= SPAN) {
            // Discard a window that ended long ago.
            self.last = self.now.take().filter(|_| age < Some(2 * SPAN));
        }
        self.now.get_or_insert_with(|| Span { began: now, commands, refused, samples: 0, kept: Vec::new() })
    }

    fn first(&self) -> Option<&Span> {
        self.last.as_ref().or(self.now.as_ref())
    }

    fn all(&self) -> Vec<&Span> {
        self.last.iter().chain(&self.now).collect()
    }
}

#[derive(Debug)]
struct Span {
    began: Instant,
    /// Totals at the start of the window.
    commands: u64,
    refused: u64,
    samples: u64,
    kept: Vec<TrackedKey>,
}

#[derive(Clone, Debug)]
struct TrackedKey {
    hash: u64,
    count: u64,
    /// How much of the count may belong to other keys.
    error: u64,
    map: Box<str>,
    key: Box<[u8]>,
    cut: bool,
}

impl Span {
    fn add(&mut self, map: &str, key: &[u8]) {
        let mut hasher = Xxh3::new();
        hasher.update(map.as_bytes());
        hasher.update(&[0]);
        hasher.update(key);
        let hash = hasher.digest();
        if let Some(kept) = self.kept.iter_mut().find(|kept| kept.hash == hash) {
            kept.count += 1;
            return;
        }
        // Copy, because a slice would keep the whole message in RAM.
        let shown = key[..key.len().min(DISPLAY_BYTES)].into();
        let name: String = map.chars().take(DISPLAY_BYTES).collect();
        let new = |error| TrackedKey {
            hash,
            count: error + 1,
            error,
            map: name.into(),
            key: shown,
            cut: key.len() > DISPLAY_BYTES,
        };
        if self.kept.len() < TRACKED_KEYS {
            self.kept.push(new(0));
        } else if let Some(lowest) = self.kept.iter_mut().min_by_key(|kept| kept.count) {
            *lowest = new(lowest.count);
        }
    }
}

/// The keys with the highest guaranteed counts.
fn hottest(spans: &[&Span]) -> Vec<HotKey> {
    let samples: u64 = spans.iter().map(|span| span.samples).sum();
    if samples < MIN_SAMPLES {
        return Vec::new();
    }
    let mut sums: Vec<(u64, &TrackedKey)> = Vec::new();
    for kept in spans.iter().flat_map(|span| &span.kept) {
        let certain = kept.count - kept.error;
        match sums.iter_mut().find(|(_, known)| known.hash == kept.hash) {
            Some((sum, _)) => *sum += certain,
            None => sums.push((certain, kept)),
        }
    }
    sums.sort_by(|a, b| b.0.cmp(&a.0).then_with(|| a.1.key.cmp(&b.1.key)));
    let shown = |(sum, kept): (u64, &TrackedKey)| HotKey {
        map: kept.map.to_string(),
        key: kept.key.escape_ascii().to_string() + if kept.cut { "..." } else { "" },
        percent: (sum * 100 / samples) as u32,
    };
    sums.into_iter().take(REPORTED_KEYS).map(shown).filter(|key| key.percent > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use keystead_base::types::{AckLevel, Op, ReadLevel, Request};

    fn get(key: &str) -> Op {
        Op::Get { map: "m".to_owned(), key: Bytes::copy_from_slice(key.as_bytes()) }
    }

    /// Simulates `per_second` commands per second for `seconds`.
    fn work(heat: &Heat, from: Instant, seconds: u64, per_second: u64, key: impl Fn(u64) -> String) -> Instant {
        let step = Duration::from_secs(1) / per_second as u32;
        let mut now = from;
        for at in 0..seconds * per_second {
            now = from + step * at as u32;
            let number = heat.commands.fetch_add(1, Relaxed);
            let drawn = mix(number);
            if drawn.is_multiple_of(SAMPLE_ONE_IN) {
                heat.sample(now, number, drawn / SAMPLE_ONE_IN, get(&key(at)).footprint());
            }
        }
        now + step
    }

    #[test]
    fn hot_keys_are_found_among_many_and_their_shares_are_about_right() {
        let heat = Heat::default();
        // Every fourth command is for one key, every tenth for another, the rest for a key each.
        let key = |at: u64| match at {
            at if at.is_multiple_of(4) => "hot".to_owned(),
            at if at % 10 == 1 => "warm".to_owned(),
            at => format!("cold-{at}"),
        };
        let now = work(&heat, Instant::now(), 30, 1_000, key);
        let reading = heat.read(now);
        assert!((950..=1_050).contains(&reading.per_second), "{reading:?}");
        assert_eq!((reading.keys[0].map.as_str(), reading.keys[0].key.as_str()), ("m", "hot"));
        // A lower bound, apart from sampling noise, because the error is subtracted.
        assert!((18..=28).contains(&reading.keys[0].percent), "{reading:?}");
        assert!(reading.keys.iter().skip(2).all(|key| key.percent <= 3), "{reading:?}");
        let spans = heat.spans.lock();
        assert!(spans.all().iter().all(|span| span.kept.len() <= TRACKED_KEYS));
    }

    #[test]
    fn what_was_long_ago_is_forgotten() {
        let heat = Heat::default();
        let now = work(&heat, Instant::now(), 5, 1_000, |_| "hot".to_owned());
        assert_eq!(heat.read(now).keys[0].percent, 100);
        let later = heat.read(now + 3 * SPAN);
        assert_eq!(later, HeatReading::default());
        let now = work(&heat, now + 3 * SPAN, 12, 100, |_| "other".to_owned());
        let reading = heat.read(now);
        assert!((90..=110).contains(&reading.per_second), "{reading:?}");
        assert_eq!((reading.keys.len(), reading.keys[0].key.as_str()), (1, "other"));
    }

    #[test]
    fn sampling_does_not_alias_with_a_periodic_workload() {
        // Two alternating keys: sampling exactly every eighth command would see only one.
        let heat = Heat::default();
        let now = work(&heat, Instant::now(), 10, 1_000, |at| (at % 2).to_string());
        let keys = heat.read(now).keys;
        assert!(keys.len() == 2 && keys.iter().all(|key| (40..=60).contains(&key.percent)), "{keys:?}");
    }

    #[test]
    fn refusals_and_long_keys() {
        let heat = Heat::default();
        let now = work(&heat, Instant::now(), 2, 1_000, |_| "\u{1}".to_owned() + &"k".repeat(500));
        (0..7).for_each(|_| heat.refused());
        let reading = heat.read(now);
        assert_eq!(reading.refused, 7);
        assert!(reading.keys[0].key.starts_with("\\x01kk") && reading.keys[0].key.ends_with("kk..."), "{reading:?}");
    }

    #[test]
    fn of_many_entries_each_has_its_chance_and_walks_have_no_key() {
        let keys = ["a", "b"].map(|key| Bytes::from_static(key.as_bytes())).to_vec();
        let many = Op::GetMany { map: "m".to_owned(), keys };
        assert_eq!(
            (worked_on(many.footprint(), 4), worked_on(many.footprint(), 5)),
            (Some(("m", &b"a"[..])), Some(("m", &b"b"[..])))
        );
        let size = Op::Size { map: "m".to_owned(), slot: None };
        assert_eq!(worked_on(size.footprint(), 4), None);
        let heat = Heat::default();
        let request = Request {
            affinity: None,
            op: size,
            read: ReadLevel::Linearizable,
            ack: AckLevel::MajorityFsync,
            stamp: None,
            deadline_ms: 1,
        };
        (0..1_000).for_each(|_| heat.record(|| request.op.footprint()));
        let reading = heat.read(Instant::now() + Duration::from_millis(1));
        assert!(reading.per_second > 900 && reading.keys.is_empty(), "{reading:?}");
    }
}
