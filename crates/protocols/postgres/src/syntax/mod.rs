//! Postgres' grammar, for queries of the catalogue and the statements that manage a connection. It never backtracks.

mod control;
mod copy;
mod expressions;
pub(crate) mod keywords;
mod lexer;
mod parser;
mod queries;
pub(crate) mod tree;

pub use control::{Control, Modes};
pub use copy::CopyTo;
pub(crate) use expressions::BARE_FUNCTIONS;
pub use parser::Parser;
