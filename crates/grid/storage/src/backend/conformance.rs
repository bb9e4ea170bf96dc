//! The conformance suite for [`StateBackend`], run by every implementation including the simulator's. It panics at the
//! first violation and is only called by tests.

use super::{PackedRows, ReplicaKey, Rows, StateBackend, put_row};
use bytes::{Bytes, BytesMut};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::GroupId;
use std::collections::BTreeMap;

/// An in-memory reference checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Model {
    /// Every row.
    pub rows: BTreeMap<Bytes, Bytes>,
    /// The checkpoint metadata.
    pub meta: Bytes,
}

impl Model {
    /// Applies changes and writes them with [`StateBackend::checkpoint`]: as changes if the
    /// backend takes them and `all` is not set, else as all rows.
    ///
    /// # Errors
    /// The backend's.
    pub fn checkpoint(
        &mut self,
        backend: &dyn StateBackend,
        key: ReplicaKey,
        changes: &[(Bytes, Option<Bytes>)],
        meta: &Bytes,
        all: bool,
    ) -> Result<()> {
        for (row, value) in changes {
            match value {
                Some(value) => drop(self.rows.insert(row.clone(), value.clone())),
                None => drop(self.rows.remove(row)),
            }
        }
        self.meta = meta.clone();
        if all || !backend.takes_changes() {
            let mut rows = self.rows.iter().map(|(row, value)| Ok((row.clone(), value.clone())));
            return backend.checkpoint(key, Rows::All(&mut rows), &mut || meta.clone());
        }
        // In key order with one change per row, as a partition supplies them.
        let changes: BTreeMap<_, _> = changes.iter().cloned().collect();
        backend.checkpoint(key, Rows::Changed(&mut changes.into_iter().map(Ok)), &mut || meta.clone())
    }

    /// Installs the model as a received snapshot, two rows per chunk.
    ///
    /// # Errors
    /// The backend's.
    pub fn install(&self, backend: &dyn StateBackend, key: ReplicaKey) -> Result<()> {
        let rows: Vec<_> = self.rows.iter().collect();
        let pack = |rows: &[(&Bytes, &Bytes)]| {
            let mut out = BytesMut::new();
            rows.iter().for_each(|(row, value)| put_row(&mut out, row, value));
            PackedRows::read(out.freeze(), |_, _| {}).ok_or_else(|| Error::internal("the packed rows are truncated"))
        };
        backend.install(key, &mut rows.chunks(2).map(pack), &mut || self.meta.clone())
    }
}

/// Loads a replica's checkpoint and checks that keys are strictly ascending.
///
/// # Errors
/// The backend's.
///
/// # Panics
/// When rows are out of order.
pub fn loaded(backend: &dyn StateBackend, key: ReplicaKey) -> Result<Option<Model>> {
    let mut rows: BTreeMap<Bytes, Bytes> = BTreeMap::new();
    let mut visit = |row: Bytes, value: Bytes| {
        if let Some((last, _)) = rows.last_key_value() {
            assert!(*last < row, "rows out of order: {last:?} before {row:?}");
        }
        rows.insert(row, value);
    };
    let meta = backend.load(key, &mut visit)?;
    Ok(meta.map(|meta| Model { rows, meta }))
}

/// Runs the suite. Each call of `make` reopens the same, initially empty, storage after the previous backend was
/// dropped.
///
/// # Panics
/// When the backend breaks the contract.
pub fn run(make: &dyn Fn() -> Box<dyn StateBackend>) {
    starts_empty(make().as_ref());
    keeps_a_checkpoint_over_a_restart(make);
    replaces_and_deletes_rows(make);
    keeps_odd_rows(make);
    takes_a_received_state(make);
    asks_for_the_meta_after_the_rows(make().as_ref());
    serves_single_rows(make);
    aborts_on_a_row_error(make);
    isolates_replicas(make);
    forgets_removed_replicas(make);
}

fn key(group: u32, replica: u64) -> ReplicaKey {
    ReplicaKey { group: GroupId(group), replica }
}

fn put(row: &'static str, value: &'static str) -> (Bytes, Option<Bytes>) {
    (Bytes::from_static(row.as_bytes()), Some(Bytes::from_static(value.as_bytes())))
}

fn delete(row: &'static str) -> (Bytes, Option<Bytes>) {
    (Bytes::from_static(row.as_bytes()), None)
}

const META: Bytes = Bytes::from_static(b"applied 7");

fn starts_empty(backend: &dyn StateBackend) {
    assert_eq!(backend.replicas(), Ok(vec![]));
    assert_eq!(loaded(backend, key(1, 1)), Ok(None));
    assert_eq!(backend.ahead(key(1, 1)), Ok(None));
    assert_eq!(backend.remove(key(1, 1)), Ok(()), "removing nothing is no error");
}

fn keeps_a_checkpoint_over_a_restart(make: &dyn Fn() -> Box<dyn StateBackend>) {
    let (mut model, key) = (Model::default(), key(1, 1));
    assert_eq!(model.checkpoint(make().as_ref(), key, &[put("a", "1"), put("b", "2")], &META, true), Ok(()));
    let again = make();
    assert_eq!(loaded(again.as_ref(), key), Ok(Some(model)));
    assert_eq!(again.ahead(key), Ok(None));
}

fn replaces_and_deletes_rows(make: &dyn Fn() -> Box<dyn StateBackend>) {
    let (mut model, key) = (Model::default(), key(2, 1));
    for all in [true, false] {
        let backend = make();
        let steps = [
            vec![put("a", "1"), put("b", "2"), put("c", "3")],
            vec![put("a", "new"), delete("b"), delete("never there")],
            vec![],
            vec![delete("a"), delete("c"), put("b", "back")],
        ];
        for (number, changes) in steps.iter().enumerate() {
            let meta = Bytes::from(format!("{number} {all}"));
            assert_eq!(model.checkpoint(backend.as_ref(), key, changes, &meta, all), Ok(()));
            assert_eq!(loaded(backend.as_ref(), key), Ok(Some(model.clone())), "after step {number}, all: {all}");
        }
        drop(backend);
        assert_eq!(loaded(make().as_ref(), key), Ok(Some(model.clone())));
    }
}

fn keeps_odd_rows(make: &dyn Fn() -> Box<dyn StateBackend>) {
    let (mut model, key) = (Model::default(), key(3, u64::MAX));
    let mut changes = vec![
        (Bytes::new(), Some(Bytes::new())),
        (Bytes::from_static(b"\0"), Some(Bytes::from_static(b"zero"))),
        (Bytes::from_static(b"\xff\xff"), Some(Bytes::from_static(b"high"))),
        (Bytes::from_static(b"large"), Some(Bytes::from(vec![7; 3 * 1024 * 1024]))),
    ];
    changes.extend((0..3000_u32).map(|n| (Bytes::from(n.to_be_bytes().to_vec()), Some(Bytes::from(vec![1; 200])))));
    assert_eq!(model.checkpoint(make().as_ref(), key, &changes, &Bytes::new(), false), Ok(()));
    assert_eq!(loaded(make().as_ref(), key), Ok(Some(model.clone())));
    let gone: Vec<_> = changes.into_iter().skip(1).step_by(2).map(|(row, _)| (row, None)).collect();
    assert_eq!(model.checkpoint(make().as_ref(), key, &gone, &META, false), Ok(()));
    assert_eq!(loaded(make().as_ref(), key), Ok(Some(model)));
}

fn takes_a_received_state(make: &dyn Fn() -> Box<dyn StateBackend>) {
    let (mut model, key) = (Model::default(), key(11, 3));
    let backend = make();
    for rows in [&["a", "b", "c"][..], &["b"], &[]] {
        assert_eq!(model.checkpoint(backend.as_ref(), key, &[put("old", "1"), put("b", "2")], &META, true), Ok(()));
        let rows = rows.iter().map(|row| (Bytes::from_static(row.as_bytes()), Bytes::from(vec![7; 300_000]))).collect();
        let received = Model { rows, meta: Bytes::from_static(b"received") };
        assert_eq!(received.install(backend.as_ref(), key), Ok(()));
        assert_eq!(loaded(backend.as_ref(), key), Ok(Some(received.clone())));
        let mut good = BytesMut::new();
        put_row(&mut good, b"half", b"way");
        let broken = Err(Error::new(Code::CorruptRow, "a piece is damaged"));
        let mut pieces = PackedRows::read(good.freeze(), |_, _| {}).map(Ok).into_iter().chain([broken]);
        let failed = backend.install(key, &mut pieces, &mut || META);
        assert!(failed.is_err_and(|error| error.code == Code::CorruptRow));
        assert_eq!(loaded(backend.as_ref(), key), Ok(Some(received)), "what was there stays");
        model = Model::default();
    }
    assert_eq!(backend.remove(key), Ok(()));
}

fn asks_for_the_meta_after_the_rows(backend: &dyn StateBackend) {
    let drawn = std::cell::Cell::new(0_u32);
    let mut rows = (0..5000_u32).map(|n| {
        drawn.set(n + 1);
        Ok((Bytes::from(n.to_be_bytes().to_vec()), Bytes::from(vec![0; 100])))
    });
    let mut meta = || Bytes::from(drawn.get().to_string());
    assert_eq!(backend.checkpoint(key(4, 1), Rows::All(&mut rows), &mut meta), Ok(()));
    let meta = loaded(backend, key(4, 1)).map(|found| found.map(|model| model.meta));
    assert_eq!(meta, Ok(Some(Bytes::from_static(b"5000"))));
}

fn serves_single_rows(make: &dyn Fn() -> Box<dyn StateBackend>) {
    let (mut model, key) = (Model::default(), key(4, 3));
    let backend = make();
    if !backend.serves_rows() {
        assert!(backend.get(key, &Bytes::new()).is_err_and(|error| error.code == Code::Internal));
        return;
    }
    let row = |name: &'static str| Bytes::from_static(name.as_bytes());
    assert_eq!(backend.get(key, &row("a")), Ok(None), "a replica without a checkpoint");
    for all in [true, false, true] {
        let changes = [put("a", "1"), put("b", ""), put("m", "meta is no row"), put("c", "3")];
        assert_eq!(model.checkpoint(backend.as_ref(), key, &changes, &META, all), Ok(()));
        assert_eq!(model.checkpoint(backend.as_ref(), key, &[delete("c"), put("a", "2")], &META, all), Ok(()));
        let wanted = ["b", "a", "c", "never there", "m", "a"].map(row);
        let found = wanted.iter().map(|row| model.rows.get(row).cloned()).collect();
        assert_eq!(backend.get_many(key, &wanted), Ok(found), "all: {all}");
    }
    assert_eq!(backend.get_many(key, &[]), Ok(vec![]));
    // Rows that a running checkpoint has not yet written keep their old values.
    let mut rows = std::iter::once_with(|| {
        assert_eq!(backend.get(key, &row("b")), Ok(Some(Bytes::new())));
        Ok((row("a"), Some(row("new"))))
    });
    assert_eq!(backend.checkpoint(key, Rows::Changed(&mut rows), &mut || META), Ok(()));
    drop(backend);
    let backend = make();
    assert_eq!(backend.get(key, &row("a")), Ok(Some(row("new"))));
    assert_eq!(backend.remove(key), Ok(()));
    assert_eq!(backend.get(key, &row("a")), Ok(None), "a row of a removed replica is served");
}

fn aborts_on_a_row_error(make: &dyn Fn() -> Box<dyn StateBackend>) {
    let (mut model, key) = (Model::default(), key(4, 2));
    assert_eq!(model.checkpoint(make().as_ref(), key, &[put("a", "1")], &META, true), Ok(()));
    let error = Error::new(Code::CorruptRow, "the row cannot be had");
    let new = Bytes::from_static(b"b");
    let mut rows = [Ok((new.clone(), new.clone())), Err(error.clone())].into_iter();
    assert_eq!(make().checkpoint(key, Rows::All(&mut rows), &mut || META), Err(error));
    assert_eq!(loaded(make().as_ref(), key), Ok(Some(model)), "half of a checkpoint counts");
}

fn isolates_replicas(make: &dyn Fn() -> Box<dyn StateBackend>) {
    let keys = [key(5, 1), key(5, 2), key(50, 1)];
    let mut models = BTreeMap::new();
    let backend = make();
    for (number, key) in keys.into_iter().enumerate() {
        let mut model = Model::default();
        let row = (Bytes::from_static(b"row"), Some(Bytes::from(number.to_string())));
        assert_eq!(model.checkpoint(backend.as_ref(), key, &[row], &META, false), Ok(()));
        models.insert(key, model);
    }
    drop(backend);
    let backend = make();
    for (key, model) in models {
        assert_eq!(loaded(backend.as_ref(), key), Ok(Some(model)), "replica {key}");
    }
}

fn forgets_removed_replicas(make: &dyn Fn() -> Box<dyn StateBackend>) {
    let backend = make();
    let Ok(before) = backend.replicas() else { panic!("replicas cannot be listed") };
    assert!(before.is_sorted() && before.contains(&key(5, 1)), "{before:?}");
    assert_eq!(backend.remove(key(5, 1)), Ok(()));
    assert_eq!(loaded(backend.as_ref(), key(5, 1)), Ok(None));
    drop(backend);
    let backend = make();
    let left: Vec<_> = before.into_iter().filter(|&at| at != key(5, 1)).collect();
    assert_eq!(backend.replicas(), Ok(left));
    assert_eq!(loaded(backend.as_ref(), key(5, 1)), Ok(None));
    let mut model = Model::default();
    assert_eq!(model.checkpoint(backend.as_ref(), key(5, 1), &[put("b", "new")], &META, false), Ok(()));
    assert_eq!(loaded(backend.as_ref(), key(5, 1)), Ok(Some(model)), "rows of a removed replica came back");
}
