//! What a connection needs from the SQL engine.

use super::values::Arguments;
use super::wire::{Result, Writer};
use super::{Messages, Running, Transaction};
use crate::Type;
use crate::codec::Field;
use crate::settings::Settings;
use crate::syntax::Control;
use keystead_sql_streaming::budget::Budget;
use keystead_sql_tables::plan::{Direct, Plan, Template};
use std::any::Any;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;

/// A statement as its [`Session`] has parsed it.
pub trait Parsed: Any + Send + Sync {
    fn parameters(&self) -> usize;

    fn is_query(&self) -> bool;
}

pub enum Command {
    Control(Control),
    Other(Box<dyn Parsed>),
}

/// The connection, while a statement starts.
pub struct Client<'a> {
    pub messages: &'a mut Messages,
    pub writer: &'a mut Writer,
    pub transaction: &'a mut Transaction,
}

/// Only `direct`, `begin`, `end` and `discard` are called outside of the engine's threads.
#[async_trait::async_trait]
pub trait Session: Send + 'static {
    /// Unless the session's names may mean something else than in other sessions.
    fn direct(&self) -> Option<&Direct>;

    /// Has the following statements run in a new transaction.
    fn begin(&mut self) -> Result<Arc<dyn keystead_sql_tables::Transaction>>;

    /// Has them run by themselves again.
    fn end(&mut self);

    /// Drops the temporary objects, and perhaps the engine's settings.
    fn discard(&mut self, is_all: bool);

    /// Waits for a place among the statements that run on the engine's threads.
    async fn admit(&mut self) -> Result<OwnedSemaphorePermit>;

    /// The budget of a new statement.
    fn budget(&self) -> Budget;

    fn parse(&self, text: &str) -> Result<Vec<(Option<Template>, Command)>>;

    /// Makes a template's plan, if it suits one, and caches the outcome.
    async fn plan(&mut self, template: &Template) -> Result<Option<Arc<Plan>>>;

    /// Gives types to the parameters that have none, where the command implies one.
    async fn infer(&mut self, command: &dyn Parsed, types: &mut [Type], settings: &Settings) -> Result<()>;

    /// The fields of a command's result, without running it.
    async fn describe(
        &mut self,
        command: &dyn Parsed,
        arguments: &Arguments,
        settings: &Settings,
    ) -> Result<Option<Vec<Field>>>;

    async fn start(&mut self, command: &dyn Parsed, arguments: &Arguments, client: Client<'_>) -> Result<Running>;
}
