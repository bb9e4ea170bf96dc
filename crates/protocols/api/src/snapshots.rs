//! The `Snapshots` service.

use super::access::Requester;
use super::pipelines::PipelineEdge;
use super::{guard, wire};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error};
use keystead_node::access::{Resource, Role};
use keystead_runtime::BackupAction;
use tonic::{Request, Response, Status};

const MAX_MAPS: usize = 64;

#[tonic::async_trait]
impl v1::snapshots_server::Snapshots for PipelineEdge {
    type ScanStream = BoxStream<'static, Result<v1::SnapshotPage, Status>>;

    async fn scan(&self, request: Request<v1::SnapshotScanRequest>) -> Result<Response<Self::ScanStream>, Status> {
        let (requester, edge) = (Requester::of(&request)?, &self.edge);
        let v1::SnapshotScanRequest { maps, prefix } = request.into_inner();
        let begun = async {
            if !(1..=MAX_MAPS).contains(&maps.len()) || prefix.len() > edge.limits.max_key_bytes {
                let what = format!("a scan takes 1 to {MAX_MAPS} maps, and a prefix that is no longer than a key");
                return Err(Error::new(Code::InvalidRequest, what));
            }
            for map in &maps {
                wire::check_name("map", map)?;
                requester.require(Role::Read, Resource::Map(map)).await?;
            }
            let permit = edge.streams.clone().try_acquire_owned();
            let permit = permit.map_err(|_| guard::overloaded(edge.limits.max_streams, "streams open"))?;
            Ok((permit, edge.service.scan_snapshot(maps.clone(), prefix).await?))
        };
        let (permit, pages) = begun.await.map_err(|error| wire::status(&error))?;
        let pages = pages.map_err(|error| wire::status(&error)).map_ok(move |(map, entries)| {
            let _open = &permit;
            let entry = |(key, stored)| v1::KeyedEntry { key, entry: Some(wire::stored_to_wire(stored)) };
            v1::SnapshotPage { map, entries: entries.into_iter().map(entry).collect() }
        });
        let mut pages = stream::iter([Ok(v1::SnapshotPage::default())]).chain(pages).boxed();
        for map in maps {
            pages = requester.clone().until_revoked((Role::Read, |map| Resource::Map(map), map), pages);
        }
        Ok(Response::new(pages))
    }

    async fn backup(&self, request: Request<v1::SnapshotBackupRequest>) -> Result<Response<v1::BackupStatus>, Status> {
        let (who, v1::SnapshotBackupRequest { id, url }) = (Requester::of(&request)?, request.into_inner());
        self.back_up(who, &id, Ok(BackupAction::CreateFromSnapshot), &url).await
    }
}
