//! The crate, tested through its public interface.

mod api;
mod windows;
