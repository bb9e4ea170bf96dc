//! `recover`: reports what a permanent loss of quorum has cost, and drives forced recovery to completion.

use crate::cli::args::RecoverArgs;
use crate::cli::render::output;
use crate::cli::security::SecurityArgs;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result, Retry};
use keystead_node::{LostPartition, RecoveryReport};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

/// Interval between progress polls.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

const DONE: &str = "done: every group has a quorum again, and replicas are being re-created on the remaining peers";

/// Reports the loss. With `--accept-data-loss`, also recovers until every group has a quorum again.
pub(crate) async fn recover(args: &RecoverArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let deadline = Instant::now() + Duration::from_secs(args.within.into());
    let mut lost = dry_run(client, args.accept_data_loss.then_some(deadline)).await?;
    if !args.connection.json {
        for line in lines(&lost, args.accept_data_loss) {
            output::line(out, &line)?;
        }
    }
    if args.accept_data_loss && !lost.is_whole() {
        if let Some(why) = &lost.waits_for {
            return Err(Error::new(Code::NotReady, why.clone()).remedy("wait, or start the peers that are missing"));
        }
        lost = until_whole(client, lost, deadline).await?;
        if !args.connection.json {
            output::line(out, DONE)?;
        }
    }
    match args.connection.json {
        true => output::json(out, &report_json(&lost, args.accept_data_loss)),
        false => Ok(()),
    }
}

/// Fetches the loss report with a dry run. The recovery request cannot provide it: if the request takes effect but its
/// response is lost, the retry reports that nothing is lost.
async fn dry_run(client: &Client, deadline: Option<Instant>) -> Result<RecoveryReport> {
    loop {
        match client.recover(false).await {
            Err(error) if is_retryable(&error) && deadline.is_some_and(|at| Instant::now() < at) => {
                clock::sleep(POLL_INTERVAL).await
            }
            answer => return answer,
        }
    }
}

/// Repeats the recovery request, because recovery proceeds in steps: first the meta group, then the partitions. Returns
/// the accumulated loss.
async fn until_whole(client: &Client, first: RecoveryReport, deadline: Instant) -> Result<RecoveryReport> {
    let mut all = first;
    loop {
        let error = match client.recover(true).await {
            Ok(report) if report.is_whole() => return Ok(all),
            Ok(report) => {
                let known: Vec<_> = all.partitions.iter().map(|partition| partition.id).collect();
                all.partitions.extend(report.partitions.into_iter().filter(|partition| !known.contains(&partition.id)));
                let why = report.waits_for.map(|why| format!(": {why}")).unwrap_or_default();
                Error::new(Code::DeadlineExceeded, format!("some groups have no quorum yet{why}"))
            }
            Err(error) if !is_retryable(&error) => return Err(error),
            Err(error) => error,
        };
        if Instant::now() >= deadline {
            return Err(error.remedy("run the command again to resume the recovery"));
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

/// Whether to retry. The request is idempotent, so an unknown outcome is retried too.
fn is_retryable(error: &Error) -> bool {
    error.code.retry() != Retry::Never
}

fn names(names: impl Iterator<Item = String>) -> String {
    names.collect::<Vec<_>>().join(", ")
}

/// Renders the report as lines of text.
fn lines(report: &RecoveryReport, accepted: bool) -> Vec<String> {
    if report.is_whole() {
        return vec!["nothing is lost: every partition and the meta group have a quorum".to_owned()];
    }
    let mut lines = Vec::new();
    if report.meta_lost {
        lines.push(match &report.meta_best {
            Some(best) => format!("the meta group has lost its quorum; {best} has the newest replica"),
            None => "the meta group has lost its quorum, and no replica of it is left".to_owned(),
        });
    }
    let mut by_peer: BTreeMap<(Option<&str>, bool), Vec<&LostPartition>> = BTreeMap::new();
    for partition in &report.partitions {
        by_peer.entry((partition.best.as_deref(), partition.whole)).or_default().push(partition);
    }
    for ((best, whole), partitions) in by_peer {
        let ids = names(partitions.iter().map(|partition| format!("{} (to index {})", partition.id, partition.index)));
        let count = partitions.len();
        lines.push(match best {
            None => {
                let ids = names(partitions.iter().map(|partition| partition.id.to_string()));
                format!("{count} partitions have no replica left, and begin empty: {ids}")
            }
            Some(best) if whole => {
                format!("{count} partitions have lost their quorum; {best} has the newest replica of: {ids}")
            }
            Some(best) => {
                format!("{count} partitions have an incomplete replica on {best}, with older entries: {ids}")
            }
        });
    }
    if report.under_way > 0 {
        lines.push(format!("{} groups are being force-recovered", report.under_way));
    }
    if !report.members.is_empty() {
        let members =
            names(report.members.iter().map(|member| format!("{} (unreachable for {} s)", member.name, member.away_s)));
        lines.push(format!("permanently removed, along with any data that only they hold: {members}"));
    }
    if !accepted {
        lines.push("writes acknowledged after those indexes would be lost; nothing was changed".to_owned());
        lines.push(match &report.waits_for {
            Some(why) => format!("it cannot be done yet: {why}"),
            None => "to recover from the surviving replicas: keystead recover --accept-data-loss".to_owned(),
        });
    }
    lines
}

fn report_json(report: &RecoveryReport, accepted: bool) -> serde_json::Value {
    let partition = |partition: &LostPartition| json!({ "id": partition.id.0, "best": partition.best, "index": partition.index, "whole": partition.whole });
    let members = report
        .members
        .iter()
        .map(|member| json!({ "name": member.name, "id": member.id.to_string(), "away_s": member.away_s }));
    json!({
        "lost": !report.is_whole(),
        "recovered": accepted && !report.is_whole(),
        "meta_lost": report.meta_lost,
        "meta_best": report.meta_best,
        "partitions": report.partitions.iter().map(partition).collect::<Vec<_>>(),
        "members": members.collect::<Vec<_>>(),
        "waits_for": report.waits_for,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{NodeId, PartitionId};
    use keystead_node::LostMember;

    #[test]
    fn the_report_describes_the_loss() {
        let partition = |id, best: Option<&str>| LostPartition {
            id: PartitionId(id),
            best: best.map(str::to_owned),
            index: 40 + u64::from(id),
            whole: true,
        };
        let report = RecoveryReport {
            meta_lost: true,
            meta_best: Some("n3".into()),
            members: vec![LostMember { name: "n1".into(), id: NodeId(7), away_s: 80 }],
            partitions: vec![partition(1, Some("n3")), partition(2, None), partition(5, Some("n3"))],
            under_way: 0,
            waits_for: None,
        };
        let said = lines(&report, false).join("\n");
        for part in [
            "n3 has the newest replica of: 1 (to index 41), 5 (to index 45)",
            "begin empty: 2",
            "n1 (unreachable for 80 s)",
            "--accept-data-loss",
        ] {
            assert!(said.contains(part), "{part:?} in {said}");
        }
        let waits = RecoveryReport { waits_for: Some("n1 was there 3 s ago".into()), ..report };
        assert!(lines(&waits, false).join("\n").contains("cannot be done yet: n1 was there 3 s ago"));
        assert!(lines(&RecoveryReport::default(), false)[0].contains("nothing is lost"));
    }
}
