//! Explains the results of a run: files left on nodes, and outputs that can't be stored or are
//! gone.

use std::collections::BTreeSet;

use zlayer_core::advice::{Advice, AdviceVerb, Explanation};
use zlayer_core::job::RunRecord;
use zlayer_core::names::qualified::sibling;
use zlayer_core::record::node_names::NodeNames;
use zlayer_core::service::ServiceRecord;
use zlayer_requests::answers::jobs::LeftView;
use zlayer_scheduler::scheduling::Planner;
use zlayer_scheduler::verdict::HoldUp;

/// Maximum number of listed nodes. It keeps responses small.
const NODES_MAX: usize = 100;

/// Summarise the files that a run's tasks have left on their nodes; `None` if there are none.
pub(super) fn left(run: &RunRecord, names: &NodeNames) -> Option<LeftView> {
    let sample = run.results.as_ref()?.sample.as_ref();
    let present = || run.files_left_by_lane().filter(|(_, lane)| lane.files > 0);
    let nodes: BTreeSet<_> = present().filter_map(|(fence, _)| run.node_of_lane(fence)).collect();
    let view = LeftView {
        files: present().map(|(_, lane)| u64::from(lane.files)).sum(),
        bytes: present().map(|(_, lane)| lane.bytes).fold(0, u64::saturating_add),
        nodes: nodes.into_iter().take(NODES_MAX).map(|id| names.display_name(id)).collect(),
        task: sample.map_or(0, |sample| sample.task),
        names: sample.map_or_default(|sample| sample.names.clone()),
        deleted: run.files_left_by_lane().any(|(_, lane)| lane.deleted),
    };
    (view.files > 0 || view.deleted).then_some(view)
}

/// Explain what blocks the tasks of a run, quoting their worker, and suggest how to continue.
pub(super) fn explain_hold_up(
    planner: &Planner,
    service: &ServiceRecord,
    number: u64,
) -> Option<Explanation> {
    let run = service.job.as_ref()?.runs.get(&number).filter(|run| run.halt.is_none())?;
    let (hold_up, fence) = HoldUp::worst(planner, service, number)?;
    let detail = &planner.fleet().statuses.get(&fence)?.detail;
    if hold_up == HoldUp::NodeFault {
        let node = planner.fleet().names.display_name(run.node_of_lane(fence)?);
        return Some(Explanation::new(format!("on node {node}: {detail}")));
    }
    let cancel = Advice::new(AdviceVerb::JobCancel, &service.name).with(number);
    if hold_up == HoldUp::OutputsWait {
        let node = planner.fleet().names.display_name(run.node_of_lane(fence)?);
        let text =
            format!("on node {node}: {detail}; {cancel} gives up, and leaves the files there");
        return Some(Explanation::new(text).advising(cancel));
    }
    let trigger = |name: &str| Advice::new(AdviceVerb::JobTrigger, name);
    if hold_up == HoldUp::CheckpointGone {
        let trigger = trigger(&service.name);
        let text = format!("{detail}; to start over without it, run {cancel}, then {trigger}");
        return Some(Explanation { text, advice: vec![cancel, trigger] });
    }
    let needed = run.needed_outputs.iter().filter(|(_, outputs)| !outputs.is_empty());
    let mut advice = vec![cancel];
    advice.extend(needed.map(|(name, _)| trigger(&sibling(&service.name, name))));
    advice.push(trigger(&service.name));
    let commands: Vec<String> = advice.iter().map(ToString::to_string).collect();
    let text = format!("{detail}; to make them again, run {}", commands.join(", then "));
    Some(Explanation { text, advice })
}
