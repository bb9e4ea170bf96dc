//! The promises to users of 889cc2e, version 0.1.1: its documented API compiles and runs, and its data opens.
//!
//! A signature is pinned by a function that has the released signature and forwards to the item. Such functions only
//! have to compile. Items whose signature names a hidden type are left out.

/// Requires each of these traits of a type.
macro_rules! implements {
    ($type:ty => $($trait:ident)*) => {{
        #[allow(unused_imports)]
        use {
            serde::{Serialize, de::DeserializeOwned},
            std::{error::Error, fmt::Debug, fmt::Display, hash::Hash, str::FromStr},
        };
        fn check<T: $($trait +)*>() {}
        check::<$type>();
    }};
}

mod connectors;
// The archived pipeline reads its input through `/proc`.
#[cfg(all(feature = "sql", target_os = "linux"))]
mod data;
mod engine;
mod globs;
mod grid;
mod grpc;
mod paths;
mod program;
mod shapes;
#[cfg(feature = "sql")]
mod sql;
mod stream;
mod traits;

/// Requires the type of a field.
fn is<T: ?Sized>(_: &T) {}

/// A dependent's type, which takes its associated types from another implementor.
struct Mine<T>(T);
