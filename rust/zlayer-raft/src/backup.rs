//! Backups: the control state in a single file, from which a cluster can be restored.
//!
//! ```text
//! "ZLBACK\r" version | u32 length | header, JSON | body, as a snapshot's | crc32c of all before it
//! ```
//!
//! Every version keeps this framing, so that an older CLI can check and store a backup that a newer
//! server saved.
//!
//! A backup holds no key and no token's secret. A restore creates another cluster, which trusts no
//! node of the old one; with the old cluster's keys, it resumes that cluster instead. A backup is
//! not signed: the checksum detects damage, not tampering. So the contents are validated by the
//! same rules as commands, and the header's values are recomputed.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};
use thiserror::Error;
use zlayer_core::record::LAST_SERVER_ID;
use zlayer_core::record::secret::SecretRecord;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;
use zlayer_wal::{Fs, LogDir, LogOwner, RealFs, WalError};

use crate::codec::{decode_snapshot, encode_snapshot};
use crate::environment::Environment;
use crate::error::OpenError;
use crate::options::LogOptions;
use crate::single_voter::SingleVoter;

/// First bytes of a backup.
const MAGIC: [u8; 7] = *b"ZLBACK\r";

/// Version of the format. Readers also accept the previous version.
const VERSION: u8 = 2;

/// The version whose header has a hash of the state's history, which can't be recomputed from the
/// contents.
const VERSION_OF_HISTORY_HASH: u8 = 1;

/// Maximum length of a header, in bytes. A header of this version has about 200.
const HEADER_BYTES_MAX: u32 = 64 << 10;

const CRC_LEN: usize = 4;

/// Term of the log that a backup is restored to.
const TERM: u64 = 1;

/// Header of a backup. Fields are only ever added, with a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackupHeader {
    /// Cluster whose state it holds.
    pub cluster_id: String,
    /// Index of the entry that was applied last.
    pub applied_index: u64,
    /// Newest timestamp of an entry, Unix time in milliseconds.
    pub stamp_ms: UnixMs,
    /// [`State::contents_hash`] of the state, 16 hex digits.
    pub hash: String,
    /// The hash that the header of a backup of format 1 has: that of the state's history. It can't be checked.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub saved_hash: Option<String>,
    /// Number of nodes.
    pub nodes: u64,
    /// Time of the backup by the server's wall clock, Unix time in milliseconds.
    pub created_ms: UnixMs,
}

/// Why a backup could not be saved, read or restored. Each variant names the file.
#[derive(Debug, Error)]
pub enum BackupError {
    /// The file system failed.
    #[error("{path}: can't {what}: {error}")]
    Io {
        /// Operation that failed.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The file is not a backup, or is damaged.
    #[error("{path}: {why}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// The directory to restore to is not empty.
    #[error("{path} is not empty; a restore overwrites nothing")]
    NotEmpty {
        /// The directory.
        path: PathBuf,
    },
    /// The new log could not be created.
    #[error(transparent)]
    Log(#[from] WalError),
    /// The new log could not be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
}

impl BackupHeader {
    fn new(state: &State, created_ms: UnixMs) -> Self {
        Self {
            cluster_id: state.cluster_id().to_owned(),
            applied_index: state.applied_index(),
            stamp_ms: state.stamp(),
            hash: format!("{:016x}", state.contents_hash()),
            saved_hash: None,
            nodes: state.node_count() as u64,
            created_ms,
        }
    }
}

impl BackupError {
    pub(crate) fn io(what: &'static str, path: &Path, error: io::Error) -> Self {
        Self::Io { what, path: path.to_owned(), error }
    }

    pub(crate) fn unreadable(path: &Path, reason: impl Into<String>) -> Self {
        Self::Unreadable { path: path.to_owned(), why: reason.into() }
    }
}

/// Saves a state to a new file, mode 0600, durably: the file appears atomically.
///
/// # Errors
/// [`BackupError::Io`], also if the file exists already.
pub fn save(path: &Path, state: &State, now: UnixMs) -> Result<BackupHeader, BackupError> {
    let header = BackupHeader::new(state, now);
    let unreadable = |reason: String| BackupError::unreadable(path, reason);
    let head = serde_json::to_vec(&header).map_err(|error| unreadable(error.to_string()))?;
    let body = encode_snapshot(TERM, state).map_err(unreadable)?;
    let mut bytes = MAGIC.to_vec();
    bytes.push(VERSION);
    bytes.extend((head.len() as u32).to_le_bytes());
    bytes.extend(head);
    bytes.extend(body);
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    let temporary = temporary_path(path);
    let written = write_new(&temporary, &bytes).and_then(|()| {
        // Unlike a rename, a hard link never replaces an existing file.
        fs::hard_link(&temporary, path).map_err(|error| BackupError::io("make", path, error))
    });
    // The temporary file is no longer needed, or is incomplete.
    let _ = fs::remove_file(&temporary);
    written?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    RealFs::default()
        .sync_dir(folder)
        .map_err(|error| BackupError::io("sync the folder of", path, error))?;
    Ok(header)
}

/// Returns an unused name in the same directory.
pub(crate) fn temporary_path(path: &Path) -> PathBuf {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let mut name = path.file_name().unwrap_or_default().to_owned();
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    name.push(format!(".{}-{number}.part", std::process::id()));
    path.with_file_name(name)
}

fn write_new(path: &Path, bytes: &[u8]) -> Result<(), BackupError> {
    let open = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = open.map_err(|error| BackupError::io("make", path, error))?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    written.map_err(|error| BackupError::io("write", path, error))
}

/// Reads and checks a backup.
///
/// # Errors
/// [`BackupError::Io`]; [`BackupError::Unreadable`] for any damage, and for contents that no server
/// could have written.
pub fn read(path: &Path) -> Result<(BackupHeader, State), BackupError> {
    decode(&read_bytes(path)?).map_err(|reason| BackupError::unreadable(path, reason))
}

/// Returns the header of a backup of any version whose checksum is right. Its contents are not read.
///
/// # Errors
/// [`BackupError::Io`]; [`BackupError::Unreadable`] for any damage.
pub fn read_header(path: &Path) -> Result<BackupHeader, BackupError> {
    let header = unframe(&read_bytes(path)?).map(|(header, _)| header);
    header.map_err(|reason| BackupError::unreadable(path, reason))
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, BackupError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|mut file| {
            // Check the magic bytes first: another kind of file may be huge or endless.
            Read::take(&mut file, MAGIC.len() as u64).read_to_end(&mut bytes)?;
            if bytes == MAGIC { file.read_to_end(&mut bytes) } else { Ok(0) }
        })
        .map_err(|error| BackupError::io("read", path, error))?;
    Ok(bytes)
}

/// Returns the version, and the bytes that follow it.
fn split_version(bytes: &[u8]) -> Result<(u8, &[u8]), &'static str> {
    let split = bytes.strip_prefix(&MAGIC).and_then(<[u8]>::split_first);
    split.map(|(version, rest)| (*version, rest)).ok_or("it is not a backup of a control state")
}

/// Checks the checksum; returns the header and the body.
fn unframe(bytes: &[u8]) -> Result<(BackupHeader, &[u8]), String> {
    let cut_short = || "it is cut short".to_owned();
    let (_, rest) = split_version(bytes)?;
    let (content, crc) = bytes.split_at(bytes.len().saturating_sub(CRC_LEN));
    let crc = u32::from_le_bytes(crc.try_into().map_err(|_| cut_short())?);
    if crc32c::crc32c(content) != crc {
        return Err("it is damaged or cut short: its checksum does not match".into());
    }
    let (length, rest) = rest.split_first_chunk::<4>().ok_or_else(cut_short)?;
    let length = u32::from_le_bytes(*length);
    if length > HEADER_BYTES_MAX {
        return Err("its header is too long".into());
    }
    let (head, rest) = rest.split_at_checked(length as usize).ok_or_else(cut_short)?;
    let body = rest.strip_suffix(&crc.to_le_bytes()).ok_or_else(cut_short)?;
    Ok((serde_json::from_slice(head).map_err(|error| error.to_string())?, body))
}

fn decode(bytes: &[u8]) -> Result<(BackupHeader, State), String> {
    let (version, _) = split_version(bytes)?;
    if !(VERSION_OF_HISTORY_HASH..=VERSION).contains(&version) {
        return Err(format!("it has format version {version}; this version reads up to {VERSION}"));
    }
    let (mut header, body) = unframe(bytes)?;
    let state = decode_snapshot(body)?.state;
    state.check_contents().map_err(|error| {
        format!("{error}; no server writes this: the backup was changed or made by hand")
    })?;
    let computed = BackupHeader::new(&state, header.created_ms);
    let saved_hash = (version == VERSION_OF_HISTORY_HASH)
        .then(|| std::mem::replace(&mut header.hash, computed.hash.clone()));
    if header != computed {
        return Err("its state does not match its header".into());
    }
    Ok((BackupHeader { saved_hash, ..header }, state))
}

/// Creates the control directory of a new cluster's first server from a backup.
///
/// # Errors
/// [`BackupError`]; no files are left behind then. The backup's own cluster id is refused: the
/// certificates of the old cluster must not be valid in the new one.
pub fn restore(
    path: &Path,
    dir: &Path,
    cluster_id: &str,
    node_id: u64,
) -> Result<BackupHeader, BackupError> {
    restore_with(path, dir, (cluster_id, node_id), None)
}

/// As [`restore`]. If there are `secrets`, they replace the backup's: they are encrypted with the new cluster's key.
///
/// # Errors
/// As [`restore`].
pub fn restore_with(
    path: &Path,
    dir: &Path,
    (cluster_id, node_id): (&str, u64),
    secrets: Option<Vec<SecretRecord>>,
) -> Result<BackupHeader, BackupError> {
    let (header, mut state) = read(path)?;
    if let Some(secrets) = secrets {
        state.reseal_secrets(secrets);
    }
    if header.cluster_id == cluster_id {
        let reason =
            format!("belongs to cluster {cluster_id} itself; the new one needs another id");
        return Err(BackupError::unreadable(path, reason));
    }
    if !(1..=LAST_SERVER_ID).contains(&node_id) {
        let reason = format!("a server's id is 1 to {LAST_SERVER_ID}, got {node_id}");
        return Err(BackupError::unreadable(path, reason));
    }
    let now = (Environment::default().clock)();
    let state = state.restored(cluster_id.to_owned(), now);
    create_atomically(dir, &state, node_id, TERM)?;
    Ok(header)
}

/// Creates the control directory with which one of the backup's own servers resumes its cluster.
///
/// # Errors
/// [`BackupError`], also if the server was not a member; no files are left behind then.
pub fn resume(path: &Path, dir: &Path, node_id: u64) -> Result<BackupHeader, BackupError> {
    let (header, state) = read(path)?;
    let resumed = state.resumed(node_id, (Environment::default().clock)());
    let state = resumed.map_err(|reason| BackupError::unreadable(path, reason.to_string()))?;
    // Use a term above all terms of the lost servers, so that none of them can depose the new leader
    // if it is started again. Each term has at least one entry or was a failed election, and there
    // are fewer of those than the margin added to the index.
    let term = state.applied_index();
    create_atomically(dir, &state, node_id, term)?;
    Ok(header)
}

/// Builds a control directory under a temporary name, and renames it once it is complete.
fn create_atomically(
    dir: &Path,
    state: &State,
    node_id: u64,
    term: u64,
) -> Result<(), BackupError> {
    let temporary = temporary_path(dir);
    let created = create_control_dir(&temporary, state, (state.cluster_id(), node_id), term)
        .and_then(|()| {
            // Succeeds only if the target is missing or an empty directory.
            fs::rename(&temporary, dir).map_err(|error| match error.kind() {
                ErrorKind::DirectoryNotEmpty
                | ErrorKind::AlreadyExists
                | ErrorKind::NotADirectory => BackupError::NotEmpty { path: dir.to_owned() },
                _ => BackupError::io("make", dir, error),
            })
        });
    if created.is_err() {
        remove_unfinished(&temporary);
    }
    created
}

/// Removes a control directory that was created under a temporary name. It has only files, so no
/// subdirectory or mount is entered.
pub(crate) fn remove_unfinished(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let _ = fs::remove_file(entry.path());
    }
    let _ = fs::remove_dir(dir);
}

/// Creates the control directory of a single server, whose log starts with this state.
pub(crate) fn create_control_dir(
    dir: &Path,
    state: &State,
    (cluster_id, node_id): (&str, u64),
    term: u64,
) -> Result<(), BackupError> {
    let owner = LogOwner { cluster_id: cluster_id.to_owned(), node_id };
    let body =
        encode_snapshot(term, state).map_err(|reason| BackupError::unreadable(dir, reason))?;
    let environment = Environment::default();
    let log = LogDir::open(environment.fs, dir.to_owned(), owner)?;
    log.start_after_index(state.entry_index())?;
    log.snapshots().save(state.entry_index(), &body)?;
    drop(log);
    let options = LogOptions {
        dir: dir.to_owned(),
        cluster_id: cluster_id.to_owned(),
        node_id,
        snapshot_bytes: u64::MAX,
    };
    // Open the log once, so that the directory is left as an ordinary log.
    drop(SingleVoter::open(options)?);
    Ok(())
}
