//! The list of the connectors to other systems. A new connector needs its line here.

use keystead_connectors::sql::Connector;
use keystead_sql_streaming::tables::Connectors;

/// The connectors of this build.
pub(crate) const CONNECTORS: Connectors = Connectors { available: AVAILABLE, features: FEATURES };

const AVAILABLE: &[(&str, &dyn Connector)] = &[
    #[cfg(feature = "elasticsearch")]
    ("elasticsearch", &keystead_elasticsearch::sql::Elasticsearch),
    #[cfg(feature = "elasticsearch")]
    ("elasticsearch-7", &keystead_elasticsearch::sql::Elasticsearch),
    #[cfg(feature = "elasticsearch")]
    ("elasticsearch-8", &keystead_elasticsearch::sql::Elasticsearch),
    #[cfg(feature = "elasticsearch")]
    ("opensearch", &keystead_elasticsearch::sql::Elasticsearch),
    #[cfg(feature = "elasticsearch")]
    ("opensearch-2", &keystead_elasticsearch::sql::Elasticsearch),
    ("filesystem", &keystead_files::sql::Filesystem),
    ("http", &keystead_http::sql::Http),
    ("http-async-sink", &keystead_http::sql::Http),
    ("http-sink", &keystead_http::sql::Http),
    ("rest-lookup", &keystead_http::sql::Http),
    #[cfg(feature = "iceberg")]
    ("iceberg", &keystead_iceberg::sql::Iceberg),
    ("jdbc", &keystead_mysql::sql::MySqlJdbc),
    ("jdbc", &keystead_postgres::sql::Jdbc),
    #[cfg(feature = "kafka")]
    ("kafka", &keystead_kafka::sql::Kafka),
    #[cfg(feature = "kafka")]
    ("upsert-kafka", &keystead_kafka::sql::Kafka),
    #[cfg(feature = "kinesis")]
    ("kinesis", &keystead_kinesis::sql::Kinesis),
    ("mysql-cdc", &keystead_mysql::sql::MySqlCdc),
    ("postgres-cdc", &keystead_postgres::sql::PostgresCdc),
];

const FEATURES: &[(&str, &str)] = &[
    ("kafka", "kafka"),
    ("upsert-kafka", "kafka"),
    ("elasticsearch", "elasticsearch"),
    ("elasticsearch-7", "elasticsearch"),
    ("elasticsearch-8", "elasticsearch"),
    ("opensearch", "elasticsearch"),
    ("opensearch-2", "elasticsearch"),
    ("iceberg", "iceberg"),
    ("kinesis", "kinesis"),
];
