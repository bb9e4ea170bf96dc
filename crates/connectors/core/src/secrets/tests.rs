//! Reading secrets within an allowlist, and connectors whose secrets change.

use super::*;
use crate::Allowlist;
use keystead_stream::{BatchId, Error, ErrorKind, Next, Result, Sink, Source, SplitReader, Timestamp};
use parking_lot::Mutex;
use std::fs;
use std::sync::Arc;

#[test]
fn only_allowed_files_are_read() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    fs::create_dir(path("in")).unwrap();
    ["in/a", "in/key", "inside"].iter().for_each(|name| fs::write(path(name), "hush").unwrap());
    std::os::unix::fs::symlink(path("inside"), path("in/link")).unwrap();
    let list = Allowlist::default().secrets(path("in").to_str()).unwrap().protect(path("in/key")).unwrap();
    let read = |name: &str| Secret::file(path(name)).read_within(&list).map_err(|error| error.kind());
    for name in ["inside", "in/../inside", "in/link", "in/key", "missing"] {
        assert_eq!(read(name), Err(ErrorKind::Fatal), "{name}");
    }
    assert_eq!(Secret::file(path("in/a")).read().unwrap_err().kind(), ErrorKind::Fatal);
    assert_eq!([read("in"), read("in/missing")], [const { Err(ErrorKind::Unavailable) }; 2]);

    let longest = "x".repeat(MAX_VALUE_BYTES);
    for (content, value) in [
        (&b" a \n"[..], Some(" a ")),
        (b"a\n\n", Some("a\n")),
        (b"\xef\xbb\xbfa\r\n", Some("a")),
        (format!("\u{feff}{longest}\r\n").as_bytes(), Some(&*longest)),
        (format!("\u{feff}{longest}\r\nx").as_bytes(), None),
        (b"\n", None),
        (b"\xff", None),
    ] {
        fs::write(path("in/a"), content).unwrap();
        assert_eq!(read("in/a"), value.map(str::to_owned).ok_or(ErrorKind::Unavailable));
    }
}

#[test]
fn a_link_whose_target_is_being_replaced_is_waited_for() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    // A volume of Kubernetes, as a reader sees it that has followed `..data` just before a change.
    std::os::unix::fs::symlink("..data/key", path("key")).unwrap();
    std::os::unix::fs::symlink("..1", path("..data")).unwrap();
    let read = |(allowed, name)| {
        let list = Allowlist::default().secrets(path(allowed).to_str()).unwrap();
        Secret::file(path(name)).read_within(&list).map_err(|error| error.kind())
    };
    let setups = [("", "key"), ("key", "key"), ("", "..data/key")];
    assert_eq!(setups.map(read), [const { Err(ErrorKind::Unavailable) }; 3]);
    fs::create_dir(path("..1")).unwrap();
    fs::write(path("..1/key"), "hush").unwrap();
    assert_eq!(setups.map(|setup| read(setup).unwrap()), ["hush"; 3]);
}

#[test]
fn only_allowed_variables_are_read() {
    let read = |name: &str, place: &str| {
        Secret::variable(name).read_within(&Allowlist::default().secrets([place]).unwrap()).map_err(|it| it.kind())
    };
    for place in ["env:PATH", "env:PA*"] {
        assert_eq!(read("PATH", place).ok(), std::env::var("PATH").ok());
    }
    assert_eq!(read("PATH", "env:PA"), Err(ErrorKind::Fatal));
    assert_eq!(read("KEYSTEAD_SECRET_=\0", "/"), Err(ErrorKind::Unavailable));
    for place in ["*", "relative", "env:", "env:A*B", "/a/*"] {
        assert!(Allowlist::default().secrets([place]).is_err(), "{place}");
    }
}

type Shared = Arc<Mutex<&'static str>>;

/// Its server takes one password, and quotes any other.
#[derive(Clone)]
struct Client {
    server: Shared,
    password: String,
    remedy: &'static str,
}

impl Client {
    fn call(&self) -> Result<()> {
        let refusal = Error::new(ErrorKind::Fatal, format!("{} is wrong", self.password)).with_remedy(self.remedy);
        if *self.server.lock() == self.password { Ok(()) } else { Err(refusal) }
    }
}

impl Sink<()> for Client {
    fn describe(&self) -> String {
        self.password.clone()
    }

    fn publish(&self, _: &BatchId, _: Vec<(Timestamp, ())>) -> Result<()> {
        self.call()
    }
}

impl Source for Client {
    type Event = ();

    fn describe(&self) -> String {
        self.password.clone()
    }

    fn open(&self, _: u32, _: Option<&[u8]>) -> Result<Box<dyn SplitReader<()>>> {
        Ok(Box::new(self.clone()))
    }
}

impl SplitReader<()> for Client {
    fn next(&mut self, _: Timestamp) -> Result<Next<()>> {
        self.call().map(Next::Event)
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }
}

/// A secret's value, the secret, and a client of a server that takes that value.
fn setting(remedy: &'static str) -> (Shared, Secret, Client) {
    let [value, server] = ["first"; 2].map(|text| Arc::new(Mutex::new(text)));
    let client = Client { server, password: String::new(), remedy };
    (value.clone(), Secrets::new(move |_| Ok(value.lock().to_string())).named("s"), client)
}

#[test]
fn a_sink_waits_between_the_change_of_its_server_and_that_of_its_secret() {
    let (value, secret, client) = setting("check the password");
    let server = client.server.clone();
    let sink = sink([secret], move |[password]| Ok(Client { password: password.into(), ..client.clone() })).unwrap();
    let id = BatchId { pipeline: "p".into(), launch: 1, sink: "s".into(), partition: 0, number: 0 };
    sink.publish(&id, Vec::new()).unwrap();
    *server.lock() = "second";
    let error = sink.publish(&id, Vec::new()).unwrap_err();
    assert_eq!((error.kind(), error.cause()), (ErrorKind::Unavailable, "****** is wrong"));
    *value.lock() = "second";
    sink.publish(&id, Vec::new()).unwrap();
    assert_eq!(sink.describe(), PLACEHOLDER);
}

#[test]
fn another_error_is_retried_only_if_the_secret_has_changed() {
    let (value, secret, client) = setting("did you mean 'password'?");
    let server = client.server.clone();
    let source = source([secret], move |[it]| Ok(Client { password: it.into(), ..client.clone() })).unwrap();
    let mut reader = source.open(0, None).unwrap();
    *server.lock() = "second";
    assert_eq!(reader.next(Timestamp(0)).unwrap_err().kind(), ErrorKind::Fatal);
    *value.lock() = "second";
    let error = reader.next(Timestamp(0)).unwrap_err();
    assert_eq!((error.kind(), error.cause()), (ErrorKind::Unavailable, "****** is wrong"));
    assert!(matches!(source.open(0, None).unwrap().next(Timestamp(0)), Ok(Next::Event(()))));
}

#[test]
fn a_build_is_kept_until_its_secret_changes_and_then_replaced_without_an_error() {
    let (value, secret, _) = setting("");
    let rotating = Rotating::new(vec![secret], |values| Ok(values.concat()));
    let current = || rotating.with(|built| Ok(built.clone())).unwrap();
    let first = current();
    assert!(Arc::ptr_eq(&first, &current()));
    *value.lock() = "second";
    let mut later = (0..600).inspect(|_| std::thread::sleep(std::time::Duration::from_millis(50)));
    assert!(later.any(|_| current().inner == "second"));
}

#[test]
fn a_token_is_hidden_also_without_its_scheme() {
    let error = Error::failed("bad token hush-1").at("hush");
    assert_eq!(hide(&error, &["hush".into(), "Bearer hush-1".into()]).to_string(), "bad token ****** (******)");
}

#[test]
fn the_path_of_a_webhook_is_hidden_also_without_its_host() {
    for url in ["https://h/to/hush", "https://h/to/hush?a=b"] {
        assert_eq!(hide(&Error::failed("Cannot POST /to/hush"), &[url.into()]).cause(), "Cannot POST /******");
    }
}
