//! SQL, as a client sees it: sessions, scripts and their results.

mod result;
mod row;
mod table;

pub use result::{SqlColumn, SqlResult};
pub use row::FinalRows;
pub use row::SqlRow;
pub use table::{Table, TableChanges};

use super::Client;
use super::peers::error_of;
use super::retry::{Failure, Order, Policy, Timeout, Turn};
use grid_proto::keystead::v1;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use parking_lot::Mutex;
use std::sync::Arc;
use tonic::Streaming;

impl Client {
    /// Runs SQL statements in a session of their own, and returns the result of the last.
    ///
    /// # Errors
    /// As [`SqlSession::execute`].
    pub async fn sql(&self, script: &str) -> Result<SqlResult> {
        self.sql_session().execute(script, &[]).await
    }

    /// A new SQL session. Nothing is sent.
    pub fn sql_session(&self) -> SqlSession {
        SqlSession { client: self.clone(), state: Arc::default() }
    }
}

/// Settings and temporary objects that last from one script to the next. The client holds them, so a session
/// survives the death of any peer. Clones share them.
#[derive(Clone)]
pub struct SqlSession {
    client: Client,
    state: Arc<Mutex<String>>,
}

impl SqlSession {
    /// Runs statements, and returns the result of the last. `parameters` are the values of `$1`, `$2` and so on.
    ///
    /// # Errors
    /// The error of the first statement that fails; `InvalidRequest` names the line and column of a mistake.
    /// `OutcomeUnknown` if the peer is lost: some statements may have run. `ProtocolMismatch` if the peers have no SQL.
    pub async fn execute(&self, script: &str, parameters: &[serde_json::Value]) -> Result<SqlResult> {
        let mut result = self.script(script, parameters).await?;
        while let Some(current) = result {
            if current.is_last() {
                return Ok(current);
            }
            result = current.next_statement().await?;
        }
        Err(Error::new(Code::InvalidRequest, "the script has no statement").remedy("pass one"))
    }

    /// Runs statements, and returns the result of the first; [`SqlResult::next_statement`] leads to the others. `None`
    /// if there is no statement.
    ///
    /// # Errors
    /// As [`SqlSession::execute`].
    pub async fn script(&self, script: &str, parameters: &[serde_json::Value]) -> Result<Option<SqlResult>> {
        if script.is_empty() {
            return Ok(None);
        }
        let request = v1::SqlRequest {
            script: script.to_owned(),
            parameters_json: parameters.iter().map(ToString::to_string).collect(),
            session: self.state.lock().clone(),
        };
        SqlResult::read(self.clone(), Box::pin(self.open(request)).await?).await
    }

    /// Sends a request. It goes to another peer only if it has certainly not begun to run.
    async fn open(&self, request: v1::SqlRequest) -> Result<Streaming<v1::SqlReply>> {
        let (config, peers) = (&self.client.shared.config, &*self.client.shared.peers);
        let policy =
            Policy::probe(Instant::now() + config.deadline, Order::Turns, Timeout::Fixed(config.attempt_timeout));
        // A connection to a dead peer looks open until it is used, so a ping goes first.
        let probed = peers.call(policy, move |Turn { peer, .. }| async move {
            let mut stub = peers.sql(&peer).await.map_err(Failure::unsent)?;
            stub.ping(v1::SqlPingRequest {}).await.map_err(|status| Failure::of_sql_call(&peer, &status))?;
            Ok(stub)
        });
        let (_, mut stub) = probed.await?;
        Ok(stub.execute(request).await.map_err(|status| broken(&status))?.into_inner())
    }
}

/// The error of a call that has been sent.
fn broken(status: &tonic::Status) -> Error {
    if status.details().is_empty() && error_of(status).code == Code::PeerUnreachable {
        let error = lost();
        Error { what: format!("{} ({})", error.what, status.message()), ..error }
    } else {
        error_of(status)
    }
}

fn lost() -> Error {
    Error::new(Code::OutcomeUnknown, "the peer that ran the script was lost")
        .remedy("run a query again; for other statements look at SHOW TABLES and SHOW JOBS first")
}
