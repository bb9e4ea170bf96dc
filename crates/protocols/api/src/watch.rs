//! The `Watch` service. Messages are pulled from the grid only when the client's connection can accept them.

use super::access::Requester;
use super::{Edge, wire};
use futures::StreamExt;
use futures::stream::BoxStream;
use grid_proto::keystead::v1;
use keystead_base::error::Result;
use keystead_base::types::BIND_TOKENS;
use keystead_node::access::{Resource, Role};
use std::time::Duration;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl v1::watch_server::Watch for Edge {
    type WatchStream = BoxStream<'static, Result<v1::WatchMessage, Status>>;

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let binder = request.metadata().contains_key(BIND_TOKENS).then(|| self.service.clone());
        let (requester, map) = (Requester::of(&request)?, request.get_ref().map.clone());
        let begun = async {
            let request = wire::watch_request_from_wire(request.into_inner(), &self.limits)?;
            requester.require(Role::Read, Resource::Map(&request.map)).await?;
            self.service.watch(request).await
        };
        let messages = begun.await.map_err(|error| wire::status(&error))?;
        let messages = messages.map(move |message| match message {
            Ok(mut message) => {
                if let Some(service) = &binder {
                    service.bind_token(&mut message.token);
                }
                Ok(wire::watch_message_to_wire(message))
            }
            Err(error) => Err(wire::status(&error)),
        });
        Ok(Response::new(requester.until_revoked((Role::Read, |map| Resource::Map(map), map), messages)))
    }

    async fn get_local(&self, request: Request<v1::GetLocalRequest>) -> Result<Response<v1::GetLocalReply>, Status> {
        let (requester, request) = (Requester::of(&request)?, request.into_inner());
        let asked = async {
            wire::check_name("map", &request.map)?;
            wire::check_key("key", &request.key, &self.limits)?;
            requester.require(Role::Read, Resource::Map(&request.map)).await?;
            let deadline = match request.deadline_ms {
                0 => self.limits.default_deadline_ms,
                asked => asked.min(self.limits.max_deadline_ms),
            };
            let at_most = Duration::from_millis(u64::from(deadline));
            self.service.get_local(&request.map, request.key, request.at_least, at_most).await
        };
        match asked.await {
            Ok(found) => Ok(Response::new(wire::local_entry_to_wire(found))),
            Err(error) => Err(wire::status(&error)),
        }
    }
}
