//! Frees the disk space of large deleted files gradually.
//!
//! A file system frees a large file in one operation and may send the device a `discard` for every block. Syncs of all
//! other files, including the log, wait meanwhile: about 50 ms for 64 MiB on an idle disk, and up to 900 ms on a busy
//! one. Small chunks let syncs through, but only with pauses between them: after discards at about 100 MB/s, a virtual
//! disk completed no sync for 100 to 500 ms. Space is therefore freed only 10 MiB/s faster than this process writes,
//! unless the disk is nearly full. The process's disk usage thus does not grow while files are queued here.
//!
//! This module tracks files as they are opened and unlinked. A file is truncated only when it is unlinked and this
//! process has no open handle to it; no other process opens a peer's files.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// Bytes freed per step, plus those written since the previous step. Files up to this size are freed immediately.
const CHUNK: u64 = 1 << 20;
/// Pause after each step, to let other I/O through.
const PAUSE: Duration = Duration::from_millis(100);
/// The pause when disk space is low.
const LOW_SPACE_PAUSE: Duration = Duration::from_millis(2);
/// Disk space is low when less than 1/`LOW_SPACE_DIVISOR` of it is free.
const LOW_SPACE_DIVISOR: u64 = 10;
/// Maximum number of queued files. The file system frees further ones immediately.
const MAX_QUEUED: usize = 1024;

/// Identifies a file independently of its name: device and inode.
type Inode = (u64, u64);

fn inode(file: &Metadata) -> Inode {
    (file.dev(), file.ino())
}

/// Bytes written since the previous step.
static WRITTEN: AtomicU64 = AtomicU64::new(0);

/// Counts written bytes, so that the next step frees that many more.
pub(super) fn note_written(bytes: usize) {
    WRITTEN.fetch_add(bytes as u64, Relaxed);
}

/// An unlinked file.
struct Unlinked {
    /// A writable handle, for truncating it.
    file: File,
    /// The directory that contained it.
    dir: PathBuf,
}

/// A file's number of open handles, and the work deferred until the last one closes.
#[derive(Default)]
struct Users {
    open: usize,
    unlinked: Option<Unlinked>,
}

static USERS: Mutex<BTreeMap<Inode, Users>> = Mutex::new(BTreeMap::new());

/// An open file that is not truncated before this handle is dropped.
pub(super) struct Held {
    pub(super) file: File,
    inode: Inode,
}

impl Held {
    /// Opens and registers a file under one lock, so that it cannot be unlinked and truncated in between.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) fn open(options: &OpenOptions, path: &Path) -> io::Result<Self> {
        let mut users = USERS.lock();
        let file = options.open(path)?;
        let inode = inode(&file.metadata()?);
        users.entry(inode).or_default().open += 1;
        Ok(Held { file, inode })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut users = USERS.lock();
        let Some(of_this) = users.get_mut(&self.inode) else { return };
        of_this.open -= 1;
        if of_this.open == 0 {
            let unlinked = users.remove(&self.inode).and_then(|last| last.unlinked);
            drop(users);
            unlinked.into_iter().for_each(shrink_later);
        }
    }
}

/// Runs `unlink`, which removes or replaces the file, and schedules its space to be freed gradually.
///
/// # Errors
/// Those of `unlink`.
pub(super) fn unlink_and_reclaim(path: &Path, unlink: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // If this fails, the file system frees the file.
    let known = std::fs::symlink_metadata(path).ok().filter(|known| known.is_file() && known.len() > CHUNK);
    let large = known.and_then(|known| Some((inode(&known), OpenOptions::new().write(true).open(path).ok()?)));
    unlink()?;
    let Some((inode, file)) = large else { return Ok(()) };
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let file = Unlinked { file, dir: dir.to_owned() };
    match USERS.lock().get_mut(&inode) {
        Some(of_this) => of_this.unlinked = Some(file),
        None => shrink_later(file),
    }
    Ok(())
}

/// Queues the file for the reclaim thread.
fn shrink_later(file: Unlinked) {
    static QUEUE: OnceLock<SyncSender<Unlinked>> = OnceLock::new();
    let queue = QUEUE.get_or_init(|| {
        let (sender, files) = sync_channel(MAX_QUEUED);
        let thread = std::thread::Builder::new().name("keystead-room".to_owned());
        if let Err(error) = thread.spawn(move || reclaim_loop(&files)) {
            tracing::debug!(%error, "could not start the reclaim thread; large files are freed in one step");
        }
        sender
    });
    // If there is no thread or the queue is full, dropping the last handle frees the file here.
    drop(queue.try_send(file));
}

fn reclaim_loop(files: &Receiver<Unlinked>) {
    while let Ok(first) = files.recv() {
        // Bytes written while the queue was empty do not raise the rate.
        WRITTEN.store(0, Relaxed);
        let mut allowance = 0;
        for unlinked in std::iter::once(first).chain(files.try_iter()) {
            let wait = || {
                std::thread::sleep(pause(&unlinked.file));
                WRITTEN.swap(0, Relaxed)
            };
            if let Err(error) = shrink(&unlinked, &mut allowance, wait) {
                tracing::debug!(%error, "could not truncate a removed file; the file system frees it");
            }
        }
    }
}

/// Truncates a file to zero. `allowance` bytes may be freed before the next `wait`, which returns the bytes written
/// meanwhile.
fn shrink(Unlinked { file, dir }: &Unlinked, allowance: &mut u64, mut wait: impl FnMut() -> u64) -> io::Result<()> {
    let known = file.metadata()?;
    // Another hard link, such as a backup's, still needs the data.
    if known.nlink() > 0 {
        return Ok(());
    }
    // Make the unlink durable, or a power loss could bring back the name with a truncated file.
    File::open(dir)?.sync_all()?;
    let mut length = known.len();
    while length > 0 {
        if *allowance == 0 {
            *allowance = CHUNK + wait();
        }
        let piece = length.min(*allowance);
        (length, *allowance) = (length - piece, *allowance - piece);
        file.set_len(length)?;
    }
    Ok(())
}

/// The pause before the next step.
fn pause(file: &File) -> Duration {
    match rustix::fs::fstatvfs(file) {
        Ok(disk) if disk.f_bavail < disk.f_blocks / LOW_SPACE_DIVISOR => LOW_SPACE_PAUSE,
        _ => PAUSE,
    }
}

#[cfg(test)]
mod tests {
    use super::super::disk::{Disk, OpenMode, StdDisk};
    use super::*;

    const LENGTH: usize = 5 * CHUNK as usize / 2;

    /// Polls until the file is empty; the reclaim thread sends no notification.
    fn emptied(file: &File) {
        let soon = std::iter::repeat_with(|| file.metadata().expect("known").len());
        let samples = soon.inspect(|_| std::thread::sleep(Duration::from_millis(5))).take(2000);
        assert!(samples.into_iter().any(|length| length == 0), "it was not emptied");
    }

    #[test]
    fn a_removed_file_is_whole_until_its_last_reader_has_gone() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("large");
        let writer = StdDisk.open(&path, OpenMode::CreateNew).expect("created");
        writer.write_all_at(&vec![7; LENGTH], 0).expect("written");
        let reader = StdDisk.open(&path, OpenMode::Read).expect("opened");
        let witness = File::open(&path).expect("opened");
        StdDisk.remove(&path).expect("removed");
        assert!(!path.exists());
        drop(writer);
        let mut bytes = vec![0; LENGTH];
        reader.read_exact_at(&mut bytes, 0).expect("the reader has all of it");
        assert!(bytes.iter().all(|byte| *byte == 7));
        assert_eq!(witness.metadata().expect("known").len(), LENGTH as u64);
        drop(reader);
        emptied(&witness);
    }

    #[test]
    fn a_file_whose_name_goes_to_another_shrinks_and_the_other_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        let (old, new) = (dir.path().join("old"), dir.path().join("new"));
        for path in [&old, &new] {
            std::fs::write(path, vec![3; LENGTH]).expect("written");
        }
        let witness = File::open(&old).expect("opened");
        StdDisk.rename(&new, &old).expect("renamed");
        emptied(&witness);
        assert_eq!(std::fs::read(&old).expect("there"), vec![3; LENGTH]);
        let gone = StdDisk.remove(&new).expect_err("there is none");
        assert_eq!(gone.kind(), io::ErrorKind::NotFound);
    }

    /// A sparse file of 64 chunks, unlinked from `large`, optionally with another hard link.
    fn unlinked(dir: &Path, link: Option<&str>) -> Unlinked {
        let file = File::create(dir.join("large")).expect("created");
        file.set_len(64 * CHUNK).expect("extended");
        if let Some(link) = link {
            std::fs::hard_link(dir.join("large"), dir.join(link)).expect("linked");
        }
        std::fs::remove_file(dir.join("large")).expect("removed");
        Unlinked { file, dir: dir.to_owned() }
    }

    #[test]
    fn space_is_freed_faster_than_it_is_written() {
        let dir = tempfile::tempdir().expect("a directory");
        for (written, expected_pauses) in [(0, 128), (9 * CHUNK, 13), (200 * CHUNK, 1)] {
            let (mut allowance, mut pauses) = (0, 0);
            for unlinked in [unlinked(dir.path(), None), unlinked(dir.path(), None)] {
                let wait = || {
                    pauses += 1;
                    written
                };
                shrink(&unlinked, &mut allowance, wait).expect("shrunk");
                assert_eq!(unlinked.file.metadata().expect("known").len(), 0);
            }
            assert_eq!(pauses, expected_pauses);
        }
    }

    #[test]
    fn a_file_with_another_link_stays_whole() {
        let dir = tempfile::tempdir().expect("a directory");
        shrink(&unlinked(dir.path(), Some("backup")), &mut 0, || 0).expect("left alone");
        assert_eq!(dir.path().join("backup").metadata().expect("known").len(), 64 * CHUNK);
    }
}
