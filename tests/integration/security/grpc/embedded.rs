//! The rights of an embedding program, and who may create the first user.

use super::harness::{PASSWORD, TIMEOUT, until};
use keystead::client::{Client, ConnectOptions};
use keystead::config::Backend;
use keystead::error::Code;
use keystead::{Grid, Result};
use keystead_net::{BoxIo, Listener, Network, TcpNetwork};
use keystead_node::Ports;
use keystead_security::tls::cert;
use keystead_testkit::{free_ports, loopback};
use std::io;
use std::sync::Arc;

async fn connect(grid: &Grid, options: ConnectOptions) -> Result<Client> {
    Client::builder().options(options).connect(vec![grid.address().to_owned()]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_embedding_program_keeps_its_rights_on_every_peer() {
    let addresses: Vec<String> = free_ports(2).expect("ports").into_iter().map(loopback).collect();
    let start = |at: usize| Grid::builder().memory().partitions(4).listen(&addresses[at]).seeds(&addresses).start();
    let (first, second) = (start(0).await.expect("starts"), start(1).await.expect("starts"));
    for grid in [&first, &second] {
        grid.wait_ready(TIMEOUT).await.expect("ready");
    }
    let map = first.map::<str, u32>("m").await.expect("a map");
    let write_everywhere = async || {
        for key in 0..20 {
            map.put(&key.to_string(), &key).await.expect("written");
        }
    };
    write_everywhere().await;
    let users = second.client().await.expect("connects").users();
    until("the first user", async || users.create("root", &["admin"], Some(PASSWORD)).await.ok()).await;
    for grid in [&first, &second] {
        let refused = until("strangers are refused", async || connect(grid, ConnectOptions::new()).await.err()).await;
        assert_eq!(refused.code, Code::Unauthorized);
    }
    write_everywhere().await;
    assert_eq!(second.map::<str, u32>("m").await.expect("opens").get("7").await.expect("read"), Some(7));
    let forged = format!("ksp_{}_{}", first.node().id(), "0".repeat(64));
    assert_eq!(
        connect(&second, ConnectOptions::new().token(forged)).await.err().map(|error| error.code),
        Some(Code::Unauthorized)
    );
    first.shutdown().await;
    second.shutdown().await;
}

/// Loopback, except that each caller is reported as another machine.
struct FromAfar<T>(T);

#[async_trait::async_trait]
impl Network for FromAfar<TcpNetwork> {
    async fn connect(&self, address: &str) -> io::Result<BoxIo> {
        self.0.connect(address).await
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(FromAfar(self.0.listen(address).await?)))
    }
}

#[async_trait::async_trait]
impl Listener for FromAfar<Box<dyn Listener>> {
    async fn accept(&mut self) -> io::Result<(BoxIo, String)> {
        Ok((self.0.accept().await?.0, "192.0.2.1:4000".to_owned()))
    }

    fn local_addr(&self) -> String {
        self.0.local_addr()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn with_tls_only_a_peer_certificate_creates_the_first_user_from_another_machine() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str| directory.path().join(name);
    let ca = cert::create_ca("test", 2).expect("a CA");
    let own = cert::create_peer(&ca, "n1", &["127.0.0.1"], 1).expect("signed");
    for (name, pem) in [("ca.crt", &ca.certificate), ("n1.crt", &own.certificate), ("n1.key", &own.key)] {
        std::fs::write(file(name), pem).expect("written");
    }
    let ports = Ports { network: Arc::new(FromAfar(TcpNetwork)), ..Ports::with_backend(Backend::Memory, None) };
    let builder = Grid::builder().memory().partitions(1).listen("127.0.0.1:0").ports(ports).audit_log(file("audit"));
    let grid = builder.tls(file("n1.crt"), file("n1.key"), file("ca.crt")).start().await.expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("ready");

    let tls = || ConnectOptions::new().tls_ca(file("ca.crt"));
    for options in [tls(), tls().password("root", PASSWORD), tls().token(format!("ksp_{:016}_{:064}", 0, 0))] {
        let refused = connect(&grid, options).await.err().expect("refused");
        assert!(refused.what.contains("no users yet"), "{refused}");
    }
    let holder = connect(&grid, tls().tls_identity(file("n1.crt"), file("n1.key"))).await.expect("connects");
    holder.users().create("root", &["admin"], None).await.expect("the first user");
    let token = holder.users().create_token("root", "", None).await.expect("a token");
    let caller = connect(&grid, tls().token(token.secret)).await.expect("connects").users().whoami().await;
    assert_eq!(caller.expect("known").user.as_deref(), Some("root"));
    grid.shutdown().await;
    let audit = std::fs::read_to_string(file("audit")).expect("the audit log");
    assert!(audit.contains(r#""user":"(peer certificate)","address":"192.0.2.1:4000""#), "{audit}");
}
