//! Splits a multi-key request into one request per partition, and merges the responses.

use super::{Router, not_ready};
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Command, GroupId, MapDescriptor, Op, Operation, Reply, ReplyBody};
use std::collections::BTreeMap;

/// Maximum number of partitions that one request is split into.
const MAX_SPLIT: usize = 4096;

impl Router {
    /// The groups of a request's keys, each with the positions of its keys in the request.
    pub(super) fn groups_of(&self, request: &Command) -> Result<BTreeMap<GroupId, Vec<usize>>> {
        let view = self.directory.view();
        let group_of = |key: &Bytes| {
            let partition = view.partition_of(request.slot_of(key));
            partition.map(|partition| partition.group()).ok_or_else(not_ready)
        };
        let keys = request.op.footprint().keys;
        if let Some(slot) = keys.slot() {
            let partition = view.partition_of(slot).ok_or_else(not_ready)?;
            return Ok(BTreeMap::from([(partition.group(), vec![0])]));
        }
        let mut groups: BTreeMap<GroupId, Vec<usize>> = BTreeMap::new();
        for (position, key) in keys.iter().enumerate() {
            groups.entry(group_of(key)?).or_default().push(position);
        }
        Ok(groups)
    }

    /// Sends one request per partition concurrently and merges the responses. Atomic only within each partition.
    pub(super) async fn execute_split(
        &self,
        request: Command,
        map: Option<MapDescriptor>,
        hops: u32,
        expires: Instant,
        groups: BTreeMap<GroupId, Vec<usize>>,
    ) -> Result<Reply> {
        if request.stamp.is_some() || hops > 0 || groups.len() > MAX_SPLIT {
            let what = "the keys belong to several partitions, but a stamped request can reach only one";
            return Err(Error::new(Code::CrossSlot, what));
        }
        let mut parts = Vec::new();
        for (group, positions) in groups {
            let op = match &request.op {
                Operation::Basic(Op::GetMany { map, keys }) => {
                    let keys = positions.iter().filter_map(|position| keys.get(*position).cloned()).collect();
                    Op::GetMany { map: map.clone(), keys }
                }
                Operation::Basic(Op::PutMany { map, entries }) => {
                    let entries = positions.iter().filter_map(|position| entries.get(*position).cloned()).collect();
                    Op::PutMany { map: map.clone(), entries }
                }
                _ => return Err(Error::new(Code::CrossSlot, "the keys of the request belong to several slots")),
            };
            let part = Command { op: op.into(), ..request.clone() };
            let answer = self.execute_in(group, part, map.clone(), hops, expires);
            parts.push(async move { answer.await.map(|reply| (positions, reply)) });
        }
        combine_results(futures::future::join_all(parts).await, request.op.is_read())
    }
}

/// Derives the outcome of the whole request from the responses of its parts, each with the positions of its keys.
fn combine_results(answers: Vec<Result<(Vec<usize>, Reply)>>, is_read: bool) -> Result<Reply> {
    let may_have_run = |code| matches!(code, Code::OutcomeUnknown | Code::DeadlineExceeded | Code::PeerUnreachable);
    let refused = |error: &Error| error.code.may_pass() && !may_have_run(error.code);
    let nothing_done = answers.iter().all(|answer| answer.as_ref().is_err_and(refused));
    let final_error = |error: Error| if is_read || nothing_done { error } else { error.of_unsure_write() };
    merge(answers.into_iter().collect::<Result<_>>().map_err(final_error)?)
}

/// Merges the responses of a split request, in the order of the keys.
fn merge(answers: Vec<(Vec<usize>, Reply)>) -> Result<Reply> {
    let mut entries: BTreeMap<usize, _> = BTreeMap::new();
    let mut newest = 0;
    let mut served = None;
    for (positions, reply) in answers {
        match reply.body {
            ReplyBody::Entries(some) => entries.extend(positions.into_iter().zip(some)),
            ReplyBody::Written { revision, .. } => newest = newest.max(revision),
            _ => return Err(Error::internal("unexpected response type for a split request")),
        }
        served = Some(reply.served);
    }
    let served = served.ok_or_else(|| Error::internal("a split request got no response"))?;
    let body = match entries.is_empty() {
        true => ReplyBody::Written { revision: newest, previous: None },
        false => ReplyBody::Entries(entries.into_values().collect()),
    };
    Ok(Reply { body, served })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::Served;

    fn written(revision: u64) -> Result<(Vec<usize>, Reply)> {
        let body = ReplyBody::Written { revision, previous: None };
        Ok((vec![0], Reply { body, served: Served::default() }))
    }

    fn ended(code: Code) -> Result<(Vec<usize>, Reply)> {
        Err(Error::new(code, "no"))
    }

    #[test]
    fn a_write_that_may_have_partly_run_is_not_reported_as_rejected() {
        let of = |parts: Vec<_>| combine_results(parts, false);
        let code = |parts: Vec<_>| of(parts).expect_err("not all were written").code;
        assert!(matches!(
            of(vec![written(3), written(5)]).expect("all were").body,
            ReplyBody::Written { revision: 5, previous: None }
        ));
        // No part took effect, so the rejection is returned unchanged.
        assert_eq!(code(vec![ended(Code::NoLeader), ended(Code::Overloaded)]), Code::NoLeader);
        for other in [written(3), ended(Code::OutcomeUnknown), ended(Code::DeadlineExceeded)] {
            let parts = vec![ended(Code::NoLeader), other];
            assert_eq!(code(parts), Code::OutcomeUnknown);
        }
        assert_eq!(code(vec![ended(Code::OutcomeUnknown), ended(Code::OutcomeUnknown)]), Code::OutcomeUnknown);
    }

    #[test]
    fn a_read_returns_the_error_of_its_part() {
        let answer = combine_results(vec![written(1), ended(Code::NoLeader)], true);
        assert_eq!(answer.expect_err("one part is missing").code, Code::NoLeader);
    }
}
