//! The TLS set-up of the connectors' HTTP clients.
//!
//! reqwest needs the process to have a crypto provider. It also refuses to build a client on a system that has no
//! certificate authorities, such as a bare container, even if the client is only for plain HTTP.

use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};

/// Makes ring the process's provider, unless the program has chosen one.
pub fn install_crypto_provider() {
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but builds in a tenth of the time")]
    drop(rustls::crypto::ring::default_provider().install_default());
}

fn system_has_authorities() -> bool {
    let certificates = rustls_native_certs::load_native_certs().certs;
    rustls::RootCertStore::empty().add_parsable_certificates(certificates).0 > 0
}

/// A client that trusts the system's authorities, if there are any.
pub fn http_client() -> reqwest::ClientBuilder {
    install_crypto_provider();
    let builder = reqwest::Client::builder().tls_backend_rustls();
    if system_has_authorities() { builder } else { builder.tls_certs_only([]) }
}

/// [`http_client`] for `object_store`, which builds its own.
#[derive(Debug)]
pub(crate) struct StoreConnector;

impl HttpConnector for StoreConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        install_crypto_provider();
        let options = options.clone();
        let options = if system_has_authorities() { options } else { options.with_no_system_certificates(true) };
        ReqwestConnector::default().connect(&options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blocking::wait;
    use crate::store::Store;
    use keystead_testkit::{http_response, serve_http};
    use std::time::Duration;

    #[test]
    fn plain_http_needs_no_certificate_authorities() {
        const IS_BARE: &str = "KEYSTEAD_TEST_NO_AUTHORITIES";
        // The environment decides, so the test runs again in a process of its own.
        if std::env::var_os(IS_BARE).is_none() {
            let empty = tempfile::tempdir().unwrap();
            let mut test = std::process::Command::new(std::env::current_exe().unwrap());
            test.arg("plain_http_needs_no").env(IS_BARE, "1").env_remove("SSL_CERT_FILE");
            let output = test.env("SSL_CERT_DIR", empty.path()).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout);
            assert!(said.contains("ok. 1 passed"), "{said}");
            return;
        }
        assert!(!system_has_authorities());
        let url = serve_http(|_| http_response(404, &[], "")).unwrap();
        let store = Store::open_with("s3://bucket/dir", &[("endpoint", &url), ("skip_signature", "true")]).unwrap();
        assert_eq!(store.get("file").unwrap(), None);
        #[cfg(feature = "hdfs")]
        assert_eq!(Store::open(&url.replace("http", "webhdfs")).unwrap().size("file").unwrap(), None);
        let request = http_client().build().unwrap().get(url);
        let response = wait("the server", Duration::from_secs(60), async { request.send().await }).unwrap();
        assert_eq!(response.unwrap().status(), 404);
    }
}
