//! Measures the CPU and memory use of idle peers.
//!
//! Every partition is written to first, so that its group has been active before it goes idle.

use super::progress;
use crate::caller;
use crate::cli::{IdleArgs, Options};
use crate::conditions;
use crate::fleet::{Fleet, Settings};
use crate::gauges::{cpu_seconds, resident_bytes};
use crate::keys;
use crate::report::{Bound, Report};
use anyhow::{Context, Result};
use keystead::clock::{self, Instant};
use keystead::types::{Value, ValueCodec};
use std::time::Duration;

const PEERS: usize = 3;
/// Average entries per partition written before the idle period.
const ENTRIES: u32 = 16;
const MIB: f64 = 1_048_576.0;

/// Partition counts, each with a peer's bounds for CPU (percent of a core) and memory (MiB).
const BOUNDS: [(u32, f64, Option<f64>); 2] = [(64, 1.0, Some(64.0)), (1024, 2.0, None)];

/// Runs the scenario.
///
/// # Errors
/// If the measurement could not be completed.
pub async fn run(options: &Options, args: &IdleArgs) -> Result<Report> {
    let what = format!(
        "{PEERS} peers, every partition written to, then {} s of silence and {} s measured",
        args.rest_seconds, args.seconds
    );
    let mut report = Report::new("idle", what, conditions::describe(options));
    for partitions in &args.partitions {
        let bounds = BOUNDS.iter().find(|(of, ..)| of == partitions);
        let (cpu, memory) = grid(options, args, *partitions).await?;
        let name = format!("{partitions} partitions, a peer's share of a core, the busiest");
        let busiest = cpu.iter().copied().fold(0.0, f64::max);
        match bounds {
            Some((_, most, _)) => report.judge(name, busiest, "%", Bound::Under(*most)),
            None => report.tell(name, busiest, "%"),
        }
        let name = format!("{partitions} partitions, a peer's resident memory, the largest");
        let largest = memory.iter().copied().fold(0.0, f64::max);
        match bounds.and_then(|(_, _, most)| *most) {
            Some(most) => report.judge(name, largest, "MiB", Bound::Under(most)),
            None => report.tell(name, largest, "MiB"),
        }
    }
    Ok(report)
}

/// Percent of a core, and MiB, of each peer.
async fn grid(options: &Options, args: &IdleArgs, partitions: u32) -> Result<(Vec<f64>, Vec<f64>)> {
    let settings = Settings { partitions: Some(partitions), ..Settings::default() };
    let mut fleet = Fleet::found(PEERS, options, settings).await?;
    let client = fleet.client().await?;
    caller::create_map(&client, ValueCodec::Bytes).await?;
    let entries = (0..partitions * ENTRIES).map(|key| (keys::name(key), Value::bytes(vec![7; 100])));
    client.put_many(caller::MAP, entries).await?;
    // Even an idle client sends occasional requests.
    drop(client);
    progress(format!("{partitions} partitions are ready; idling"));
    clock::sleep(Duration::from_secs(args.rest_seconds.into())).await;
    let processes: Vec<u32> = fleet.peers().iter().filter_map(|peer| peer.process()).collect();
    let used = || processes.iter().map(|process| cpu_seconds(*process)).collect::<Result<Vec<_>>>();
    let (begun, before) = (Instant::now(), used()?);
    clock::sleep(Duration::from_secs(args.seconds.into())).await;
    let (seconds, after) = (begun.elapsed().as_secs_f64(), used()?);
    let cpu: Vec<f64> = before.iter().zip(&after).map(|(before, after)| (after - before) / seconds * 100.0).collect();
    let memory = processes.iter().map(|process| Ok(resident_bytes(*process)? as f64 / MIB)).collect::<Result<Vec<_>>>();
    let memory = memory.context("a peer's memory is not known")?;
    fleet.check_running()?;
    let shown = |numbers: &[f64]| numbers.iter().map(|number| format!("{number:.2}")).collect::<Vec<_>>().join(", ");
    progress(format!("{partitions} partitions: {} % of a core; {} MiB", shown(&cpu), shown(&memory)));
    Ok((cpu, memory))
}
