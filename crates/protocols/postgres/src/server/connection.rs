//! One connection: the loop over its messages, on its own thread or on its session's.

use super::extended::{Portal, Prepared};
use super::inbox::{self, Canceller, Cancellers, Messages};
use super::wire::{Failure, Phase, Reader, Result, Writer};
use super::{Session, Transaction};
use crate::settings::{self, Settings};
use futures::FutureExt;
use futures::future::BoxFuture;
use pgwire::messages::response::{ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::{BackendKeyData, ParameterStatus, SecretKey};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use std::collections::BTreeMap;
use std::io;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

/// Runs work on the threads of a [`Session`].
pub type Spawn = Box<dyn Fn(BoxFuture<'static, ()>) -> io::Result<()> + Send + Sync>;

pub struct Connection {
    pub(super) session: Box<dyn Session>,
    pub(super) messages: Messages,
    pub(super) writer: Writer,
    pub(super) transaction: Transaction,
    pub(super) statements: BTreeMap<String, Prepared>,
    pub(super) portals: BTreeMap<String, Portal>,
    pub(super) is_on_session_threads: bool,
    /// Set if a cached plan has given no answer to the present message.
    pub(super) has_declined: bool,
    /// A message that needs the session's threads. It has had no effect yet.
    deferred: Option<Frontend>,
    /// After an error in an extended query, messages are skipped up to the next Sync.
    is_skipping: bool,
    canceller: Arc<Canceller>,
    /// Held only on the session's threads, so an idle connection keeps no other from running.
    place: Option<OwnedSemaphorePermit>,
}

/// Why a connection has left its thread.
enum Turn {
    Moves,
    Ends,
}

/// A connection, and what ends it with an error.
type Watched = Box<(Connection, BoxFuture<'static, Failure>)>;

async fn take_turn(watched: &mut Watched, reader: Option<&mut Reader>) -> Result<Turn> {
    let (connection, revoked) = &mut **watched;
    tokio::select! {
        biased;
        failure = revoked => Err(failure),
        turn = connection.run(reader) => turn,
    }
}

impl Connection {
    /// Serves a client that has logged in, and returns the error that it must still be told. `key` lets it cancel.
    pub fn serve(
        (reader, writer): (Reader, Writer),
        (session, settings, spawn): (Box<dyn Session>, Settings, Spawn),
        (cancellers, key): (&Cancellers, (i32, i32)),
        revoked: BoxFuture<'static, Failure>,
    ) -> BoxFuture<'static, io::Result<(Writer, Result<()>)>> {
        let ((sender, messages), canceller) = (mpsc::channel(1), Arc::<Canceller>::default());
        cancellers.register(key, &canceller);
        let (statements, portals, is_on_session_threads, has_declined, deferred, is_skipping) = Default::default();
        let connection = Connection {
            session,
            messages,
            writer,
            transaction: Transaction::new(settings),
            statements,
            portals,
            is_on_session_threads,
            has_declined,
            deferred,
            is_skipping,
            canceller,
            place: None,
        };
        Box::pin(alternate(Box::new((connection, revoked)), reader, sender, spawn, key))
    }

    /// With a reader it is on its own thread.
    async fn run(&mut self, mut reader: Option<&mut Reader>) -> Result<Turn> {
        self.is_on_session_threads = reader.is_none();
        let canceller = self.canceller.clone();
        while let Some(message) = self.next(reader.as_deref_mut()).await? {
            match message {
                Frontend::Terminate(_) => break,
                Frontend::Sync(_) => self.is_skipping = false,
                _ if self.is_skipping => continue,
                _ => {}
            }
            let (is_simple, is_sync) = (matches!(message, Frontend::Query(_)), matches!(message, Frontend::Sync(_)));
            let handled = {
                let panicked = |_| Err(Failure::new("XX000", "the statement panicked; see the peer's log"));
                let handling = pin!(AssertUnwindSafe(self.handle(&message)).catch_unwind());
                canceller.run(handling.map(|handled| handled.unwrap_or_else(panicked))).await
            };
            match handled {
                _ if canceller.is_closed() => break,
                Ok(()) => {}
                Err(failure) if failure.is_deferral() => {
                    self.deferred = Some(message);
                    return Ok(Turn::Moves);
                }
                Err(failure) if failure.is_fatal() => return Err(failure),
                Err(mut failure) => {
                    self.is_skipping = !is_simple && !is_sync;
                    self.portals.clear();
                    self.transaction.note_error(&mut *self.session, &mut failure);
                    self.writer.error(failure)?;
                    self.writer.flush().await?;
                }
            }
            self.has_declined = false;
            if is_simple || is_sync {
                self.ready().await?;
                if self.is_on_session_threads && !self.portals.values().any(Portal::computes_rows) {
                    return Ok(Turn::Moves);
                }
            }
            self.writer.relieve().await?;
        }
        Ok(Turn::Ends)
    }

    async fn next(&mut self, reader: Option<&mut Reader>) -> Result<Option<Frontend>> {
        match (self.deferred.take(), reader) {
            (Some(message), _) => Ok(Some(message)),
            (None, Some(reader)) if self.messages.is_empty() => reader.next(Phase::Session).await,
            (None, _) => self.messages.recv().await.transpose(),
        }
    }

    /// The session, for what needs its threads. A message calls this before it has any effect.
    pub(super) fn planner(&mut self) -> Result<&mut dyn Session> {
        if self.is_on_session_threads { Ok(&mut *self.session) } else { Err(Failure::deferral()) }
    }

    async fn greet(&mut self, (pid, secret): (i32, i32)) -> Result<()> {
        for (name, value) in settings::reported() {
            self.writer.push(Backend::ParameterStatus(ParameterStatus::new(name.to_owned(), value.to_owned())))?;
        }
        self.writer.push(Backend::BackendKeyData(BackendKeyData::new(pid, SecretKey::I32(secret))))?;
        self.ready().await
    }

    async fn ready(&mut self) -> Result<()> {
        let status = self.transaction.status();
        if status == TransactionStatus::Idle {
            self.transaction.settings.end_transaction();
            self.portals.clear();
        }
        self.writer.push(Backend::ReadyForQuery(ReadyForQuery::new(status)))?;
        Ok(self.writer.flush().await?)
    }

    async fn handle(&mut self, message: &Frontend) -> Result<()> {
        // The Sync after a refusal must not wait again.
        if self.is_on_session_threads && self.place.is_none() && !matches!(message, Frontend::Sync(_)) {
            self.place = Some(self.session.admit().await?);
        }
        match message {
            Frontend::Query(query) => self.simple_query(&query.query).await,
            Frontend::Parse(parse) => self.parse(parse),
            Frontend::Bind(bind) => self.bind(bind).await,
            Frontend::Describe(describe) => self.describe(describe).await,
            Frontend::Execute(execute) => self.execute(execute).await,
            Frontend::Close(close) => self.close(close),
            Frontend::Flush(_) => Ok(self.writer.flush().await?),
            Frontend::Sync(_) => Ok(()),
            // The rest of a COPY that has failed.
            Frontend::CopyData(_) | Frontend::CopyDone(_) | Frontend::CopyFail(_) => Ok(()),
            _ => Err(Failure::protocol("the login is over")),
        }
    }
}

async fn alternate(
    mut watched: Watched,
    mut reader: Reader,
    sender: mpsc::Sender<Result<Frontend>>,
    spawn: Spawn,
    key: (i32, i32),
) -> io::Result<(Writer, Result<()>)> {
    let canceller = watched.0.canceller.clone();
    let _closing = canceller.close_on_drop();
    let mut turn = watched.0.greet(key).await.map(|()| Turn::Moves);
    while let Ok(Turn::Moves) = turn {
        turn = take_turn(&mut watched, Some(&mut reader)).await;
        let Ok(Turn::Moves) = turn else { break };
        let (mut report, mut returned) = oneshot::channel();
        spawn(Box::pin(async move {
            let turn = tokio::select! {
                () = report.closed() => return,
                turn = take_turn(&mut watched, None) => turn,
            };
            if !matches!(turn, Ok(Turn::Moves)) {
                // Their queries belong to these threads.
                watched.0.portals.clear();
            }
            watched.0.place = None;
            drop(report.send((watched, turn)));
        }))?;
        (watched, turn) = tokio::select! {
            biased;
            returned = &mut returned => returned.map_err(io::Error::other)?,
            () = inbox::pass_on(&mut reader, &sender) => {
                drop((sender, _closing));
                let (watched, turn) = returned.await.map_err(io::Error::other)?;
                return Ok((watched.0.writer, turn.map(drop)));
            }
        };
    }
    Ok((watched.0.writer, turn.map(drop)))
}
