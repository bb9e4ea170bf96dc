//! Maps in memory, which is all that a batch query needs of a grid.

use crate::session::{
    Caller, Entries, Entry, Error, Host, Job, Lease, MapInfo, Outputs, Resource, Result, Role, Source,
};
use bytes::Bytes;
use keystead_sql_streaming::batch::Step;
use keystead_sql_types::data::{Column, Row};
use keystead_sql_types::functions::Functions;
use keystead_stream::engine::MapCodec;
use serde_json::Value as Json;
use std::collections::BTreeMap;

const PARTITIONS: u32 = 2;

pub(super) struct Grid(pub(super) BTreeMap<String, Vec<Entry>>);

fn not_needed<T>() -> Result<T> {
    panic!("a batch query over declared tables does not need this")
}

#[async_trait::async_trait]
impl Host for Grid {
    fn now_ms(&self) -> u64 {
        0
    }

    fn random(&self) -> u64 {
        0
    }

    async fn objects(&self) -> Result<BTreeMap<String, String>> {
        Ok(BTreeMap::new())
    }

    async fn maps(&self) -> Result<Vec<MapInfo>> {
        Ok(self.0.keys().map(|name| MapInfo { name: name.clone(), codec: MapCodec::Json }).collect())
    }

    async fn get(&self, source: &Source, key: Bytes) -> Result<Option<Entry>> {
        let Source::Map(map) = source else { return not_needed() };
        Ok(self.0[map].iter().find(|entry| entry.key == key).cloned())
    }

    fn partitions(&self) -> Result<Vec<(u16, u16)>> {
        Ok((0..PARTITIONS as u16).map(|slot| (slot, slot)).collect())
    }

    async fn step(
        &self,
        (partition, _): (u16, u16),
        fragment: Bytes,
        _: Option<Bytes>,
    ) -> Result<(Bytes, Option<Bytes>)> {
        let mut step = Step::decode(&fragment, &Functions::default())?;
        for entry in self.0[step.map()].iter().skip(partition as usize).step_by(PARTITIONS as usize) {
            step.add(&entry.key, entry.codec, &entry.value)?;
        }
        Ok((step.finish().into(), None))
    }

    async fn replace_object(&self, _: &str, _: Option<&str>, _: Option<&str>) -> Result<()> {
        not_needed()
    }

    async fn launch(&self, _: &str, _: Json) -> Result<()> {
        not_needed()
    }

    async fn restore(&self, _: &str, _: Json, _: &str, _: bool) -> Result<()> {
        not_needed()
    }

    fn lease(&self, _: &str) -> Result<Lease> {
        not_needed()
    }

    async fn jobs(&self) -> Result<Vec<Job>> {
        Ok(Vec::new())
    }

    async fn finished(&self, _: &str) -> Result<()> {
        not_needed()
    }

    async fn cancel(&self, _: &str) -> Result<()> {
        not_needed()
    }

    async fn savepoint(&self, _: &str, _: Option<&str>, _: bool) -> Result<String> {
        not_needed()
    }

    async fn poll(&self, _: &str, _: &str, _: Option<Bytes>) -> Result<Outputs> {
        not_needed()
    }

    async fn acknowledge(&self, _: &str, _: &str, _: Bytes) -> Result<()> {
        not_needed()
    }

    async fn drop_map(&self, _: &str) -> Result<()> {
        not_needed()
    }

    async fn scan(&self, _: &Source, _: Option<Bytes>, _: usize) -> Result<Entries> {
        not_needed()
    }

    async fn system_table(&self, _: &str) -> Result<(Vec<Column>, Vec<Row>)> {
        not_needed()
    }
}

/// May use every map.
pub(super) struct User {
    pub(super) is_admin: bool,
}

#[async_trait::async_trait]
impl Caller for User {
    fn check(&self, _: Role, _: &Resource) -> Result<()> {
        Ok(())
    }

    fn allows(&self, _: Role, resource: &Resource) -> bool {
        self.is_admin || !matches!(resource, Resource::Grid)
    }

    async fn revoked(&self) -> Error {
        std::future::pending().await
    }

    fn audit(&self, _: &str, _: &str, _: Result<(), &Error>) {}
}
