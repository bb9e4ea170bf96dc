//! The Redis protocol and commands.
