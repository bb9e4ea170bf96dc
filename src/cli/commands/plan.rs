//! `rebalance plan`: previews the moves that adding, draining or removing peers would cause.

use crate::cli::args::PlanArgs;
use crate::cli::render::output;
use crate::cli::render::output::size;
use crate::cli::security::SecurityArgs;
use crate::error::Result;
use crate::types::NodeId;
use keystead_meta::{Preview, PreviewMember, PreviewMove, WhatIf};
use serde_json::json;
use std::io::Write;

/// Length of the longest bar, in characters.
const WIDTH: usize = 32;

/// Requests and prints the plan. The grid is not changed.
pub(crate) async fn plan(args: &PlanArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let what_if = WhatIf {
        add: args.add.unwrap_or(0),
        zones: args.zone.clone(),
        weight: args.weight,
        drain: args.drain.clone(),
        remove: args.remove.clone(),
    };
    let preview = security.connect(&args.connection).await?.plan_rebalance(&what_if).await?;
    match args.connection.json {
        true => output::json(out, &to_json(&preview)),
        false => output::print(out, picture(&preview, args.moves)?.as_bytes()),
    }
}

fn names(preview: &Preview, nodes: &[NodeId]) -> Vec<String> {
    let name = |node: &NodeId| preview.members.iter().find(|member| member.node == *node).map(|m| m.name.clone());
    nodes.iter().map(|node| name(node).unwrap_or_else(|| node.to_string())).collect()
}

/// Bytes to send, and whether the size of every partition that moves is known.
fn bytes(preview: &Preview) -> (u64, bool) {
    let each = || preview.moves.iter().map(|planned| planned.bytes);
    (each().flatten().sum(), each().all(|bytes| bytes.is_some()))
}

fn to_json(preview: &Preview) -> serde_json::Value {
    let member = |member: &PreviewMember| {
        json!({
            "name": member.name,
            "id": (!member.is_new).then(|| member.node.to_string()),
            "zone": member.zone,
            "new": member.is_new,
            "away": member.is_away,
            "replicas": { "now": member.replicas.0, "then": member.replicas.1 },
            "leaders": { "now": member.leaders.0, "then": member.leaders.1 },
        })
    };
    let planned = |planned: &PreviewMove| {
        json!({
            "partition": planned.partition.0,
            "coming": names(preview, &planned.coming),
            "leaving": names(preview, &planned.leaving),
            "bytes": planned.bytes,
            "why": planned.why,
        })
    };
    let (bytes, complete) = bytes(preview);
    json!({
        "members": preview.members.iter().map(member).collect::<Vec<_>>(),
        "moves": preview.moves.iter().map(planned).collect::<Vec<_>>(),
        "bytes": bytes,
        "bytes_complete": complete,
        "under_way": preview.under_way,
        "missing": preview.missing,
    })
}

/// Draws a member's replicas as a bar: kept, removed and added.
fn bar((now, then): (usize, usize), most: usize) -> String {
    let length = |replicas: usize| (replicas * WIDTH).div_ceil(most.max(1));
    let (now, then) = (length(now), length(then));
    let rest = if then > now { '+' } else { '-' };
    "#".repeat(now.min(then)) + &rest.to_string().repeat(now.abs_diff(then))
}

/// Renders the plan as text.
fn picture(preview: &Preview, listed: usize) -> Result<String> {
    let mut out = Vec::new();
    let most = preview.members.iter().map(|m| m.replicas.0.max(m.replicas.1)).max().unwrap_or(0);
    let change = |(now, then): (usize, usize)| if now == then { now.to_string() } else { format!("{now} -> {then}") };
    let member = |member: &PreviewMember| {
        let away = if member.is_away { " (away)" } else { "" };
        vec![
            format!("{}{away}", member.name),
            member.zone.clone().unwrap_or_else(|| "-".to_owned()),
            change(member.leaders),
            change(member.replicas),
            bar(member.replicas, most),
        ]
    };
    let rows: Vec<Vec<String>> = preview.members.iter().map(member).collect();
    output::table(&mut out, &["MEMBER", "ZONE", "LEADERS", "REPLICAS", "# stays, - goes, + comes"], &[], &rows)?;
    let planned = |planned: &PreviewMove| {
        let or_dash = |names: Vec<String>| if names.is_empty() { "-".to_owned() } else { names.join(",") };
        vec![
            planned.partition.to_string(),
            or_dash(names(preview, &planned.leaving)),
            or_dash(names(preview, &planned.coming)),
            planned.bytes.map_or_else(|| "?".to_owned(), size),
            planned.why.clone(),
        ]
    };
    let rows: Vec<Vec<String>> = preview.moves.iter().take(listed).map(planned).collect();
    if !rows.is_empty() {
        output::line(&mut out, "")?;
        output::table(&mut out, &["PARTITION", "FROM", "TO", "SIZE", "WHY"], &["PARTITION", "SIZE"], &rows)?;
    }
    if preview.moves.len() > rows.len() && !rows.is_empty() {
        output::line(&mut out, &format!("... and {} more", preview.moves.len() - rows.len()))?;
    }
    output::line(&mut out, "")?;
    sentences(preview).iter().try_for_each(|sentence| output::line(&mut out, sentence))?;
    Ok(String::from_utf8_lossy(&out).into_owned())
}

fn sentences(preview: &Preview) -> Vec<String> {
    let copies: usize = preview.moves.iter().map(|planned| planned.coming.len()).sum();
    let (bytes, complete) = bytes(preview);
    let at_least = if complete { "" } else { "at least " };
    let mut said = vec![match preview.moves.len() {
        0 => "nothing would move".to_owned(),
        moves => format!("{moves} partitions would move, {copies} copies of {at_least}{} together", size(bytes)),
    }];
    if preview.under_way > 0 {
        said.push(format!("{} partitions are already moving; this plan starts after them", preview.under_way));
    }
    if preview.missing > 0 {
        said.push(format!("{} replicas would be missing: there are too few peers", preview.missing));
    }
    for member in preview.members.iter().filter(|member| member.is_away) {
        said.push(format!("{} is unreachable and assumed dead; it keeps its replicas if it returns soon", member.name));
    }
    said.push("this is a plan: nothing was changed".to_owned());
    said
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::PartitionId;

    fn member(name: &str, is_new: bool, replicas: (usize, usize)) -> PreviewMember {
        let node = NodeId(name.len() as u64 + u64::from(is_new) * 100);
        let leaders = (replicas.0 / 3, replicas.1 / 3);
        PreviewMember { node, name: name.to_owned(), zone: None, is_new, is_away: false, replicas, leaders }
    }

    fn preview(bytes: Option<u64>) -> Preview {
        let planned = |partition| PreviewMove {
            partition: PartitionId(partition),
            coming: vec![NodeId(105)],
            leaving: vec![NodeId(2)],
            why: "every node gets its share".to_owned(),
            bytes,
        };
        Preview {
            members: vec![member("n1", false, (64, 32)), member("new-1", true, (0, 32))],
            moves: (0..12).map(planned).collect(),
            ..Preview::default()
        }
    }

    #[test]
    fn a_plan_is_drawn() {
        let text = picture(&preview(Some(1 << 20)), 10).expect("a picture");
        let stays = "#".repeat(16);
        for part in [
            &format!("{stays}{}\n", "-".repeat(16)),
            &format!("  {}\n", "+".repeat(16)),
            "64 -> 32",
            "... and 2 more",
            "12 partitions would move, 12 copies of 12",
            "nothing was changed",
        ] {
            assert!(text.contains(part), "{part:?} is not in\n{text}");
        }
        assert!(picture(&preview(None), 0).expect("a picture").contains("12 copies of at least 0"));
        assert!(picture(&Preview::default(), 10).expect("a picture").contains("nothing would move"));
    }

    #[test]
    fn json_has_every_move_by_name() {
        let json = to_json(&preview(Some(5)));
        assert_eq!((json["moves"].as_array().map(Vec::len), &json["bytes"]), (Some(12), &json!(60)));
        assert_eq!((&json["moves"][0]["coming"], &json["moves"][0]["leaving"]), (&json!(["new-1"]), &json!(["n1"])));
        assert_eq!(
            json["members"][1],
            json!({
                "name": "new-1", "id": null, "zone": null, "new": true, "away": false,
                "replicas": { "now": 0, "then": 32 }, "leaders": { "now": 0, "then": 10 },
            })
        );
    }
}
