//! `bench`: a benchmark over the client's streams, in a closed loop or at a fixed rate.
//!
//! Reports throughput and latency as the caller sees them. If the load includes reads, the keys are written before the
//! measurement starts.

mod transfers;

use crate::cli::args::{BenchArgs, BenchLoad};
use crate::cli::render::output;
use crate::cli::security::SecurityArgs;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::compute::builtin::rolling_total;
use crate::error::{Error, Result};
use crate::types::{KeyCodec, Value, ValueCodec};
use hdrhistogram::Histogram;
use keystead_util::SplitMix;
use parking_lot::Mutex;
use serde_json::json;
use std::io::{IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The map that is written and read.
const MAP: &str = "bench";
/// The map that holds the tasks' windows.
const TOTALS: &str = "bench-totals";
/// The tasks' window, in hours, and its first hour since 1970. It never moves, so no run's events are too late.
const WINDOW_HOURS: u32 = 168;
const FIRST_HOUR: u64 = 480_000;
/// Entries per batch when preloading keys.
const PRELOAD: u64 = 1000;
/// Latencies are clamped to this many microseconds.
const LONGEST_US: u64 = 60_000_000;
/// How often a load at a fixed rate starts the operations that are due.
const PACE: Duration = Duration::from_millis(1);

#[derive(Clone, Copy)]
enum Load {
    Map,
    /// `rolling-total`, with events in this many buckets.
    Task {
        buckets: u32,
    },
    /// Transactions between two accounts.
    Transfer {
        reads: bool,
    },
}

struct Progress {
    taken: AtomicU64,
    done: AtomicU64,
    /// One for all workers, since hundreds of them would not fit into the CPU's cache.
    outcome: Mutex<Outcome>,
}

struct Outcome {
    /// The times of the successes, and of the failures.
    latencies: Histogram<u64>,
    failures: Histogram<u64>,
    first_error: Option<Error>,
}

fn histogram() -> Result<Histogram<u64>> {
    Histogram::new_with_bounds(1, LONGEST_US, 3).map_err(|error| Error::internal(error.to_string()))
}

fn key(number: u64) -> String {
    format!("key-{number:08}")
}

fn value(size: u32, numbers: &mut SplitMix) -> Value {
    let mut data = Vec::with_capacity(size as usize + 8);
    while data.len() < size as usize {
        data.extend_from_slice(&numbers.next_u64().to_le_bytes());
    }
    data.truncate(size as usize);
    Value::bytes(data)
}

fn event(buckets: u32, numbers: &mut SplitMix) -> rolling_total::Input {
    let hour = FIRST_HOUR + numbers.next_u64() % u64::from(buckets);
    let amount = 1 + (numbers.next_u64() % 10_000) as i64;
    rolling_total::Input {
        map: TOTALS.to_owned(),
        time_s: hour as i64 * 3600,
        amount,
        bucket_s: 3600,
        buckets: WINDOW_HOURS,
    }
}

/// Performs one operation and records its outcome.
async fn operate(client: &Client, args: &BenchArgs, load: Load, progress: &Progress, numbers: &mut SplitMix) {
    let key = key(numbers.next_u64() % args.keys);
    let reads = numbers.next_u64() % 100 < u64::from(args.reads);
    let start = Instant::now();
    let result = match load {
        Load::Map if reads => client.get(MAP, key).await.map(drop),
        Load::Map => client.put(MAP, key, value(args.value_size, numbers)).await.map(drop),
        Load::Task { buckets } => {
            let event = event(buckets, numbers);
            client.submit::<_, rolling_total::Output>(rolling_total::NAME, key, &event).await.map(drop)
        }
        Load::Transfer { reads } => {
            Box::pin(transfers::transfer(client, &key, &self::key(numbers.next_u64() % args.keys), reads)).await
        }
    };
    let us = start.elapsed().as_micros().clamp(1, u128::from(LONGEST_US)) as u64;
    let mut outcome = progress.outcome.lock();
    match result {
        Ok(()) => outcome.latencies.saturating_record(us),
        Err(error) => {
            outcome.failures.saturating_record(us);
            outcome.first_error.get_or_insert(error);
        }
    }
    progress.done.fetch_add(1, Ordering::Relaxed);
}

async fn worker(client: Client, args: BenchArgs, load: Load, progress: Arc<Progress>, seed: u64) {
    let mut numbers = SplitMix(seed);
    while progress.taken.fetch_add(1, Ordering::Relaxed) < args.ops {
        operate(&client, &args, load, &progress, &mut numbers).await;
    }
}

/// Starts operations at a rate, whether or not earlier ones have been answered.
async fn offer(client: Client, args: BenchArgs, load: Load, progress: Arc<Progress>, rate: u64) {
    let (start, mut numbers, ops) = (Instant::now(), SplitMix(0), args.ops);
    let shared = Arc::new((client, args, progress));
    for number in 0..ops {
        while number as f64 > start.elapsed().as_secs_f64() * rate as f64 {
            clock::sleep(PACE).await;
        }
        let (shared, mut numbers) = (shared.clone(), SplitMix(numbers.next_u64()));
        clock::spawn(async move { operate(&shared.0, &shared.1, load, &shared.2, &mut numbers).await });
    }
    while Arc::strong_count(&shared) > 1 {
        clock::sleep(PACE).await;
    }
}

async fn preload(client: &Client, args: &BenchArgs) -> Result<()> {
    let mut numbers = SplitMix(0);
    for first in (0..args.keys).step_by(PRELOAD as usize) {
        let last = (first + PRELOAD).min(args.keys);
        let entries: Vec<(String, Value)> =
            (first..last).map(|at| (key(at), value(args.value_size, &mut numbers))).collect();
        client.put_many(MAP, entries).await?;
    }
    Ok(())
}

async fn show_progress(progress: Arc<Progress>, ops: u64) {
    let mut before = 0;
    loop {
        clock::sleep(Duration::from_secs(1)).await;
        let done = progress.done.load(Ordering::Relaxed);
        drop(write!(std::io::stderr(), "\r{done} of {ops} operations, {} per second   ", done - before));
        before = done;
    }
}

pub(crate) async fn bench(args: &BenchArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let load = match args.load {
        BenchLoad::Pipeline => return super::pipeline::bench(&client.pipelines(), args, out).await,
        BenchLoad::Task => {
            client.create_map(TOTALS, KeyCodec::Utf8, ValueCodec::Msgpack, 1).await?;
            Load::Task { buckets: args.buckets }
        }
        BenchLoad::Transfer | BenchLoad::Increments => {
            transfers::open_accounts(client, args.keys).await?;
            Load::Transfer { reads: args.load == BenchLoad::Transfer }
        }
        BenchLoad::Map => {
            client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Bytes, 0).await?;
            if args.reads > 0 {
                preload(client, args).await?;
            }
            Load::Map
        }
    };
    measure(client, args, load, out).await?;
    if matches!(load, Load::Transfer { .. }) { transfers::check_sum(client).await } else { Ok(()) }
}

async fn measure(client: &Client, args: &BenchArgs, load: Load, out: &mut (dyn Write + Send)) -> Result<()> {
    let outcome = Outcome { latencies: histogram()?, failures: histogram()?, first_error: None };
    let progress = Arc::new(Progress { taken: AtomicU64::new(0), done: AtomicU64::new(0), outcome: outcome.into() });
    let on_terminal = std::io::stderr().is_terminal();
    let shown = on_terminal.then(|| clock::spawn(show_progress(progress.clone(), args.ops)));
    let start = Instant::now();
    let spawn = |seed: u32| {
        clock::spawn(worker(client.clone(), args.clone(), load, progress.clone(), (1 << 32) + u64::from(seed)))
    };
    let workers = match args.rate {
        Some(rate) => vec![clock::spawn(offer(client.clone(), args.clone(), load, progress.clone(), rate))],
        None => (0..args.concurrency).map(spawn).collect(),
    };
    for worker in workers {
        worker.await.map_err(|error| Error::internal(format!("a benchmark worker failed: {error}")))?;
    }
    let seconds = start.elapsed().as_secs_f64();
    if let Some(shown) = shown {
        shown.abort();
        drop(writeln!(std::io::stderr()));
    }
    let mut all = progress.outcome.lock();
    report(args, load, &all, seconds, out)?;
    match all.first_error.take() {
        Some(first) => {
            let what = format!("{} of {} operations failed; the first: {}", all.failures.len(), args.ops, first.what);
            Err(Error { what, ..first })
        }
        None => Ok(()),
    }
}

fn report(
    args: &BenchArgs,
    load: Load,
    Outcome { latencies, failures, .. }: &Outcome,
    seconds: f64,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let done = latencies.len();
    let per_second = done as f64 / seconds.max(1e-9);
    let quantile = |q: f64| if done == 0 { 0 } else { latencies.value_at_quantile(q) };
    let (p50, p99, p999) = (quantile(0.5), quantile(0.99), quantile(0.999));
    if args.connection.json {
        let mut fields = json!({
            "ops": done,
            "ops_per_second": per_second.round(),
            "p50_us": p50,
            "p99_us": p99,
            "p999_us": p999,
            "errors": failures.len(),
            "error_p50_us": failures.value_at_quantile(0.5),
            "error_p99_us": failures.value_at_quantile(0.99),
            "seconds": seconds,
            "concurrency": args.concurrency,
            "keys": args.keys,
        });
        match load {
            Load::Map => {
                fields["value_size"] = args.value_size.into();
                fields["reads"] = args.reads.into();
            }
            Load::Task { buckets } => fields["buckets"] = buckets.into(),
            Load::Transfer { .. } => {}
        }
        return output::json(out, &fields);
    }
    let lines = [
        ("ops", done.to_string()),
        ("ops_per_second", format!("{per_second:.0}")),
        ("p50_us", p50.to_string()),
        ("p99_us", p99.to_string()),
        ("p999_us", p999.to_string()),
        ("errors", failures.len().to_string()),
    ];
    for (name, number) in lines {
        output::line(out, &format!("{name:<15} {number:>12}"))?;
    }
    Ok(())
}
