//! Converts between typed values and the entries of maps, in each of the maps' codecs.

use crate::engine::{MapCodec, MapValue};
use crate::error::{Error, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::de::value::{Error as ValueError, SeqDeserializer};
use serde_json::Value;

pub(crate) fn encode<V: Serialize>(codec: MapCodec, value: &V, out: &mut Vec<u8>) -> Result<()> {
    let mismatch = |what: &str| {
        Error::failed(format!("the map's codec takes {what}, not this {}", std::any::type_name::<V>()))
            .with_remedy("convert the value, or choose the codec Msgpack or Json")
    };
    crate::event::check_value(value)?;
    match codec {
        MapCodec::Msgpack => rmp_serde::encode::write_named(out, value)?,
        MapCodec::Json => serde_json::to_writer(out, value)?,
        MapCodec::I64 => {
            let number = serde_json::to_value(value)?.as_i64().ok_or_else(|| mismatch("a signed 64-bit integer"))?;
            out.extend_from_slice(&number.to_le_bytes());
        }
        MapCodec::Utf8 | MapCodec::Bytes => match serde_json::to_value(value)? {
            Value::String(text) => out.extend_from_slice(text.as_bytes()),
            _ if codec == MapCodec::Utf8 => return Err(mismatch("text")),
            bytes => out.extend(serde_json::from_value::<Vec<u8>>(bytes).map_err(|_| mismatch("bytes or text"))?),
        },
    }
    Ok(())
}

/// The value of an entry of the map `map`.
pub(crate) fn decode<V: DeserializeOwned>(map: &str, value: &MapValue) -> Result<V> {
    let data = &value.data[..];
    let text = || Ok(serde_json::from_value(std::str::from_utf8(data)?.into())?);
    let decode = || -> Result<V> {
        match value.codec {
            MapCodec::Msgpack => Ok(rmp_serde::from_slice(data)?),
            MapCodec::Json => Ok(serde_json::from_slice(data)?),
            MapCodec::I64 => Ok(serde_json::from_value(i64::from_le_bytes(data.try_into()?).into())?),
            MapCodec::Utf8 => text(),
            MapCodec::Bytes => {
                V::deserialize(SeqDeserializer::<_, ValueError>::new(data.iter().copied())).or_else(|_| text())
            }
        }
    };
    decode().map_err(|error| {
        let name = std::any::type_name::<V>();
        Error::failed(format!("an entry of the map {map:?} cannot be read as {name}: {}", error.cause()))
            .with_remedy("use the type that the entry was written with")
    })
}
