//! `bench --load pipeline`: runs the built-in kind `bench`, and reports its rate, latency and checksum.

use super::follow::follow;
use super::{Out, print_json, print_line};
use crate::cli::args::BenchArgs;
use crate::cli::signals::Signals;
use crate::client::{Pipelines, RunningPipeline};
use crate::clock::{Random, SystemClock, SystemRandom, WallClock};
use crate::error::{Code, Error, Result, Retry};
use crate::stream::PipelineReport;
use crate::stream::builtin::bench::{CHECKSUM, SAMPLES, TOTALS};
use hdrhistogram::Histogram;
use serde_json::json;
use std::time::Duration;

/// Samples between two acknowledgements. They are rare, because samples that arrive during one are read late.
const ACKNOWLEDGE_EVERY: usize = 8_192;
/// After this time without samples, the pipeline may be waiting for an acknowledgement.
const SILENCE: Duration = Duration::from_secs(2);

pub(crate) async fn bench(pipelines: &Pipelines, args: &BenchArgs, out: Out<'_>) -> Result<()> {
    let mut signals = Signals::new()?;
    let name = format!("bench-{:08x}", SystemRandom.next_u64() as u32);
    let arguments = json!({
        "events": args.ops, "users": args.keys, "total": args.total, "rate": args.rate, "skewed": args.skewed,
    });
    let pipeline = pipelines.get(&name);
    let measured = match pipelines.launch_as(&name, "bench", &arguments).await {
        Ok(_) => tokio::select! {
            biased;
            signal = signals.wait() => {
                Err(Error::new(Code::TaskCancelled, format!("the benchmark was stopped by {signal}")).remedy(""))
            }
            measured = futures::future::try_join(follow(&pipeline, |_, _| false), latencies(&pipeline)) => measured,
        },
        Err(error) if error.code.retry() == Retry::Never => return Err(error),
        // The launch may have taken effect.
        Err(error) => Err(error),
    };
    let cancelled = match pipeline.cancel().await {
        Err(error) if error.code != Code::NoSuchJob => {
            Err(error.remedy(format!("remove the benchmark's pipeline with `keystead pipeline cancel {name}`")))
        }
        _ => Ok(()),
    };
    let printed = measured.and_then(|(report, latencies)| print(&report, &latencies, args, out));
    cancelled.and(printed)
}

/// Milliseconds from the creation of each sampled event until its committed output is here.
async fn latencies(pipeline: &RunningPipeline) -> Result<Histogram<u64>> {
    let mut histogram = Histogram::new(3).map_err(|error| Error::internal(error.to_string()))?;
    let mut samples = pipeline.subscribe::<u64>(SAMPLES);
    let mut unacknowledged = 0;
    loop {
        let Ok(next) = crate::clock::timeout(SILENCE, samples.next_batch()).await else {
            // A failure is repeated after the next silence.
            drop(samples.acknowledge().await);
            continue;
        };
        let batch = match next {
            Ok(Some(batch)) => batch,
            Ok(None) => return Ok(histogram),
            Err(error) if error.code.retry() == Retry::Never => return Err(error),
            // `follow` decides when an outage has lasted too long.
            Err(_) => continue,
        };
        let now = SystemClock.unix_ms();
        for created in &batch {
            histogram.record(now.saturating_sub(*created)).map_err(|error| Error::internal(error.to_string()))?;
        }
        unacknowledged += batch.len();
        if unacknowledged >= ACKNOWLEDGE_EVERY && samples.acknowledge().await.is_ok() {
            unacknowledged = 0;
        }
    }
}

fn print(report: &PipelineReport, latencies: &Histogram<u64>, args: &BenchArgs, out: Out<'_>) -> Result<()> {
    let stage = report.stages.iter().find(|stage| stage.uid == TOTALS);
    let (Some(stage), Some(finished_ms)) = (stage, report.info.finished_ms) else {
        return Err(Error::internal("the finished benchmark has no figures"));
    };
    // From launch to finish by the grid's clock, so start-up is included and this command's polling is not.
    let seconds = finished_ms.saturating_sub(report.info.launched_ms).max(1) as f64 / 1e3;
    let errors = stage.late + stage.dead_letters;
    let micros = |quantile| latencies.value_at_quantile(quantile).saturating_mul(1_000);
    let fields = json!({
        "ops": stage.events_in,
        "ops_per_second": (stage.events_in as f64 / seconds).round(),
        "p50_us": micros(0.5),
        "p99_us": micros(0.99),
        "p999_us": micros(0.999),
        "errors": errors,
        "seconds": seconds,
        "keys": args.keys,
        "load": "pipeline",
        "total": args.total,
        "rate": args.rate,
        "latency_samples": latencies.len(),
        "state_bytes": stage.state_bytes,
        // Text, because many JSON readers round 64-bit numbers.
        "checksum": format!("{:016x}", stage.counters.get(CHECKSUM).copied().unwrap_or(0)),
    });
    if args.connection.json {
        print_json(out, &fields)?;
    } else {
        for name in ["ops", "ops_per_second", "p50_us", "p99_us", "p999_us", "errors", "checksum"] {
            let value = &fields[name];
            let text = value.as_str().map_or_else(|| format!("{:.0}", value.as_f64().unwrap_or(0.0)), str::to_owned);
            print_line(out, &format!("{name:<15} {text:>16}"))?;
        }
    }
    if (stage.events_in, errors) != (args.ops, 0) {
        return Err(Error::internal(format!(
            "{} of {} events arrived, {errors} were dropped",
            stage.events_in, args.ops
        )));
    }
    Ok(())
}
