//! Gives the room of large files back a little at a time.
//!
//! A file system frees a large file in one go, and may tell the device of every block (`discard`). Syncs of all
//! other files wait meanwhile: for 64 MiB some 50 ms on a quiet disk, and up to 900 ms were seen on a busy one, in
//! which the log could write nothing. Smaller pieces let them through in between. Many pieces in a row do not: a
//! virtual disk that was told of some 100 MB/s answered no sync for 100 to 500 ms afterwards. So room comes back slowly:
//! 10 MiB/s faster than this process writes, unless the disk is getting full. While anything waits here, the disk
//! space that the process holds therefore does not grow.
//!
//! In: files as they are opened, and files that are about to lose their name. Out: the same files, and room on the
//! disk. A file shrinks only when it has no name any more and nobody in this process has it open; no other
//! process opens a peer's files.

use std::collections::BTreeMap;
use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// Room is given back in pieces of so many bytes, plus what was written since the last; files that are no larger go at once.
const PIECE: u64 = 1 << 20;
/// After each piece others have the disk for so long.
const PAUSE: Duration = Duration::from_millis(100);
/// The same where room is short.
const SHORT_PAUSE: Duration = Duration::from_millis(2);
/// Room is short when less than one part in so many is free.
const SHORT: u64 = 10;
/// So many files may wait for their turn; what comes on top is freed by the file system, at once.
const WAITING: usize = 1024;

/// A file as the disk knows it, whatever its name: device and inode.
type Inode = (u64, u64);

fn inode(file: &Metadata) -> Inode {
    (file.dev(), file.ino())
}

/// Bytes written since the last piece was given back.
static WRITTEN: AtomicU64 = AtomicU64::new(0);

/// Counts bytes that were written, so that as many more are given back.
pub(super) fn note_written(bytes: usize) {
    WRITTEN.fetch_add(bytes as u64, Relaxed);
}

/// A file that has lost its name.
struct Nameless {
    /// A handle through which it can shrink.
    file: File,
    /// Where its name was.
    dir: PathBuf,
}

/// Who has a file open, and what is left to do when nobody has.
#[derive(Default)]
struct Users {
    open: usize,
    nameless: Option<Nameless>,
}

static USERS: Mutex<BTreeMap<Inode, Users>> = Mutex::new(BTreeMap::new());

fn users() -> MutexGuard<'static, BTreeMap<Inode, Users>> {
    USERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An open file that does not shrink before this is dropped.
pub(super) struct Held {
    pub(super) file: File,
    inode: Inode,
}

impl Held {
    /// Opens a file. Nobody can take its name away between that and its being counted, and shrink it unseen.
    ///
    /// # Errors
    /// What the disk says.
    pub(super) fn open(options: &OpenOptions, path: &Path) -> io::Result<Self> {
        let mut users = users();
        let file = options.open(path)?;
        let inode = inode(&file.metadata()?);
        users.entry(inode).or_default().open += 1;
        Ok(Held { file, inode })
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut users = users();
        let Some(of_this) = users.get_mut(&self.inode) else { return };
        of_this.open -= 1;
        if of_this.open == 0 {
            let nameless = users.remove(&self.inode).and_then(|last| last.nameless);
            drop(users);
            nameless.into_iter().for_each(shrink_later);
        }
    }
}

/// Takes a file's name away by `unname`, which removes it or gives the name to another, and sees to it that its room
/// comes back in pieces.
///
/// # Errors
/// Those of `unname`.
pub(super) fn without_name(path: &Path, unname: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // Where this does not succeed, the file system frees the file.
    let known = std::fs::symlink_metadata(path).ok().filter(|known| known.is_file() && known.len() > PIECE);
    let large = known.and_then(|known| Some((inode(&known), OpenOptions::new().write(true).open(path).ok()?)));
    unname()?;
    let Some((inode, file)) = large else { return Ok(()) };
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let file = Nameless { file, dir: dir.to_owned() };
    match users().get_mut(&inode) {
        Some(of_this) => of_this.nameless = Some(file),
        None => shrink_later(file),
    }
    Ok(())
}

/// Leaves the file to the thread that gives room back.
fn shrink_later(file: Nameless) {
    static QUEUE: OnceLock<SyncSender<Nameless>> = OnceLock::new();
    let queue = QUEUE.get_or_init(|| {
        let (sender, files) = sync_channel(WAITING);
        let thread = std::thread::Builder::new().name("keystead-room".to_owned());
        if let Err(error) = thread.spawn(move || give_back(&files)) {
            tracing::debug!(%error, "the file system frees large files in one go");
        }
        sender
    });
    // Without a thread, or with too much to do, the file goes with its last handle, here.
    drop(queue.try_send(file));
}

fn give_back(files: &Receiver<Nameless>) {
    while let Ok(first) = files.recv() {
        // What was written while nothing waited is no reason to hurry.
        WRITTEN.store(0, Relaxed);
        let mut allowance = 0;
        for nameless in std::iter::once(first).chain(files.try_iter()) {
            let wait = || {
                std::thread::sleep(pause(&nameless.file));
                WRITTEN.swap(0, Relaxed)
            };
            if let Err(error) = shrink(&nameless, &mut allowance, wait) {
                tracing::debug!(%error, "a removed file cannot be shortened; the file system frees it");
            }
        }
    }
}

/// Empties a file. `allowance` is what may be freed before the next `wait`, which gives the bytes written meanwhile.
fn shrink(Nameless { file, dir }: &Nameless, allowance: &mut u64, mut wait: impl FnMut() -> u64) -> io::Result<()> {
    let known = file.metadata()?;
    // A hard link, as backups make them, still needs the bytes.
    if known.nlink() > 0 {
        return Ok(());
    }
    // Or a power loss could bring the name back, with a shortened file under it.
    File::open(dir)?.sync_all()?;
    let mut length = known.len();
    while length > 0 {
        if *allowance == 0 {
            *allowance = PIECE + wait();
        }
        let piece = length.min(*allowance);
        (length, *allowance) = (length - piece, *allowance - piece);
        file.set_len(length)?;
    }
    Ok(())
}

/// How long others have the disk now.
fn pause(file: &File) -> Duration {
    match rustix::fs::fstatvfs(file) {
        Ok(disk) if disk.f_bavail < disk.f_blocks / SHORT => SHORT_PAUSE,
        _ => PAUSE,
    }
}

#[cfg(test)]
mod tests {
    use super::super::disk::{Disk, OpenMode, StdDisk};
    use super::*;

    const LENGTH: usize = 5 * PIECE as usize / 2;

    /// Waits until a file has no bytes; the thread that does it gives no sign.
    fn emptied(file: &File) {
        let soon = std::iter::repeat_with(|| file.metadata().expect("known").len());
        let looks = soon.inspect(|_| std::thread::sleep(Duration::from_millis(5))).take(2000);
        assert!(looks.into_iter().any(|length| length == 0), "it was not emptied");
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

    /// A sparse file of 64 pieces that has lost the name `large`, and perhaps has another.
    fn nameless(dir: &Path, link: Option<&str>) -> Nameless {
        let file = File::create(dir.join("large")).expect("created");
        file.set_len(64 * PIECE).expect("extended");
        if let Some(link) = link {
            std::fs::hard_link(dir.join("large"), dir.join(link)).expect("linked");
        }
        std::fs::remove_file(dir.join("large")).expect("removed");
        Nameless { file, dir: dir.to_owned() }
    }

    #[test]
    fn room_comes_back_faster_than_it_is_written() {
        let dir = tempfile::tempdir().expect("a directory");
        for (written, expected_pauses) in [(0, 128), (9 * PIECE, 13), (200 * PIECE, 1)] {
            let (mut allowance, mut pauses) = (0, 0);
            for nameless in [nameless(dir.path(), None), nameless(dir.path(), None)] {
                let wait = || {
                    pauses += 1;
                    written
                };
                shrink(&nameless, &mut allowance, wait).expect("shrunk");
                assert_eq!(nameless.file.metadata().expect("known").len(), 0);
            }
            assert_eq!(pauses, expected_pauses);
        }
    }

    #[test]
    fn a_file_with_another_link_stays_whole() {
        let dir = tempfile::tempdir().expect("a directory");
        shrink(&nameless(dir.path(), Some("backup")), &mut 0, || 0).expect("left alone");
        assert_eq!(dir.path().join("backup").metadata().expect("known").len(), 64 * PIECE);
    }
}
