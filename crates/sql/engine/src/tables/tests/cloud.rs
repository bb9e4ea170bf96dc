//! Object stores, OpenSearch and Kinesis in SQL, against the servers of `.ci/servers`.
#![allow(clippy::disallowed_methods)]

use super::servers::unique;
use super::{insert, plan, query, redact};
use keystead_testkit::require_server as server;

#[cfg(any(feature = "elasticsearch", feature = "kinesis"))]
fn curl(arguments: &[&str]) -> String {
    let output = std::process::Command::new("curl").args(["-sS", "--fail", "--noproxy", "*"]).args(arguments).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn partitioned_files_come_back(url: &str) {
    for format in ["csv", "parquet"] {
        let path = url.replacen('?', &format!("/{}?", unique(format)), 1);
        let tables = format!(
            "CREATE TABLE s (n INT, p STRING) WITH ('connector' = 'values', 'data' = '1,a/b; 2,é +; 3,a/b');
            CREATE TABLE t (n INT, p STRING, f STRING METADATA FROM 'file.path' VIRTUAL)
            WITH ('connector' = 'filesystem', 'path' = '{path}', 'format' = '{format}', 'partition.keys' = 'p');"
        );
        insert(&format!("{tables} INSERT INTO t SELECT * FROM s"));
        let rows = query(&format!("{tables} SELECT n, p FROM t WHERE f LIKE '%://%.{format}'")).unwrap();
        assert_eq!(rows, ["1|a/b", "2|é +", "3|a/b"]);
    }
}

#[test]
fn s3_holds_partitioned_tables() {
    server("KEYSTEAD_TEST_S3").inspect(|url| partitioned_files_come_back(url));
}

#[test]
fn hdfs_holds_partitioned_tables() {
    server("KEYSTEAD_TEST_HDFS").inspect(|url| partitioned_files_come_back(url));
}

#[test]
fn plans_and_labels_show_no_secret() {
    let files = "'connector' = 'filesystem', 'format' = 'csv', 'path' =";
    let mut options =
        vec![format!("{files} 's3://b/d?endpoint=http://127.0.0.1:1&access_key_id=hunter2&secret_access_key=hunter2'")];
    if cfg!(feature = "elasticsearch") {
        let login = "'username' = 'me', 'password' = 'hunter2'";
        options
            .push(format!("'connector' = 'elasticsearch-7', 'hosts' = 'http://127.0.0.1:1', 'index' = 'i', {login}"));
    }
    if cfg!(feature = "kinesis") {
        options.push(
            "'connector' = 'kinesis', 'stream' = 's', 'format' = 'csv', 'aws.endpoint' = 'http://127.0.0.1:1',
            'aws.credentials.basic.accesskeyid' = 'hunter2', 'aws.credentials.basic.secretkey' = 'hunter2'"
                .to_owned(),
        );
    }
    for options in options {
        let plan = plan(&format!("CREATE TABLE t (n INT) WITH ({options}); INSERT INTO t VALUES (1)")).unwrap();
        let dataflow = crate::dataflow::build(&plan, &Default::default()).unwrap();
        let labels: Vec<_> = dataflow.graph().nodes.iter().map(|node| &node.label).collect();
        let shown = format!("{plan:?} {labels:?}");
        assert!(!shown.contains("hunter2"), "{shown}");
    }
    assert_eq!(redact("path", "az://c/d?account_key=hunter2"), "az://c/d");
}

#[cfg(feature = "elasticsearch")]
#[test]
fn opensearch_takes_upserts_and_deletes_in_indexes_named_by_columns() {
    let Some(url) = server("KEYSTEAD_TEST_OPENSEARCH") else { return };
    let (name, columns) = (unique("sql"), "a INT, b STRING, due DATE");
    let data = "+I,1,x,2024-01-31; +I,2,y,2024-01-31; +I,3,z,2024-01-01; -U,1,x,2024-01-31; +U,1,x,2024-02-01; \
        -D,2,y,2024-01-31";
    insert(&format!(
        "{} CREATE TABLE t ({columns}, PRIMARY KEY (a, b) NOT ENFORCED)
        WITH ('connector' = 'opensearch', 'hosts' = '{url}', 'index' = '{name}-{{due|yyyy.MM}}');
        INSERT INTO t SELECT * FROM s",
        super::changelog("s", columns, data)
    ));
    curl(&["-XPOST", &format!("{url}/{name}-*/_refresh")]);
    let found: serde_json::Value = serde_json::from_str(&curl(&[&format!("{url}/{name}-*/_search?sort=a")])).unwrap();
    let line = |hit: &serde_json::Value| format!("{} {} {}", hit["_index"], hit["_id"], hit["_source"]["due"]);
    let lines: Vec<_> = found["hits"]["hits"].as_array().unwrap().iter().map(line).collect();
    assert_eq!(
        lines,
        [format!(r#""{name}-2024.02" "1_x" "2024-02-01""#), format!(r#""{name}-2024.01" "3_z" "2024-01-01""#)]
    );
}

#[cfg(feature = "kinesis")]
#[test]
fn kinesis_records_come_back_with_their_keys() {
    use keystead_stream::testing::Setup;
    let Some(url) = server("KEYSTEAD_TEST_KINESIS") else { return };
    let name = unique("sql");
    let (target, kind) =
        ("-HX-Amz-Target: Kinesis_20131202.CreateStream", "-HContent-Type: application/x-amz-json-1.1");
    let body = format!(r#"{{"StreamName": "{name}", "ShardCount": 2}}"#);
    curl(&["--aws-sigv4", "aws:amz:us-east-1:kinesis", "--user", "keystead:test", target, kind, "-d", &body, &url]);
    let tables = format!(
        "CREATE TABLE s (n INT, s STRING) WITH ('connector' = 'values', 'data' = '1,a; 2,b; 3,c');
        CREATE TABLE t (n INT, s STRING, k STRING METADATA FROM 'partition-key' VIRTUAL) WITH (
            'connector' = 'kinesis', 'stream.arn' = 'arn:aws:kinesis:us-east-1:123456789012:stream/{name}',
            'aws.endpoint' = '{url}', 'aws.credentials.basic.accesskeyid' = 'keystead',
            'aws.credentials.basic.secretkey' = 'test', 'format' = 'json', 'partition.keys' = 's,n',
            'source.init.position' = 'AT_TIMESTAMP', 'source.init.timestamp' = '2020-01-01T00:00:00.000Z');"
    );
    insert(&format!("{tables} INSERT INTO t SELECT * FROM s"));
    let plan = plan(&format!("{tables} SELECT * FROM t")).unwrap();
    for setup in Setup::both() {
        let mut harness = super::start(&plan, setup).unwrap();
        harness.read("scan-t", 100).unwrap();
        assert_eq!(super::result(&mut harness, &plan), ["1|a|a|1", "2|b|b|2", "3|c|c|3"]);
    }
}
