//! Golden specs, one on each line of `golden/specs-level-N.jsonl`. Together they use every key and
//! value that a [`Spec`] can have, so each of those has a level. The file of a released level is
//! never changed.

#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::FIRST;
use crate::command::Command;
use crate::desired::{DesiredItem, DesiredState, Lineage, Superseded};
use crate::feature_level::{FeatureLevel, MAX, MIN, MIN_RUNNING};
use crate::service::{Run, ServiceRecord, ServiceVerb, Spec, VersionRecord};
use crate::time::UnixMs;

/// The released levels, each with the number of keys and values that it introduced. A release adds
/// its levels here.
const RELEASED: [(FeatureLevel, usize); 8] =
    [(2, 79), (3, 0), (4, 40), (5, 27), (6, 15), (7, 16), (8, 10), (9, 5)];

/// Maps whose keys the user chooses.
const FREE_MAPS: [&str; 12] = [
    "/certificates",
    "/job/needs_end",
    "/job/needs_tasks",
    "/image/digests",
    "/env",
    "/env_from_secret",
    "/files",
    "/files_at",
    "/files_mode",
    "/mounts",
    "/volumes",
    "/health/headers",
];

/// Keys and values by path, such as `/restart/on` and `/restart/on/never`; `*` stands for an item
/// of a list.
type Names = BTreeSet<String>;

fn golden(level: FeatureLevel) -> Vec<String> {
    let file = format!("src/feature_level/golden/specs-level-{level}.jsonl");
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file));
    text.unwrap_or_default().lines().map(str::to_owned).collect()
}

/// The names that a set of documents uses, and the names that the deserializer accepts in the same
/// places.
#[derive(Default)]
struct Survey {
    used: Names,
    accepted: Names,
}

impl Survey {
    fn new<T: DeserializeOwned>(lines: &[String]) -> Self {
        let mut survey = Self::default();
        for line in lines {
            survey.visit::<T>(&serde_json::from_str(line).unwrap(), "", "");
        }
        survey
    }

    fn visit<T: DeserializeOwned>(&mut self, document: &Value, pointer: &str, path: &str) {
        // The deserializer's error for an unknown name lists the names that it accepts.
        let mut probe = document.clone();
        *probe.pointer_mut(pointer).unwrap() = json!({"?": null});
        let error = T::deserialize(probe).err().map_or_default(|error| error.to_string());
        let known = error.split_once("`?`, expected").map(|(_, known)| known);
        let names = known.into_iter().flat_map(|known| known.split('`').skip(1).step_by(2));
        self.accepted.extend(names.map(|name| format!("{path}/{name}")));
        match document.pointer(pointer).unwrap() {
            Value::String(value) if known.is_some() => {
                self.used.insert(format!("{path}/{value}"));
            }
            Value::Object(fields) if !FREE_MAPS.contains(&path) => {
                assert!(known.is_some(), "{path} needs #[serde(deny_unknown_fields)]");
                for key in fields.keys() {
                    self.used.insert(format!("{path}/{key}"));
                    self.visit::<T>(
                        document,
                        &format!("{pointer}/{key}"),
                        &format!("{path}/{key}"),
                    );
                }
            }
            Value::Array(items) => {
                for index in 0..items.len() {
                    self.visit::<T>(document, &format!("{pointer}/{index}"), &format!("{path}/*"));
                }
            }
            _ => {}
        }
    }

    fn unused(&self) -> Vec<&str> {
        self.accepted.difference(&self.used).map(String::as_str).collect()
    }
}

fn up_to(level: FeatureLevel) -> Survey {
    Survey::new::<Spec>(&(FIRST..=level).flat_map(golden).collect::<Vec<_>>())
}

/// Return the names in these lines that no lower level has, except those nested in another new
/// name.
fn new_names(lines: &[String], older: &Names) -> Names {
    let new: Names = Survey::new::<Spec>(lines).used.difference(older).cloned().collect();
    let is_below = |name: &String| new.iter().any(|above| name.starts_with(&format!("{above}/")));
    new.iter().filter(|name| !is_below(name)).cloned().collect()
}

#[test]
fn every_key_and_value_is_in_a_golden_spec() {
    let survey = up_to(MAX);
    let unused = survey.unused();
    assert!(unused.is_empty(), "{unused:?} need a feature level: see feature_level/spec_levels.rs");
}

#[test]
fn a_golden_spec_has_its_level_and_round_trips_unchanged() {
    for level in FIRST..=MAX {
        for line in golden(level) {
            let spec: Spec = serde_json::from_str(&line).unwrap();
            assert_eq!(spec.check(), Ok(()), "{line}");
            assert_eq!(spec.min_level(), level, "{line}");
            let written = serde_json::to_string(&spec).unwrap();
            assert_eq!(written, line, "a new key is left out where it is not set");
        }
    }
}

#[test]
fn a_released_level_gets_no_further_keys() {
    for (level, count) in RELEASED {
        let introduced = up_to(level).used.len() - up_to(level - 1).used.len();
        assert_eq!(introduced, count, "level {level} is released: a new key needs a new level");
    }
}

#[test]
fn each_later_key_raises_the_level_by_itself() {
    for level in FIRST + 1..=MAX {
        let lines = golden(level);
        let older = up_to(level - 1).used;
        for name in new_names(&lines, &older) {
            let alone = Names::from([name.clone()]);
            let is_alone = lines.chunks(1).any(|line| new_names(line, &older) == alone);
            assert!(is_alone, "level {level} needs a golden spec in which only {name} is new");
        }
    }
}

/// Return the commands that carry a spec into a log, one for each place where it can be.
fn commands_with(spec: &Spec) -> Vec<Command> {
    let version = |spec| VersionRecord::new(spec, UnixMs(1), "");
    let plain = || version(Spec::new(Run::Attached));
    let mut record = ServiceRecord::new(1, "web", 1, plain()).unwrap();
    record.versions.extend([(2, version(spec.clone()).into()), (3, plain().into())]);
    let adopt = |record, superseded| {
        let item = DesiredItem::Service { name: "web".into(), record, volumes: [].into() };
        Command::Adopt {
            items: vec![DesiredState { item, lineage: Lineage::default(), superseded }],
        }
    };
    let lost = Superseded { leader: 1, at_ms: UnixMs(1), wanted: None, spec: Some(spec.clone()) };
    let apply = Command::ChangeService {
        name: "web".into(),
        if_revision: 0,
        verb: Some(ServiceVerb::Apply { replicas: None, spec: Box::new(spec.clone()) }),
        step: Box::default(),
    };
    let mut commands = vec![
        Command::By { actor: "ops".into(), command: Box::new(apply.clone()) },
        Command::ByLeader { leader: 1, is_backed: true, command: Box::new(apply.clone()) },
        apply,
        adopt(None, Some(lost)),
    ];
    // `only` and the note's request keys belong to a request, and are never stored in a version.
    if spec.only().is_none() && spec.note.as_ref().is_none_or(|note| !note.has_request_keys()) {
        commands.push(adopt(Some(Box::new(record)), None));
    }
    commands
}

#[test]
fn a_command_has_the_level_of_the_specs_that_it_carries() {
    for level in FIRST..=MAX {
        for line in golden(level) {
            for command in commands_with(&serde_json::from_str(&line).unwrap()) {
                let expected = if level > MIN_RUNNING { level } else { MIN };
                assert_eq!(command.min_level(), expected, "{command:?}");
            }
        }
    }
}

#[test]
fn the_survey_finds_a_planted_key_and_a_planted_value() {
    #[derive(Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Protocol {
        Tcp,
        Udp,
    }
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    #[expect(dead_code, reason = "only its reader is used")]
    struct Port {
        protocol: Protocol,
        #[serde(default)]
        public: bool,
    }
    let survey = Survey::new::<Vec<Port>>(&[r#"[{"protocol":"tcp"}]"#.to_owned()]);
    assert_eq!(survey.unused(), ["/*/protocol/udp", "/*/public"]);
}
