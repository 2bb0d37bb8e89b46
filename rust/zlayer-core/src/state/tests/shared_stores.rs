//! A project that has filled a store leaves room for the others.

use std::sync::Arc;

use super::Log;
use crate::command::{Command, Entry, Outcome, Refusal};
use crate::project::{ProjectRecord, qualify};
use crate::record::secret::{SealedSecret, SecretRecord};
use crate::record::{Value, ValueMeta, ValueRecord};
use crate::state::{SharedStore, share_of_disk};
use crate::time::UnixMs;

/// A state at the last level without reserves, with the projects `lab` and `shop`.
fn cluster() -> Log {
    let mut log = Log::at_level(6);
    for name in ["lab", "shop"] {
        let project = Box::new(ProjectRecord::new(name));
        assert_eq!(log.apply(Command::PutProject { project, if_revision: None }), Outcome::Done);
    }
    log
}

/// Apply a command without the checks of the whole state, which are slow for a full one.
fn has_room(log: &mut Log, command: Command) -> bool {
    log.index += 1;
    match log.state.apply(log.index, &Entry { stamp_ms: UnixMs(log.now), command }) {
        Outcome::Refused { refusal: Refusal::LimitReached { .. } } => false,
        Outcome::Refused { refusal } => panic!("{refusal}"),
        _ => true,
    }
}

/// Check a store that `lab` has filled: below level 7 every project is refused, and from level 7 on
/// the other projects can use the reserve.
fn check_reserve(mut log: Log, add: impl Fn(&str) -> Command) {
    let attempts =
        |log: &mut Log| ["lab", "shop", "default"].map(|project| has_room(log, add(project)));
    assert_eq!(attempts(&mut log), [false; 3]);
    assert!(has_room(&mut log, Command::RaiseFeatureLevel { to: 7 }));
    assert_eq!(attempts(&mut log), [false, true, true]);
    log.state.check_contents().unwrap();
}

fn sealed(bytes: usize, for_job: bool) -> SealedSecret {
    let id = "0".repeat(32);
    SealedSecret { key_id: id.clone(), id, is_text: true, for_job, sealed: Value(vec![0; bytes]) }
}

fn with_secrets(count: usize, value: &SealedSecret) -> Log {
    let mut log = cluster();
    for name in (0..count).map(|number| format!("lab..s{number}")) {
        let secret = SecretRecord {
            name: name.clone(),
            version: 1,
            updated_ms: UnixMs(log.now),
            updated_by: String::new(),
            value: value.clone(),
            earlier: Vec::new(),
        };
        log.state.secrets.insert(name, Arc::new(secret));
    }
    log.state.count_secrets();
    log
}

#[test]
fn secrets_have_a_reserve() {
    for (count, bytes, for_job) in
        [(10_000, 1, false), (512, 1 << 16, false), (1_536, 1 << 16, true)]
    {
        let value = sealed(bytes, for_job);
        check_reserve(with_secrets(count, &value), |project| Command::PutSecret {
            name: qualify(project, "new"),
            value: value.clone(),
        });
    }
}

#[test]
fn twenty_thousand_scripts_fit_and_a_backup_of_them_is_valid() {
    let value = sealed(5_000, true);
    let mut log = with_secrets(20_000, &value);
    assert!(has_room(&mut log, Command::RaiseFeatureLevel { to: 7 }));
    assert!(has_room(&mut log, Command::PutSecret { name: "lab..new".into(), value }));
    log.state.check_contents().unwrap();
}

#[test]
fn values_have_a_reserve() {
    for (count, bytes) in [(100_000, 0), (1_024, (1 << 16) - "lab/00000".len())] {
        let mut log = cluster();
        for number in 0..count {
            let key = format!("lab/{number:05}");
            log.state.values.insert(&ValueRecord::new(
                &key,
                &vec![0; bytes],
                &ValueMeta::default(),
            ));
        }
        check_reserve(log, |project| Command::Put {
            key: format!("{project}/new"),
            value: Value(vec![1]),
            if_revision: None,
        });
    }
}

#[test]
fn locks_and_elections_have_a_reserve() {
    let acquire = |name| Command::AcquireLock {
        name,
        holder: "0".repeat(32),
        owner: String::new(),
        ttl_ms: 1_000,
        queue: false,
    };
    let mut log = cluster();
    assert!((0..10_000).all(|number| has_room(&mut log, acquire(format!("elect/lab/{number}")))));
    check_reserve(log, |project| acquire(format!("{project}/new")));
}

#[test]
fn each_project_that_takes_all_it_can_leaves_some_for_the_next() {
    let mut store = SharedStore { what: "things", limit: 1_600, used: 0 };
    let taken = [(); 4].map(|()| {
        let mut held = 0;
        while store.admit(7, 1, [held]).is_ok() {
            held += 1;
            store.used += 1;
        }
        held
    });
    assert_eq!(taken, [1_600, 200, 100, 50]);
    assert_eq!(store.admit(7, 0, [1_600]), Ok(()), "what adds nothing is never refused");
    assert_eq!([share_of_disk(0, 100), share_of_disk(80, 20), share_of_disk(0, 20)], [80, 80, 16]);
}
