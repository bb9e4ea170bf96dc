//! Tests of id allocation and leader eligibility.

use super::*;
use crate::member_change;
use crate::testing::Rows;
use keystead_base::types::Incarnation;
use keystead_stream::KeyFormat;
use keystead_stream::engine::{Edge, Node, Role, Routing, StateSpec};

pub(crate) fn pipeline(name: &str) -> PipelineRow {
    let source = Role::Source { splits: 1, idle_after_ms: None };
    let state = StateSpec { name: "v".to_owned(), kind: "value".to_owned(), key: Some(KeyFormat::U64) };
    let node = |uid: &str, role, states| Node { uid: uid.to_owned(), label: "l".to_owned(), role, states };
    let nodes = vec![node("a", source, Vec::new()), node("b", Role::Operator, vec![state])];
    PipelineRow {
        name: name.to_owned(),
        kind: "k".to_owned(),
        arguments: 1.into(),
        graph: Graph { nodes, edges: vec![Edge { from: 0, to: 1, routing: Routing::Keyed }], ..Graph::default() },
        launch: u64::MAX,
        ids: 0..7,
        state: PipelineState::Running,
        error: None,
        launched_ms: 9,
        finished_ms: None,
        state_versions: Default::default(),
        restore: None,
        checkpoints: None,
        shards: None,
        former_shards: Vec::new(),
        splitting_to: None,
        needs_former_shards: false,
        extra: Extra::new(),
    }
}

/// A member reports a new incarnation, which can run these kinds.
fn restart(rows: &mut Rows, node: u64, kinds: &[&str]) {
    let view = rows.view();
    let member = view.member(NodeId(node)).expect("a member");
    let pipelines = kinds.iter().map(|kind| (*kind).to_owned()).collect();
    let row = MemberRow {
        incarnation: Incarnation(member.incarnation.0 + 1),
        extra: Capabilities { pipelines }.to_extra(),
        ..member.clone()
    };
    rows.write_all(&member_change(&view, &row).expect("a change"));
}

#[test]
fn a_stored_report_with_further_fields_is_read() {
    let report = serde_json::json!({"incarnation": 4, "version": 3, "pipelines": ["k"]});
    let extra = Extra::from_iter([(CAPABILITIES.to_owned(), report)]);
    assert_eq!(Capabilities::of(&MemberRow { extra, ..crate::testing::member(1) }).pipelines, ["k"]);
}

#[test]
fn a_pipeline_row_has_golden_bytes() {
    let golden = concat!(
        "\u{1}",
        r#"{"name":"p","kind":"k","arguments":1,"graph":{"nodes":[{"uid":"a","label":"l","role":"source","splits":1,"#,
        r#""idle_after_ms":null,"states":[]},{"uid":"b","label":"l","role":"operator","states":[{"name":"v","#,
        r#""kind":"value","key":"u64"}]}],"edges":[{"from":0,"to":1,"routing":"keyed"}],"on_error":"stop","#,
        r#""commit_interval_ms":50},"launch":18446744073709551615,"ids":{"start":0,"end":7},"state":"running","#,
        r#""launched_ms":9}"#
    );
    assert_eq!(pipeline("p").encode().expect("encodes"), golden);
    assert_eq!(PipelineRow::decode(golden.as_bytes()), Ok(pipeline("p")));
}

#[test]
fn ids_are_never_issued_twice_and_only_members_with_the_code_lead() {
    let mut rows = Rows::founded(2);
    restart(&mut rows, 11, &["k"]);
    restart(&mut rows, 22, &[]);
    let leaders = |rows: &Rows, alive: &[u64]| {
        let view = rows.view();
        [11, 22].map(|node| view.may_lead(view.member(NodeId(node)).expect("a member"), |node| alive.contains(&node.0)))
    };
    assert_eq!(leaders(&rows, &[11, 22]), [true, true]);
    rows.write_all(&launch(&rows.view(), &pipeline("p")).expect("planned"));
    assert_eq!((leaders(&rows, &[11, 22]), leaders(&rows, &[22])), ([true, false], [true, true]));

    rows.write_all(&replace(rows.view().pipelines.get("p").expect("launched"), None).expect("planned"));
    rows.write_all(&launch(&rows.view(), &pipeline("p")).expect("planned"));
    let pipelines = rows.view().pipelines;
    assert_eq!(pipelines.get("p").expect("launched").row.ids, 7..14);
    assert_eq!([0, 6, 7, 13, 14].map(|id| pipelines.is_cancelled(id)), [true, true, false, false, false]);
}
