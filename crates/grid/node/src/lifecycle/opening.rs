//! Opens a node's resources: its data directory, identity, state backend, log and listeners.

use super::settings::NodeSettings;
use crate::cluster::directory::Directory;
use crate::cluster::identity::{Identity, IdentityFile};
use crate::cluster::ports::{OpenBackend, Ports};
use crate::control::users::COPY_FILE;
use crate::replicas::rollback;
use keystead_base::clock::{ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_net::Listener;
use keystead_net::membership::{GossipConfig, PeerGossip};
use keystead_partition::Memory;
use keystead_raft::SpoolDir;
use keystead_storage::backend::{RUNS, STAGING_DIR, StateBackend};
use keystead_storage::disk::{DirLock, Disk, is_full};
use keystead_storage::log::{Recovery, SharedLog};
use keystead_storage::lsm::Store;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum number of damaged state directories kept for inspection.
const MAX_DAMAGED_DIRS: usize = 8;
/// With port 0: how many TCP ports are tried when the UDP port with the same number is taken.
const PORT_ATTEMPTS: usize = 16;

pub(crate) async fn prepare_dir(ports: &Ports, data: &Path) -> Result<Box<dyn DirLock>> {
    let (disk, dir) = (ports.disk.clone(), data.to_owned());
    let lock = run_on(&ports.threads, ThreadKind::Backend, move || {
        disk.create_dir_all(&dir)?;
        disk.lock(&dir)
    });
    lock.await?.map_err(|error| unusable(&error).at(data.display().to_string()))
}

/// Converts an I/O error on the data directory into an error with a remedy.
pub(super) fn unusable(error: &io::Error) -> Error {
    use io::ErrorKind as Kind;
    match error.kind() {
        Kind::WouldBlock => Error::new(
            Code::DataDirBusy,
            format!("the data directory is in use by another process{}", lock_holder(error)),
        ),
        Kind::PermissionDenied | Kind::ReadOnlyFilesystem => {
            Error::new(Code::DataDirUnwritable, format!("the data directory cannot be written: {error}"))
        }
        Kind::NotADirectory | Kind::AlreadyExists => {
            Error::new(Code::InvalidConfig, format!("the data directory cannot be created: {error}"))
                .remedy("specify a directory with --data")
        }
        _ if is_full(error) => Error::new(Code::DiskFull, format!("the data directory cannot be written: {error}"))
            .remedy("free disk space and restart the peer"),
        _ => Error::new(Code::DiskFailed, format!("the data directory cannot be used: {error}"))
            .remedy("check the disk, or choose another --data"),
    }
}

/// The holder of a lock, if the error identifies it.
fn lock_holder(error: &io::Error) -> String {
    error.get_ref().map_or_else(String::new, |holder| format!(" ({holder})"))
}

/// The opened contents of a data directory.
pub(crate) struct Stores {
    pub(crate) identity_file: Arc<IdentityFile>,
    pub(crate) identity: Identity,
    pub(crate) spool: SpoolDir,
    pub(crate) backend: Arc<dyn StateBackend>,
    pub(crate) trees: Arc<Store>,
    pub(crate) log: SharedLog,
    pub(crate) recovery: Recovery,
}

/// Opens what a locked data directory holds, and records this start in its identity.
pub(crate) async fn open_stores(ports: &Ports, settings: &NodeSettings) -> Result<Stores> {
    let (identity_file, mut identity) = open_identity(ports, &settings.data).await?;
    let spool = open_spool(ports, &settings.data).await?;
    let trees = open_trees(ports, settings).await?;
    // Open both concurrently: they account for most of the reads of a restart.
    let backend = with_reserve(ports, &identity_file, || open_backend(ports, &settings.data));
    let log = with_reserve(ports, &identity_file, || open_log(ports, settings, &identity));
    let (backend, log) = futures::future::join(backend, log).await;
    let (backend, (log, recovery)) = (backend?, log?);
    backend_is_recorded(&identity, backend.name(), &settings.data)?;
    make_contents_private(ports, &settings.data).await?;
    (identity.log_created, identity.backend) = (true, Some(backend.name().to_owned()));
    rollback::check_start(&mut identity, log.opened_at(), settings, ports).await?;
    identity.history.address = Some(settings.advertise.clone().unwrap_or_else(|| settings.listen.clone()));
    let (file, copy) = (identity_file.clone(), identity.clone());
    run_on(&ports.threads, ThreadKind::Backend, move || file.save(&copy)).await??;
    Ok(Stores { identity_file, identity, spool, backend, trees, log, recovery })
}

/// Closes the stored data to other users of the host: backends and copies do not create it private. The directory itself
/// may be shared with other programs, so it stays as it is.
async fn make_contents_private(ports: &Ports, data: &Path) -> Result<()> {
    let (disk, dir) = (ports.disk.clone(), data.to_owned());
    let holds_data =
        |name: &str| ["incoming", "log", "state", "trees", COPY_FILE].contains(&name) || name.starts_with("state.");
    let close = move || {
        for name in disk.list(&dir)?.iter().filter(|name| holds_data(name)) {
            disk.make_private(&dir.join(name))?;
        }
        Ok(())
    };
    run_on(&ports.threads, ThreadKind::Backend, close).await?.map_err(|error: io::Error| {
        Error::new(Code::DataDirUnwritable, format!("the data cannot be closed to other users of the host: {error}"))
            .at(data.display().to_string())
            .remedy("make the peer's user the owner of the directory's contents, or run `chmod -R o=` on it")
    })
}

/// Opens a store. If the disk is full, frees a part of the reserve and tries once more.
async fn with_reserve<T, F>(ports: &Ports, file: &Arc<IdentityFile>, open: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let error = match open().await {
        Err(error) if error.code == Code::DiskFull => error,
        opened => return opened,
    };
    let file = file.clone();
    run_on(&ports.threads, ThreadKind::Backend, move || file.shrink_reserve()).await?.map_err(|_| error)?;
    open().await
}

async fn open_identity(ports: &Ports, data: &Path) -> Result<(Arc<IdentityFile>, Identity)> {
    let file = Arc::new(IdentityFile::new(ports.disk.clone(), data));
    let (opened, random) = (file.clone(), ports.random.clone());
    let identity = run_on(&ports.threads, ThreadKind::Backend, move || opened.begin_incarnation(&*random)).await??;
    Ok((file, identity))
}

/// Checks that no other backend keeps the state.
///
/// # Errors
/// `InvalidConfig` when another one does.
fn backend_is_recorded(identity: &Identity, name: &str, data: &Path) -> Result<()> {
    match identity.backend.as_deref() {
        Some(kept) if kept != name => {
            let what = format!("the data directory was written by the backend {kept}, but {name} was requested");
            let remedy = format!("start with --backend {kept}, or with an empty data directory to join as a new peer");
            Err(Error::new(Code::InvalidConfig, what).at(data.display().to_string()).remedy(remedy))
        }
        _ => Ok(()),
    }
}

/// Opens the state backend. A backend that is too damaged to open is moved aside for inspection and replaced by an
/// empty one. Whether the log or other peers can restore its contents is determined later.
async fn open_backend(ports: &Ports, data: &Path) -> Result<Arc<dyn StateBackend>> {
    let (open, disk, data) = (ports.backend.clone(), ports.disk.clone(), data.to_owned());
    let work = move || {
        let dir = data.join("state");
        let error = match open_or_panic(&open, &dir) {
            Err(error) if error.code == Code::CorruptLog => error,
            opened => return opened,
        };
        let aside = move_aside(&*disk, &data).map_err(|cause| {
            let what = format!("{}; moving it aside also failed: {cause}", error.what);
            Error { what, ..error.clone() }
        })?;
        tracing::error!(%error, "the state is damaged; it was moved to {} and will be rebuilt", aside.display());
        match [STAGING_DIR, RUNS].into_iter().try_for_each(|name| restore_files(&*disk, name, &aside, &dir)) {
            Ok(()) => open_or_panic(&open, &dir),
            Err(error) => {
                Err(Error::new(Code::DiskFailed, format!("cannot restore the undamaged state files: {error}"))
                    .at(aside.display().to_string()))
            }
        }
    };
    run_on(&ports.threads, ThreadKind::Backend, work).await?
}

/// Opens the backend, treating a panic while it reads its own files as damage.
fn open_or_panic(open: &OpenBackend, dir: &Path) -> Result<Arc<dyn StateBackend>> {
    let opened = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| open(dir)));
    let damaged = |what: String| Error::new(Code::CorruptLog, what).at(dir.display().to_string());
    match opened {
        Err(_) => Err(damaged("the state database cannot be opened".to_owned())),
        // sled reports a file with an unrecognized header as coming from an old sled version.
        Ok(Err(error)) if error.code == Code::Internal => Err(damaged(error.what)),
        Ok(opened) => opened,
    }
}

/// Renames the state directory to the first unused `state.damaged-N` name.
fn move_aside(disk: &dyn Disk, data: &Path) -> io::Result<PathBuf> {
    let names = disk.list(data)?;
    let name =
        (1..=MAX_DAMAGED_DIRS).map(|number| format!("state.damaged-{number}")).find(|name| !names.contains(name));
    let name = name.ok_or_else(|| io::Error::other("too many damaged state directories already exist"))?;
    disk.rename(&data.join("state"), &data.join(&name))?;
    disk.sync_dir(data)?;
    Ok(data.join(name))
}

/// Moves a subdirectory of state files back from a damaged state directory. Those files have their own checksums and
/// are not affected by damage to the database.
fn restore_files(disk: &dyn Disk, name: &str, aside: &Path, dir: &Path) -> io::Result<()> {
    if !disk.list(aside)?.iter().any(|listed| listed == name) {
        return Ok(());
    }
    disk.create_dir_all(dir)?;
    disk.rename(&aside.join(name), &dir.join(name))?;
    disk.sync_dir(dir)?;
    disk.sync_dir(aside)
}

async fn open_spool(ports: &Ports, data: &Path) -> Result<SpoolDir> {
    let (disk, dir) = (ports.disk.clone(), data.join("incoming"));
    run_on(&ports.threads, ThreadKind::Backend, move || SpoolDir::open(disk, &dir)).await?
}

async fn open_trees(ports: &Ports, settings: &NodeSettings) -> Result<Arc<Store>> {
    let (disk, dir, cache) =
        (ports.disk.clone(), settings.data.join("trees"), Memory::cache_bytes(settings.memory.bytes));
    run_on(&ports.threads, ThreadKind::Backend, move || keystead_partition::open_store(disk, &dir, cache)).await?
}

async fn open_log(ports: &Ports, settings: &NodeSettings, identity: &Identity) -> Result<(SharedLog, Recovery)> {
    let (disk, threads, dir) = (ports.disk.clone(), ports.threads.clone(), settings.data.join("log"));
    let config = settings.log.clone();
    let open = {
        let (threads, dir) = (threads.clone(), dir.clone());
        move || SharedLog::open(disk, threads, &dir, config)
    };
    let (log, recovery) = run_on(&threads, ThreadKind::Backend, open).await??;
    if identity.log_created && recovery.fresh {
        let what = "the data directory has an identity but no readable log: its votes are lost";
        let remedy = "start with an empty data directory: the peer joins as a new node";
        return Err(Error::new(Code::CorruptLog, what).at(dir.display().to_string()).remedy(remedy));
    }
    if recovery.votes_lost {
        let what = "the log is damaged in a region that may have held votes: none of its replicas may vote again";
        let remedy = "start with an empty data directory: the peer joins as a new node";
        return Err(Error::new(Code::CorruptLog, what).at(dir.display().to_string()).remedy(remedy));
    }
    if recovery.torn_tail_bytes > 0 {
        tracing::info!(bytes = recovery.torn_tail_bytes, "truncated a torn write at the end of the log");
    }
    Ok((log, recovery))
}

/// Listens on TCP and starts gossip on the UDP port with the same number.
pub(crate) async fn listen(
    settings: &NodeSettings,
    ports: &Ports,
    directory: &Arc<Directory>,
) -> Result<(Box<dyn Listener>, String)> {
    let mut last = Error::internal("no attempt was made to listen");
    for _ in 0..PORT_ATTEMPTS {
        let listener =
            ports.network.listen(&settings.listen).await.map_err(|error| {
                Error::cannot_listen("TCP", &error).at(format!("option listen, {}", settings.listen))
            })?;
        let bound = listener.local_addr();
        let address = settings.advertise.clone().unwrap_or_else(|| bound.clone());
        let identity = directory.identity();
        let me = PeerGossip {
            node: identity.node,
            incarnation: identity.incarnation,
            name: settings.name.clone(),
            address: address.clone(),
            zone: settings.zone.clone(),
            grid: identity.record.filter(|_| identity.founded).map(|record| record.grid),
            is_full: false,
        };
        let seeds = settings.seeds.iter().filter(|seed| **seed != address).cloned().collect();
        let config = GossipConfig { me, listen: bound, advertise: address.clone(), seeds };
        match ports.membership.start(config).await {
            Ok(gossip) => {
                directory.set_gossip(gossip);
                return Ok((listener, address));
            }
            Err(error) if settings.listen.ends_with(":0") => last = error,
            Err(error) => return Err(error.at(format!("option listen, {}", settings.listen))),
        }
    }
    Err(last)
}
