//! Every command that the core suggests. `tests/cluster/projects/test_advice.py` reads this table,
//! and runs each row.

use serde::Serialize;

/// The kind of object that a suggested command acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SubjectKind {
    Service,
    Job,
    Application,
    Volume,
    Secret,
    /// A project itself, which the command names as its argument.
    Project,
    /// A node, a server, or nothing in particular.
    Cluster,
}

/// The tokens that may run a suggested command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    /// Any token, including one that is limited to a project.
    Member,
    /// Only a token without a project.
    Admin,
}

macro_rules! verbs {
    ($($(#[$doc:meta])* $verb:ident => $kind:ident, $audience:ident, $template:literal;)*) => {
        /// What a piece of advice suggests. Later releases may add to these.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        #[serde(rename_all = "snake_case")]
        pub enum AdviceVerb {
            $($(#[$doc])* $verb,)*
        }

        impl AdviceVerb {
            pub(super) const ALL: &[Self] = &[$(Self::$verb,)*];

            /// Return the verb's subject kind, the tokens that may run it, and its command-line
            /// template.
            pub(super) const fn row(self) -> (SubjectKind, Audience, &'static str) {
                match self {
                    $(Self::$verb => (SubjectKind::$kind, Audience::$audience, $template),)*
                }
            }
        }
    };
}

verbs! {
    /// List the services of the project.
    ServiceLs => Service, Member, "service ls";
    /// List the services of all projects.
    ServiceLsAll => Cluster, Admin, "service ls --all-projects";
    /// Show the replicas of a service.
    ServicePs => Service, Member, "service ps {subject}";
    /// Show why each node does not take a replica of a service.
    ServiceWhy => Service, Member, "service ps {subject} --why";
    /// Show a service with its versions.
    ServiceInspect => Service, Member, "service inspect {subject}";
    /// Stop a service, and wait until its replicas have ended.
    ServiceStop => Service, Member, "service stop {subject} --wait";
    /// Let a change go on that waits for a node in the service's private networks.
    ServiceResume => Service, Member, "service resume {subject}";
    /// Apply all files of a folder together.
    Apply => Service, Member, "apply -f FOLDER";
    /// Show an application with its releases.
    AppStatus => Application, Member, "app status {subject}";
    /// List the jobs of the project.
    JobLs => Job, Member, "job ls";
    /// List the jobs of all projects.
    JobLsAll => Cluster, Admin, "job ls --all-projects";
    /// Show a job with its newest run.
    JobPs => Job, Member, "job ps {subject}";
    /// Queue a run again; the argument is its number.
    JobRetry => Job, Member, "job retry {subject} --run {argument}";
    /// Cancel a run; the argument is its number.
    JobCancel => Job, Member, "job cancel {subject} --run {argument}";
    /// Start another run of a job.
    JobTrigger => Job, Member, "job trigger {subject}";
    /// Remove a job with its runs.
    JobRm => Job, Member, "job rm {subject}";
    /// List the volumes of the project.
    VolumeLs => Volume, Member, "volume ls";
    /// Write the data of a volume to a file.
    VolumeExport => Volume, Member, "volume export {subject} --stop --file {argument}";
    /// Fill a new volume with the data in a file.
    VolumeFill => Volume, Member, "volume import {subject} --file {argument} --yes";
    /// Replace the data of a volume with that in a file, after a confirmation.
    VolumeReplace => Volume, Member, "volume import {subject} --file {argument}";
    /// Give up the data of a volume whose node is gone.
    VolumeDiscard => Volume, Member, "volume rm --force {subject}";
    /// Use the data that was found on a node, which is the argument.
    VolumeAdopt => Volume, Admin, "volume adopt {subject} --node {argument}";
    /// Use all data that was found on the nodes.
    VolumeAdoptAll => Cluster, Admin, "volume adopt --all";
    /// Delete the data that was found on a node, which is the argument.
    VolumeDiscardFound => Volume, Member, "volume rm {subject} --node {argument}";
    /// Restore a volume whose data is lost from an exported archive.
    VolumeImport => Volume, Member, "volume import {subject} --node NODE --file ARCHIVE";
    /// Move a volume to the node that holds another volume.
    VolumeMove => Volume, Member, "volume move {subject} --to {argument}";
    /// Move the replicas and the volumes off a node.
    NodeMoveVolumes => Cluster, Admin, "node drain {subject} --move-volumes";
    /// Set a secret.
    SecretPut => Secret, Member, "secret put {subject}";
    /// Set the paths that a project may use.
    ProjectAllowPath => Project, Admin, "project update {subject} --allow-path PATH";
    /// Change the quota of a project.
    ProjectQuota => Project, Admin, "project update {subject} --quota RESOURCE=AMOUNT";
    /// Change the quota of each owner in a project.
    ProjectOwnerQuota => Project, Admin, "project update {subject} --owner-quota RESOURCE=AMOUNT";
    /// Give a worker or a client a grant, which is the argument.
    NodeGrant => Cluster, Admin, "node grant {subject} {argument}";
    /// Remove a node whose machine is off.
    NodeRemove => Cluster, Admin, "node remove {subject}";
    /// Keep the current one of two machines that have claimed a node.
    NodeChooseCurrent => Cluster, Admin, "node choose {subject} current";
    /// Give a node to the machine that was refused.
    NodeChooseRefused => Cluster, Admin, "node choose {subject} refused";
    /// Show the cluster's health.
    Status => Cluster, Member, "status";
    /// List the servers.
    RaftPeers => Cluster, Admin, "raft peers";
    /// Add a server in mode `raft`.
    RaftAdd => Cluster, Admin, "raft add ID --raft HOST:PORT --api HOST:PORT";
    /// Remove a server.
    RaftRemove => Cluster, Admin, "raft remove {subject}";
    /// Show the feature levels of the servers.
    FeatureLevelShow => Cluster, Admin, "raft feature-level show";
    /// Let the feature level rise again.
    FeatureLevelRelease => Cluster, Admin, "raft feature-level release";
    /// Show the progress of a CA rotation.
    CaStatus => Cluster, Admin, "ca status";
}
