//! One contract for every store, and what URLs are refused. No test reads credentials from the environment.

use super::*;
use std::net::TcpListener;

fn keeps_the_contract(root: &Store) {
    let store = root.child("a b/date=1").expect("a folder");
    assert_eq!((store.get("x"), store.size("x"), store.list()), (Ok(None), Ok(None), Ok(Vec::new())));
    for (name, content) in [("x", "old"), ("x", "0123456789"), ("sub/y+ü", "y")] {
        store.put(name, content.into()).expect("stores");
    }
    root.put("a b/date=10/other", "z".into()).expect("stores");
    assert_eq!((store.get("x"), store.size("x")), (Ok(Some("0123456789".into())), Ok(Some(10))));
    assert_eq!(store.get_range("x", 2..5), Ok(Some("234".into())));
    assert_eq!(store.get_range("x", 8..50), Ok(Some("89".into())));
    let listed: Vec<_> = store.list().expect("lists").into_iter().map(|it| (it.name, it.bytes)).collect();
    assert_eq!(listed, [("sub/y+ü".to_owned(), 1), ("x".to_owned(), 10)]);
    assert_eq!(store.folders(), Ok(vec!["sub".to_owned()]));
    let (parent, name) = store.parent().expect("a parent");
    assert_eq!((parent.get("date=10/other"), name.as_str()), (Ok(Some("z".into())), "date=1"));
    assert_eq!(["a", "b"].map(|content| store.put_once("once", content.into())), [Ok("a".into()), Ok("a".into())]);
    assert_eq!(store.get("once"), Ok(Some("a".into())));
    for name in ["x", "x", "sub/y+ü", "once"] {
        store.delete(name).expect("deletes");
    }
    assert_eq!(store.list(), Ok(Vec::new()));
    assert_eq!(store.get("../date=10/other").map_err(|error| error.kind()), Err(ErrorKind::Invalid));
}

#[test]
fn directories_and_memory_keep_the_contract() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = Store::open(directory.path().join("50% #1").to_str().expect("UTF-8")).expect("opens");
    keeps_the_contract(&store);
    assert_eq!(Store::open(&store.url()).expect("opens").get("a b/date=10/other"), Ok(Some("z".into())));
    keeps_the_contract(&MemoryStores::default().open("s3://bucket/dir").expect("opens"));
}

#[test]
fn s3_keeps_the_contract_and_names_what_is_wrong() {
    let Some(url) = keystead_testkit::require_server("KEYSTEAD_TEST_S3") else { return };
    let folder = format!("contract-{}", std::process::id());
    keeps_the_contract(&Store::open(&url).and_then(|bucket| bucket.child(&folder)).expect("opens"));
    let wrong = Store::open(&format!("{url}&secret_access_key=not-the-secret")).expect("opens");
    for error in [wrong.put("x", "x".into()).expect_err("denied"), wrong.list().expect_err("denied")] {
        assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("denies access"), "{error}");
    }
    let missing = Store::open(&url.replacen("s3://", "s3://no-", 1)).expect("opens").list().expect_err("no bucket");
    assert!(missing.cause().contains("bucket does not exist"), "{missing}");
}

#[cfg(feature = "hdfs")]
#[test]
fn hdfs_keeps_the_contract_and_names_what_is_wrong() {
    let Some(url) = keystead_testkit::require_server("KEYSTEAD_TEST_HDFS") else { return };
    let folder = format!("contract-{}", std::process::id());
    let store = Store::open(&url).and_then(|root| root.child(&folder)).expect("opens");
    keeps_the_contract(&store);
    store.put("p=a%2Fb&c;d/50% #1?", "x".into()).expect("stores");
    assert_eq!(store.get("p=a%2Fb&c;d/50% #1?"), Ok(Some("x".into())));
    assert!(store.list().expect("lists").iter().any(|it| it.name == "p=a%2Fb&c;d/50% #1?"));
    assert_eq!(store.size("a b"), Ok(None));
    store.put("empty", Bytes::new()).expect("stores");
    assert_eq!(store.get("empty"), Ok(Some(Bytes::new())));
    let below_a_file = store.put("empty/x", "x".into()).expect_err("refused");
    assert_eq!(below_a_file.kind(), ErrorKind::Fatal, "{below_a_file}");
    let denied = Store::open(&format!("{url}&user=guest")).expect("opens").put("x", "x".into()).expect_err("denied");
    assert!(denied.kind() == ErrorKind::Fatal && denied.cause().contains("denies access"), "{denied}");

    // An object that is being replaced is never missing or short.
    let content = Bytes::from(vec![7; 3 << 20]);
    store.put("large", content.clone()).expect("stores");
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..3).try_for_each(|_| store.put("large", content.clone())));
        while !writer.is_finished() {
            assert_eq!(store.size("large"), Ok(Some(3 << 20)));
        }
        writer.join().expect("ends").expect("stores");
    });
}

#[test]
fn a_server_that_hangs_up_is_unavailable_and_no_secret_is_shown() {
    let server = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = server.local_addr().expect("an address");
    let url = format!("s3://b/d?endpoint=http://{endpoint}&access_key_id=my-id&secret_access_key=top+secret&retries=0");
    let store = Store::open(&url).expect("opens");
    let error = std::thread::scope(|scope| {
        scope.spawn(|| drop(server.accept()));
        store.get("x").expect_err("no answer")
    });
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert_eq!(redact(&url), format!("s3://b/d?endpoint=http://{endpoint}&retries=0"));
    assert!(!format!("{error} {store:?}").contains("top"), "{error}");
    assert_eq!(Address::parse(&url, &[]).expect("parses").options["secret_access_key"], "top+secret");
}

#[test]
fn wrong_urls_and_missing_credentials_are_refused_before_anything_is_sent() {
    let refusal = |url: &str| {
        let connected = Address::parse(url, &[]).and_then(|it| clients::connect(&it, &clients::Variables::new()));
        connected.err().filter(|error| error.kind() == ErrorKind::Invalid).expect(url).to_string()
    };
    for (url, says) in [
        ("", "1 to 8192 bytes"),
        ("ftp://host/dir", "no store for ftp://"),
        ("hdfs://host/dir", "webhdfs://"),
        ("file://dir/sub", "three slashes"),
        ("s3:///dir", "no bucket"),
        ("s3://me:hunter2@bucket/dir", "no user name"),
        ("s3://bucket/dir?endpoint=http://127.0.0.1:1", "no credentials"),
        ("s3://bucket/dir?endpiont=x", "no option \"endpiont\""),
        ("s3://bucket/dir?endpoint=nowhere", "not an HTTP URL"),
        ("s3://bucket/dir?retries=many", "retries"),
        ("gs://bucket/dir", if cfg!(feature = "gcs") { "no credentials" } else { "--features gcs" }),
        ("az://container/dir", if cfg!(feature = "azure") { "no credentials" } else { "--features azure" }),
        ("webhdfs://127.0.0.1:1/dir?x=1", if cfg!(feature = "hdfs") { "no option" } else { "--features hdfs" }),
    ] {
        let refusal = refusal(url);
        assert!(refusal.contains(says) && !refusal.contains("hunter2"), "{url}: {refusal}");
    }
}

#[cfg(feature = "azure")]
#[test]
fn azure_uses_the_machines_identity_only_when_asked_to() {
    let connects = |options: &str, variables: &[(&str, &str)]| {
        let address = Address::parse(&format!("az://container/dir?account_name=a&{options}"), &[]).expect("parses");
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        clients::connect(&address, &variables).is_ok()
    };
    let key = ("AZURE_STORAGE_ACCOUNT_KEY", "eA==");
    for kind in ["managed_identity", "azure_cli"] {
        assert!(!connects(&format!("access_key=eA%3D%3D&credential_type={kind}"), &[]), "{kind}");
        assert!(!connects("retries=0", &[key, ("AZURE_CREDENTIAL_TYPE", kind)]), "{kind}");
        assert!(connects(&format!("instance_credentials=true&credential_type={kind}"), &[]), "{kind}");
    }
    assert!(connects(&format!("encryption_key={}%3D", "A".repeat(43)), &[key]));
}
