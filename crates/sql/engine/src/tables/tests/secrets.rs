//! The connectors, with placeholders for their secrets.

use crate::tables::{self, CONNECTORS};
use keystead_connectors::secrets::PLACEHOLDER;
use keystead_connectors::sql::Table;
use keystead_sql_streaming::tables::secrets::{self, Resolver};
use keystead_sql_streaming::tables::values;
use keystead_sql_types::data::{Column, SqlType};

/// A table with the options in `key=value key=value`.
fn table(options: &str) -> Table {
    let pairs = options.split_whitespace().filter_map(|pair| pair.split_once('='));
    Table {
        options: pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        ..values("t", vec![Column::new("a", SqlType::String)], Vec::new())
    }
}

#[test]
fn every_connector_takes_the_placeholders() {
    for options in [
        "connector=jdbc url=postgresql://h/d table-name=t secret:username=a secret:password=a",
        "connector=filesystem format=json path=s3://b/d secret:path.access_key_id=a secret:path.secret_access_key=a",
        "connector=http format=json url=https://h/p secret:http.sink.header.Authorization=a secret:url.key=a",
        #[cfg(feature = "kafka")]
        "connector=kafka topic=t properties.bootstrap.servers=h:1 secret:properties.sasl.jaas.config=a
        secret:properties.ssl.keystore.key=a format=avro-confluent avro-confluent.url=http://h
        avro-confluent.basic-auth.credentials-source=USER_INFO secret:avro-confluent.basic-auth.user-info=a",
        #[cfg(feature = "elasticsearch")]
        "connector=elasticsearch hosts=http://h:1 index=i secret:api-key=a",
        #[cfg(feature = "kinesis")]
        "connector=kinesis stream=s aws.region=r format=json secret:aws.credentials.basic.accesskeyid=a
        secret:aws.credentials.basic.secretkey=a",
    ] {
        let table = table(options);
        tables::check(&table).unwrap();
        let target = CONNECTORS.find(&table).unwrap().target(&Resolver::placeholders(&table)).unwrap();
        assert!(!target.label.contains(PLACEHOLDER), "{options}");
        assert!(secrets::has_any(&table), "{options}");
    }
}
