//! Tests of the version gate, id allocation and leader eligibility.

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

/// A member reports a new incarnation: with these kinds, or as a release that knows no capabilities.
fn restart(rows: &mut Rows, node: u64, kinds: Option<&[&str]>) {
    let view = rows.view();
    let member = view.member(NodeId(node)).expect("a member");
    let incarnation = member.incarnation.0 + 1;
    let report = |kinds: &[&str]| {
        let pipelines = kinds.iter().map(|kind| (*kind).to_owned()).collect();
        Capabilities { incarnation, version: PIPELINES_VERSION, pipelines }.to_extra()
    };
    let row = MemberRow {
        incarnation: Incarnation(incarnation),
        extra: kinds.map(report).unwrap_or_default(),
        ..member.clone()
    };
    rows.write_all(&member_change(&view, &row).expect("a change"));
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
fn the_first_launch_needs_every_member_to_be_new_in_its_current_incarnation() {
    let mut rows = Rows::founded(2);
    let refusal = |rows: &Rows| launch(&rows.view(), &pipeline("p")).expect_err("refused");
    restart(&mut rows, 11, Some(&["k"]));
    assert!(refusal(&rows).code == Code::ProtocolMismatch && refusal(&rows).what.ends_with(": n2"));
    restart(&mut rows, 22, Some(&["k"]));
    let overtaken = launch(&rows.view(), &pipeline("p")).expect("planned");
    restart(&mut rows, 11, None);
    assert!(refusal(&rows).what.ends_with(": n1"), "the report of a downgraded member is void");
    assert!(overtaken.iter().any(|change| rows.clone().write(change).is_err()), "a launch loses against a downgrade");
    assert_eq!(rows.view().active_version(), 1);
    restart(&mut rows, 11, Some(&["k"]));
    rows.write_all(&launch(&rows.view(), &pipeline("p")).expect("planned"));
    assert_eq!(rows.view().active_version(), 2);
}

#[test]
fn only_a_member_that_has_reported_an_earlier_version_is_older() {
    let mut rows = Rows::founded(2);
    assert!(!rows.view().has_member_before(CONVERSIONS_VERSION));
    restart(&mut rows, 11, Some(&["k"]));
    let is_older = [PIPELINES_VERSION, CONVERSIONS_VERSION].map(|version| rows.view().has_member_before(version));
    assert_eq!(is_older, [false, true]);
}

#[test]
fn ids_are_never_issued_twice_and_only_members_with_the_code_lead() {
    let mut rows = Rows::founded(2);
    restart(&mut rows, 11, Some(&["k"]));
    restart(&mut rows, 22, Some(&[]));
    let leaders = |rows: &Rows, alive: &[u64]| {
        let view = rows.view();
        [11, 22].map(|node| view.may_lead(view.member(NodeId(node)).expect("a member"), |node| alive.contains(&node.0)))
    };
    assert_eq!(leaders(&rows, &[11, 22]), [true, true]);
    rows.write_all(&launch(&rows.view(), &pipeline("p")).expect("planned"));
    assert_eq!((leaders(&rows, &[11, 22]), leaders(&rows, &[22])), ([true, false], [true, true]));

    rows.write_all(&replace(rows.view().extensions.pipelines.get("p").expect("launched"), None).expect("planned"));
    rows.write_all(&launch(&rows.view(), &pipeline("p")).expect("planned"));
    let pipelines = rows.view().extensions.pipelines;
    assert_eq!(pipelines.get("p").expect("launched").row.ids, 7..14);
    assert_eq!([0, 6, 7, 13, 14].map(|id| pipelines.is_cancelled(id)), [true, true, false, false, false]);
}
