//! A file that is renamed to `NAME.1` when it is full, while older ones move up to `NAME.4`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::PathBuf;

const OLD_FILES: u32 = 4;

pub(super) struct RotatingFile {
    path: PathBuf,
    max_bytes: u64,
}

impl RotatingFile {
    pub(super) fn new(path: PathBuf, max_bytes: u64) -> Self {
        RotatingFile { path, max_bytes }
    }

    /// The file is opened for each write, so that another program may move it away.
    pub(super) fn open(&self) -> io::Result<File> {
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        options.create(true).append(true).open(&self.path)
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        // A link, pipe or device, such as /dev/stdout, is not ours to rename.
        let size = fs::symlink_metadata(&self.path).ok().filter(fs::Metadata::is_file).map_or(0, |file| file.len());
        if size > 0 && size + bytes.len() as u64 > self.max_bytes {
            self.rotate()?;
        }
        let mut file = self.open()?;
        file.write_all(bytes)?;
        if file.metadata()?.is_file() { file.sync_data() } else { Ok(()) }
    }

    fn rotate(&self) -> io::Result<()> {
        let numbered = |number: u32| {
            let mut name = self.path.clone().into_os_string();
            name.push(if number == 0 { String::new() } else { format!(".{number}") });
            name
        };
        (0..OLD_FILES).rev().try_for_each(|number| match fs::rename(numbered(number), numbered(number + 1)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            renamed => renamed,
        })
    }
}
