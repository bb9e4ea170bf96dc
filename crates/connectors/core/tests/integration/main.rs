//! The connectors, tested through their public interface.

mod files;
mod servers;
