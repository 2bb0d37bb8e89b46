//! The real file system.

use std::fs;
use std::io::{self, Read};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::fs::{
    Advice, AtFlags, Dir, FlockOperation, Mode, OFlags, fadvise, flock, mkdirat, renameat, statat,
    unlinkat,
};
use rustix::io::Errno;

use crate::fs::base_dir::BaseDir;
use crate::fs::file_lock;
use crate::fs::traits::{File, Fs, Lock, LockError, ReadFile};

/// Other users must not be able to read the cluster's state.
const FILE_MODE: u32 = 0o600;
const DIR_MODE: u32 = 0o700;

/// Bytes of a large file that are freed in one step. A disk discards this much in a millisecond or two.
const REMOVE_STEP: u64 = 4 << 20;

/// The real file system.
#[derive(Debug, Default)]
pub struct RealFs {
    base: BaseDir,
}

struct RealFile(fs::File);

impl Fs for RealFs {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if self.base.pin(dir).is_ok() {
            return Ok(());
        }
        let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        if parent != dir {
            self.create_dir(parent)?;
        }
        let (base, relative) = self.base.locate(dir);
        match mkdirat(base, relative, Mode::from_raw_mode(DIR_MODE)) {
            Ok(()) | Err(Errno::EXIST) => self.sync_dir(parent),
            Err(error) => Err(error.into()),
        }
    }

    fn pin_dir(&self, dir: &Path) -> io::Result<Option<Arc<dyn Fs>>> {
        Ok(Some(Arc::new(Self { base: self.base.pin(dir)? })))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in Dir::new(self.base.open(dir, OFlags::RDONLY | OFlags::DIRECTORY, 0)?)? {
            match entry?.file_name().to_str() {
                // The log's own file names are always UTF-8.
                Ok("." | "..") | Err(_) => {}
                Ok(name) => names.push(name.to_owned()),
            }
        }
        Ok(names)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL;
        Ok(Box::new(RealFile(self.base.open(path, flags, FILE_MODE)?)))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(RealFile(self.base.open(path, OFlags::WRONLY, 0)?)))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut file = self.base.open(path, OFlags::RDONLY, 0)?;
        // Only a hint: a file system that ignores it reads from the page cache.
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn ReadFile>> {
        let file = self.base.open(path, OFlags::RDONLY, 0)?;
        // As in `read`.
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
        // Keeps `remove_in_steps` from truncating the file. If that has already started, reads find the file too short.
        let _ = flock(&file, FlockOperation::NonBlockingLockShared);
        Ok(Box::new(RealFile(file)))
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        let (base, relative) = self.base.locate(path);
        Ok(statat(base, relative, AtFlags::empty())?.st_size.unsigned_abs())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (from_base, from) = self.base.locate(from);
        let (to_base, to) = self.base.locate(to);
        Ok(renameat(from_base, from, to_base, to)?)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let (base, relative) = self.base.locate(path);
        Ok(unlinkat(base, relative, AtFlags::empty())?)
    }

    fn remove_in_steps(&self, path: &Path, pause: &dyn Fn(Duration) -> bool) -> io::Result<()> {
        let large = self.base.open(path, OFlags::WRONLY, 0).ok();
        let Some(file) = large.filter(|_| self.len(path).is_ok_and(|len| len > REMOVE_STEP)) else {
            return self.remove(path);
        };
        if flock(&file, FlockOperation::NonBlockingLockExclusive) == Err(Errno::WOULDBLOCK) {
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, "it is being read"));
        }
        // Unlink durably first, so that no crash leaves a truncated file under this name.
        self.remove(path)?;
        path.parent().map_or(Ok(()), |dir| self.sync_dir(dir))?;
        let metadata = file.metadata()?;
        if metadata.nlink() > 0 {
            // Another hard link still needs the contents.
            return Ok(());
        }
        for steps in (0..metadata.len().div_ceil(REMOVE_STEP)).rev() {
            let started = Instant::now();
            file.set_len(steps * REMOVE_STEP)?;
            file.sync_data()?;
            if !pause(started.elapsed()) {
                break;
            }
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match self.base.open(dir, OFlags::RDONLY, 0)?.sync_all() {
            // SMB and 9p can't sync a directory: their servers make its entries durable.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported
                ) =>
            {
                Ok(())
            }
            synced => synced,
        }
    }

    fn lock(&self, path: &Path, holder: &str) -> Result<Box<dyn Lock>, LockError> {
        Ok(Box::new(file_lock::lock(&self.base, path, holder, FILE_MODE)?))
    }
}

impl ReadFile for RealFile {
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let mut read = 0;
        while read < len {
            match FileExt::read_at(&self.0, &mut bytes[read..], offset + read as u64) {
                Ok(0) => break,
                Ok(count) => read += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        bytes.truncate(read);
        // The file is read once, sequentially, so caching the earlier part would only evict other files.
        if let Some(already_read) = NonZeroU64::new(offset) {
            let _ = fadvise(&self.0, 0, Some(already_read), Advice::DontNeed);
        }
        Ok(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        match rustix::fs::fdatasync(&self.0) {
            // A read-only file system has nothing to sync.
            Ok(()) | Err(Errno::INVAL | Errno::ROFS) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl File for RealFile {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        FileExt::write_at(&self.0, bytes, offset)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn cut(&mut self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn evict(&self) {
        let _ = fadvise(&self.0, 0, None, Advice::DontNeed);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::cell::RefCell;
    use std::path::PathBuf;

    use super::*;

    const LARGE: u64 = 2 * REMOVE_STEP + 1;

    fn large_file(dir: &Path) -> (PathBuf, fs::File) {
        let path = dir.join("large");
        let file = fs::File::create(&path).unwrap();
        file.set_len(LARGE).unwrap();
        (path, file)
    }

    #[test]
    fn a_large_file_is_unlinked_and_then_truncated_in_steps() {
        let dir = tempfile::tempdir().unwrap();
        let (path, file) = large_file(dir.path());
        let lengths = RefCell::new(Vec::new());
        let pause = |_| {
            assert!(!path.exists());
            lengths.borrow_mut().push(file.metadata().unwrap().len());
            true
        };
        RealFs::default().remove_in_steps(&path, &pause).unwrap();
        assert_eq!(lengths.into_inner(), [2 * REMOVE_STEP, REMOVE_STEP, 0]);
    }

    #[test]
    fn a_pinned_directory_is_used_after_another_has_taken_its_name() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("log");
        let moved = root.path().join("moved");
        fs::create_dir(&dir).unwrap();
        let pinned = RealFs::default().pin_dir(&dir).unwrap().unwrap();
        fs::rename(&dir, &moved).unwrap();
        fs::create_dir(&dir).unwrap();

        let _lock = pinned.lock(&dir.join("LOCK"), "the test").ok().unwrap();
        pinned.create(&dir.join("a")).unwrap().write_at(b"one", 0).unwrap();
        pinned.open(&dir.join("a")).unwrap().write_at(b"two", 3).unwrap();
        pinned.create_dir(&dir.join("sub")).unwrap();
        pinned.rename(&dir.join("a"), &dir.join("sub/b")).unwrap();
        assert_eq!(pinned.read(&dir.join("sub/b")).unwrap(), b"onetwo");
        assert_eq!(pinned.len(&dir.join("sub/b")).unwrap(), 6);
        large_file(&moved);
        pinned.remove_in_steps(&dir.join("large"), &|_| true).unwrap();
        let mut names = pinned.list(&dir).unwrap();
        names.sort();
        assert_eq!(names, ["LOCK", "sub"]);
        assert!(moved.join("sub/b").exists());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    }

    #[test]
    fn a_file_that_is_being_read_is_not_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (path, _) = large_file(dir.path());
        let reader = RealFs::default().open_read(&path).unwrap();
        let error = RealFs::default().remove_in_steps(&path, &|_| true).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
        assert!(path.exists());
        assert_eq!(reader.read_at(LARGE - 1, 8).unwrap(), [0]);
    }

    #[test]
    fn a_file_with_another_hard_link_is_not_truncated() {
        let dir = tempfile::tempdir().unwrap();
        let (path, file) = large_file(dir.path());
        fs::hard_link(&path, dir.path().join("backup")).unwrap();
        RealFs::default().remove_in_steps(&path, &|_| true).unwrap();
        assert!(!path.exists());
        assert_eq!(file.metadata().unwrap().len(), LARGE);
    }
}
