//! Replays a workload of batch jobs through the scheduler, for a benchmark. The clock jumps from
//! one arrival or end of a job to the next.

use zlayer_core::job::JobSpec;
use zlayer_core::record::{Device, Inventory};
use zlayer_core::resources::{Affinity, DeviceDemand, WHOLE_DEVICE};
use zlayer_core::service::Spec;

use super::cluster::{Cluster, job};
use super::invariants::Checked;
use crate::Ms;
use crate::rng::{SimRng, Stream};
use crate::services::host::inventory;

const MINUTE: Ms = 60_000;

/// The sizes of jobs, as nodes and GPUs on each, with the percentage of jobs that have that size.
const SIZES: [((u32, u32), usize); 6] =
    [((1, 1), 45), ((1, 2), 20), ((1, 4), 15), ((1, 8), 12), ((2, 8), 5), ((4, 8), 3)];

/// Number of steps without a decision after which the cluster has settled. A commit takes up to two.
const QUIET_STEPS: u32 = 3;

/// A batch job that needs all of its GPUs at once.
#[derive(Debug, Clone, Copy)]
pub struct BatchJob {
    /// When the job is submitted.
    pub arrival_ms: Ms,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of GPUs on each of those nodes.
    pub gpus: u32,
    /// How long the job really runs.
    pub run_ms: Ms,
    /// The time limit that the job declares.
    pub limit_ms: Option<Ms>,
}

impl BatchJob {
    /// Number of nodes in the cluster that runs the jobs.
    pub const CLUSTER_NODES: u32 = 8;
    /// Number of GPUs of each node.
    pub const NODE_GPUS: u32 = 8;

    /// Draw jobs that ask for about `load_percent` of the cluster's GPU time. They run for 2 minutes
    /// to 8 hours, and their limits are one to three times as long.
    pub fn draw(seed: u64, count: u64, load_percent: u64) -> Vec<Self> {
        let mut rng = SimRng::new(seed, Stream::Scenario);
        let sizes = SIZES.iter().flat_map(|&(size, percent)| std::iter::repeat_n(size, percent));
        let sizes: Vec<_> = sizes.collect();
        let draw_job = |_| {
            let (nodes, gpus) = sizes[rng.below(100) as usize];
            let run_ms = rng.skewed(2 * MINUTE, 480 * MINUTE);
            let limit_ms = rng.between(run_ms, 3 * run_ms).next_multiple_of(5 * MINUTE);
            Self { arrival_ms: 0, nodes, gpus, run_ms, limit_ms: Some(limit_ms) }
        };
        let mut jobs: Vec<Self> = (0..count).map(draw_job).collect();
        let gpus = u64::from(Self::CLUSTER_NODES * Self::NODE_GPUS);
        let span_ms = jobs.iter().map(Self::gpu_ms).sum::<u64>() * 100 / (gpus * load_percent);
        for job in &mut jobs {
            job.arrival_ms = rng.below(span_ms);
        }
        jobs.sort_by_key(|job| job.arrival_ms);
        jobs
    }

    /// Return the job's number of GPUs times its run time.
    pub fn gpu_ms(&self) -> u64 {
        u64::from(self.nodes * self.gpus) * self.run_ms
    }

    fn spec(&self) -> Spec {
        let Self { nodes: count, limit_ms: timeout_ms, .. } = *self;
        let tasks = JobSpec { count, gang: count > 1, timeout_ms, ..JobSpec::default() };
        let mut spec = job(0, self.run_ms, tasks);
        spec.env.insert("SHORTEST_MS".into(), self.run_ms.to_string());
        let thousandths = self.gpus * WHOLE_DEVICE;
        spec.place.devices.push(DeviceDemand { kind: "gpu".into(), thousandths });
        spec.place.affinity = Affinity::Auto;
        spec
    }
}

/// Run the jobs, which are sorted by arrival, for one owner. Return when each of them started.
pub(super) fn run(cluster: &mut Cluster, jobs: &[BatchJob]) -> Checked<Vec<Ms>> {
    cluster.elections = 0;
    let gpu = |index| Device { kind: "gpu".into(), id: format!("GPU-{index}") };
    let devices = (0..BatchJob::NODE_GPUS).map(gpu).collect();
    cluster.add_machines(BatchJob::CLUSTER_NODES.into(), &Inventory { devices, ..inventory() });
    let name = |index: usize| format!("job-{index}");
    let mut arrivals = jobs.iter().enumerate().peekable();
    loop {
        let processes = cluster.workers.values().flat_map(|worker| worker.processes.values());
        let ends = processes.filter_map(|process| process.lane.as_ref()?.ends_at());
        let next_arrival = arrivals.peek().map(|(_, job)| job.arrival_ms);
        let Some(next) = ends.chain(next_arrival).min() else { break };
        cluster.skip_to(next);
        cluster.step()?;
        while let Some((index, job)) = arrivals.next_if(|(_, job)| job.arrival_ms <= cluster.now) {
            cluster.submit("ada", &name(index), job.spec())?;
        }
        let mut quiet_steps = 0;
        while quiet_steps < QUIET_STEPS {
            quiet_steps = if cluster.step()? == 0 { quiet_steps + 1 } else { 0 };
        }
    }
    let start_of = |(index, job): (usize, &BatchJob)| match cluster.truth.tally(&name(index)) {
        tally if tally.succeeded == job.nodes => Ok(tally.started_at),
        _ => Err(("starvation", format!("{} is not done", name(index)))),
    };
    jobs.iter().enumerate().map(start_of).collect()
}
