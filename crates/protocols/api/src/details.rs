//! The encoding of an error in `grpc-status-details-bin`, chosen for each call.
//!
//! gRPC libraries expect a `google.rpc.Status` there. The manual also lets Rust and Python callers decode a bare
//! `keystead.v1.Error`. Services always produce the bare form, and the guard converts it.

use super::wire;
use grid_proto::keystead::v1;
use http::HeaderMap;
use keystead_base::error::Error;
use prost::Message;
use tonic::Status;

/// Request metadata that overrides the choice: `status` or `bare`.
pub(super) const FORM_METADATA: &str = "keystead-error-details";
const DETAILS_HEADER: &str = "grpc-status-details-bin";
/// Most gRPC libraries replace an error whose metadata exceeds 8 KiB with one of their own.
const MAX_STATUS_BYTES: usize = 7000;

/// How a caller reads the details of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// A `keystead.v1.Error`.
    Bare,
    /// A `google.rpc.Status` with the `keystead.v1.Error` as its only detail.
    Standard,
    /// Bytes that Python's protobuf decodes as either message.
    Both,
}

impl Form {
    /// Without the metadata, the caller's gRPC library decides.
    pub(super) fn of_request(headers: &HeaderMap) -> Form {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        match (text(FORM_METADATA), text("user-agent")) {
            ("bare", _) => Form::Bare,
            ("status", _) => Form::Standard,
            (_, agent) if agent.contains("tonic/") => Form::Bare,
            (_, agent) if agent.contains("grpc-python") => Form::Both,
            _ => Form::Standard,
        }
    }

    /// Converts the error in a response's headers or trailers, if there is one.
    pub(super) fn convert(self, headers: &mut HeaderMap) {
        if self == Form::Bare || !headers.contains_key(DETAILS_HEADER) {
            return;
        }
        let Some(status) = Status::from_header_map(headers) else { return };
        let mut error = wire::error_from_status(&status);
        loop {
            let mut converted = HeaderMap::new();
            if self.status(&error).add_header(&mut converted).is_err() {
                return;
            }
            let bytes: usize = converted.values().map(|value| value.len()).sum();
            if bytes <= MAX_STATUS_BYTES || !shorten(&mut error) {
                headers.extend(converted);
                return;
            }
        }
    }

    fn status(self, error: &Error) -> Status {
        let (code, message) = (wire::status(error).code(), error.to_string());
        let inner = wire::error_to_wire(error);
        let mut details = RpcStatus { code: code.into(), message: message.clone(), details: Vec::new() };
        let bytes = if self == Form::Both {
            // The two messages are concatenated. Field 1 differs in wire type, so each reader skips the other's.
            // Field 2 is text in both. Field 3 is the `Any` to one and `place` to the other, so it must be UTF-8.
            details.details.push(any_as_utf8(&inner));
            let bare = v1::Error { what: String::new(), place: String::new(), ..inner };
            [details.encode_to_vec(), bare.encode_to_vec()].concat()
        } else {
            let any = prost_types::Any { type_url: wire::ERROR_TYPE_URL.to_owned(), value: inner.encode_to_vec() };
            details.details.push(any.encode_to_vec());
            details.encode_to_vec()
        };
        Status::with_details(code, message, bytes.into())
    }
}

/// `google.rpc.Status`, with each `google.protobuf.Any` already encoded.
#[derive(Clone, PartialEq, Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(bytes = "vec", repeated, tag = "3")]
    details: Vec<Vec<u8>>,
}

/// Cuts the last quarter off the longest text. Returns false if all are short already.
fn shorten(error: &mut Error) -> bool {
    let longest = [&mut error.what, &mut error.place, &mut error.remedy].into_iter().max_by_key(|text| text.len());
    let Some(text) = longest.filter(|text| text.len() > 64) else { return false };
    let end = (0..=text.len() * 3 / 4).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
    text.truncate(end);
    text.push_str("...");
    true
}

/// Encodes the error as an `Any` that is also valid UTF-8. A `resend_from` above 127 cannot be, and stays exact.
fn any_as_utf8(error: &v1::Error) -> Vec<u8> {
    let mut value = Vec::new();
    for (field, text) in [(1, &error.code), (2, &error.what), (3, &error.place), (4, &error.remedy), (6, &error.leader)]
    {
        put_as_utf8(&mut value, field, text.as_bytes(), b" ");
    }
    value
        .extend(v1::Error { retry: error.retry, resend_from: error.resend_from, ..Default::default() }.encode_to_vec());
    let mut any = Vec::new();
    put_as_utf8(&mut any, 1, wire::ERROR_TYPE_URL.as_bytes(), b" ");
    // Repeating the field `retry` pads a message without changing it.
    put_as_utf8(&mut any, 2, &value, &[5 << 3, error.retry as u8]);
    any
}

/// Appends a length-delimited field. A length from 128 to 8191 is written as a three-byte varint, which reads as a
/// two-byte character and a NUL if its low seven bits are 0x42 to 0x5f. The content is padded to such a length.
fn put_as_utf8(out: &mut Vec<u8>, field: u8, content: &[u8], padding: &[u8]) {
    let mut content = content.to_vec();
    while content.len() > 0x7f && !(0x42..=0x5f).contains(&(content.len() & 0x7f)) {
        content.extend(padding);
    }
    out.push((field << 3) | 2);
    match content.len() {
        short @ ..=0x7f => out.push(short as u8),
        long => out.extend([0x80 | long as u8, 0x80 | (long >> 7) as u8, (long >> 14) as u8]),
    }
    out.extend(content);
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::error::Code;

    fn converted(form: Form, error: &Error) -> (Status, usize) {
        let mut headers = HeaderMap::new();
        wire::status(error).add_header(&mut headers).unwrap();
        form.convert(&mut headers);
        (Status::from_header_map(&headers).unwrap(), headers.values().map(|value| value.len()).sum())
    }

    /// The one field of the concatenation whose wire type prost insists on is left out.
    #[derive(Clone, PartialEq, Message)]
    struct BareView {
        #[prost(string, tag = "3")]
        place: String,
        #[prost(string, tag = "6")]
        leader: String,
    }

    #[test]
    fn the_caller_chooses_the_form() {
        let form = |pairs: &[(&'static str, &str)]| {
            let header = |(name, value): &(&'static str, &str)| (name.parse().unwrap(), value.parse().unwrap());
            Form::of_request(&pairs.iter().map(header).collect())
        };
        assert_eq!(form(&[]), Form::Standard);
        assert_eq!(form(&[("user-agent", "grpc-go/1.70.0")]), Form::Standard);
        assert_eq!(form(&[("user-agent", "shop tonic/0.14.9")]), Form::Bare);
        assert_eq!(form(&[("user-agent", "grpc-python-asyncio/1.70.0 grpc-c/45.0.0")]), Form::Both);
        assert_eq!(form(&[("user-agent", "tonic/0.14.9"), (FORM_METADATA, "status")]), Form::Standard);
        assert_eq!(form(&[("user-agent", "grpc-java-netty/1.70.0"), (FORM_METADATA, "bare")]), Form::Bare);
    }

    #[test]
    fn every_code_survives_the_standard_form() {
        for &code in Code::ALL {
            let error = Error::new(code, "it failed").at("peer n1").leader("10.0.0.1:7401").resend_from(300);
            let (status, _) = converted(Form::Standard, &error);
            let details = RpcStatus::decode(status.details()).unwrap();
            assert_eq!((details.code, details.message.as_str()), (i32::from(status.code()), status.message()));
            assert_eq!(wire::error_from_status(&status), error);
        }
    }

    #[test]
    fn texts_of_every_length_decode_both_ways() {
        for length in 0..1100 {
            let what = "é".repeat(length / 8) + &"x".repeat(length - length / 8 * 2);
            let error = Error::new(Code::NotLeader, what).leader("10.0.0.1:7401").resend_from(127);
            let (status, _) = converted(Form::Both, &error);
            assert_eq!(BareView::decode(status.details()).unwrap().leader, "10.0.0.1:7401");
            let mut heard = wire::error_from_status(&status);
            heard.what.truncate(heard.what.trim_end().len());
            assert_eq!(heard, error);
        }
    }

    #[test]
    fn a_long_error_is_cut_to_fit_the_metadata_limit() {
        let error = Error::new(Code::TaskFailed, "é".repeat(50_000)).at("x".repeat(9000));
        for form in [Form::Standard, Form::Both] {
            let (status, bytes) = converted(form, &error);
            assert!(bytes < 7100, "{bytes}");
            let heard = wire::error_from_status(&status);
            assert!(heard.what.starts_with("ééé") && heard.what.trim_end().ends_with("..."), "{heard}");
            assert_eq!((heard.code, heard.remedy), (error.code, error.remedy.clone()));
        }
    }
}
