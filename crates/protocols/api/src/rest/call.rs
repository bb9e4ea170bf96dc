//! A request to the REST API, and its way to the gRPC services.

use super::Site;
use super::reply::{Failure, invalid};
use crate::details::FORM_METADATA;
use bytes::Bytes;
use grid_proto::keystead::v1::apps_client::AppsClient;
use grid_proto::keystead::v1::cluster_client::ClusterClient;
use grid_proto::keystead::v1::kv_client::KvClient;
use grid_proto::keystead::v1::pipelines_client::PipelinesClient;
use grid_proto::keystead::v1::sql_client::SqlClient;
use grid_proto::keystead::v1::tables_client::TablesClient;
use grid_proto::keystead::v1::tasks_client::TasksClient;
use grid_proto::keystead::v1::transactions_client::TransactionsClient;
use keystead_base::error::{Error, Result};
use keystead_net::Remote;
use keystead_node::access::{Caller, Resource, Role};
use keystead_web::input::{self, Query};
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tonic::metadata::MetadataValue;
use tonic::service::Routes;

/// The entries of a page, if the request names no limit.
const DEFAULT_PAGE_ENTRIES: u32 = 100;
const MAX_PAGE_ENTRIES: u32 = 1000;

pub(super) struct Call {
    pub(super) site: Arc<Site>,
    pub(super) remote: Remote,
    /// `None` only for a login.
    pub(super) caller: Option<Caller>,
    pub(super) headers: http::HeaderMap,
    /// The name in the path, if the route has one.
    pub(super) name: String,
    pub(super) query: Query,
    pub(super) body: Bytes,
}

/// The body of an operation that takes no fields.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Empty {}

macro_rules! services {
    ($($method:ident: $client:ident),*) => {$(
        /// A client of this peer's own service. The service limits the size of its answers.
        pub(super) fn $method(&self) -> $client<Routes> {
            $client::new(self.site.services.clone()).max_decoding_message_size(usize::MAX)
        }
    )*};
}

impl Call {
    services!(cluster: ClusterClient, kv: KvClient, tasks: TasksClient, pipelines: PipelinesClient, sql: SqlClient, tables: TablesClient);
    services!(transactions: TransactionsClient, apps: AppsClient);

    /// A gRPC request on behalf of the caller.
    pub(super) fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        // In this form, long errors are not shortened.
        request.metadata_mut().insert(FORM_METADATA, MetadataValue::from_static("bare"));
        request.extensions_mut().insert(self.remote.clone());
        if let Some(caller) = &self.caller {
            request.extensions_mut().insert(caller.clone());
        }
        request
    }

    pub(super) fn caller(&self) -> Result<&Caller> {
        self.caller.as_ref().ok_or_else(|| Error::internal("an operation without a caller"))
    }

    /// The access check for what is read from the node directly instead of through a service.
    pub(super) async fn check(&self, role: Role, resource: Resource<'_>) -> Result<(), Failure> {
        Ok(self.site.node.access.permit(self.caller()?, role, resource).await?)
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        Ok(input::json(&self.body)?)
    }

    pub(super) fn page_limit(&self) -> Result<u32, Failure> {
        match self.query.parsed("limit", "a number")?.unwrap_or(DEFAULT_PAGE_ENTRIES) {
            limit @ 1..=MAX_PAGE_ENTRIES => Ok(limit),
            _ => Err(invalid(format!("the limit is not between 1 and {MAX_PAGE_ENTRIES}")).into()),
        }
    }

    pub(super) fn random(&self) -> u64 {
        self.site.node.hosting.parts.ports.random.next_u64()
    }
}
