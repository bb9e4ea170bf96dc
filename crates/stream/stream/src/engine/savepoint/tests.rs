//! The formats, the capture of a cut, and restores from savepoints that are put together here.

use super::*;
use crate::engine::rows::{self, Table, Writes};
use crate::engine::{Cursor, Dataflow, Kind, Output, Record, Scope, partition_of};
use crate::*;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

struct Nothing<V>(PhantomData<V>);

impl<V: Data> KeyedProcess<u64, u64> for Nothing<V> {
    type Out = u64;
    fn on_event(&mut self, _: u64, _: &mut Keyed<u64, u64>) -> Result<()> {
        Ok(())
    }
}

impl Process<u64> for Nothing<()> {
    type Out = u64;
    fn on_event(&mut self, _: u64, _: &mut Unkeyed<u64>) -> Result<()> {
        Ok(())
    }
}

/// Nodes: 0 the source, 1 `keyed` with a value state, 2 `lists` with a list and a union list, 3 a subscription.
fn define<V: Data>(state: &'static str, more: impl FnOnce(&Pipeline)) -> Dataflow {
    let p = Pipeline::new();
    let keyed = p.source("in", Generator::new(None, |index| index)).key_by(|index| *index);
    let out = keyed.process("keyed", move |states| (states.value::<V>(state), Nothing::<V>(PhantomData)).1);
    let lists = out.process("lists", |states| {
        let _ = (states.list::<u64>("split"), states.union_list::<u64>("union"));
        Nothing::<()>(PhantomData)
    });
    lists.sink("out", Subscription::new());
    more(&p);
    p.build().expect("builds")
}

fn stamped(value: &impl Serialize) -> Vec<u8> {
    [vec![0], rmp_serde::to_vec_named(value).expect("encodes")].concat()
}

struct Saved {
    metadata: Metadata,
    files: BTreeMap<String, Bytes>,
}

fn save(dataflow: &Dataflow, partitions: u32, fill: impl Fn(u32, &mut PartWriter)) -> Saved {
    let (graph, versions) = (dataflow.graph().clone(), dataflow.state_versions());
    let mut saved = Saved { metadata: Metadata { graph, versions, ..Metadata::default() }, files: BTreeMap::new() };
    for partition in 0..partitions {
        let mut writer = PartWriter::new(1, partition, false, 200);
        fill(partition, &mut writer);
        writer.finish();
        saved.files.extend(writer.take_files());
        saved.metadata.parts.push(writer.part);
    }
    saved
}

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// The timers of node n have the id 10 n.
fn restore(saved: &Saved, dataflow: &Dataflow, partitions: u32, may_drop: bool) -> Result<Vec<(Rows, Remainder)>> {
    let plan = Arc::new(Plan::new(Metadata::decode(&saved.metadata.encode()?)?, dataflow, partitions, may_drop)?);
    let read = |file: &DataFile| file.check(saved.files.get(&file.name).cloned());
    saved.metadata.files().try_for_each(|file| plan.verify(&read(file)?))?;
    let one = |partition: u32| {
        let node = |at: u32| NodeRows { timers: 10 * at, progress: 10 * at + 9, senders: vec![at.min(1) * partition] };
        let nodes = (0..dataflow.graph().nodes.len() as u32).map(node).collect();
        let (mut restorer, mut rows) = (Restorer::new(plan.clone(), partition, nodes), Rows::new());
        for step in restorer.steps() {
            let contents = step.files.iter().map(read).collect::<Result<Vec<_>>>()?;
            for (row, value) in restorer.take(&step, &contents)?.iter().flat_map(Writes::iter) {
                match value {
                    Some(value) => rows.insert(row.to_vec(), value.to_vec()),
                    None => rows.remove(row),
                };
            }
        }
        Ok((rows, restorer.finish()))
    };
    (0..partitions).map(one).collect()
}

fn with_value(dataflow: &Dataflow, value: &impl Serialize) -> Saved {
    save(dataflow, 1, |_, writer| {
        writer.row(1, Item::State(0), Scope::of(b"k"), &[], Some(&stamped(value)));
        writer.part.sizes.push(Size { node: 1, item: Item::State(0), bytes: 1 });
    })
}

#[test]
fn a_data_file_has_golden_bytes() {
    let mut writer = PartWriter::new(7, 3, true, 1 << 20);
    writer.row(1, Item::State(2), Scope { slot: 300, key: b"k" }, b"s", Some(b"v"));
    writer.row(1, Item::Timers, Scope { slot: 301, key: b"" }, b"t", None);
    writer.records(false, Channel { edge: 4, sender: 5, receiver: 6, end: 9 }, b"rr");
    writer.finish();
    let delta = Bytes::from_static(b"KSSD\x01\x01\x01\x04\xac\x02\x01k\x01s\x01v\x02\x01\x00\xad\x02\x00\x01t");
    let outbox = Bytes::from_static(b"KSSD\x01\x03\x04\x05\x06\x02rr");
    assert_eq!(writer.take_files(), [("7-00003-0.ksdata".into(), delta), ("7-00003-1.ksdata".into(), outbox)]);
}

#[test]
fn metadata_has_golden_bytes_and_any_damage_is_noticed() {
    let mut saved = with_value(&define::<u64>("v", |_| {}), &1);
    saved.metadata.graph.nodes.iter_mut().for_each(|node| node.label.clear());
    let seen = vec![engine::Seen { port: 0, marks: vec![1] }];
    saved.metadata.parts[0].positions.push(Position { seen, checkpoint: Some("c".into()), ..Position::start(0, 0) });
    saved.metadata.parts[0].channels.push(Channel { edge: 1, sender: 0, receiver: 0, end: 2 });
    let first_version = include_bytes!("metadata-v1.bin");
    assert_eq!(Metadata::decode(first_version), Ok(saved.metadata.clone()));
    let golden = &saved.metadata.encode().expect("encodes")[..];
    let body = 5..first_version.len() - 8;
    assert_eq!((&golden[..5], &golden[body.clone()]), (&b"KSSP\x02"[..], &first_version[body]));
    assert_eq!(Metadata::decode(golden), Ok(saved.metadata.clone()));
    for at in 0..golden.len() {
        let mut flipped = golden.to_vec();
        flipped[at] ^= 1;
        assert!(Metadata::decode(&flipped).is_err() && Metadata::decode(&golden[..at]).is_err(), "byte {at}");
    }
    let file = &saved.metadata.parts[0].files[0];
    let content = saved.files[&file.name].clone();
    let zeroed = Bytes::from(vec![0; content.len()]);
    for (content, says) in [(None, "missing"), (Some(content.slice(1..)), "instead of"), (Some(zeroed), "checksum")] {
        assert!(file.check(content).expect_err(says).cause().contains(says));
    }
}

#[test]
fn a_record_that_nobody_sent_is_not_a_cut() {
    let received = |_, writer: &mut PartWriter| {
        writer.part.positions.push(Position { marks: vec![vec![1]], ..Position::start(2, 0) });
    };
    let error = save(&define::<u64>("v", |_| {}), 1, received).metadata.check().expect_err("inconsistent");
    assert!(error.cause().contains("not a consistent cut at stage lists"), "{error}");
}

#[test]
fn a_scan_sees_the_rows_of_the_cut_and_a_delta_those_written_since() {
    let (mut images, some) = (Images::default(), |text: &'static str| Some(Bytes::from(text)));
    images.keep("a".into(), some("deleted since"));
    images.keep("b".into(), None);
    images.keep("b".into(), some("a second write"));
    images.keep("d".into(), some("later"));
    let page = images.correct(vec![("b".into(), some("new")), ("c".into(), some("same"))], "d".into());
    assert_eq!(Vec::from_iter(page.into_values()), [some("deleted since"), None, some("same")]);
    assert!(!images.lacks(b"c") && !images.lacks(b"d") && images.lacks(b"e"));
    assert_eq!((images.correct(Vec::new(), "z".into()).len(), images.bytes()), (1, 0));

    let mut changes = Changes::since(2);
    for (epoch, row) in [(2, b"\0\x02"), (3, b"\0\x03"), (3, b"\xff\xff"), (4, b"\0\x01")] {
        let mut writes = Writes::default();
        writes.delete(row);
        changes.note(&writes, epoch);
    }
    assert_eq!(changes.after(1), None);
    assert_eq!(changes.after(3), Some(vec![b"\0\x01"[..].into(), b"\0\x03"[..].into()]));
    assert_eq!(changes.after(2), None, "forgotten");
}

#[test]
fn keys_follow_their_slots_lists_are_split_and_union_lists_go_to_all() {
    let dataflow = define::<u64>("v", |_| {});
    let mut keys: Vec<[u8; 8]> = (0..200_u64).map(u64::to_be_bytes).collect();
    keys.sort_by_key(|key| Scope::of(key).slot);
    for (old, new) in [(3, 7), (7, 3), (4, 4), (5, 1)] {
        let saved = save(&dataflow, old, |partition, writer| {
            for key in keys.iter().filter(|key| partition_of(Scope::of(*key).slot, old) == partition) {
                writer.row(1, Item::State(0), Scope::of(key), &[], Some(&stamped(&key[7])));
            }
            for state in [0, 1].map(Item::State) {
                writer.row(2, state, Scope::OPERATOR, &[0; 12], Some(&stamped(&99)));
                for index in 0..5 {
                    let sub = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, index];
                    writer.row(2, state, Scope::OPERATOR, &sub, Some(&stamped(&(5 * partition as u8 + index))));
                }
                writer.row(2, state, Scope::OPERATOR, &[0xFF], Some(&[0, 1, 5]));
            }
        });
        let (all, mut split) = (Vec::from_iter(0..5 * old as u8), Vec::new());
        for (partition, (rows, _)) in (0..).zip(restore(&saved, &dataflow, new, false).expect("restores")) {
            let of = |id| Vec::from_iter(rows.iter().filter(|(row, _)| rows::id_of(row) == Some(id)));
            let mine = keys.iter().filter(|key| partition_of(Scope::of(*key).slot, new) == partition);
            let row = |key: &[u8; 8]| (rows::key(Table::State, 11, Scope::of(key), &[]).to_vec(), stamped(&key[7]));
            assert_eq!(of(11), Vec::from_iter(&mine.map(row).collect::<Rows>()));
            let elements = |id| {
                let mut rows = of(id);
                let header = rows.pop().expect("a header");
                assert_eq!(header.1[..], [0, 0, rows.len() as u8]);
                Vec::from_iter(rows.iter().map(|(_, value)| value[1]))
            };
            assert_eq!(elements(22), all);
            assert!(elements(21).len().abs_diff(all.len() / new as usize) <= 1);
            split.extend(elements(21));
        }
        split.sort_unstable();
        assert_eq!(split, all);
    }
}

#[test]
fn a_delta_applies_after_its_base() {
    let dataflow = define::<u64>("v", |_| {});
    let (mut saved, mut writer) = (with_value(&dataflow, &1), PartWriter::new(2, 0, true, 200));
    writer.row(1, Item::State(0), Scope::of(b"k"), &[], None);
    writer.row(1, Item::State(0), Scope::of(b"other"), &[], Some(&stamped(&2)));
    writer.finish();
    saved.files.extend(writer.take_files());
    assert!(saved.metadata.parts[0].takes_delta());
    writer.part.build_on(&saved.metadata.parts[0], "earlier");
    assert!(!writer.part.takes_delta(), "the changes are larger than the base");
    saved.metadata.parts[0] = writer.part;
    let (rows, _) = restore(&saved, &dataflow, 1, false).expect("restores").remove(0);
    assert_eq!(Vec::from_iter(rows.into_values()), [stamped(&2)]);
}

#[test]
fn a_replay_leaves_out_exactly_what_each_old_partition_had_processed() {
    let dataflow = define::<u64>("v", |_| {});
    let processed = [40_u64, 10, 25];
    let saved = save(&dataflow, 3, |partition, writer| {
        let (events, stage) = (processed[partition as usize], Position::start(1, partition));
        let watermark = Timestamp(events as i64);
        writer.part.positions.push(Position { marks: vec![vec![events << 16]], watermark, ..stage });
        writer.part.positions.extend((partition == 0).then(|| Position { counts: [10; 4], ..Position::start(0, 0) }));
    });
    let (_, remainder) = restore(&saved, &dataflow, 2, false).expect("restores").remove(0);
    assert_eq!(remainder.positions[1].watermark, Timestamp(10), "the replayed events must not be late");
    let mut out = Output::new(dataflow.ports(0), 1, 0, String::new());
    out.skip(remainder.positions[0].seen.clone());
    for event in 10..50_u64 {
        out.begin_event(event);
        out.emit(0, Kind::Insert, Timestamp(0), &event.to_be_bytes(), &[]).expect("emits");
        let old = partition_of(Scope::of(&event.to_be_bytes()).slot, 3);
        assert_eq!(out.take().len(), usize::from(event >= processed[old as usize]), "event {event}");
    }
}

#[test]
fn records_in_flight_are_delivered_once_and_subscriptions_keep_what_is_unacknowledged() {
    let dataflow = define::<u64>("v", |_| {});
    let saved = save(&dataflow, 2, |partition, writer| {
        for edge in [1, 2] {
            let (mut cursor, mut records) = (Cursor::default(), Vec::new());
            for position in 0..4 {
                let (scope, time, payload) = (Scope::OPERATOR, Timestamp(0), &[10 * partition as u8 + position as u8]);
                let record = Record { kind: Kind::Insert, position, scope, time, watermark: time, payload };
                cursor.write(&mut records, &record);
            }
            writer.records(false, Channel { edge, sender: partition, receiver: partition, end: 4 }, &records);
        }
        writer.part.positions.extend([
            Position { position: 4, ..Position::start(1, partition) },
            Position { position: 4, marks: vec![vec![2, 3]], ..Position::start(2, partition) },
            Position { position: 1, ..Position::start(3, partition) },
        ]);
    });
    let (_, remainder) = restore(&saved, &dataflow, 1, false).expect("restores").remove(0);
    let payloads = |pending: &Pending| {
        let mut cursor = Cursor::default();
        std::iter::from_fn(|| Some(cursor.read(&pending.records).expect("reads")?.payload[0])).collect::<Vec<_>>()
    };
    let pending = Vec::from_iter(remainder.pending.iter().map(|it| (it.edge, payloads(it))));
    assert_eq!(pending, [(1, vec![2, 3, 13]), (2, vec![1, 2, 3, 11, 12, 13])]);
    assert_eq!(remainder.positions[2].position, 6, "new output follows the inherited");
}

#[test]
fn fields_change_by_themselves_types_by_migration_and_the_rest_is_refused_by_name() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Old {
        cents: u64,
        gone: bool,
    }
    #[derive(Clone, Serialize, Deserialize)]
    struct New {
        added: Option<String>,
        cents: u64,
    }
    let saved = with_value(&define::<Old>("v", |_| {}), &Old { cents: 7, gone: true });
    let values = |dataflow: Dataflow, may_drop| match restore(&saved, &dataflow, 1, may_drop) {
        Ok(mut restored) => Ok(Vec::from_iter(restored.remove(0).0.into_values())),
        Err(error) => Err(error.cause().to_owned()),
    };
    assert_eq!(values(define::<New>("v", |_| {}), false).map(|values| values.len()), Ok(1));
    let two_steps = |p: &Pipeline| {
        p.migrate_state("keyed", "v", 1, |old: Old| old.cents).migrate_state("keyed", "v", 2, |it: u64| it.to_string());
    };
    assert_eq!(values(define::<String>("v", two_steps), false), Ok(vec![stamped(&"7")]));
    let migrated = define::<String>("v", two_steps);
    let again = restore(&with_value(&migrated, &"8"), &migrated, 1, false).expect("restores").remove(0).0;
    assert_eq!(Vec::from_iter(again.into_values()), [stamped(&"8")], "migrated only once");
    assert_eq!(values(define::<Old>("w", |_| {}), true), Ok(Vec::new()));

    let gap = |p: &Pipeline| drop(p.migrate_state("keyed", "v", 2, |it: u64| it).plan());
    for (dataflow, says) in [
        (define::<String>("v", |_| {}), "a value of state keyed/v does not fit"),
        (define::<Old>("w", |_| {}), "the pipeline lacks: keyed/v"),
        (define::<u64>("v", gap), "keyed/v was saved in version 1"),
    ] {
        let refusal = values(dataflow, false).expect_err(says);
        assert!(refusal.contains(says), "{refusal}");
    }
    let mut listed = with_value(&define::<Old>("v", |_| {}), &1);
    listed.metadata.graph.nodes[1].states[0].kind = "list".to_owned();
    let refusal = restore(&listed, &define::<Old>("v", |_| {}), 1, true).expect_err("another kind");
    assert!(refusal.cause().contains("keyed/v was of kind \"list\""), "{refusal}");
}
