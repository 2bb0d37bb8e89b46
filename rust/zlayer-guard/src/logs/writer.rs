//! Appending to the log of a replica.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::label::{Label, Loss};
use super::{HEADER_BYTES, MAGIC, MAX_RECORD, Stream, files};
use crate::policy::rotation::LogPolicy;

/// Appends records to the log of one replica.
#[derive(Debug)]
pub(crate) struct LogWriter {
    dir: PathBuf,
    file: Option<File>,
    base: u64,
    length: u64,
    /// Index of the task that the records belong to.
    task: Option<u32>,
    label: Label,
    /// The label as it is on disk.
    saved: Option<Label>,
}

impl LogWriter {
    /// Opens a log for appending; the next record begins a new file.
    pub(crate) fn open(dir: PathBuf) -> Self {
        let base = files(&dir).last().map_or(0, super::LogFile::end);
        let saved = Label::read(&dir);
        Self {
            dir,
            file: None,
            base,
            length: 0,
            task: None,
            label: saved.unwrap_or_default(),
            saved,
        }
    }

    /// Reopens the last file after an upgrade, when it ends with a complete record. With a new file
    /// each time, many upgrades would rotate out earlier output.
    pub(crate) fn resume(dir: PathBuf) -> Self {
        let last = files(&dir).pop();
        let opened = last.and_then(|last| {
            let mut file = OpenOptions::new().write(true).open(&last.path).ok()?;
            let length = file.seek(SeekFrom::End(0)).ok()?;
            Some((file, last.base, length))
        });
        match opened {
            Some((file, base, length)) => {
                Self { file: Some(file), base, length, ..Self::open(dir) }
            }
            None => Self::open(dir),
        }
    }

    pub(crate) const fn label(&self) -> Label {
        self.label
    }

    /// Record the log's retention time, and when its replica ended.
    pub(crate) fn keep(&mut self, keep_ms: u64, ended_unix_ms: Option<u64>) {
        self.label = Label { keep_ms, ended_unix_ms, ..self.label };
        // On failure, saving is retried before the next file is begun.
        let _ = self.save_label();
    }

    fn save_label(&mut self) -> io::Result<()> {
        if self.saved == Some(self.label) {
            return Ok(());
        }
        let path = self.dir.join(self.label.file_name());
        let renamed = self.saved.map(|old| fs::rename(self.dir.join(old.file_name()), &path));
        match renamed {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Some(Ok(())) => {}
            _ => drop(self.create(&path)?),
        }
        self.saved = Some(self.label);
        Ok(())
    }

    fn create(&self, path: &Path) -> io::Result<File> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
    }

    #[cfg(test)]
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Mark the records that follow as those of the task with this index.
    pub(crate) const fn tag(&mut self, task: Option<u32>) {
        self.task = task;
    }

    /// The position after the last record.
    pub(crate) const fn end(&self) -> u64 {
        self.base + self.length
    }

    /// Appends output; returns whether a new file was begun. Output that can't be written is
    /// dropped, and counted in the label until a line about the loss can be written.
    pub(crate) fn write(
        &mut self,
        unix_ms: u64,
        stream: Stream,
        bytes: &[u8],
        policy: &LogPolicy,
    ) -> bool {
        let mut rotated = false;
        for part in bytes.chunks(MAX_RECORD) {
            let result = self.put(unix_ms, stream, part, policy);
            match result {
                Ok(new_file) => rotated |= new_file,
                // The guard's own lines are not the replica's output.
                Err(_) if stream == Stream::Guard => {}
                Err(error) => {
                    let bytes = part.len() as u64;
                    let errno = error.raw_os_error().unwrap_or(libc::EIO);
                    let new = Loss { bytes, errno, unix_ms, tasks: self.task.zip(self.task) };
                    self.label.loss = Some(self.label.loss.map_or(new, |old| old.merge(new)));
                    // On failure, the loss is still recorded in memory.
                    let _ = self.save_label();
                }
            }
        }
        rotated
    }

    fn put(
        &mut self,
        unix_ms: u64,
        stream: Stream,
        part: &[u8],
        policy: &LogPolicy,
    ) -> io::Result<bool> {
        let mut rotated = self.rotate_if_full(part.len(), policy)?;
        if let Some((text, task)) = self.label.loss.map(Loss::log_line) {
            rotated |= self.rotate_if_full(text.len() + HEADER_BYTES + part.len(), policy)?;
            self.append(unix_ms, Stream::Guard, task, text.as_bytes())?;
            self.label.loss = None;
            // On failure, the next guard reports the loss twice.
            let _ = self.save_label();
        }
        self.append(unix_ms, stream, self.task, part)?;
        Ok(rotated)
    }

    /// Begins a new file unless the current one has space for `more` bytes; returns whether it did.
    fn rotate_if_full(&mut self, more: usize, policy: &LogPolicy) -> io::Result<bool> {
        if self.file.is_some() && !policy.is_full(self.length, (more + HEADER_BYTES) as u64) {
            return Ok(false);
        }
        let base = self.end();
        // The label comes first: without it, a later loss could not be recorded.
        self.save_label()?;
        let path = self.dir.join(format!("{base:020}.log"));
        let mut file = self.create(&path)?;
        if let Err(error) = file.write_all(&MAGIC) {
            // Not even the header could be written: keep using the previous file.
            let _ = fs::remove_file(&path);
            return Err(error);
        }
        self.file = Some(file);
        self.base = base;
        self.length = MAGIC.len() as u64;
        let log_files = files(&self.dir);
        for old in &log_files[..policy.surplus(log_files.len())] {
            fs::remove_file(&old.path)?;
        }
        Ok(true)
    }

    fn append(
        &mut self,
        unix_ms: u64,
        stream: Stream,
        task: Option<u32>,
        part: &[u8],
    ) -> io::Result<()> {
        let Some(file) = &mut self.file else { return Err(io::ErrorKind::NotFound.into()) };
        let mut header = [0; HEADER_BYTES];
        header[..4].copy_from_slice(&(part.len() as u32).to_le_bytes());
        header[4] = stream.number();
        header[5..8].copy_from_slice(&task.map_or(0, |index| index + 1).to_le_bytes()[..3]);
        header[8..].copy_from_slice(&unix_ms.to_le_bytes());
        let record_bytes = (HEADER_BYTES + part.len()) as u64;
        match file.write_vectored(&[IoSlice::new(&header), IoSlice::new(part)]) {
            Ok(written) if written as u64 == record_bytes => {
                self.length += record_bytes;
                Ok(())
            }
            // Truncate a partial record, which would make all later records unreadable.
            other => {
                file.set_len(self.length)?;
                file.seek(SeekFrom::Start(self.length))?;
                Err(other.err().unwrap_or_else(|| io::Error::from_raw_os_error(libc::ENOSPC)))
            }
        }
    }
}
