//! Finds the partitions of a request, splits it into one request for each, and merges the responses.

use super::{Router, not_ready};
use bytes::Bytes;
use futures::future::join_all;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::is_shed;
use keystead_base::types::{GroupId, MapDescriptor, Op, Reply, ReplyBody, Request, SessionStamp};
use std::collections::BTreeMap;

/// Maximum number of partitions that one request is split into.
const MAX_SPLIT: usize = 4096;

/// The groups of a request's keys, each with the positions of its keys in the request.
type Groups = BTreeMap<GroupId, Vec<usize>>;

impl Router {
    fn groups_of(&self, request: &Request) -> Result<Groups> {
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
        let mut groups = Groups::new();
        for (position, key) in keys.iter().enumerate() {
            groups.entry(group_of(key)?).or_default().push(position);
        }
        Ok(groups)
    }

    /// Executes a request on the partitions that have its slots, also if they are split or merged meanwhile. A request
    /// for several partitions is atomic only within each.
    pub(crate) async fn execute_by_slot(
        &self,
        mut request: Request,
        map: Option<MapDescriptor>,
        hops: u32,
        expires: Instant,
    ) -> Result<Reply> {
        let groups = self.groups_of(&request)?;
        if groups.len() <= 1 {
            let stamped = self.ensure_stamp(&mut request)?;
            let answer = self.follow(request, groups, map.as_ref(), (hops, expires), stamped.is_some()).await;
            stamped.into_iter().for_each(|stamped| stamped.answered(&answer));
            return answer;
        }
        Box::pin(self.execute_split(request, map, hops, expires, groups)).await
    }

    async fn execute_split(
        &self,
        request: Request,
        map: Option<MapDescriptor>,
        hops: u32,
        expires: Instant,
        groups: Groups,
    ) -> Result<Reply> {
        let refusal = || {
            Error::new(
                Code::CrossSlot,
                "the keys belong to several partitions, but a stamped request can reach only one",
            )
        };
        if hops > 0 || groups.len() > MAX_SPLIT {
            return Err(refusal());
        } else if request.stamp.is_some() {
            // The client may have divided its keys for other partitions than this peer knows.
            if self.directory.view().partition_table().is_none() {
                drop(self.catch_up().await);
                self.directory.view().partition_table().ok_or_else(refusal)?;
            }
            let groups = self.groups_of(&request)?;
            return self.follow(request, groups, map.as_ref(), (hops, expires), false).await;
        }
        let mut parts = Vec::new();
        for (group, positions) in groups {
            let (mut part, map) = (part_of(&request, &positions)?, map.as_ref());
            parts.push(async move {
                let stamped = self.ensure_stamp(&mut part)?;
                let all = Groups::from([(group, Vec::new())]);
                let answer = self.follow(part, all, map, (hops, expires), stamped.is_some()).await;
                stamped.into_iter().for_each(|stamped| stamped.answered(&answer));
                answer.map(|reply| (positions, reply))
            });
        }
        combine_results(join_all(parts).await, request.op.is_read())
    }

    /// Sends a request to its groups under one stamp. If one is retired, the whole request is divided again: a partition
    /// that has a stamp's reply then has run all of the request's keys in its slots.
    async fn follow(
        &self,
        mut request: Request,
        mut groups: Groups,
        map: Option<&MapDescriptor>,
        (hops, expires): (u32, Instant),
        own_stamp: bool,
    ) -> Result<Reply> {
        let mut unsure = false;
        loop {
            let answer = match groups.first_key_value() {
                None => return Err(Error::new(Code::InvalidRequest, "the request names no key")),
                Some((group, _)) if groups.len() == 1 => {
                    self.clip(&mut request, *group);
                    self.execute_with_retries(*group, &request, map, hops, expires, own_stamp).await
                }
                Some(_) => Box::pin(self.execute_parts(&request, &groups, map, (hops, expires), own_stamp)).await,
            };
            let Err(error) = answer else { return answer };
            let view = self.directory.view();
            if !error.code.may_pass() || !groups.keys().any(|group| view.is_retired(*group)) {
                return Err(if unsure { error.of_unsure_write() } else { error });
            }
            unsure |= matches!(error.code, Code::OutcomeUnknown | Code::ResendFrom) && !request.op.is_read();
            groups = self.groups_of(&request)?;
        }
    }

    async fn execute_parts(
        &self,
        request: &Request,
        groups: &Groups,
        map: Option<&MapDescriptor>,
        (hops, expires): (u32, Instant),
        own_stamp: bool,
    ) -> Result<Reply> {
        let mut parts = Vec::new();
        for (group, positions) in groups {
            let part = part_of(request, positions)?;
            parts.push(async move {
                let reply = self.execute_with_retries(*group, &part, map, hops, expires, own_stamp).await?;
                Ok((positions.clone(), reply))
            });
        }
        combine_results(join_all(parts).await, request.op.is_read())
    }

    /// Ends a walk at its partition's last slot, so that its cursor skips no other partition.
    fn clip(&self, request: &mut Request, group: GroupId) {
        if let Op::Scan { until, .. } | Op::Clear { until, .. } = &mut request.op
            && let Some(range) = group.partition().and_then(|id| self.directory.view().range_of(id))
        {
            *until = range.slots().last.min(*until);
        }
    }
}

/// A request with only the keys at these positions.
fn part_of(request: &Request, positions: &[usize]) -> Result<Request> {
    let op = match &request.op {
        Op::GetMany { map, keys } => {
            let keys = positions.iter().filter_map(|position| keys.get(*position).cloned()).collect();
            Op::GetMany { map: map.clone(), keys }
        }
        Op::PutMany { map, entries } => {
            let entries = positions.iter().filter_map(|position| entries.get(*position).cloned()).collect();
            Op::PutMany { map: map.clone(), entries }
        }
        _ => return Err(Error::new(Code::CrossSlot, "the keys of the request belong to several slots")),
    };
    // The predecessor is a write to the first key's slot.
    let stamp = request.stamp.clone().map(|stamp| {
        let previous = stamp.previous.filter(|_| positions.contains(&0));
        SessionStamp { previous, ..stamp }
    });
    Ok(Request { op, stamp, affinity: request.affinity.clone(), ..*request })
}

/// Derives the outcome of the whole request from the responses of its parts, each with the positions of its keys.
fn combine_results(answers: Vec<Result<(Vec<usize>, Reply)>>, is_read: bool) -> Result<Reply> {
    // `ResendFrom` may follow an attempt that is still on its way.
    let may_have_run =
        |code| matches!(code, Code::OutcomeUnknown | Code::DeadlineExceeded | Code::PeerUnreachable | Code::ResendFrom);
    let refused = |error: &Error| is_shed(error) || error.code.may_pass() && !may_have_run(error.code);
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
        let second = std::time::Duration::from_secs(1);
        let shed = || Err(keystead_base::flow::check_wait(second, 9, second).unwrap_err());
        assert!(is_shed(&of(vec![shed(), shed()]).unwrap_err()));
        assert_eq!(code(vec![shed(), written(3)]), Code::OutcomeUnknown);
        assert_eq!(code(vec![shed(), ended(Code::ResendFrom)]), Code::OutcomeUnknown);
    }

    #[test]
    fn a_read_returns_the_error_of_its_part() {
        let answer = combine_results(vec![written(1), ended(Code::NoLeader)], true);
        assert_eq!(answer.expect_err("one part is missing").code, Code::NoLeader);
    }
}
