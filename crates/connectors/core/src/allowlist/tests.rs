use super::*;
use std::fs;
use std::os::unix::fs::symlink;

#[test]
fn files_outside_the_directories_are_refused_however_they_are_named() {
    let root = tempfile::tempdir().expect("a directory");
    let at = |name: &str| root.path().join(name);
    for name in ["in/sub", "in/data", "inner", "out"] {
        fs::create_dir_all(at(name)).expect("created");
    }
    symlink(at("out"), at("in/exit")).expect("linked");
    symlink(at("out/missing"), at("in/broken")).expect("linked");
    symlink(at("in/sub"), at("entrance")).expect("linked");
    let list = Allowlist::default().files([at("in")]).and_then(|list| list.protect(at("in/data"))).expect("valid");
    for name in ["in", "in/a.csv", "in/new/deep/*.csv", "in/sub/../a.csv", "entrance/a.csv"] {
        assert_eq!(list.check_file(&at(name)), Ok(()), "{name}");
    }
    let outside = ["inner", "in*", "in/../out", "in/exit/a", "in/broken", "in/new/../../out", "in/*/../../out/a"];
    for name in outside {
        let error = list.check_file(&at(name)).expect_err(name).to_string();
        assert!(error.contains("outside the directories"), "{name}: {error}");
    }
    assert!(list.check_file(&at("in/data/log")).expect_err("protected").to_string().contains("the peer itself"));
}

#[test]
fn a_key_stays_protected_when_its_link_moves() {
    let root = tempfile::tempdir().expect("a directory");
    let at = |name: &str| root.path().join(name);
    for name in ["old", "new"] {
        fs::write(at(name), "").expect("written");
    }
    symlink(at("old"), at("key")).expect("linked");
    let list = Allowlist::default().files(["*"]).and_then(|list| list.protect(at("key"))).expect("valid");
    assert_eq!(list.check_file(&at("new")), Ok(()));
    fs::remove_file(at("key")).and_then(|()| symlink(at("new"), at("key"))).expect("linked");
    assert!(list.check_file(&at("new")).is_err() && list.check_file(&at("old")).is_err());
}

#[test]
fn an_empty_list_allows_nothing_and_a_star_everything_unprotected() {
    let none = Allowlist::default().files([""; 0]).and_then(|list| list.urls([""; 0])).expect("valid");
    assert!(none.check_file(Path::new("/srv/a")).is_err() && none.check_url("https://search:9200").is_err());
    let all = none.clone().files(["*"]).and_then(|it| it.urls(["*"])).and_then(|it| it.protect("/srv/key"));
    let all = all.expect("valid");
    assert!(all.check_file(Path::new("/srv/a")).is_ok() && all.check_url("https://search:9200").is_ok());
    assert!(all.check_file(Path::new("/srv/key")).is_err());
    let stores = none.store("/srv/savepoints").and_then(|list| list.store("s3://lake/saved")).expect("valid");
    assert!(stores.check_file(Path::new("/srv/savepoints/a")).is_ok() && stores.check_url("s3://lake/saved/a").is_ok());
}

#[test]
fn a_url_matches_by_whole_hosts_ports_and_segments() {
    let allowed = ["s3://lake/events", "kafka://Broker", "https://search.test", "postgres://db/shop"];
    let list = Allowlist::default().urls(allowed).expect("valid");
    for url in ["s3a://lake/events/a", "kafka://broker:9092", "https://search.test:443/", "postgresql://db:5432/shop"] {
        assert_eq!(list.check_url(url), Ok(()), "{url}");
    }
    for url in [
        "s3://lake/events2",
        "s3://lake/events/../private",
        "s3://lake/events/%2e%2e%2fprivate",
        "s3://lake",
        "kafka://broker:9093",
        "http://search.test",
        "https://search.test.other.test",
        "https://search.test@other.test",
        "postgresql://db/other",
        "not a URL",
    ] {
        assert!(list.check_url(url).is_err(), "{url}");
    }
    assert!(Allowlist::default().urls(["/srv"]).is_err() && Allowlist::default().urls(["ftp://host"]).is_err());
}

#[test]
fn options_cannot_redirect_an_allowed_store() {
    let allowed = ["s3://lake", "s3://own?instance_credentials=true", "https://minio.test:9000"];
    let list = Allowlist::default().urls(allowed).expect("valid");
    let check = |url, name: &str, value: &str| list.check_store(url, &[(name.to_owned(), value.to_owned())].into());
    assert_eq!(check("s3://lake/a", "region", "eu-west-1"), Ok(()));
    assert_eq!(check("s3://lake/a", "aws_secret_access_key", "secret"), Ok(()));
    assert_eq!(check("s3://lake/a", "endpoint", "https://minio.test:9000"), Ok(()));
    assert_eq!(check("s3://own/a", "instance_credentials", "true"), Ok(()));
    for (name, value) in [
        ("endpoint", "https://other.test"),
        ("region", "other.test/#"),
        ("proxy_url", "https://minio.test:9000"),
        ("instance_credentials", "true"),
        ("aws_web_identity_token_file", "/srv/key"),
    ] {
        let error = check("s3://lake/a", name, value).expect_err(name).to_string();
        assert!(error.contains(name) && !error.contains(value), "{error}");
    }
    let only_files = Allowlist::default().files([""; 0]).expect("valid");
    let options = [("google_service_account".to_owned(), "/srv/key".to_owned())].into();
    assert!(only_files.check_store("gs://lake", &options).is_err());
}

#[test]
fn a_mysql_server_can_be_listed_without_its_usual_port() {
    let list = Allowlist::default().urls(["mysql://db/shop"]).unwrap();
    assert_eq!(["mysql://db:3306/shop", "mysql://db:3307/shop"].map(|url| list.check_url(url).is_ok()), [true, false]);
}
