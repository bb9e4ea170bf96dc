//! Certificates, loading, reloading, and real handshakes over in-memory connections.

use super::cert::{self, Identity};
use super::*;
use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use std::io;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

const HOUR: i64 = 3600;

/// A CA, and a directory for files.
struct Pki {
    ca: Identity,
    dir: TempDir,
}

impl Pki {
    fn new() -> Self {
        Pki { ca: cert::create_ca("grid", 30).unwrap(), dir: tempfile::tempdir().unwrap() }
    }

    fn peer(&self, name: &str) -> Identity {
        cert::create_peer(&self.ca, name, &["peer.example", "*.grid.example", "10.0.0.1"], 10).unwrap()
    }

    fn with_usage(&self, usages: Vec<ExtendedKeyUsagePurpose>) -> Identity {
        cert::issue(&self.ca, "other", vec!["localhost".into()], cert::now() - HOUR..cert::now() + HOUR, usages)
            .unwrap()
    }

    /// A peer certificate whose validity is so many seconds from now.
    fn valid(&self, from: i64, until: i64) -> Identity {
        cert::create_peer_between(&self.ca, "timed", &["localhost"], cert::now() + from..cert::now() + until).unwrap()
    }

    fn write(&self, name: &str, identity: &Identity, trusted: &[&Pki]) -> Files {
        let dir = self.dir.path().join(name);
        std::fs::create_dir_all(&dir).unwrap();
        let files = files_in(&dir);
        std::fs::write(&files.certificate, &identity.certificate).unwrap();
        std::fs::write(&files.key, &identity.key).unwrap();
        std::fs::write(&files.ca, trusted.iter().map(|pki| pki.ca.certificate.as_str()).collect::<String>()).unwrap();
        files
    }

    fn load(&self, name: &str) -> PeerTls {
        PeerTls::load(self.write(name, &self.peer(name), &[self])).unwrap()
    }

    /// A client that trusts this CA.
    fn client(&self, identity: Option<&Identity>) -> ClientTls {
        let files = self.write("client", identity.unwrap_or(&self.ca), &[self]);
        ClientTls::from_files(Some(&files.ca), identity.map(|_| (&*files.certificate, &*files.key))).unwrap()
    }
}

fn files_in(dir: &Path) -> Files {
    Files { certificate: dir.join("tls.crt"), key: dir.join("tls.key"), ca: dir.join("ca.crt") }
}

/// Whether the server saw a peer certificate, and whether the client got the server's data; or each side's reason.
type Outcome = (std::result::Result<bool, String>, std::result::Result<(), String>);

async fn handshake(
    server: &PeerTls,
    connect: impl AsyncFnOnce(DuplexStream) -> io::Result<TlsStream<DuplexStream>>,
) -> Outcome {
    let reason = |error: io::Error| Error::within(&error).map_or_else(|| format!("I/O: {error}"), |e| e.what.clone());
    let (near, far) = duplex(1 << 16);
    let serving = async {
        let mut accepted = server.accept(buffered(far), Service::Grpc).await.map_err(|rejected| rejected.error)?;
        accepted.stream.write_all(b"hello").await?;
        accepted.stream.flush().await?;
        accepted.stream.read_u8().await?;
        Ok(accepted.peer_certificate)
    };
    let calling = async {
        let mut stream = connect(near).await?;
        let mut hello = [0; 5];
        stream.read_exact(&mut hello).await?;
        assert_eq!(&hello, b"hello");
        stream.write_u8(1).await?;
        stream.flush().await?;
        // The server closes without close_notify.
        assert_eq!(stream.read(&mut hello).await?, 0);
        Ok(())
    };
    let (served, called) = tokio::join!(serving, calling);
    (served.map_err(reason), called.map_err(reason))
}

async fn between(server: &PeerTls, caller: &PeerTls) -> Outcome {
    handshake(server, async |io| caller.connect(io).await).await
}

async fn from_client(server: &PeerTls, client: &ClientTls, address: &str) -> Outcome {
    handshake(server, async |io| client.connect(io, address).await).await
}

#[track_caller]
fn assert_refused(outcome: Outcome, server_says: &str, client_says: &str) {
    let (Err(server), Err(client)) = &outcome else { panic!("{outcome:?}") };
    assert!(server.contains(server_says) && client.contains(client_says), "{outcome:?}");
}

#[test]
fn a_certificate_states_what_was_asked_for_and_expires_with_its_ca() {
    let pki = Pki::new();
    let peer = cert::create_peer(&pki.ca, "n1", &["a.example", "10.0.0.1", "localhost"], 365).unwrap();
    let both = cert::describe(format!("{}{}", peer.certificate, pki.ca.certificate)).unwrap();
    let [leaf, ca] = &both[..] else { panic!("{both:?}") };
    assert_eq!((&*leaf.subject, &*leaf.issuer, leaf.is_peer, leaf.is_ca), ("n1", "grid", true, false));
    assert_eq!(leaf.hosts, ["a.example", "10.0.0.1", "localhost", "127.0.0.1", "::1"]);
    assert_eq!((ca.is_ca, ca.is_peer, ca.not_after), (true, false, leaf.not_after));
    assert_eq!(ca.not_after - ca.not_before, 30 * 24 * HOUR + HOUR);
    assert!(!format!("{peer:?}").contains("PRIVATE"));
    assert_eq!(cert::format_time(1_700_000_000), "2023-11-14T22:13:20Z");
}

#[test]
fn bad_arguments_for_a_certificate_are_named() {
    let (pki, other) = (Pki::new(), Pki::new());
    let mixed = Identity { key: other.ca.key.clone(), ..pki.ca.clone() };
    let table = [
        (&pki.ca, "n", "host:7401", 1, "neither a DNS name nor an IP address"),
        (&pki.ca, "n", "*.10.0.0.1", 1, "neither a DNS name nor an IP address"),
        (&pki.ca, "", "host", 1, "1 to 64 printable"),
        (&pki.ca, "n", "host", 0, "0 days"),
        (&pki.peer("leaf"), "n", "host", 1, "may not sign"),
        (&mixed, "n", "host", 1, "does not match"),
    ];
    for (ca, name, host, days, cause) in table {
        let error = cert::create_peer(ca, name, &[host], days).unwrap_err();
        assert!(error.what.contains(cause), "{error}");
    }
}

#[test]
fn unusable_files_are_refused_with_the_cause_and_the_file() {
    let (pki, other) = (Pki::new(), Pki::new());
    let good = pki.peer("good");
    let with_key = |key: &str| Identity { key: key.to_owned(), ..good.clone() };
    let table = [
        (with_key(&pki.peer("another").key), "tls.key", "the key does not match the certificate"),
        (with_key(&good.key[..100]), "tls.key", "no unencrypted private key"),
        (Identity { certificate: good.key.clone(), ..good.clone() }, "tls.crt", "no certificate"),
        (Identity { certificate: good.certificate[..200].to_owned(), ..good.clone() }, "tls.crt", "incomplete"),
        (pki.valid(-2 * HOUR, -HOUR), "tls.crt", "expired at 20"),
        (pki.valid(HOUR, 2 * HOUR), "tls.crt", "not valid before 20"),
        (other.peer("foreign"), "tls.crt", "not signed by a trusted CA"),
        (pki.with_usage(vec![ServerAuth]), "tls.crt", "wrong usage"),
        (pki.with_usage(vec![ClientAuth]), "tls.crt", "wrong usage"),
        (pki.with_usage(vec![]), "tls.crt", "wrong usage"),
        (pki.ca.clone(), "tls.crt", "wrong usage"),
    ];
    for (identity, file, cause) in table {
        let error = PeerTls::load(pki.write("bad", &identity, &[&pki])).err().expect(cause);
        assert!(error.what.contains(cause) && error.place.ends_with(file), "{cause}: {error}");
    }
    let files = pki.write("good", &good, &[&pki]);
    let error = PeerTls::load(Files { ca: PathBuf::from("missing.crt"), ..files.clone() }).err().unwrap();
    assert!(error.to_string().starts_with("missing.crt: the file cannot be read"), "{error}");
    std::fs::write(&files.ca, pki.valid(-2 * HOUR, -HOUR).certificate).unwrap();
    assert!(PeerTls::load(files.clone()).err().unwrap().what.contains("the CA expired"));
    std::fs::write(&files.ca, vec![b'\n'; 2 << 20]).unwrap();
    assert!(PeerTls::load(files).err().unwrap().what.contains("larger than 1 MiB"));
}

#[tokio::test]
async fn peers_of_one_ca_authenticate_each_other_and_a_foreign_one_is_refused() {
    let (pki, other) = (Pki::new(), Pki::new());
    let server = pki.load("server");
    assert_eq!(between(&server, &pki.load("caller")).await, (Ok(true), Ok(())));

    let (ours, theirs) = ("refused our certificate: it is not signed", "certificate is not signed by a trusted CA");
    assert_refused(between(&server, &other.load("foreign")).await, ours, theirs);
    let trusting = PeerTls::load(other.write("trusting", &other.peer("trusting"), &[&other, &pki])).unwrap();
    assert_refused(between(&server, &trusting).await, theirs, ours);
}

#[tokio::test]
async fn a_certificate_that_expires_while_in_use_is_refused_in_both_directions() {
    let pki = Pki::new();
    // Retried in case the machine stalls for the whole validity.
    let load = |_| PeerTls::load(pki.write("short", &pki.valid(-HOUR, 1), &[&pki])).ok();
    let short = (0..10).find_map(load).unwrap();
    while !short.certificate().has_expired() {
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    let (current, ours, theirs) = (pki.load("current"), "refused our certificate: it has expired", "expired at 20");
    assert_refused(between(&current, &short).await, theirs, ours);
    assert_refused(between(&short, &current).await, ours, theirs);
}

#[tokio::test]
async fn only_a_certificate_with_both_usages_is_a_peers() {
    let pki = Pki::new();
    let server = pki.load("server");
    let with = async |identity: Option<&Identity>| from_client(&server, &pki.client(identity), "localhost:1").await;
    assert_eq!(with(Some(&pki.peer("admin"))).await, (Ok(true), Ok(())));
    assert_eq!(with(None).await, (Ok(false), Ok(())));
    assert_eq!(with(Some(&pki.with_usage(vec![ClientAuth]))).await, (Ok(false), Ok(())));
    assert_eq!(with(Some(&pki.with_usage(vec![]))).await, (Ok(false), Ok(())));
    assert_refused(with(Some(&pki.with_usage(vec![ServerAuth]))).await, "wrong usage", "wrong usage");
}

#[tokio::test]
async fn a_peer_does_not_take_a_web_server_of_its_ca_for_a_peer() {
    let pki = Pki::new();
    let web = pki.with_usage(vec![ServerAuth]);
    let key = files::certified_key(files::certificates(web.certificate.as_bytes()).unwrap(), web.key.as_bytes());
    let config = rustls::ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(key.unwrap())));
    let (near, far) = duplex(1 << 16);
    let peer = pki.load("peer");
    let (_, dialled) = tokio::join!(tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(far), peer.connect(near));
    let error = dialled.err().unwrap();
    assert!(Error::within(&error).unwrap().what.contains("wrong usage"), "{error}");
}

#[tokio::test]
async fn a_client_verifies_the_host_name_and_the_ca() {
    let (pki, other) = (Pki::new(), Pki::new());
    let (server, client) = (pki.load("server"), pki.client(None));
    for address in ["peer.example:1", "n0.grid.example:1", "10.0.0.1:1", "[::1]:1"] {
        assert_eq!(from_client(&server, &client, address).await, (Ok(false), Ok(())), "{address}");
    }
    let wrong_host = "not valid for the host 10.0.0.2; it names peer.example, *.grid.example, 10.0.0.1, localhost";
    assert_refused(from_client(&server, &client, "10.0.0.2:1").await, "lacks the host name", wrong_host);
    assert_refused(from_client(&server, &other.client(None), "localhost:1").await, "not signed", "not signed");
}

#[tokio::test]
async fn a_client_learns_while_connecting_that_its_certificate_is_refused() {
    let (pki, other) = (Pki::new(), Pki::new());
    let (server, client) = (pki.load("server"), pki.client(Some(&other.peer("foreign"))));
    let (near, far) = duplex(1 << 16);
    let (_, connected) = tokio::join!(server.accept(buffered(far), Service::Grpc), client.connect(near, "localhost:1"));
    let error = connected.err().unwrap();
    assert!(Error::within(&error).unwrap().what.contains("refused our certificate"), "{error}");
}

#[tokio::test]
async fn a_plaintext_server_is_told_from_a_dead_one() {
    let client = Pki::new().client(None);
    let (near, mut far) = duplex(1 << 16);
    // An HTTP/2 server opens with its settings.
    far.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    let error = client.connect(near, "localhost:1").await.err().unwrap();
    assert_eq!(Error::within(&error).unwrap().what, "the other side does not speak TLS");
    let (near, _) = duplex(1 << 16);
    assert_eq!(Error::within(&client.connect(near, "localhost:1").await.err().unwrap()), None);
}

#[tokio::test]
async fn a_half_written_pair_keeps_the_old_certificate_until_it_is_complete() {
    let pki = Pki::new();
    let files = pki.write("server", &pki.peer("old"), &[&pki]);
    let server = PeerTls::load(files.clone()).unwrap();
    let polls = || [server.reload(), server.reload(), server.reload()];
    assert!(polls().iter().all(|poll| *poll == Reload::Unchanged));

    let new = pki.peer("new");
    std::fs::write(&files.certificate, &new.certificate).unwrap();
    let [Reload::Unchanged, Reload::Failed(error), Reload::Unchanged] = polls() else { panic!("not reported once") };
    assert!(error.what.contains("does not match"), "{error}");
    std::fs::remove_file(&files.key).unwrap();
    let [Reload::Unchanged, Reload::Failed(error), Reload::Unchanged] = polls() else { panic!("not reported once") };
    assert!(error.what.contains("cannot be read"), "{error}");
    assert_eq!(server.certificate().subject, "old");
    assert_eq!(between(&server, &pki.load("caller")).await, (Ok(true), Ok(())));

    std::fs::write(&files.key, &new.key).unwrap();
    assert_eq!(polls(), [Reload::Unchanged, Reload::Replaced, Reload::Unchanged]);
    assert_eq!(server.certificate().subject, "new");
}

#[cfg(unix)]
#[tokio::test]
async fn a_ca_is_rotated_by_swapping_a_symbolic_link() {
    let (old, new) = (Pki::new(), Pki::new());
    let data = old.dir.path().join("..data");
    let mount = |name: &str, identity: &Identity, trusted: &[&Pki]| {
        old.write(name, identity, trusted);
        let link = old.dir.path().join("..data_tmp");
        std::os::unix::fs::symlink(name, &link).unwrap();
        std::fs::rename(link, &data).unwrap();
    };
    mount("1", &old.peer("server"), &[&old]);
    let server = PeerTls::load(files_in(&data)).unwrap();
    let caller = |pki: &Pki| PeerTls::load(pki.write("caller", &pki.peer("caller"), &[&old, &new])).unwrap();
    let admitted =
        async || [between(&server, &caller(&old)).await.1.is_ok(), between(&server, &caller(&new)).await.1.is_ok()];
    assert_eq!(admitted().await, [true, false]);

    mount("2", &old.peer("server"), &[&old, &new]);
    assert_eq!([server.reload(), server.reload()], [Reload::Unchanged, Reload::Replaced]);
    assert_eq!(admitted().await, [true, true]);

    mount("3", &new.peer("server"), &[&new]);
    assert_eq!([server.reload(), server.reload()], [Reload::Unchanged, Reload::Replaced]);
    assert_eq!(admitted().await, [false, true]);
}

#[test]
fn modes_are_parsed_by_name() {
    assert_eq!(["allowed", "preferred"].map(str::parse), [Ok(Mode::Allowed), Ok(Mode::Preferred)]);
    assert_eq!("required".parse(), Ok(Mode::default()));
    assert_eq!("on".parse::<Mode>().unwrap_err().place, "option tls_mode");
}
