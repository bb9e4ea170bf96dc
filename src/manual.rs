//! Makes doctests of the Rust blocks in the README and the manual.
//!
//! rustdoc merges them into one executable. A block has a `main` that runs, or is `no_run` and only compiled.

#[doc = include_str!("../README.md")]
struct Readme;

#[doc = include_str!("../docs/FIRST-PIPELINE.md")]
struct FirstPipeline;

#[doc = include_str!("../docs/EMBEDDING.md")]
struct Embedding;

#[doc = include_str!("../docs/TRANSACTIONS.md")]
struct Transactions;

#[cfg(feature = "sql")]
#[doc = include_str!("../docs/SQL-QUERIES.md")]
struct SqlQueries;

#[cfg(feature = "sql")]
#[doc = include_str!("../docs/SQL-FUNCTIONS.md")]
struct SqlFunctions;

#[doc = include_str!("../docs/PIPELINES.md")]
struct Pipelines;

#[doc = include_str!("../docs/WINDOWS.md")]
struct Windows;

#[doc = include_str!("../docs/JOINS.md")]
struct Joins;

#[doc = include_str!("../docs/GRAPHS.md")]
struct Graphs;

#[doc = include_str!("../docs/ITERATION.md")]
struct Iteration;

#[doc = include_str!("../docs/RUNNING.md")]
struct Running;

#[doc = include_str!("../docs/SAVEPOINTS.md")]
struct Savepoints;

#[doc = include_str!("../docs/FILES.md")]
struct Files;

#[doc = include_str!("../docs/OBJECT-STORES.md")]
struct ObjectStores;

#[cfg(feature = "kafka")]
#[doc = include_str!("../docs/KAFKA.md")]
struct Kafka;

#[doc = include_str!("../docs/POSTGRES.md")]
struct Postgres;

#[cfg(feature = "cdc")]
#[doc = include_str!("../docs/POSTGRES-CDC.md")]
struct PostgresCdc;

#[cfg(feature = "mysql")]
#[doc = include_str!("../docs/MYSQL.md")]
struct Mysql;

#[cfg(feature = "mysql")]
#[doc = include_str!("../docs/MYSQL-CDC.md")]
struct MysqlCdc;

#[cfg(all(feature = "schemas", feature = "kafka"))]
#[doc = include_str!("../docs/AVRO.md")]
struct Avro;

#[cfg(all(feature = "schemas", feature = "kafka"))]
#[doc = include_str!("../docs/PROTOBUF.md")]
struct Protobuf;

#[cfg(feature = "http")]
#[doc = include_str!("../docs/HTTP.md")]
struct Http;

#[cfg(feature = "iceberg")]
#[doc = include_str!("../docs/ICEBERG.md")]
struct Iceberg;

#[doc = include_str!("../docs/SECRETS.md")]
struct Secrets;

#[cfg(feature = "elasticsearch")]
#[doc = include_str!("../docs/ELASTICSEARCH.md")]
struct Elasticsearch;

#[cfg(feature = "kinesis")]
#[doc = include_str!("../docs/KINESIS.md")]
struct Kinesis;
