//! Hashes, and encodings of strings, numbers and URLs.

use super::library::{Builtin, function, later};
use super::site::{Bound, Site, check_length, text};
use crate::data::SqlType::{BigInt, Bytes, Int, String as Text};
use crate::data::text::quoted;
use crate::data::{SqlType, Value};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keystead_stream::{Error, Result};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::Digest;
use std::net::Ipv4Addr;

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["hash_code"], |site| {
        site.function(&[Text], 1, Int, |a| {
            let hash =
                a.text(0).encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
            Ok(Value::Int(hash.wrapping_abs().into()))
        })
    }),
    function(&["bin"], |site| site.function(&[BigInt], 1, Text, |a| Ok(Value::Text(format!("{:b}", a.int(0)))))),
    function(&["hex"], |site| match site.types.first().is_some_and(SqlType::is_integer) {
        true => site.function(&[BigInt], 1, Text, |a| Ok(Value::Text(format!("{:X}", a.int(0))))),
        false => site.function(&[data_type(site)], 1, Text, |a| limited(hex::encode_upper(a.bytes(0)))),
    }),
    function(&["unhex"], |site| {
        site.function(&[Text], 1, Bytes, |a| Ok(unhex(a.bytes(0)).map_or(Value::Null, Value::Bytes)))
    }),
    function(&["to_base64"], |site| {
        site.function(&[data_type(site)], 1, Text, |a| limited(BASE64_STANDARD.encode(a.bytes(0))))
    }),
    function(&["from_base64"], |site| {
        site.function(&[Text], 1, Text, |a| match BASE64_STANDARD.decode(a.bytes(0)) {
            Ok(bytes) => Ok(text(Some(String::from_utf8_lossy(&bytes)))),
            Err(_) => Err(Error::failed(format!("{} is not valid base64", quoted(a.text(0))))),
        })
    }),
    function(&["encode"], encode),
    function(&["decode"], decode),
    function(&["url_encode"], |site| site.function(&[Text], 1, Text, |a| limited(url_encode(a.text(0))))),
    function(&["url_decode"], |site| site.function(&[Text], 1, Text, |a| Ok(text(url_decode(a.text(0)))))),
    function(&["parse_url"], |site| {
        site.function(&[Text, Text, Text], 2, Text, |a| {
            let part = url_part(a.text(0), a.text(1), a.optional_text(2));
            Ok(if a.text(1) == "PROTOCOL" { text(part.map(str::to_lowercase)) } else { text(part) })
        })
    }),
    later(&["inet_aton"], |site| {
        site.function(&[Text], 1, BigInt, |a| Ok(address(a.text(0)).map_or(Value::Null, Value::Int)))
    }),
    later(&["inet_ntoa"], |site| {
        site.function(&[BigInt], 1, Text, |a| {
            Ok(text(u32::try_from(a.int(0)).ok().map(|bits| Ipv4Addr::from_bits(bits).to_string())))
        })
    }),
    function(&["md5"], |site| digest(site, 1, digest_of::<md5::Md5>)),
    function(&["sha1"], |site| digest(site, 1, digest_of::<sha1::Sha1>)),
    function(&["sha224"], |site| digest(site, 1, digest_of::<sha2::Sha224>)),
    function(&["sha256"], |site| digest(site, 1, digest_of::<sha2::Sha256>)),
    function(&["sha384"], |site| digest(site, 1, digest_of::<sha2::Sha384>)),
    function(&["sha512"], |site| digest(site, 1, digest_of::<sha2::Sha512>)),
    function(&["sha2"], |site| match site.constant(1).and_then(Value::as_int) {
        Some(224) => digest(site, 2, digest_of::<sha2::Sha224>),
        Some(256) => digest(site, 2, digest_of::<sha2::Sha256>),
        Some(384) => digest(site, 2, digest_of::<sha2::Sha384>),
        Some(512) => digest(site, 2, digest_of::<sha2::Sha512>),
        _ => Err(site.refuse("needs the constant 224, 256, 384 or 512 as argument 2")),
    }),
];

/// The type of a first argument that may be a string or a byte string.
fn data_type(site: &Site<'_>) -> SqlType {
    if site.types.first() == Some(&Bytes) { Bytes } else { Text }
}

/// A hash of the first of `count` arguments.
fn digest(site: &Site<'_>, count: usize, hash: fn(&[u8]) -> String) -> Result<Bound> {
    site.function(&[data_type(site), BigInt][..count], count, Text, move |a| Ok(Value::Text(hash(a.bytes(0)))))
}

fn digest_of<D: Digest>(bytes: &[u8]) -> String {
    hex::encode(D::digest(bytes))
}

fn limited(text: String) -> Result<Value> {
    check_length(text.len()).map(|()| Value::Text(text))
}

/// Hexadecimal digits, of which the first stands alone if their number is odd.
fn unhex(digits: &[u8]) -> Option<Vec<u8>> {
    hex::decode([&b"0"[..digits.len() % 2], digits].concat()).ok()
}

/// Encodes like an HTML form.
fn url_encode(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'*').remove(b'_').remove(b' ');
    utf8_percent_encode(text, ESCAPED).to_string().replace(' ', "+")
}

/// An IPv4 address as a number. In a short form such as `127.1`, the last part is the last byte.
fn address(text: &str) -> Option<i64> {
    let byte = |part: &str| part.parse::<u8>().ok().filter(|_| !part.starts_with('+'));
    let mut parts = text.split('.');
    let mut bytes = [0, 0, 0, byte(parts.next_back()?)?];
    for (at, part) in parts.enumerate() {
        *bytes[..3].get_mut(at)? = byte(part)?;
    }
    Some(u32::from_be_bytes(bytes).into())
}

/// If the second argument names a form of UTF-16: whether it is little-endian, and whether it marks its byte order.
fn utf16_form(site: &Site<'_>) -> Option<(bool, bool)> {
    let name = site.keyword(1).ok()?;
    matches!(&*name, "UTF-16" | "UTF-16BE" | "UTF-16LE").then(|| (name == "UTF-16LE", name == "UTF-16"))
}

/// The highest character of the single-byte set that the second argument names; `None` for UTF-8.
fn highest_character(site: &Site<'_>) -> Result<Option<u8>> {
    match site.keyword(1)?.as_str() {
        "UTF-8" => Ok(None),
        "ISO-8859-1" => Ok(Some(0xFF)),
        "US-ASCII" => Ok(Some(0x7F)),
        _ => Err(site.refuse("supports the character sets UTF-8, UTF-16, UTF-16BE, UTF-16LE, ISO-8859-1 and US-ASCII")),
    }
}

fn encode(site: &Site<'_>) -> Result<Bound> {
    if let Some((is_little, has_mark)) = utf16_form(site) {
        return site.function(&[Text, Text], 2, Bytes, move |a| {
            let mark = (has_mark && !a.text(0).is_empty()).then_some(0xFEFF);
            let units = mark.into_iter().chain(a.text(0).encode_utf16());
            let bytes: Vec<u8> = units.flat_map(if is_little { u16::to_le_bytes } else { u16::to_be_bytes }).collect();
            check_length(bytes.len()).map(|()| Value::Bytes(bytes))
        });
    }
    let highest = highest_character(site)?;
    site.function(&[Text, Text], 2, Bytes, move |a| {
        let byte = |letter| u8::try_from(letter).ok().filter(|byte| Some(*byte) <= highest).unwrap_or(b'?');
        Ok(Value::Bytes(if highest.is_none() { a.bytes(0).to_vec() } else { a.text(0).chars().map(byte).collect() }))
    })
}

fn decode(site: &Site<'_>) -> Result<Bound> {
    if let Some((is_little, has_mark)) = utf16_form(site) {
        return site.function(&[Bytes, Text], 2, Text, move |a| {
            let (is_little, bytes) = match a.bytes(0) {
                [0xFF, 0xFE, rest @ ..] if has_mark => (true, rest),
                [0xFE, 0xFF, rest @ ..] if has_mark => (false, rest),
                all => (is_little, all),
            };
            let read = if is_little { u16::from_le_bytes } else { u16::from_be_bytes };
            let units: Vec<u16> = bytes.chunks(2).map(|unit| unit.try_into().map_or(0xFFFD, read)).collect();
            limited(String::from_utf16_lossy(&units))
        });
    }
    let highest = highest_character(site)?;
    site.function(&[Bytes, Text], 2, Text, move |a| {
        let letter = |byte: &u8| if Some(*byte) <= highest { char::from(*byte) } else { char::REPLACEMENT_CHARACTER };
        let bytes = a.bytes(0);
        limited(if highest.is_none() {
            String::from_utf8_lossy(bytes).into()
        } else {
            bytes.iter().map(letter).collect()
        })
    })
}

fn url_decode(text: &str) -> Option<String> {
    let decoded = keystead_util::percent_decoded(&text.replace('+', " "))?;
    Some(String::from_utf8_lossy(&decoded).into_owned())
}

/// A part as it is written; a URL library would normalise it.
fn url_part<'a>(url: &'a str, part: &str, key: Option<&str>) -> Option<&'a str> {
    let cut =
        |text: &'a str, at| text.split_once::<char>(at).map_or((text, None), |(before, after)| (before, Some(after)));
    let (protocol, rest) = url.trim_ascii().split_once(':')?;
    // `jdbc:mysql://host` has a protocol of two parts.
    let is_protocol = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.:".contains(&byte));
    let with_host = url.trim_ascii().split_once("://").filter(|(name, _)| !name.is_empty() && is_protocol(name));
    let is_known = ["file", "mailto", "http", "https", "ftp"].iter().any(|known| known.eq_ignore_ascii_case(protocol));
    let (protocol, rest) = with_host.or(is_known.then_some((protocol, rest)))?;
    let (rest, reference) = cut(rest, '#');
    let (authority, file) = rest.split_at(with_host.map_or(0, |_| rest.find(['/', '?']).unwrap_or(rest.len())));
    let (path, query) = cut(file, '?');
    let (user, address) = authority.rsplit_once('@').map_or((None, authority), |(user, address)| (Some(user), address));
    match (part, key) {
        ("QUERY", Some(key)) => query?.split('&').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('=')),
        ("QUERY", None) => query,
        ("HOST", None) => {
            Some(address.rsplit_once(':').filter(|_| !address.ends_with(']')).map_or(address, |(host, _)| host))
        }
        ("PATH", None) => Some(path),
        ("REF", None) => reference,
        ("PROTOCOL", None) => Some(protocol),
        ("FILE", None) => Some(file),
        ("AUTHORITY", None) => with_host.map(|_| authority),
        ("USERINFO", None) => user,
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_odd_hexadecimal_digit_comes_first() {
        let bytes = ["", "aB", "abc", "+1"].map(|text| unhex(text.as_bytes()));
        assert_eq!(bytes, [Some(vec![]), Some(vec![0xAB]), Some(vec![0xA, 0xBC]), None]);
    }

    #[test]
    fn urls_are_encoded_like_forms() {
        assert_eq!(url_encode("a b+ä.-*_~"), "a+b%2B%C3%A4.-*_%7E");
        assert_eq!(url_decode("a+b%2B%C3%A4%FF").as_deref(), Some("a b+ä\u{fffd}"));
        assert_eq!(["%", "%+1"].map(url_decode), [None, None]);
    }
}
