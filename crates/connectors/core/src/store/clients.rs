//! Builds the client for a URL's scheme from its options and the environment.
//!
//! The libraries fall back to the cloud's metadata address when they find no credentials. Here that takes the option
//! `instance_credentials=true`; otherwise missing credentials are an error.

use super::address::{Address, is_secret};
use super::local::Local;
use super::odd_keys::TolerantListings;
use super::remote::Remote;
use super::{Backend, invalid};
use keystead_stream::{Error, Result};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};
use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

const DEFAULT_RETRIES: usize = 6;
const RETRY_FOR: Duration = Duration::from_secs(30);

pub(super) type Variables = BTreeMap<String, String>;

/// The options that are passed to a library, and those that are handled here.
struct Settings {
    options: BTreeMap<String, String>,
    retries: usize,
    uses_instance: bool,
    secrets: Vec<String>,
}

pub(super) fn connect(address: &Address, variables: &Variables) -> Result<Arc<dyn Backend>> {
    let mut settings = Settings::of(address)?;
    let client = match address.scheme.as_str() {
        "file" if address.options.is_empty() => return Ok(Arc::new(Local::SHARED)),
        "file" => return Err(invalid("a file URL has no options", "write ? in a path as %3F")),
        "s3" | "s3a" => s3(address, &mut settings, variables)?,
        "gs" => gcs(address, &mut settings, variables)?,
        "az" => azure(address, &mut settings, variables)?,
        "webhdfs" | "swebhdfs" => return hdfs(address, &settings),
        "hdfs" => return Err(invalid("HDFS is reached through WebHDFS", "use webhdfs://namenode:9870/dir")),
        _ => return Err(address.unknown_scheme()),
    };
    Ok(Arc::new(Remote { client, secrets: settings.secrets }))
}

impl Settings {
    fn of(address: &Address) -> Result<Settings> {
        fn take<T: FromStr>(options: &mut BTreeMap<String, String>, name: &str, form: &str) -> Result<Option<T>> {
            let wrong = |_| invalid(format!("the option {name} has a wrong value"), format!("give {form}"));
            options.remove(name).map(|value| value.parse().map_err(wrong)).transpose()
        }
        let mut options = address.options.clone();
        let retries = take::<u8>(&mut options, "retries", "a number up to 255")?.map_or(DEFAULT_RETRIES, usize::from);
        let uses_instance = take(&mut options, "instance_credentials", "true or false")?.unwrap_or(false);
        Ok(Settings { secrets: secrets_of(&options).collect(), options, retries, uses_instance })
    }

    /// The library's options: the variables with a prefix, unless the URL has credentials, and then the URL's.
    fn keys<K: FromStr>(&mut self, prefix: &str, variables: &Variables) -> Result<Vec<(K, String)>> {
        let is_for_encryption = |name: &str| name.contains("sse_") || name.contains("encryption_");
        let has_credentials = self.options.keys().any(|name| is_secret(name) && !is_for_encryption(name));
        let inherited = variables.iter().filter(|(name, _)| name.starts_with(prefix) && !has_credentials);
        let inherited: Variables = inherited.map(|(name, value)| (name.to_lowercase(), value.clone())).collect();
        self.secrets.extend(secrets_of(&inherited));
        let mut keys: Vec<_> = inherited.into_iter().filter_map(|(name, it)| Some((name.parse().ok()?, it))).collect();
        for (name, value) in &self.options {
            keys.push((name.parse().map_err(|_| unknown_option(name))?, value.clone()));
        }
        Ok(keys)
    }

    fn retry(&self) -> RetryConfig {
        RetryConfig { max_retries: self.retries, retry_timeout: RETRY_FOR, ..RetryConfig::default() }
    }

    fn require_credentials(&self, has_some: bool, how: &str) -> Result<()> {
        if has_some || self.uses_instance {
            return Ok(());
        }
        let remedy = format!("set {how}, or add the option instance_credentials=true to use the machine's role");
        Err(invalid("no credentials are given for the store", remedy))
    }

    fn refused(&self, error: impl std::fmt::Display) -> Error {
        invalid(super::remote::hide(&error.to_string(), &self.secrets), "correct the store's options")
    }
}

fn secrets_of(options: &Variables) -> impl Iterator<Item = String> {
    options.iter().filter(|(name, _)| is_secret(name)).map(|(_, value)| value.clone())
}

fn unknown_option(name: &str) -> Error {
    invalid(format!("the store has no option {name:?}"), "docs/SAVEPOINTS.md lists the options")
}

#[cfg(not(all(feature = "gcs", feature = "azure", feature = "hdfs")))]
fn missing_feature(store: &str, feature: &str) -> Error {
    invalid(format!("this build has no support for {store}"), format!("build Keystead with `--features {feature}`"))
}

fn s3(address: &Address, settings: &mut Settings, variables: &Variables) -> Result<Arc<dyn ObjectStore>> {
    use AmazonS3ConfigKey as Key;
    let mut builder = AmazonS3Builder::new();
    for (key, value) in settings.keys::<Key>("AWS_", variables)? {
        if matches!(key, Key::Endpoint | Key::S3Endpoint) {
            builder = builder.with_config(Key::Client(ClientConfigKey::AllowHttp), is_plain(&value)?.to_string());
            // The library prefers this key, so the URL's endpoint must replace a variable's here too.
            builder = builder.with_config(Key::S3Endpoint, &value);
        }
        builder = builder.with_config(key, value);
    }
    let has = |key| builder.get_config_value(&key).is_some();
    let has_credentials = has(Key::AccessKeyId)
        || has(Key::SecretAccessKey)
        || has(Key::WebIdentityTokenFile) && has(Key::RoleArn)
        || builder.get_config_value(&Key::SkipSignature).is_some_and(|skip| skip == "true");
    settings.require_credentials(has_credentials, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for every peer")?;
    let builder = builder.with_http_connector(TolerantListings);
    let client = builder.with_bucket_name(&address.authority).with_retry(settings.retry()).build();
    Ok(Arc::new(client.map_err(|error| settings.refused(error))?))
}

/// Whether an endpoint is reached without TLS. The libraries panic on one that is not a URL.
fn is_plain(endpoint: &str) -> Result<bool> {
    match url::Url::parse(endpoint) {
        Ok(url) if matches!(url.scheme(), "http" | "https") && !endpoint.contains([' ', '@']) => {
            Ok(url.scheme() == "http")
        }
        _ => Err(invalid("the store's endpoint is not an HTTP URL", "give one such as https://host:9000")),
    }
}

#[cfg(feature = "gcs")]
fn gcs(address: &Address, settings: &mut Settings, variables: &Variables) -> Result<Arc<dyn ObjectStore>> {
    use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Key};
    // Some compatible servers have no batch requests.
    let (mut builder, mut has_credentials) = (GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true), false);
    for (key, value) in settings.keys::<Key>("GOOGLE_", variables)? {
        if key == Key::BaseUrl {
            builder = builder.with_config(Key::Client(ClientConfigKey::AllowHttp), is_plain(&value)?.to_string());
        }
        has_credentials |= matches!(
            key,
            Key::ServiceAccount | Key::ServiceAccountKey | Key::ApplicationCredentials | Key::BearerToken
        ) || key == Key::SkipSignature && value == "true";
        builder = builder.with_config(key, value);
    }
    settings.require_credentials(has_credentials, "GOOGLE_SERVICE_ACCOUNT for every peer")?;
    let builder = builder.with_http_connector(crate::https::StoreConnector);
    let client = builder.with_bucket_name(&address.authority).with_retry(settings.retry()).build();
    Ok(Arc::new(client.map_err(|error| settings.refused(error))?))
}

#[cfg(not(feature = "gcs"))]
fn gcs(_: &Address, _: &mut Settings, _: &Variables) -> Result<Arc<dyn ObjectStore>> {
    Err(missing_feature("Google Cloud Storage", "gcs"))
}

#[cfg(feature = "azure")]
fn azure(address: &Address, settings: &mut Settings, variables: &Variables) -> Result<Arc<dyn ObjectStore>> {
    use object_store::azure::{AzureConfigKey as Key, MicrosoftAzureBuilder};
    let mut builder = MicrosoftAzureBuilder::new();
    for (key, value) in settings.keys::<Key>("AZURE_", variables)? {
        if key == Key::Endpoint {
            builder = builder.with_allow_http(is_plain(&value)?);
        }
        if key == Key::CredentialType && matches!(&*value, "managed_identity" | "azure_cli") {
            // These use the machine's identity even if there are other credentials.
            settings.require_credentials(false, "another credential_type")?;
        }
        builder = builder.with_config(key, value);
    }
    let has = |key| builder.get_config_value(&key).is_some();
    let is_application = has(Key::ClientId) && has(Key::AuthorityId);
    let has_credentials = [Key::AccessKey, Key::SasKey, Key::Token].into_iter().any(has)
        || is_application && (has(Key::ClientSecret) || has(Key::FederatedTokenFile));
    let how = "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY for every peer";
    settings.require_credentials(has_credentials, how)?;
    let builder = builder.with_http_connector(crate::https::StoreConnector);
    let client = builder.with_container_name(&address.authority).with_retry(settings.retry()).build();
    Ok(Arc::new(client.map_err(|error| settings.refused(error))?))
}

#[cfg(not(feature = "azure"))]
fn azure(_: &Address, _: &mut Settings, _: &Variables) -> Result<Arc<dyn ObjectStore>> {
    Err(missing_feature("Azure Blob Storage", "azure"))
}

#[cfg(feature = "hdfs")]
fn hdfs(address: &Address, settings: &Settings) -> Result<Arc<dyn Backend>> {
    if let Some(name) = settings.options.keys().find(|name| !["user", "delegation"].contains(&name.as_str())) {
        return Err(unknown_option(name));
    }
    let [user, delegation] = ["user", "delegation"].map(|name| settings.options.get(name).map(String::as_str));
    Ok(Arc::new(super::hdfs::Hdfs::new(address, user, delegation, settings.retries, settings.secrets.clone())?))
}

#[cfg(not(feature = "hdfs"))]
fn hdfs(_: &Address, _: &Settings) -> Result<Arc<dyn Backend>> {
    Err(missing_feature("HDFS", "hdfs"))
}
