//! Savepoints, backups and schedules of checkpoints, to and from their messages.

use super::error_to_wire;
use crate::report::{
    BackupAction, BackupInfo, BackupStatus, Checkpoints, SavepointInfo, SavepointProgress, SavepointStatus,
};
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error};
use std::collections::BTreeMap;
use std::time::Duration;

pub fn status_to_wire(status: SavepointStatus) -> v1::SavepointStatus {
    let SavepointProgress { activity, done, total } = status.progress;
    let error = status.outcome.as_ref().and_then(|outcome| outcome.as_ref().err()).map(error_to_wire);
    v1::SavepointStatus { savepoint: status.outcome.and_then(Result::ok).map(to_wire), error, activity, done, total }
}

pub fn to_wire(info: SavepointInfo) -> v1::Savepoint {
    let figures = |figures: BTreeMap<String, u64>| {
        figures.into_iter().map(|(name, value)| v1::SavepointFigure { name, value }).collect()
    };
    let SavepointInfo { url, problem, pipeline, kind, purpose, created_ms, partitions, bytes, own_bytes, .. } = info;
    let (states, sources) = (figures(info.states), figures(info.sources));
    v1::Savepoint { url, problem, pipeline, kind, purpose, created_ms, partitions, bytes, own_bytes, states, sources }
}

pub fn from_wire(info: v1::Savepoint) -> SavepointInfo {
    let figures = |figures: Vec<v1::SavepointFigure>| figures.into_iter().map(|it| (it.name, it.value)).collect();
    let v1::Savepoint { url, problem, pipeline, kind, purpose, created_ms, partitions, bytes, own_bytes, .. } = info;
    let (states, sources) = (figures(info.states), figures(info.sources));
    SavepointInfo { url, problem, pipeline, kind, purpose, created_ms, partitions, bytes, own_bytes, states, sources }
}

pub fn schedule_to_wire(Checkpoints { interval, directory, keep }: Checkpoints) -> v1::CheckpointSchedule {
    v1::CheckpointSchedule { interval_ms: interval.as_millis().try_into().unwrap_or(u64::MAX), directory, keep }
}

pub fn schedule_from_wire(schedule: v1::CheckpointSchedule) -> Checkpoints {
    let v1::CheckpointSchedule { interval_ms, directory, keep } = schedule;
    Checkpoints { interval: Duration::from_millis(interval_ms), directory, keep }
}

pub fn backup_action_from_wire(action: v1::BackupAction) -> Result<BackupAction, Error> {
    match action {
        v1::BackupAction::Create => Ok(BackupAction::Create),
        v1::BackupAction::Verify => Ok(BackupAction::Verify),
        v1::BackupAction::Restore => Ok(BackupAction::Restore),
        v1::BackupAction::Unspecified => {
            Err(Error::new(Code::InvalidRequest, "the request has no known action").remedy("set the field `action`"))
        }
    }
}

pub fn backup_to_wire(BackupStatus { activity, outcome }: BackupStatus) -> v1::BackupStatus {
    let error = outcome.as_ref().and_then(|outcome| outcome.as_ref().err()).map(error_to_wire);
    let backup = outcome.and_then(Result::ok).map(|BackupInfo { url, created_ms, bytes, maps, tables, pipelines }| {
        v1::Backup { url, created_ms, bytes, maps, tables, pipelines }
    });
    v1::BackupStatus { backup, error, activity }
}

pub fn backup_from_wire(v1::Backup { url, created_ms, bytes, maps, tables, pipelines }: v1::Backup) -> BackupInfo {
    BackupInfo { url, created_ms, bytes, maps, tables, pipelines }
}
