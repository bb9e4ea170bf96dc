//! `members`, `partitions`, `explain`.

use crate::cli::args::{ExplainArgs, MembersArgs, PartitionsArgs};
use crate::cli::render::output;
use crate::cli::render::waiting;
use crate::cli::security::SecurityArgs;
use crate::error::Result;
use keystead_node::{MemberState, PartitionInfo, ReplicaInfo, ReplicaState};
use keystead_wire::view::{MemberView, PartitionView};
use serde_json::json;
use std::io::Write;
use std::time::Duration;

pub(crate) fn state_name(state: MemberState) -> &'static str {
    match state {
        MemberState::Alive => "alive",
        MemberState::Unreachable => "unreachable",
        MemberState::Joining => "joining",
        MemberState::Draining => "draining",
        MemberState::Removing => "removing",
    }
}

/// Task names shown per member in the table; `--json` lists all.
const FEW: usize = 2;

fn few(tasks: &[String]) -> String {
    let shown = tasks.iter().take(FEW).map(String::as_str).collect::<Vec<_>>().join(",");
    match tasks.len() {
        0 => "-".to_owned(),
        some if some > FEW => format!("{shown} +{}", some - FEW),
        _ => shown,
    }
}

pub(crate) async fn members(args: &MembersArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let (connect, as_json) = (|| security.connect(&args.connection), args.connection.json);
    let client = match args.wait {
        Some(seconds) => waiting::until_whole(connect, Duration::from_secs(seconds.into())).await?,
        None => connect().await?,
    };
    let (with_data, without_data) = client.members_by_data().await?;
    let members = with_data.into_iter().map(|it| (it, false)).chain(without_data.into_iter().map(|it| (it, true)));
    if as_json {
        let view = |(member, no_data)| json!(MemberView::of(&member).without_data(no_data));
        return output::json(out, &json!(members.map(view).collect::<Vec<_>>()));
    }
    let rows: Vec<Vec<String>> = members
        .map(|(member, no_data)| {
            let state = super::movement::shown_state(&member);
            vec![
                member.name,
                member.id.to_string(),
                member.address,
                member.zone.unwrap_or_else(|| "-".to_owned()),
                state.to_owned(),
                member.leaders.to_string(),
                member.replicas.to_string(),
                few(&member.tasks),
                member.trouble.or_else(|| no_data.then(|| "no data".to_owned())).unwrap_or_default(),
            ]
        })
        .collect();
    let head = ["NAME", "ID", "ADDRESS", "ZONE", "STATE", "LEADERS", "REPLICAS", "TASKS", "NOTE"];
    output::table(out, &head, &["LEADERS", "REPLICAS"], &rows)
}

fn replica_names(partition: &PartitionInfo) -> String {
    let marked = |replica: &ReplicaInfo| match replica.state {
        ReplicaState::Holding => replica.name.clone(),
        ReplicaState::Coming => format!("+{}", replica.name),
        ReplicaState::Leaving => format!("-{}", replica.name),
    };
    let names: Vec<String> = partition.replicas.iter().map(marked).collect();
    names.join(",")
}

fn note(partition: &PartitionInfo) -> String {
    let moves = partition.replicas.iter().any(|replica| replica.state != ReplicaState::Holding);
    match (moves, partition.under_replicated) {
        (false, 0) => String::new(),
        (true, 0) => "moving".to_owned(),
        (false, missing) => format!("{missing} missing"),
        (true, missing) => format!("moving, {missing} missing"),
    }
}

fn leader_name(partition: &PartitionInfo) -> &str {
    partition.leader.as_deref().unwrap_or("-")
}

pub(crate) async fn partitions(
    args: &PartitionsArgs,
    security: &SecurityArgs,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let as_json = args.connection.json;
    let partitions = client.partitions().await?;
    if as_json {
        return output::json(out, &json!(partitions.iter().map(PartitionView::of).collect::<Vec<_>>()));
    }
    let row = |partition: &PartitionInfo| {
        vec![
            partition.id.to_string(),
            format!("{}-{}", partition.first_slot, partition.last_slot),
            leader_name(partition).to_owned(),
            replica_names(partition),
            partition.term.to_string(),
            partition.applied.to_string(),
            partition.rows.to_string(),
            note(partition),
        ]
    };
    let rows: Vec<Vec<String>> = partitions.iter().map(row).collect();
    let head = ["ID", "SLOTS", "LEADER", "REPLICAS", "TERM", "APPLIED", "ROWS", "NOTE"];
    output::table(out, &head, &["ID", "TERM", "APPLIED", "ROWS"], &rows)
}

pub(crate) async fn explain(args: &ExplainArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let explanation = client.explain(&args.key, args.affinity.bytes()).await?;
    let partition = &explanation.partition;
    if args.connection.json {
        let fields = json!({
            "key": explanation.key,
            "affinity": explanation.affinity,
            "slot": explanation.slot.0,
            "partition": PartitionView::of(partition),
            "why": explanation.why,
        });
        return output::json(out, &fields);
    }
    let facts = [
        ("key", explanation.key.clone()),
        ("affinity", explanation.affinity.clone()),
        ("slot", explanation.slot.to_string()),
        ("partition", format!("{} (slots {}-{})", partition.id, partition.first_slot, partition.last_slot)),
        ("leader", leader_name(partition).to_owned()),
        ("replicas", replica_names(partition)),
        ("term", partition.term.to_string()),
    ];
    for (name, fact) in facts {
        output::line(out, &format!("{name:<10} {fact}"))?;
    }
    for (at, sentence) in explanation.why.iter().enumerate() {
        let name = if at == 0 { "why" } else { "" };
        output::line(out, &format!("{name:<10} {sentence}"))?;
    }
    Ok(())
}
