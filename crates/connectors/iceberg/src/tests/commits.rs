//! Each batch is committed once, whatever happens to its attempts and to the table.

use super::*;
use crate::IcebergWriter;
use parking_lot::Mutex;

/// A writer whose first commit is handled by `first`.
fn disturbed(table: &IcebergTable, first: impl FnOnce(HttpRequest) -> (u16, String) + Send + 'static) -> IcebergWriter {
    let first = Mutex::new(Some(first));
    IcebergWriter::new(behind(table, move |request| {
        match first.lock().take_if(|_| request.body.contains("add-snapshot")) {
            Some(first) => first(request),
            None => forward(&request),
        }
    }))
}

#[test]
fn peers_that_race_with_the_same_batches_write_each_once_also_after_expiry() {
    let Some(table) = table() else { return };
    let table = table.property("commit.manifest.min-count-to-merge", "3");
    let peers = [(); 3].map(|()| IcebergWriter::new(table.clone()));
    let publish = |peer: &IcebergWriter, shard: u32| {
        (0..5).for_each(|number| {
            peer.publish(&id(shard, number), vec![write(i64::from(shard) * 5 + number as i64, "")]).unwrap()
        });
    };
    std::thread::scope(|scope| {
        for (shard, next) in (0..6).flat_map(|shard| [(shard, 0), (shard, 1)]) {
            let peer = &peers[(shard as usize + next) % 3];
            scope.spawn(move || publish(peer, shard));
        }
    });
    let expire = "table.maintenance.expire_snapshots()\
        .by_ids([it.parent_snapshot_id for it in table.snapshots() if it.parent_snapshot_id]).commit()";
    assert_eq!(python(&table, &format!("{expire}; print(len(table.refresh().snapshots()))")), "1");
    (0..6).for_each(|shard| publish(&peers[0], shard));
    let all = Vec::from_iter((0..30).map(|it| it.to_string())).join(" ");
    let read = "duck('id'); scan('id'); print(table.current_snapshot().summary['total-records'])\n\
        print(table.properties['keystead.position.v1.job/out/0000000000000007/5'])";
    assert_eq!(python(&table, read), format!("{all}\n{all}\n30\n4"));
}

#[test]
fn a_commit_whose_answer_is_lost_or_that_is_late_or_repeated_counts_once() {
    let Some(table) = table() else { return };
    let publish = |writer: &IcebergWriter, number: u64| writer.publish(&id(0, number), vec![write(number as i64, "")]);
    let (hold, held) = std::sync::mpsc::channel();
    let late = disturbed(&table, move |request| hold.send(request).map(|()| (504, String::new())).unwrap());
    let lost = disturbed(&table, |request| (502, forward(&request).1));
    let swallowed = disturbed(&table, |_| (200, "<html>".into()));
    for (number, writer) in (0..).zip([late, lost, swallowed]) {
        fails(publish(&writer, number), ErrorKind::Unavailable, "status");
        publish(&writer, number).unwrap();
    }
    assert_eq!(forward(&held.recv().unwrap()).0, 409);
    let repeated = disturbed(&table, |request| {
        forward(&request);
        forward(&request)
    });
    publish(&repeated, 3).unwrap();
    assert_eq!(python(&table, "duck('id')"), "0 1 2 3");
}

#[test]
fn upserts_and_deletes_survive_merged_manifests() {
    for is_partitioned in [false, true] {
        let Some(table) = table() else { return };
        let table = table.upsert(["id"]).property("commit.manifest.min-count-to-merge", "2");
        let table = if is_partitioned { table.partition_by("id", "bucket[3]") } else { table };
        let (writer, delete) =
            (IcebergWriter::new(table.clone()), |id: i64| RowChange::Delete(Row::new().set("id", id)));
        let batches = [
            Vec::from_iter((1..=5).map(|id| write(id, "a"))),
            vec![write(1, "b"), write(1, "c"), delete(2), write(2, "d"), write(6, "e"), delete(6)],
            vec![delete(3), delete(4)],
            vec![write(4, "f")],
            vec![write(7, "g")],
        ];
        for number in [0, 1, 2, 3, 4, 0, 2] {
            writer.publish(&id(0, number), batches[number as usize].clone()).unwrap();
        }
        let read = "duck(); duck('note'); print(len(table.current_snapshot().manifests(table.io)))";
        assert_eq!(python(&table, read), "1,c 2,d 4,f 5,a 7,g\na c d f g\n6");
        python(&table, "table.update_spec().add_field('id', transforms.TruncateTransform(2), 'pair').commit()");
        fails(writer.publish(&id(0, 5), vec![write(1, "h")]), ErrorKind::Fatal, "earlier partitioning");
    }
}

#[test]
fn rows_follow_a_table_that_changes_during_their_commit() {
    let Some(table) = table() else { return };
    let same = table.clone();
    IcebergWriter::new(table.clone()).publish(&id(0, 0), vec![write(1, "a")]).unwrap();
    let writer = disturbed(&table, move |request| {
        let change = "table.update_schema().rename_column('note', 'old')\
            .update_column('id', types.LongType()).commit()\n\
            table.update_schema().add_column('note', types.StringType()).commit()\n\
            table.update_spec().add_identity('note').commit()\n\
            table.manage_snapshots()\
            .create_branch(table.current_snapshot().snapshot_id, 'main', min_snapshots_to_keep=9).commit()";
        python(&same, change);
        forward(&request)
    });
    writer.publish(&id(0, 1), vec![write(2, "b")]).unwrap();
    writer.publish(&id(0, 2), vec![write(1 << 32, "c")]).unwrap();
    let read = "duck(); print(table.refs()['main'].min_snapshots_to_keep)\n\
        table.update_schema().rename_column('id', 'n').commit()";
    assert_eq!(python(&table, read), "1,a,None 2,None,b 4294967296,None,c\n9");
    fails(writer.publish(&id(0, 3), vec![write(3, "d")]), ErrorKind::Fatal, "no column \"id\"");
    fails(writer.find_refused(&id(0, 3), &[write(3, "d")]), ErrorKind::Fatal, "no column");
    fails(writer.check(), ErrorKind::Fatal, "no column");
    python(&table, "table.catalog.drop_table(name)");
    fails(writer.publish(&id(0, 3), vec![write(3, "d")]), ErrorKind::Fatal, "does not exist");
}

#[test]
fn another_engine_may_create_fill_and_rewrite_the_table() {
    let Some(table) = table() else { return };
    let writer = IcebergWriter::new(table.clone());
    writer.check().unwrap();
    let create = "table.catalog.drop_table(name); import pyarrow\n\
        table = table.catalog.create_table(name, table.schema(), properties={'format-version': '1'})\n\
        table.append(pyarrow.table({'id': [1], 'note': ['a']}, table.schema().as_arrow()))";
    python(&table, create);
    fails(writer.check(), ErrorKind::Fatal, "format v1");
    python(&table, "table.transaction().upgrade_table_version(2).commit_transaction()");
    writer.publish(&id(0, 0), vec![write(2, "b")]).unwrap();
    let same = table.clone();
    let writer = disturbed(&table.clone().upsert(["id"]), move |request| {
        python(&same, "table.overwrite(table.scan().to_arrow())");
        forward(&request)
    });
    writer.publish(&id(0, 1), vec![write(1, "c")]).unwrap();
    assert_eq!(python(&table, "duck()"), "1,c 2,b");
}

#[test]
fn json_that_is_not_a_table_does_not_pass_for_a_commit() {
    let Some(table) = table() else { return };
    let writer = disturbed(&table, |_| (200, r#"{"error": "down for maintenance"}"#.into()));
    fails(writer.publish(&id(0, 0), vec![write(1, "a")]), ErrorKind::Unavailable, "maintenance");
}

#[test]
fn the_first_batch_of_a_quiet_shard_does_not_create_a_dropped_table_again() {
    let Some(table) = table() else { return };
    let writer = IcebergWriter::new(table.clone());
    writer.publish(&id(0, 0), vec![write(1, "a")]).unwrap();
    python(&table, "table.catalog.drop_table(name)");
    for shard in [1, 2] {
        fails(writer.publish(&id(shard, 0), vec![write(2, "b")]), ErrorKind::Fatal, "does not exist");
    }
}

#[test]
fn upserts_replace_rows_that_another_engine_has_partitioned_also_after_a_rollback() {
    let Some(table) = table() else { return };
    let writer = IcebergWriter::new(table.clone().upsert(["id"]));
    writer.check().unwrap();
    let create = "table.catalog.drop_table(name); import pyarrow\n\
        rows = pyarrow.table({'note': ['a', 'b', 'c'], 'id': [1, 2, 3]})\n\
        table = table.catalog.create_table(name, rows.schema)\n\
        table.update_spec().add_identity('id').commit(); table.append(rows)";
    python(&table, create);
    writer.publish(&id(0, 0), vec![write(1, "d")]).unwrap();
    writer.publish(&id(0, 1), vec![write(2, "e")]).unwrap();
    let change = "table.manage_snapshots().rollback_to_snapshot(table.current_snapshot().parent_snapshot_id).commit()\n\
        table.update_spec().remove_field('id').commit()";
    python(&table, change);
    writer.publish(&id(0, 2), vec![write(3, "f")]).unwrap();
    assert_eq!(python(&table, "duck('id, note')"), "1,d 2,b 3,f");
}
