//! Builds the part of a replica's guard spec that follows from its declaration;
//! `rust/zlayer-guard/README.md` has the format. The worker's Python adds the parts that depend on
//! the machine: the account, the folders, the variables, and the command with those filled in.

use serde_json::{Map, Value, json};
use zlayer_core::resources::Demand;
use zlayer_core::service::{Health, Limit, Probe, Restart, Scheme, Spec};

/// Job keys that the cluster or the worker handles. All other keys go to the guard, which rejects
/// unknown ones.
const NOT_FOR_THE_GUARD: &[&str] = &[
    "each",
    "needs_end",
    "needs_tasks",
    "requeue",
    "requeue_on",
    "serial_group",
    "count",
    "parallel",
    "retries",
    "priority",
    "preemptible",
    "schedule",
    "keep_runs",
    "keep_for_ms",
    "temporary",
    "keep_results_for_ms",
    "outputs",
    "checkpoint",
    "only",
];

/// The least share of a core that the kernel enforces, in thousandths.
const CPU_MILLIS_MIN: u32 = 10;

/// Return the fields for a guard that reads `version`. `ports` are those of the assignment, and
/// `run` is that of a lane.
///
/// # Errors
/// The feature that the guard is too old for, such as `jobs`.
pub fn guard_spec(
    spec: &Spec,
    ports: &[u16],
    run: Option<u64>,
    version: u32,
) -> Result<Value, &'static str> {
    // No `..` here, so that a new key fails to compile until it is passed on or listed below.
    let Spec {
        umask,
        limit,
        pids,
        health,
        restart,
        stop_signal,
        logs,
        place,
        update,
        disconnect,
        job,
        route,
        reachable_route,
        // Handled by the cluster.
        kind: _,
        singleton: _,
        needs: _,
        note: _,
        // Handled by the worker's Python.
        init: _,
        network: _,
        run: _,
        env: _,
        workdir: _,
        user: _,
        project: _,
        owner: _,
        image: _,
        sandbox: _,
        artifact: _,
        requirements: _,
        extra_requirements: _,
        python_version: _,
        exact_requirements: _,
        strict: _,
        env_from_secret: _,
        files: _,
        certificates: _,
        files_at: _,
        files_mode: _,
        mounts: _,
        build: _,
        volumes: _,
        keep: _,
        disposable: _,
        allow: _,
    } = spec;
    check_version(spec, version)?;
    let named = spec.ports_by_name(ports).into_iter().map(|(name, number)| (name, json!(number)));
    let ports: Map<String, Value> = named.collect();
    let mut fields = json!({
        "umask": umask,
        "logs": logs,
        "health": health.as_ref().map(|health| health_to_json(health, &ports, version)).transpose()?,
        "ports": ports.iter().map(|(name, port)| (port_name(name), port.clone())).collect::<Map<_, _>>(),
        "limits": if *limit == Limit::Hard { hard_limits(place) } else { json!({}) },
        "stop": {"signal": stop_signal, "timeout_ms": update.stop_within_ms},
        "restart": restart_to_json(restart),
        "fence_after_ms": disconnect.stop_on_worker_after_ms,
    });
    match spec.probe_headers() {
        headers if headers.is_empty() => {}
        _ if version < 3 => return Err("headers in a health check"),
        headers => fields["health"]["headers"] = json!(headers),
    }
    if version >= 4 && !spec.is_job() && !ports.is_empty() {
        let required =
            route.as_ref().filter(|_| *reachable_route).map(|route| port_name(&route.port));
        fields["listening"] = json!({"required": required});
    }
    if let Some(pids) = pids {
        if version < 5 {
            return Err("resources.pids");
        }
        fields["limits"]["pids"] = json!(pids);
    }
    if let Some(fencing) = spec.fencing().filter(|_| version >= 2) {
        fields["fence_after_ms"] = json!(fencing.stop_ms);
        fields["fence_grace_ms"] = json!(fencing.kill_ms - fencing.stop_ms);
    }
    if let (Some(job), Some(run)) = (job, run) {
        if version < 2 || version < 3 && job.interactive {
            return Err(if version < 2 { "jobs" } else { "interactive tasks" });
        }
        let Value::Object(mut tasks) = json!(job) else { return Err("jobs") };
        tasks.retain(|key, _| {
            !NOT_FOR_THE_GUARD.contains(&key.as_str()) && (version >= 3 || key != "wait_for_reader")
        });
        tasks.insert("run".into(), json!(run));
        tasks.insert(
            "return_after_ms".into(),
            json!(disconnect.replace.then_some(disconnect.lost_after_ms)),
        );
        fields["tasks"] = tasks.into();
    }
    Ok(fields)
}

/// Return the way of running a replica that a guard of this version lacks, if any.
fn check_version(spec: &Spec, version: u32) -> Result<(), &'static str> {
    let features = [
        (spec.is_contained(), 3, "containers"),
        (spec.network.is_some(), 5, "private networks"),
        (!spec.init, 4, "init: false"),
        (spec.reachable_route, 4, "the check of a route's port"),
    ];
    let lacking = features.into_iter().find(|&(is_used, since, _)| is_used && version < since);
    lacking.map_or(Ok(()), |(_, _, feature)| Err(feature))
}

fn hard_limits(place: &Demand) -> Value {
    let memory = place.memory_bytes;
    let cpu = place.cpu_millicores;
    json!({
        "memory_bytes": (memory > 0).then_some(memory),
        "cpu_millis": (cpu > 0).then_some(cpu.max(CPU_MILLIS_MIN)),
    })
}

/// Return the name that the guard knows a port by. The guard uses the name in a variable, and so
/// accepts no dot.
fn port_name(declared: &str) -> String {
    declared.replace('.', "_")
}

fn restart_to_json(restart: &Restart) -> Value {
    let Restart {
        on,
        delay_ms,
        factor_thousandths,
        max_delay_ms,
        jitter_thousandths,
        reset_after_ms,
        give_up_after,
    } = restart;
    json!({
        "on": on,
        "delay_ms": delay_ms,
        "factor": f64::from(*factor_thousandths) / 1000.0,
        "max_delay_ms": max_delay_ms,
        "jitter": f64::from(*jitter_thousandths) / 1000.0,
        "reset_after_ms": reset_after_ms,
        "give_up_after": give_up_after,
    })
}

fn health_to_json(
    health: &Health,
    ports: &Map<String, Value>,
    version: u32,
) -> Result<Value, &'static str> {
    if health.allow_4xx && version < 6 {
        return Err("health.allow_4xx");
    }
    let probe = match &health.probe {
        Probe::Http { port, path } => {
            json!({"kind": "http", "port": ports.get(port), "path": path})
        }
        Probe::Tcp { port } => json!({"kind": "tcp", "port": ports.get(port)}),
        Probe::Exec(words) => json!({"kind": "exec", "argv": words}),
        Probe::Endpoint { .. } if version < 2 => return Err("this health check"),
        Probe::Endpoint { scheme: Scheme::Tcp, port, address, .. } => {
            json!({"kind": "tcp", "port": ports.get(port), "address": address})
        }
        Probe::Endpoint { scheme, port, path, address } => {
            json!({"kind": scheme, "port": ports.get(port), "address": address, "path": path})
        }
    };
    let mut fields = json!(health);
    fields["probe"] = probe;
    Ok(fields)
}
