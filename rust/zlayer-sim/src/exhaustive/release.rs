//! What an operator applies: a program, and the memory that it asks for.

use zlayer_core::service::{Artifact, Run, Spec};

/// Memory of each machine, GiB.
pub(super) const MACHINE_GIB: u64 = 16;
/// Memory of a rival, and of a replica in a crowded shape, GiB. Two of them do not fit on one
/// machine.
pub(super) const LARGE_GIB: u64 = 10;
/// Memory of a replica that fits beside a large one, GiB.
pub(super) const SMALL_GIB: u64 = 5;
/// More memory than any machine has, GiB.
pub(super) const OVERSIZED_GIB: u64 = 1_024;

/// How a program behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Program {
    Good,
    /// Takes longer to start than `update.healthy_within`, but less than `health.start_within`.
    Slow,
    /// Always exits before it passes its health check.
    Crashing,
    /// Passes its health check, and always exits before `update.healthy_for` is over.
    Flaky,
    /// Works, and migrates the data. An earlier build that starts after the migration is flaky.
    Migrating,
    /// Its download does not answer, which a worker takes for a fault of its node.
    Unfetchable,
}

const PROGRAMS: [(Program, &str); 6] = [
    (Program::Good, "good"),
    (Program::Slow, "slow"),
    (Program::Crashing, "crashing"),
    (Program::Flaky, "flaky"),
    (Program::Migrating, "migrating"),
    (Program::Unfetchable, "unfetchable"),
];

/// The contents of a version. A restart makes a new version of the same release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Release {
    pub(super) program: Program,
    /// Number of the artifact, which a worker has to fetch. Later builds have higher numbers.
    pub(super) build: u64,
    pub(super) memory_gib: u64,
}

impl Release {
    /// Recover the release from a spec that [`Release::to_spec`] has built.
    pub(super) fn from_spec(spec: &Spec) -> Self {
        let runs_program = |name: &str| matches!(&spec.run, Run::Exec(argv) if argv[0] == name);
        let program = PROGRAMS.into_iter().find(|(_, name)| runs_program(name));
        Self {
            program: program.map_or(Program::Good, |(program, _)| program),
            build: spec.artifact.as_ref().map_or(0, |artifact| artifact.size),
            memory_gib: spec.place.memory_bytes >> 30,
        }
    }

    /// Build a spec for this release, with default settings.
    pub(super) fn to_spec(self) -> Spec {
        let names = PROGRAMS.into_iter().filter(|(program, _)| *program == self.program);
        let mut spec = Spec::new(Run::Exec(names.map(|(_, name)| name.to_owned()).collect()));
        let sha256 = format!("{:064x}", self.build);
        let name = "build.tar".to_owned();
        let url = Some(format!("https://example.com/{name}"));
        spec.artifact = Some(Artifact { sha256, size: self.build, name, url });
        spec.place.memory_bytes = self.memory_gib << 30;
        spec
    }
}
