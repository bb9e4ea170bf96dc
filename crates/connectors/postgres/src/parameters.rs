//! The query of a database URL, which may have the parameters of libpq or of the Java driver.

use keystead_connectors::errors::invalid;
use keystead_stream::Result;
use tokio_postgres::Config;

/// What `tokio_postgres` reads.
const LIBPQ: &str = "user password dbname options application_name sslnegotiation host hostaddr port connect_timeout \
    tcp_user_timeout keepalives keepalives_idle keepalives_interval keepalives_retries target_session_attrs \
    channel_binding load_balance_hosts";
/// These tune the Java driver's buffers, caches, protocol and logs. Its timeouts are replaced by ours.
const WITHOUT_EFFECT: &str = "ssl reWriteBatchedInserts stringtype socketTimeout cancelSignalTimeout sslResponseTimeout \
    tcpNoDelay prepareThreshold preparedStatementCacheQueries preparedStatementCacheSizeMiB preferQueryMode \
    defaultRowFetchSize adaptiveFetch adaptiveFetchMinimum adaptiveFetchMaximum maxResultBuffer binaryTransfer \
    binaryTransferEnable binaryTransferDisable sendBufferSize receiveBufferSize maxSendBufferSize autosave \
    cleanupSavepoints assumeMinServerVersion protocolVersion loggerLevel loggerFile logUnclosedConnections \
    logServerErrorDetail databaseMetadataCacheFields databaseMetadataCacheFieldsMiB disableColumnSanitiser unknownLength \
    escapeSyntaxCallMode quoteReturningIdentifiers hideUnprivilegedObjects hostRecheckSeconds groupStartupParameters \
    allowEncodingChanges charSet characterEncoding useUnicode";
/// Ignoring these would change who logs in, what is trusted or what may be written.
const UNSUPPORTED: &str = "sslcert sslkey sslpassword sslpasswordcallback sslfactory sslfactoryarg sslhostnameverifier \
    socketFactory socketFactoryArg authenticationPluginClassName gsslib gssEncMode gssencmode kerberosServerName \
    jaasApplicationName jaasLogin sspiServiceClass useSpnego readOnly readOnlyMode replication service passfile";

#[derive(Default)]
pub(super) struct Parameters {
    /// Pairs for the parser of `tokio_postgres`, percent-encoded.
    pub(super) libpq: Vec<String>,
    pub(super) mode: Option<String>,
    pub(super) authorities: Option<String>,
    pub(super) schema: Option<String>,
    pub(super) name: Option<String>,
}

impl Parameters {
    pub(super) fn parse(query: &str) -> Result<Parameters> {
        let mut parameters = Parameters::default();
        for (number, pair) in (1..).zip(query.split('&')) {
            let Some((key, value)) = url::form_urlencoded::parse(pair.as_bytes()).next() else { continue };
            let is_in = |names: &str| names.split(' ').any(|name| name == key);
            match &*key {
                "sslmode" => parameters.mode = Some(value.into_owned()),
                "ssl" if value != "false" => drop(parameters.mode.get_or_insert_with(|| "verify-full".to_owned())),
                "sslrootcert" => parameters.authorities = Some(value.into_owned()),
                "currentSchema" => parameters.schema = Some(value.into_owned()),
                "ApplicationName" => parameters.name = Some(value.into_owned()),
                _ if is_in(WITHOUT_EFFECT) => {}
                _ if is_in(UNSUPPORTED) => {
                    return Err(
                        invalid(format!("the URL's parameter `{key}` is not supported")).with_remedy("remove it")
                    );
                }
                _ => {
                    // An unknown name may be the rest of a password that has a `&`.
                    let pair =
                        translate(&key, &value).or_else(|| is_in(LIBPQ).then(|| pair.to_owned())).ok_or_else(|| {
                            invalid(format!("parameter {number} of the URL is unknown"))
                                .with_remedy("check its spelling; special characters in a value need percent-encoding")
                        })?;
                    if format!("postgresql://user@host/database?{pair}").parse::<Config>().is_err() {
                        return Err(invalid(format!("the URL's parameter `{key}` has a value that is not supported")));
                    }
                    parameters.libpq.push(pair);
                }
            }
        }
        Ok(parameters)
    }
}

/// A parameter of the Java driver as libpq spells it.
fn translate(key: &str, value: &str) -> Option<String> {
    let (key, value) = match (key, value) {
        ("connectTimeout" | "loginTimeout", _) => ("connect_timeout", value),
        ("tcpKeepAlive", "true") => ("keepalives", "1"),
        ("tcpKeepAlive", "false") => ("keepalives", "0"),
        ("tcpKeepAlive", _) => ("keepalives", value),
        ("targetServerType", "primary" | "master") => ("target_session_attrs", "read-write"),
        ("targetServerType", "secondary" | "slave") => ("target_session_attrs", "read-only"),
        ("targetServerType", "preferPrimary" | "preferSecondary" | "preferSlave") => ("target_session_attrs", "any"),
        ("targetServerType", _) => ("target_session_attrs", value),
        ("loadBalanceHosts", "true") => ("load_balance_hosts", "random"),
        ("loadBalanceHosts", "false") => ("load_balance_hosts", "disable"),
        ("loadBalanceHosts", _) => ("load_balance_hosts", value),
        ("channelBinding", _) => ("channel_binding", value),
        ("sslNegotiation", _) => ("sslnegotiation", value),
        _ => return None,
    };
    Some(format!("{key}={}", url::form_urlencoded::byte_serialize(value.as_bytes()).collect::<String>()))
}
