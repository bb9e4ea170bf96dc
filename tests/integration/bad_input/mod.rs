//! Bad input of every kind must yield a clear error with a code, and never a panic, data loss or unbounded memory use.
//! Each test also checks the message that users see.
#![cfg(target_os = "linux")]

mod damage;
mod directory;
mod disk;
mod movement;
mod options;
mod overload;
mod process;
mod quorum;
mod refusals;
mod requests;
mod silent;
mod skew;
mod state;
mod sweep;
mod table;
