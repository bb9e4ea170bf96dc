//! SQL, as a client sees it: sessions, scripts and their results.

mod result;
mod row;

pub use result::{SqlColumn, SqlResult};
pub use row::FinalRows;
pub use row::SqlRow;

use super::Client;
use super::peers::error_of;
use super::security::is_refusal;
use grid_proto::keystead::v1;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::flow::Backoff;
use std::sync::{Arc, Mutex, PoisonError};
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
        let request = v1::SqlRequest {
            script: script.to_owned(),
            parameters_json: parameters.iter().map(ToString::to_string).collect(),
            session: self.state.lock().unwrap_or_else(PoisonError::into_inner).clone(),
        };
        SqlResult::read(self.clone(), Box::pin(self.open(request)).await?).await
    }

    /// Sends a request. It goes to another peer only if it has certainly not begun to run.
    async fn open(&self, request: v1::SqlRequest) -> Result<Streaming<v1::SqlReply>> {
        let shared = &self.client.shared;
        let expires = Instant::now() + shared.config.deadline;
        let mut backoff = Backoff::new(shared.config.backoff_min, shared.config.backoff_max);
        let mut turn = 0;
        loop {
            let known = shared.routing_view.read().map(|view| view.peers.clone()).unwrap_or_default();
            let peer = known.get(turn % known.len().max(1));
            let peer = peer.ok_or_else(|| Error::new(Code::PeerUnreachable, "no peer is known"))?;
            turn += 1;
            // A connection to a dead peer looks open until it is used, so an empty script goes first.
            let probe = async {
                let mut stub = shared.peers.sql(peer).await?;
                match stub.execute(v1::SqlRequest::default()).await {
                    Ok(_) => Ok(stub),
                    Err(status) if status.code() == tonic::Code::Unimplemented => {
                        let error = Error::new(Code::ProtocolMismatch, "the peer runs a Keystead without SQL");
                        Err(error.at(&**peer).remedy("upgrade every peer, and build it with the feature sql"))
                    }
                    Err(status) => Err(error_of(&status)),
                }
            };
            let silent = |clock::Elapsed| Err(Error::new(Code::PeerUnreachable, "no answer in time").at(&**peer));
            let error = match clock::timeout(shared.config.attempt_timeout, probe).await.unwrap_or_else(silent) {
                Ok(mut stub) => return Ok(stub.execute(request).await.map_err(|status| broken(&status))?.into_inner()),
                Err(error) => error,
            };
            if error.code == Code::PeerUnreachable {
                shared.peers.forget(peer);
            }
            let is_final = is_refusal(&error) || error.code.retry() == Retry::Never && turn >= known.len();
            if is_final || Instant::now() >= expires {
                return Err(error);
            }
            clock::sleep(backoff.next_delay()).await;
        }
    }
}

/// The error of a call that has been sent.
fn broken(status: &tonic::Status) -> Error {
    if status.details().is_empty() && error_of(status).code == Code::PeerUnreachable {
        lost()
    } else {
        error_of(status)
    }
}

fn lost() -> Error {
    Error::new(Code::OutcomeUnknown, "the peer that ran the script was lost")
        .remedy("run a query again; for other statements look at SHOW TABLES and SHOW JOBS first")
}
