//! Encodes an [`Operation`] as one flat enum: the variants of [`Op`], followed by its own.
//!
//! Released peers read and write `Op`, so its variants keep their bytes, and a Redis batch is its reserved task.

use super::{Op, Operation};
use serde::de::value::{BorrowedStrDeserializer, EnumAccessDeserializer};
use serde::de::{DeserializeSeed, EnumAccess, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The variants of [`Op`].
const BASIC: &[&str] = &[
    "Get",
    "GetMany",
    "Put",
    "Touch",
    "PutMany",
    "Delete",
    "Increment",
    "Transact",
    "Scan",
    "Size",
    "Clear",
    "Forget",
    "Task",
    "Barrier",
    "Job",
    "PartitionTask",
];

impl Serialize for Operation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Operation::Basic(op) = self {
            op.serialize(serializer)
        } else if let Operation::Redis(batch) = self {
            batch.clone().into_task().serialize(serializer)
        } else {
            // The derived function, not this one.
            Operation::serialize(self, serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Operation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("Op", BASIC, ByName)
    }
}

/// Picks the decoder by the variant's name. `#[serde(untagged)]` would copy every forwarded request into a tree first.
struct ByName;

impl<'de> Visitor<'de> for ByName {
    type Value = Operation;

    fn expecting(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
        formatter.write_str("an operation")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<Operation, A::Error> {
        let (name, fields) = data.variant::<&str>()?;
        let variant = EnumAccessDeserializer::new(Variant { name, fields });
        match BASIC.contains(&name) {
            true => Op::deserialize(variant).map(Operation::from),
            // The derived function, not the trait's.
            false => Operation::deserialize(variant),
        }
    }
}

/// A variant whose name has already been read.
struct Variant<'de, F> {
    name: &'de str,
    fields: F,
}

impl<'de, F: VariantAccess<'de>> EnumAccess<'de> for Variant<'de, F> {
    type Error = F::Error;
    type Variant = F;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, F), F::Error> {
        Ok((seed.deserialize(BorrowedStrDeserializer::<F::Error>::new(self.name))?, self.fields))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Command;
    use super::*;
    use crate::types::footprint::tests::examples;
    use crate::types::redis::{self, RedisBatch, Scope};
    use crate::types::{AckLevel, HybridTime, ReadLevel, Request, SessionId, SessionStamp, Slot, msgpack};
    use bytes::Bytes;
    use std::collections::BTreeSet;

    fn encode(value: &impl Serialize) -> Vec<u8> {
        rmp_serde::to_vec_named(value).expect("encodes")
    }

    #[test]
    fn a_command_has_the_bytes_and_the_footprint_of_its_request() {
        let stamp = SessionStamp {
            session: SessionId(1),
            number: 9,
            lowest_unanswered: 2,
            previous: Some(7),
            first_sent: HybridTime(5),
            given_up: vec![(3, 4)],
        };
        let mut variants = BTreeSet::new();
        for (op, _) in examples() {
            variants.insert(format!("{op:?}").split(' ').next().expect("a name").to_owned());
            let (affinity, stamp) = (Some(Bytes::from_static(b"a")), Some(stamp.clone()));
            let request =
                Request { affinity, op, read: ReadLevel::Local, ack: AckLevel::Accepted, stamp, deadline_ms: 5 };
            let command = Command::from(request.clone());
            assert_eq!(encode(&command), encode(&request), "{request:?}");
            assert_eq!(msgpack::from_slice::<Command>(&encode(&request)).expect("decodes"), command);
            assert_eq!(command.op.footprint(), request.op.footprint());
            assert_eq!(command.op.task_id(), request.op.task_id());
            assert_eq!(command.into_request(), Some(request));
        }
        assert_eq!(variants, BASIC.iter().map(|name| (*name).to_owned()).collect());
    }

    #[test]
    fn a_redis_batch_has_the_golden_bytes_of_its_reserved_task() {
        let payload: &[u8] = b"\xa7payload\x82\xa5codec\xa7msgpack\xa4data\xc4\x02\x01\x02";
        let by_key: &[u8] = b"\x81\xa4Task\x84\xa4name\xaekeystead.redis\xa3key\xc4\x01k";
        let by_slots: &[u8] = b"\x81\xadPartitionTask\x84\xa4name\xb3keystead.redis-read\xa5slots\x92\x03\x04";
        for (scope, writes, head) in
            [(Scope::Key(Bytes::from_static(b"k")), true, by_key), (Scope::Slots(Slot(3), Slot(4)), false, by_slots)]
        {
            let batch = Operation::Redis(RedisBatch { scope, writes, units: redis::payload(vec![1, 2]), id: 6 });
            let golden = [head, payload, b"\xa2id\x06"].concat();
            assert_eq!(encode(&batch).escape_ascii().to_string(), golden.escape_ascii().to_string());
            assert_eq!(msgpack::from_slice::<Operation>(&golden).expect("decodes"), batch);
        }
    }

    #[test]
    fn an_operation_of_a_later_release_is_an_error() {
        for bytes in [&b"\x81\xa5Later\x80"[..], b"\x81\xa5Basic\x80", b"\x81\xa5Redis\x80"] {
            let error = msgpack::from_slice::<Operation>(bytes).expect_err("unknown").to_string();
            assert!(error.contains("unknown variant"), "{error}");
        }
    }
}
