//! Process functions: user code with state, timers and side outputs, on one stream or on two.

mod broadcast;
mod connect;
mod context;
mod keyed;
mod operator;
mod side;
mod unkeyed;

pub use broadcast::{BroadcastStream, KeyedBroadcastProcess};
pub use connect::{Connected, KeyedCoProcess};
pub use context::{Broadcasting, Keyed, StageContext, Unkeyed};
pub use keyed::KeyedProcess;
pub use side::{ProcessStream, SideOutput};
pub use unkeyed::Process;

pub(crate) use side::SideSpec;
