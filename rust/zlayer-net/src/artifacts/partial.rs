//! A file that is being received: `PATH.part`, which becomes `PATH` once it is complete, verified
//! and on disk.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ring::digest::{Context, SHA256};
use rustix::fs::{FallocateFlags, fallocate};
use tokio_util::sync::CancellationToken;

use super::error::{ArtifactError, Reason};
use super::link::CHUNK_BYTES;

/// Bytes between two syncs. A sync of the control log on the same disk never waits behind more than
/// this.
const SYNC_BYTES: u64 = 32 << 20;

/// The files that this process is receiving. Each has one writer.
static RECEIVING: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

fn receiving() -> MutexGuard<'static, BTreeSet<PathBuf>> {
    RECEIVING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The exclusive right to write one file.
struct Claim(PathBuf);

impl Drop for Claim {
    fn drop(&mut self) {
        receiving().remove(&self.0);
    }
}

/// The bytes of an artifact that have arrived. They stay on disk when it is dropped, so that the
/// next try resumes.
pub struct Partial {
    target: Claim,
    part: PathBuf,
    file: File,
    hash: Context,
    sha256: String,
    size: u64,
    received: u64,
}

impl Partial {
    /// Begin or resume the file `path`; `spare_bytes` must stay free on its disk.
    ///
    /// # Errors
    /// Another transfer is receiving the file, or the disk is full or failed.
    pub fn open(
        path: &Path,
        (sha256, size): (&str, u64),
        spare_bytes: u64,
    ) -> Result<Self, ArtifactError> {
        if !receiving().insert(path.to_owned()) {
            return Err(ArtifactError::new(Reason::Busy, "it is still being received"));
        }
        let target = Claim(path.to_owned());
        let part = part_path(path);
        let disk = |error| ArtifactError::disk(&part, &error);
        let mut file = reserve(&part, size, spare_bytes)?;
        if file.metadata().map_err(disk)?.len() > size {
            file.set_len(0).map_err(disk)?;
        }
        let (hash, received) = hash_file(&mut file).map_err(disk)?;
        Ok(Self { target, part, file, hash, sha256: sha256.to_owned(), size, received })
    }

    /// Bytes that have arrived.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Read the rest with `fill`, verify the hash, and rename the file to its final name.
    ///
    /// # Errors
    /// After [`Reason::Corrupt`] and [`Reason::Disk`] the file is empty again; any other failure
    /// keeps what has arrived.
    pub fn complete(
        &mut self,
        fill: impl FnMut(&mut [u8]) -> Result<(), ArtifactError>,
        cancel: &CancellationToken,
    ) -> Result<(), ArtifactError> {
        let result = self.append(fill, cancel).and_then(|()| self.publish());
        if result
            .as_ref()
            .is_err_and(|error| matches!(error.reason, Reason::Corrupt | Reason::Disk))
        {
            self.file.set_len(0).map_err(|error| ArtifactError::disk(&self.part, &error))?;
            self.hash = Context::new(&SHA256);
            self.received = 0;
        }
        result
    }

    fn append(
        &mut self,
        mut fill: impl FnMut(&mut [u8]) -> Result<(), ArtifactError>,
        cancel: &CancellationToken,
    ) -> Result<(), ArtifactError> {
        let disk = |error| ArtifactError::disk(&self.part, &error);
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut synced = self.received;
        while self.received < self.size {
            let remaining = usize::try_from(self.size - self.received).unwrap_or(usize::MAX);
            let chunk = &mut buffer[..remaining.min(CHUNK_BYTES)];
            fill(chunk)?;
            if cancel.is_cancelled() {
                return Err(ArtifactError::cancelled());
            }
            self.file.write_all(chunk).map_err(disk)?;
            self.hash.update(chunk);
            self.received += chunk.len() as u64;
            if self.received - synced >= SYNC_BYTES {
                self.file.sync_data().map_err(disk)?;
                synced = self.received;
            }
        }
        Ok(())
    }

    fn publish(&self) -> Result<(), ArtifactError> {
        let actual = hex(self.hash.clone());
        if actual != self.sha256 {
            let message = format!("the received data has the SHA-256 {actual}");
            return Err(ArtifactError::new(Reason::Corrupt, message));
        }
        let path = &self.target.0;
        self.file
            .sync_all()
            .and_then(|()| fs::rename(&self.part, path))
            .and_then(|()| sync_parent(path))
            .map_err(|error| ArtifactError::disk(path, &error))
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        if self.received == 0 {
            // An empty file that stays does no harm.
            let _ = fs::remove_file(&self.part);
        } else if self.received < self.size {
            // Release the space that was reserved for the rest. If this fails, garbage collection
            // of the file releases it.
            let _ = self.file.set_len(self.received);
        }
    }
}

/// Whether bytes of this file are arriving.
pub fn is_arriving(path: &Path) -> bool {
    receiving().contains(path) && fs::metadata(part_path(path)).is_ok_and(|part| part.len() > 0)
}

/// Open or create a file for appending, and preallocate `size` bytes in total, so that concurrent
/// transfers can't count on the same free space. `spare_bytes` must stay free.
///
/// # Errors
/// The disk is full or failed.
pub fn reserve(path: &Path, size: u64, spare_bytes: u64) -> Result<File, ArtifactError> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let allocated =
        fs::metadata(path).map_or(0, |metadata| metadata.len().max(metadata.blocks() * 512));
    check_free_space(path, size.saturating_sub(allocated), spare_bytes)?;
    let opened = File::options().read(true).append(true).create(true).mode(0o600).open(path);
    let file = opened.map_err(|error| ArtifactError::disk(path, &error))?;
    // If the file system does not support this, only the check above applies.
    let _ = fallocate(&file, FallocateFlags::KEEP_SIZE, 0, size);
    Ok(file)
}

/// Create the folder of `path`, and check that its disk has room for `bytes` and `spare_bytes`
/// more.
///
/// # Errors
/// The disk is full or failed.
pub fn check_free_space(path: &Path, bytes: u64, spare_bytes: u64) -> Result<(), ArtifactError> {
    let folder = path.parent().unwrap_or(path);
    let disk = |error| ArtifactError::disk(folder, &error);
    if !folder.is_dir() {
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(disk)?;
        sync_parent(folder).map_err(disk)?;
    }
    let space = rustix::fs::statvfs(folder).map_err(|error| disk(error.into()))?;
    let free = space.f_bavail.saturating_mul(space.f_frsize);
    let needed = bytes.saturating_add(spare_bytes);
    // Some file systems report no size at all.
    if space.f_blocks == 0 || free >= needed {
        return Ok(());
    }
    let folder = folder.display();
    let free = free >> 20;
    let needed = needed.div_ceil(1 << 20);
    let message = format!("no space left for {folder}: {free} MiB free, {needed} MiB needed");
    Err(ArtifactError::new(Reason::Disk, message))
}

/// Return the SHA-256 of a file.
///
/// # Errors
/// The file can't be read.
pub fn file_sha256(path: &Path) -> io::Result<String> {
    Ok(hex(hash_file(&mut File::open(path)?)?.0))
}

fn part_path(path: &Path) -> PathBuf {
    let mut part = path.as_os_str().to_owned();
    part.push(".part");
    part.into()
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Hash a file up to its end; return also its size.
fn hash_file(file: &mut File) -> io::Result<(Context, u64)> {
    let mut hash = Context::new(&SHA256);
    let mut size = 0;
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        match file.read(&mut chunk)? {
            0 => return Ok((hash, size)),
            count => {
                hash.update(&chunk[..count]);
                size += count as u64;
            }
        }
    }
}

fn hex(hash: Context) -> String {
    hash.finish().as_ref().iter().fold(String::new(), |mut text, byte| {
        // Writing to a string can't fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}
