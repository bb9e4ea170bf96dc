//! Creates the maps of SQL's tables, and launches and replaces the jobs of views.

use super::host::{PeerHost, change_metadata, unless_absent};
use crate::errors::of_statement;
use crate::functions;
use crate::rows::{REQUEST_ROWS, act, execute, unexpected};
use keystead_base::error::{Code, Error};
use keystead_base::types::table::{Action, Outcome, shard_beside};
use keystead_base::types::{MapOptions, MapSpec, Op, ReplyBody, SLOTS, Slot, redis};
use keystead_meta::{MetaView, catalog, new_map, secrets};
use keystead_node::GridService;
use keystead_runtime::PipelineService;
use keystead_runtime::builtin::hashes;
use keystead_runtime::{key_codec, new_sink_map, value_codec};
use keystead_sql::session::{self, Store};
use keystead_sql_streaming::tables::secrets::Origin;
use keystead_stream::{KeyFormat, MapCodec};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

#[async_trait::async_trait]
#[keystead_macros::outline]
impl Store for PeerHost {
    fn state_of(&self, job: &str) -> Option<&'static str> {
        Some(self.node().ok()?.directory.view().pipelines.get(job)?.row.state.name())
    }

    fn functions(&self) -> session::AppFunctions {
        self.node().map(|node| functions::of_apps(&node.directory.view())).unwrap_or_default()
    }

    async fn name_function(&self, name: &str, function: Option<&str>) -> session::Result<()> {
        self.call(|node| async move { change_metadata(&node, &|view| functions::rename(view, name, function)).await })
            .await
    }

    fn secrets(&self) -> BTreeMap<String, Option<Origin>> {
        let all = self.node().map(|node| node.directory.view().secrets.without_values()).unwrap_or_default();
        let shown = |origin| match origin {
            secrets::Origin::Value(_) => None,
            secrets::Origin::File(path) => Some(Origin::File(path)),
            secrets::Origin::Variable(name) => Some(Origin::Variable(name)),
        };
        all.into_iter().map(|(name, origin)| (name, origin.and_then(shown))).collect()
    }

    async fn replace_secret(&self, name: &str, exists: bool, new: Option<&Origin>) -> session::Result<()> {
        let new = new.cloned().map(|origin| match origin {
            Origin::Value(value) => secrets::Origin::Value(value),
            Origin::File(path) => secrets::Origin::File(path),
            Origin::Variable(name) => secrets::Origin::Variable(name),
        });
        let replace = &|view: &MetaView| secrets::replace(view, name, exists, new.as_ref());
        self.call(|node| async move { change_metadata(&node, replace).await }).await
    }

    fn has_map(&self, map: &str) -> bool {
        self.node().is_ok_and(|node| node.directory.view().map(map).is_some())
    }

    fn followers(&self, map: &str) -> Vec<String> {
        let Ok(view) = self.node().map(|node| node.directory.view()) else { return Vec::new() };
        let rows = view.pipelines.all().map(|each| &each.row);
        rows.filter(|row| row.followed_maps().any(|followed| followed == map)).map(|row| row.name.clone()).collect()
    }

    fn derived_maps(&self, map: &str) -> Vec<String> {
        let Ok(view) = self.node().map(|node| node.directory.view()) else { return Vec::new() };
        let followers = self.followers(map).into_iter().filter_map(|name| view.pipelines.get(&name));
        followers.flat_map(|each| each.row.written_maps().map(str::to_owned)).collect()
    }

    async fn launch_hashes(&self, job: &str, view: &str, prefix: &str) -> session::Result<()> {
        let arguments = &json!({ "map": view, "prefix": prefix });
        self.call(|node| async move { node.pipelines.launch(job, hashes::KIND, arguments.clone()).await.map(drop) })
            .await
    }

    async fn replace_view(
        &self,
        name: &str,
        job: (&str, Json),
        standby: (&str, Json),
        (old, new): (&str, &str),
    ) -> session::Result<()> {
        let define = &|view: &MetaView| catalog::replace(view, name, Some(old), Some(new));
        self.once(|node| async move { node.pipelines.replace(session::job::KIND, job, standby, define).await }).await
    }

    async fn amend_job(&self, name: &str, old: &Json, new: &Json) -> session::Result<()> {
        self.call(|node| async move { node.pipelines.amend(name, old, new).await }).await
    }

    async fn replace_objects(&self, changes: &[(&str, Option<&str>, Option<&str>)]) -> session::Result<()> {
        let replace = &|view: &MetaView| {
            let rows = changes.iter().map(|(name, old, new)| catalog::replace(view, name, *old, *new));
            Ok(rows.collect::<Result<Vec<_>, Error>>()?.concat())
        };
        self.call(|node| async move { change_metadata(&node, replace).await }).await
    }

    async fn create_map(&self, map: &str, formats: (KeyFormat, MapCodec)) -> session::Result<()> {
        self.call(|node| async move { change_metadata(&node, &|view| new_sink_map(view, map, formats)).await }).await
    }

    async fn create_table(
        &self,
        name: &str,
        definition: Option<&str>,
        formats: (KeyFormat, MapCodec),
        ttl_ms: u64,
    ) -> session::Result<()> {
        let spec = MapSpec::new(name, key_codec(formats.0), value_codec(formats.1));
        let spec = &spec.options(MapOptions { ttl_ms, ..MapOptions::default() });
        let create = &|view: &MetaView| {
            let (mut changes, map) = (catalog::replace(view, name, None, definition)?, new_map(view, spec)?.changes);
            if map.is_empty() && (definition.is_none() || !changes.is_empty()) {
                return Err(Error::new(Code::MapExists, format!("a map named {name} exists")));
            }
            changes.extend(map);
            Ok(changes)
        };
        self.call(|node| async move { change_metadata(&node, create).await }).await
    }

    async fn mirror(&self, map: &str, stream: &str) -> session::Result<()> {
        let redis = self.call(|node| async move { node.ensure_map(redis::map_spec()).await }).await?.id;
        let action = Action::Mirror(shard_beside(stream.as_bytes()), redis, stream.to_owned().into());
        self.once(|node| async move {
            loop {
                match act(&node, map, action.clone()).await? {
                    Outcome::Mirrored(0) => return Ok(()),
                    Outcome::Mirrored(_) => {}
                    _ => return Err(unexpected()),
                }
            }
        })
        .await
    }

    async fn clear(&self, map: &str) -> session::Result<()> {
        self.once(|node| async move {
            let mut from = None;
            loop {
                let op = Op::Clear { map: map.to_owned(), from, until: Slot(SLOTS - 1), limit: REQUEST_ROWS as u32 };
                match execute(&node, op).await {
                    Ok(ReplyBody::Cleared { next: Some(next), .. }) => from = Some(next),
                    done => return unless_absent(done),
                }
            }
        })
        .await
    }

    async fn flush(&self, job: Option<&str>) -> session::Result<Vec<(String, session::Error)>> {
        let stopped = self.call(|node| async move { node.pipelines.flush(job).await }).await?;
        Ok(stopped.into_iter().map(|(name, error)| (name, of_statement(error))).collect())
    }
}
