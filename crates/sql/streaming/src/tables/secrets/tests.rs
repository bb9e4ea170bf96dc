//! What references become, and what listings hide.

use super::*;
use crate::data::{Column, SqlType};
use crate::tables;
use std::sync::Arc;

/// A table with the options in `key=value key=value`.
fn table(options: &str) -> Table {
    let pairs = options.split_whitespace().filter_map(|pair| pair.split_once('='));
    Table {
        options: pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        ..tables::values("t", vec![Column::new("a", SqlType::String)], Vec::new())
    }
}

fn resolver() -> Resolver {
    Resolver::of(&Functions::new().with_secrets(Arc::new(|name| Ok(format!("{name}&/+")))))
}

#[test]
fn references_get_their_values_and_literals_stay() {
    for (stored, resolved) in [
        ("secret:password=a secret:username=b token=secret:a", "password=a&/+ username=b&/+ token=secret:a"),
        ("path=s3://b?region=r secret:path.access_key_id=a", "path=s3://b?region=r&access_key_id=a%26%2F%2B"),
        ("url=https://h/p secret:url.code=a", "url=https://h/p?code=a%26%2F%2B"),
    ] {
        assert_eq!(resolver().resolve(&table(stored)).unwrap().options, table(resolved).options);
    }
    assert!(Resolver::of(&Functions::new()).resolve(&table("secret:password=a")).is_err());
}

#[test]
fn only_credentials_can_be_secrets() {
    for options in [
        "connector=http secret:url=a",
        "secret:topic=a",
        "secret:secret:password=a",
        "connector=datagen secret:fields.password.min=a",
        "connector=keystead secret:map=a",
        "path=/data secret:path.token=a",
        "path=s3://b secret:path.endpoint=a",
        "url=postgresql://h/d secret:url.host=a",
    ] {
        let table = table(options);
        for error in [tables::check(&table, Default::default()).unwrap_err(), resolver().resolve(&table).unwrap_err()] {
            assert!(error.cause().contains("cannot be a secret"), "{options}: {error}");
        }
    }
}

#[test]
fn listings_hide_headers_and_the_credentials_of_registries() {
    let hidden = "value.avro-confluent.basic-auth.user-info=@ http.sink.header.X-Key=@ http.source.lookup.header.A=@
        http.request.body-template=@ url=https://h/p?@";
    assert_eq!(table(&hidden.replace('@', "a:b")).redacted().options, table(&hidden.replace('@', "******")).options);
    let shown = table("secret:password=db fields.header.length=3 protobuf.schema=token=1 a.credentials-source=URL");
    assert_eq!(shown.redacted().options, shown.options);
}
