//! Tests of backups: a backup is read whole or refused, and restores to a new cluster.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A test fails by panicking.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::Value;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;
use zlayer_raft::backup::{self, BackupError};
use zlayer_raft::{ControlLog, LogOptions, SingleVoter};

fn open(dir: &Path, cluster_id: &str) -> SingleVoter {
    SingleVoter::open(LogOptions {
        dir: dir.to_owned(),
        cluster_id: cluster_id.into(),
        node_id: 1,
        snapshot_bytes: 1 << 20,
    })
    .unwrap()
}

async fn put(log: &SingleVoter, key: &str) -> u64 {
    let value = Value(key.as_bytes().to_vec());
    let key = key.to_owned();
    match log.propose(Command::Put { key, value, if_revision: None }).await.unwrap() {
        Outcome::Written { revision } => revision,
        other => panic!("{other:?}"),
    }
}

async fn saved(dir: &Path) -> std::path::PathBuf {
    let log = open(&dir.join("old"), "zl-old");
    for key in ["a", "b", "c"] {
        put(&log, key).await;
    }
    let file = dir.join("backup");
    let header = log.state().with_state(|state| backup::save(&file, state, UnixMs(7))).unwrap();
    assert_eq!((header.cluster_id.as_str(), header.created_ms), ("zl-old", UnixMs(7)));
    file
}

#[tokio::test]
async fn a_backup_restores_into_a_new_working_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let file = saved(dir.path()).await;
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let (header, state) = backup::read(&file).unwrap();
    let new = dir.path().join("new");
    assert_eq!(backup::restore(&file, &new, "zl-new", 1).unwrap(), header);
    for opening in 0..2_u64 {
        let log = open(&new, "zl-new");
        log.state().with_state(|restored| {
            assert_eq!(restored.cluster_id(), "zl-new");
            assert_eq!(restored.value("b").unwrap().value(), state.value("b").unwrap().value());
            restored.check_invariants();
        });
        let revision = put(&log, "d").await;
        assert!(revision > header.applied_index + opening, "indexes go on");
    }
    let same = backup::restore(&file, &dir.path().join("same"), "zl-old", 1).unwrap_err();
    assert!(same.to_string().contains("belongs to cluster zl-old itself"), "{same}");
    assert!(backup::restore(&file, &dir.path().join("id"), "zl-new", 1_000).is_err());
    let again = backup::restore(&file, &new, "zl-new", 1);
    assert!(matches!(again, Err(BackupError::NotEmpty { .. })), "{again:?}");
    open(&new, "zl-new");
    let mut names: Vec<_> =
        std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["backup", "new", "old"], "nothing half made is left");
}

#[tokio::test]
async fn after_a_batch_a_restored_or_resumed_cluster_goes_on_above_its_revisions() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(&dir.path().join("old"), "zl-old");
    let write = Command::Put { key: "a".into(), value: Value::default(), if_revision: None };
    log.propose(Command::Batch { writes: vec![write; 100] }).await.unwrap();
    let last = put(&log, "b").await;
    assert!(last > 100);
    let file = dir.path().join("backup");
    log.state().with_state(|state| backup::save(&file, state, UnixMs(7))).unwrap();
    backup::restore(&file, &dir.path().join("zl-new"), "zl-new", 1).unwrap();
    backup::resume(&file, &dir.path().join("zl-old"), 1).unwrap();
    for cluster in ["zl-new", "zl-old", "zl-new", "zl-old"] {
        assert!(put(&open(&dir.path().join(cluster), cluster), "c").await > last);
    }
}

#[tokio::test]
async fn each_resume_starts_above_all_earlier_terms() {
    let dir = tempfile::tempdir().unwrap();
    let mut file = saved(dir.path()).await;
    let mut last = 0;
    for time in 0..3 {
        let control = dir.path().join(format!("resumed-{time}"));
        backup::resume(&file, &control, 1).unwrap();
        let log = open(&control, "zl-old");
        let term = log.leadership().borrow().term;
        // Elections of the lost servers, one a second for thirty years.
        assert!(term > last + 1_000_000_000, "{term} after {last}");
        last = term;
        file = dir.path().join(format!("backup-{time}"));
        log.state().with_state(|state| backup::save(&file, state, UnixMs(7))).unwrap();
    }
}

#[tokio::test]
async fn a_backup_replaces_nothing_and_any_changed_byte_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let file = saved(dir.path()).await;
    let bytes = std::fs::read(&file).unwrap();
    let error = backup::save(&file, &State::new("zl".into()), UnixMs(0)).unwrap_err();
    assert!(error.to_string().contains("backup"), "{error}");
    assert_eq!(std::fs::read(&file).unwrap(), bytes);
    let refused = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        let error = backup::read(&file).unwrap_err();
        assert!(matches!(error, BackupError::Unreadable { .. }), "{error}");
        let new = dir.path().join("new");
        assert!(backup::restore(&file, &new, "zl-new", 1).is_err());
        assert!(!new.exists());
    };
    for at in 0..bytes.len() {
        let mut bad = bytes.clone();
        bad[at] ^= 1;
        refused(&bad);
    }
    for length in [0, 1, 8, 12, 40, bytes.len() - 1] {
        refused(&bytes[..length]);
    }
    let mut long = bytes.clone();
    long.push(0);
    refused(&long);
    std::fs::remove_file(&file).unwrap();
    assert!(matches!(backup::read(&file), Err(BackupError::Io { .. })));
}

#[tokio::test]
async fn contents_that_no_server_writes_are_refused_whatever_the_checksum_says() {
    let dir = tempfile::tempdir().unwrap();
    let (_, state) = backup::read(&saved(dir.path()).await).unwrap();
    let changed = |field: &str, value: serde_json::Value| {
        let mut image = serde_json::to_value(&state).unwrap();
        *image.pointer_mut(field).unwrap() = value;
        let file = dir.path().join(format!("changed{}", field.replace('/', "-")));
        // Save it as a forger would: intact, with a matching checksum.
        let state: State = serde_json::from_value(image).unwrap();
        backup::save(&file, &state, UnixMs(7)).unwrap();
        file
    };
    let forged = changed("/values/1/key", "\u{1b}[31mEVIL\r\n".into());
    let new = dir.path().join("new");
    for error in [
        backup::read(&forged).unwrap_err(),
        backup::restore(&forged, &new, "zl-new", 1).unwrap_err(),
    ] {
        let text = error.to_string();
        assert!(text.contains(r#"value "\u{1b}[31mEVIL\r\n": key: "#), "{text}");
    }
    assert!(!new.exists());
    // Forged contents that follow the rules are accepted, but have a different hash.
    let (header, _) = backup::read(&changed("/values/1/value", "AAAA".into())).unwrap();
    assert_ne!(header.hash, backup::read(&dir.path().join("backup")).unwrap().0.hash);
}

#[tokio::test]
async fn a_header_that_contradicts_the_contents_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let file = saved(dir.path()).await;
    let bytes = std::fs::read(&file).unwrap();
    let length = u32::from_le_bytes(bytes[8..12].try_into().unwrap()) as usize;
    let (header, _) = backup::read(&file).unwrap();
    let with = |version: u8, header: &backup::BackupHeader| {
        let head = serde_json::to_vec(header).unwrap();
        let mut forged = bytes[..7].to_vec();
        forged.push(version);
        forged.extend((head.len() as u32).to_le_bytes());
        forged.extend(head);
        forged.extend(&bytes[12 + length..bytes.len() - 4]);
        forged.extend(crc32c::crc32c(&forged).to_le_bytes());
        std::fs::write(&file, forged).unwrap();
        backup::read(&file).map(|(header, _)| header)
    };
    assert_eq!(with(2, &header).unwrap(), header);
    let others = [
        backup::BackupHeader { cluster_id: "zl-other".into(), ..header.clone() },
        backup::BackupHeader { applied_index: 99, ..header.clone() },
        backup::BackupHeader { nodes: 99, ..header.clone() },
        backup::BackupHeader { hash: "0123456789abcdef".into(), ..header.clone() },
    ];
    for other in &others {
        assert!(with(2, other).unwrap_err().to_string().contains("header"), "{other:?}");
    }
    // The previous format had a different hash. It is shown next to the hash of the contents.
    let saved_hash = Some(others[3].hash.clone());
    assert_eq!(with(1, &others[3]).unwrap(), backup::BackupHeader { saved_hash, ..header.clone() });
    assert!(with(3, &header).unwrap_err().to_string().contains("reads up to 2"));
}
