"""Converts between the grid's encodings and the types that tasks name."""

from __future__ import annotations

import dataclasses
import functools
import json
from typing import Any

import msgpack
import msgspec

from keystead import _pb as pb
from keystead.encoding import VALUE_CODECS, Codec, codec_of


def _simplify(value: object, kept: tuple[type, ...] = ()) -> object:
    """Replaces an object that an encoder does not know."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        # msgspec would leave out the fields that it has filled with their defaults while decoding.
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return list(value) if isinstance(value, set | frozenset) else msgspec.to_builtins(value, builtin_types=kept)


def _encode_json(value: object) -> bytes:
    # msgspec's own encoder would write NaN as null.
    text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_simplify)
    return text.encode()


def _encode_msgpack(value: object) -> bytes:
    return msgpack.packb(value, default=lambda other: _simplify(other, (bytes, bytearray)))


_ENCODERS = {pb.VALUE_CODEC_JSON: _encode_json, pb.VALUE_CODEC_MSGPACK: _encode_msgpack}


def check_hint(hint: Any) -> None:
    """Raises TypeError or NameError if nothing could be decoded as `hint`."""
    msgspec.msgpack.Decoder(hint)


def decode(number: pb.ValueCodec, hint: Any, data: bytes) -> Any:
    """Raises ValueError, with the path of the field, if the data is not a `hint`."""
    try:
        if hint is Any or hint is object:
            return codec_of(number, VALUE_CODECS)._decode(data)
        if number == pb.VALUE_CODEC_JSON:
            return msgspec.json.decode(data, type=hint)
        if number == pb.VALUE_CODEC_MSGPACK:
            return msgspec.msgpack.decode(data, type=hint)
        return msgspec.convert(decode(number, Any, data), hint, builtin_types=(bytes, bytearray))
    except (msgspec.DecodeError, TypeError, RecursionError) as error:
        raise ValueError(str(error)) from None


def typed_codec(number: pb.ValueCodec, hint: Any = Any) -> Codec[Any]:
    """A codec that also encodes dataclasses and the like, and decodes to `hint`."""
    plain = codec_of(number, VALUE_CODECS)
    return Codec(plain.name, _ENCODERS.get(number, plain._encode), functools.partial(decode, number, hint))
