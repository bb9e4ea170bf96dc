//! The services `Sql` and `Tables`: they pass scripts and rows to the SQL engine, and its replies back.

use crate::{coded, sql_caller};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use grid_proto::keystead::v1::{self, sql_reply::Part};
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error, Result};
use keystead_node::GridService;
use keystead_node::access::{Access, Caller, Resource, Role};
use keystead_sql::session::{self, Engine, Reply};
use keystead_sql_tables::push::Push;
use keystead_wire as wire;
use std::sync::Arc;
use tonic::service::Routes;
use tonic::{Extensions, Request, Response, Status};

#[derive(Clone)]
struct SqlEdge {
    service: Arc<dyn GridService>,
    access: Arc<Access>,
    engine: Engine,
}

pub fn routes(service: Arc<dyn GridService>, access: Arc<Access>, engine: Engine, limits: &Limits) -> Routes {
    let edge = SqlEdge { service, access, engine };
    let sql = v1::sql_server::SqlServer::new(edge.clone()).max_decoding_message_size(limits.max_message_bytes);
    let tables = v1::tables_server::TablesServer::new(edge).max_decoding_message_size(limits.max_message_bytes);
    Routes::new(sql.max_encoding_message_size(usize::MAX)).add_service(tables)
}

impl SqlEdge {
    /// An error from here means that nothing has run, so the client may try another peer.
    async fn admit(&self, mut extensions: Extensions) -> Result<Arc<dyn session::Caller>> {
        let caller = extensions.remove::<Caller>().ok_or_else(|| Error::internal("a call has not passed the guard"))?;
        // The engine checks each statement.
        self.access.permit(&caller, Role::Read, Resource::Any).await?;
        if self.service.stopping().is_cancelled() {
            return Err(Error::new(Code::ShuttingDown, "the peer is shutting down"));
        }
        Ok(sql_caller(self.access.clone(), caller))
    }

    async fn start(&self, request: Request<v1::SqlRequest>) -> Result<BoxStream<'static, session::Result<Reply>>> {
        let (_, extensions, v1::SqlRequest { script, parameters_json: parameters, session }) = request.into_parts();
        self.engine.run(session::Request { script, parameters, session }, self.admit(extensions).await?).map_err(coded)
    }
}

#[tonic::async_trait]
impl v1::tables_server::Tables for SqlEdge {
    async fn push(&self, request: Request<v1::PushRowsRequest>) -> Result<Response<v1::PushRowsReply>, Status> {
        let (_, extensions, request) = request.into_parts();
        let v1::PushRowsRequest { table, producer, first, rows_json: rows, remember_seconds, .. } = request;
        let (ignores_unknown, is_only_request) = (request.ignore_unknown, request.only_request);
        let push = Push { table, producer, first, rows, ignores_unknown, remember_seconds, is_only_request };
        let caller = self.admit(extensions).await.map_err(|error| wire::status(&error))?;
        let [next, written] = self.engine.push(push, caller).await.map_err(|error| wire::status(&coded(error)))?;
        Ok(Response::new(v1::PushRowsReply { next, written }))
    }
}

#[tonic::async_trait]
impl v1::sql_server::Sql for SqlEdge {
    type ExecuteStream = BoxStream<'static, Result<v1::SqlReply, Status>>;

    async fn execute(&self, request: Request<v1::SqlRequest>) -> Result<Response<Self::ExecuteStream>, Status> {
        // Outdated clients send an empty script in place of `Ping`. They would miss every row count and warning.
        if request.get_ref().script.is_empty() {
            let error = Error::new(Code::InvalidRequest, "the script has no statement")
                .remedy("pass one; if you did, upgrade the client to the peers' release");
            return Err(wire::status(&error));
        }
        let replies = self.start(request).await.map_err(|error| wire::status(&error))?;
        let to_wire = |reply: session::Result<Reply>| reply.map(to_wire).map_err(|error| wire::status(&coded(error)));
        Ok(Response::new(replies.map(to_wire).boxed()))
    }

    async fn ping(&self, request: Request<v1::SqlPingRequest>) -> Result<Response<v1::SqlPingReply>, Status> {
        // A script without statements meets the same checks and limits as any other.
        let mut replies =
            self.start(request.map(|_| v1::SqlRequest::default())).await.map_err(|error| wire::status(&error))?;
        replies.try_next().await.map_err(|error| wire::status(&coded(error)))?;
        Ok(Response::new(v1::SqlPingReply {}))
    }
}

fn to_wire(reply: Reply) -> v1::SqlReply {
    let part = match reply {
        Reply::Start(start) => Part::Start(v1::SqlStart {
            tag: start.tag,
            columns: start
                .columns
                .into_iter()
                .map(|each| v1::SqlColumn { name: each.name, r#type: each.ty.to_string() })
                .collect(),
            updating: start.is_updating,
            bounded: start.is_bounded,
            job: start.job,
            session: start.session,
            last: start.is_last,
            warnings: start.warnings,
            row_count: start.row_count,
        }),
        // The protocol numbers changes as the engine does.
        Reply::Rows(rows) => Part::Rows(v1::SqlRows {
            rows: rows.into_iter().map(|(kind, values_json)| v1::SqlRow { change: kind as i32, values_json }).collect(),
        }),
        Reply::End => Part::End(v1::SqlEnd {}),
    };
    v1::SqlReply { part: Some(part) }
}
