//! The Rust client, used by applications and by the command line.
//!
//! It runs map operations, tasks and cluster queries; replies identify the peer that served them and how. The client
//! caches partition leaders and sends requests directly to them, batched by count and time. It retries through
//! failovers without executing a write twice, because each write keeps its session number until it gets a reply. It
//! never reads the wall clock, never retries errors that the error table marks as final, and bounds the requests in
//! flight.

pub use keystead_client::{
    AtomicBatch, Backups, BatchOutcome, CallOptions, Client, ClientBuilder, ClientConfig, Codec, Conditional,
    ConnectOptions, Deleted, Entry, FromKey, Identity, Json, MapKey, Msgpack, NewToken, Number, OnProgress, Page,
    PartitionChange, Partitioning, Pipelines, Plain, Progress, Pusher, Removed, Replaced, RunningPipeline, Schema,
    Size, SqlColumn, SqlResult, SqlRow, SqlSession, StateQuery, StateScan, SubmitOptions, Subscriber,
    SubscriptionToken, Table, TableChanges, TaskAnswer, TokenInfo, Touched, Transacted, Transaction,
    TransactionContext, TypedChange, TypedEvent, TypedMap, TypedOptions, TypedWatch, UserInfo, Users, Watch,
    WatchBuilder, Written, shown_key,
};

pub(crate) use keystead_client::*;
