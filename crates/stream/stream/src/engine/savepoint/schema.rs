//! The types of user state: checks that saved values fit them, and the migrations that make them fit.

use crate::collector::Data;
use crate::engine::{Named, StateCodec};
use crate::error::{Error, ErrorKind, Result};
use crate::pipeline::Pipeline;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Fails unless a value decodes as a state's type.
pub(crate) type Check = fn(&[u8]) -> Result<()>;

type Migration = Arc<dyn Fn(&[u8]) -> Result<Vec<u8>> + Send + Sync>;

pub(crate) fn check<V: Data>(value: &[u8]) -> Result<()> {
    rmp_serde::from_slice::<V>(value)?;
    Ok(())
}

#[derive(Clone, Default)]
pub(super) struct Schema {
    pub check: Option<Check>,
    /// By the version that they read.
    pub migrations: BTreeMap<u32, Migration>,
}

impl Schema {
    pub fn version(&self) -> u32 {
        self.migrations.last_key_value().map_or(1, |(from, _)| from + 1)
    }
}

/// By `uid/name`.
#[derive(Clone, Default)]
pub(crate) struct Schemas(pub(super) BTreeMap<String, Schema>);

impl Schemas {
    pub(crate) fn declare(&mut self, uid: &str, state: &str, check: Check) {
        self.0.entry(format!("{uid}/{state}")).or_default().check = Some(check);
    }

    /// Refuses a migration of a state that no process function declares.
    pub(crate) fn check(&self) -> Result<()> {
        let Some((name, _)) = self.0.iter().find(|(_, schema)| schema.check.is_none()) else { return Ok(()) };
        Err(Error::new(ErrorKind::Invalid, format!("a migration is registered for {name}, which is no state"))
            .with_remedy("name a value, list, map, reducing or broadcast state of a process function"))
    }

    pub(crate) fn versions(&self) -> BTreeMap<String, u32> {
        let versions = self.0.iter().map(|(name, schema)| (name.clone(), schema.version()));
        versions.filter(|(_, version)| *version > 1).collect()
    }
}

impl Pipeline {
    /// Registers how a restore converts the values of a state from one version of its type to the next.
    ///
    /// A state has version 1 until a migration is registered, and then the version after its last migration. For a
    /// list or map, each element is converted. `convert` must be deterministic.
    pub fn migrate_state<Old: Data, New: Data>(
        &self,
        uid: &str,
        state: &str,
        from_version: u16,
        convert: impl Fn(Old) -> New + Send + Sync + 'static,
    ) -> &Self {
        let migration: Migration = Arc::new(move |old| {
            let (new, mut bytes) = (convert(rmp_serde::from_slice(old)?), Vec::new());
            crate::event::check_value(&new)?;
            Named::encode(&new, &mut bytes).map(|()| bytes)
        });
        let is_repeated = self.with_schemas(|schemas| {
            let schema = schemas.0.entry(format!("{uid}/{state}")).or_default();
            schema.migrations.insert(from_version.into(), migration).is_some()
        });
        if is_repeated || from_version == 0 {
            let cause = format!("state {state} has a migration from version {from_version} twice, or from version 0");
            self.refuse_stage(uid, cause, "register one migration for each version, from 1 on");
        }
        self
    }
}
