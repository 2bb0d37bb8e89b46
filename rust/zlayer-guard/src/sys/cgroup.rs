//! Control groups, version 2: one below the guard's own for each run of a replica.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::policy::exit::OutOfMemory;
use crate::policy::spec::Limits;

/// The controllers that the guard can use.
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];

/// `DelegateSubgroup=` of the unit that `zlayerd systemd print --guard` prints.
const OWN_SUBGROUP: &str = "zlayer-guard";

/// The guard's own subtree.
#[derive(Debug)]
pub(crate) struct Subtree {
    pub(crate) path: PathBuf,
    /// Controllers whose limits take effect in it.
    pub(crate) controllers: Vec<String>,
}

impl Subtree {
    /// Makes the subtree below `parent`, or below the cgroup that this process is in.
    ///
    /// A guard that systemd started in a subgroup of its unit creates the subtree next to that
    /// subgroup.
    pub(crate) fn create(parent: Option<&Path>, instance: &str) -> Result<Self, String> {
        let parent = match parent {
            Some(path) => path.to_owned(),
            None => parent_of_subtree(own_cgroup()?),
        };
        let path = parent.join(format!("zlayer-{instance}"));
        let failed = |error: io::Error| format!("{}: {error}", path.display());
        // Permission to create a cgroup does not imply permission to move a process into it.
        OpenOptions::new()
            .write(true)
            .open(parent.join("cgroup.procs"))
            .map_err(|error| format!("{}/cgroup.procs: {error}", parent.display()))?;
        match fs::create_dir(&path) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(failed(error)),
        }
        let controllers = enable_controllers(&path).map_err(failed)?;
        Ok(Self { path, controllers })
    }

    /// Makes the group of one run, or takes over the one that is there.
    pub(crate) fn group(&self, name: &str) -> io::Result<Cgroup> {
        let path = self.path.join(name);
        // Recreate the subtree too: systemd removes an empty one when the daemon that shares the
        // guard's unit restarts.
        fs::create_dir_all(&path)?;
        // Override the guard's umask: runtimes such as Java's read their limits here, whatever
        // their user.
        for folder in [&self.path, &path] {
            let _ = fs::set_permissions(folder, fs::Permissions::from_mode(0o755));
        }
        Cgroup::open(path)
    }

    /// Kills every process of the subtree, and removes it; false if a process remains.
    pub(crate) fn destroy(path: &Path) -> bool {
        if !path.exists() {
            return true;
        }
        kill(path);
        remove(path).is_ok()
    }

    /// Returns the groups of the runs in a subtree.
    pub(crate) fn groups(path: &Path) -> Vec<Cgroup> {
        children(path).into_iter().filter_map(|group| Cgroup::open(group).ok()).collect()
    }
}

/// The group of one run of a replica.
#[derive(Debug)]
pub(crate) struct Cgroup {
    pub(crate) path: PathBuf,
    events: File,
}

impl Cgroup {
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        let events = File::open(path.join("cgroup.events"))?;
        Ok(Self { path, events })
    }

    /// The file that wakes a poller when the group becomes empty.
    pub(crate) const fn events(&self) -> &File {
        &self.events
    }

    /// The directory, in which processes are started.
    pub(crate) fn directory(&self) -> io::Result<File> {
        File::open(&self.path)
    }

    /// Whether the group has no processes. Reading the file also rearms the poller.
    pub(crate) fn is_empty(&mut self) -> bool {
        let mut text = String::new();
        let read = self.events.rewind().and_then(|()| self.events.read_to_string(&mut text));
        match read {
            Ok(_) => text.lines().any(|line| line == "populated 0"),
            // The group was removed by somebody else, which the kernel allows only when it is
            // empty.
            Err(error) => error.raw_os_error() == Some(libc::ENODEV),
        }
    }

    /// Kills all processes in it and below.
    pub(crate) fn kill(&self) {
        kill(&self.path);
    }

    /// The processes in it and below.
    pub(crate) fn pids(&self) -> Vec<i32> {
        let mut members = Vec::new();
        visit(&self.path, &mut |path| members.extend(pids(path)));
        members
    }

    /// Removes the group, with those that the replica made in it.
    pub(crate) fn remove(&self) -> io::Result<()> {
        remove(&self.path)
    }

    /// Applies the limits; returns the names of limits that could not be set.
    pub(crate) fn limit(&self, limits: &Limits) -> Vec<String> {
        let mut wanted: Vec<(&str, &str, String)> = Vec::new();
        if let Some(bytes) = limits.memory_bytes {
            wanted.push(("memory_bytes", "memory.max", bytes.to_string()));
            // Otherwise the kernel may kill just one of the replica's processes, and leave the
            // others running.
            wanted.push(("memory_bytes", "memory.oom.group", "1".into()));
        }
        if let Some(millis) = limits.cpu_millis {
            wanted.push((
                "cpu_millis",
                "cpu.max",
                format!("{} 100000", millis.saturating_mul(100)),
            ));
        }
        wanted.extend(limits.pids.map(|pids| ("pids", "pids.max", pids.to_string())));
        let mut missing = Vec::new();
        for (name, file, value) in wanted {
            if write(&self.path.join(file), &value).is_err()
                && !missing.iter().any(|limit| limit == name)
            {
                missing.push(name.to_owned());
            }
        }
        // Swap has a limit of its own. Without it a replica would swap at its limit instead of
        // ending.
        if limits.memory_bytes.is_some()
            && !missing.iter().any(|limit| limit == "memory_bytes")
            && write(&self.path.join("memory.swap.max"), "0").is_err()
            && has_swap()
        {
            missing.push("swap".to_owned());
        }
        missing
    }

    /// The OOM kills in this group; `None` if there were none, or if the memory controller is not
    /// enabled.
    pub(crate) fn out_of_memory(&self) -> Option<OutOfMemory> {
        let events = fs::read_to_string(self.path.join("memory.events")).ok()?;
        let kills = events.lines().find_map(|line| line.strip_prefix("oom_kill "))?.parse().ok()?;
        let number =
            |file: &str| fs::read_to_string(self.path.join(file)).ok()?.trim().parse().ok();
        (kills > 0).then(|| OutOfMemory {
            kills,
            limit: number("memory.max"),
            peak: number("memory.peak"),
        })
    }
}

/// Whether the machine has swap space: `/proc/swaps` has a heading, and a line for each.
fn has_swap() -> bool {
    fs::read_to_string("/proc/swaps").is_ok_and(|text| text.lines().count() > 1)
}

/// Returns the parent for the subtree: the unit's cgroup if systemd put the guard into a subgroup
/// of it, otherwise `guard_cgroup`.
///
/// A cgroup that enables controllers for its children may hold no process itself, so limits need a
/// parent that the guard is not in.
fn parent_of_subtree(guard_cgroup: PathBuf) -> PathBuf {
    match guard_cgroup.parent() {
        Some(unit) if guard_cgroup.ends_with(OWN_SUBGROUP) && is_delegated(unit) => {
            // On failure there are no controllers, and limits are reported as missing.
            let _ = enable_controllers(unit);
            unit.to_owned()
        }
        _ => guard_cgroup,
    }
}

/// Whether systemd has delegated this cgroup to the unit. Write access proves nothing, since root
/// may write to any cgroup.
fn is_delegated(path: &Path) -> bool {
    let mut value = [0_u8; 1];
    rustix::fs::getxattr(path, "user.delegate", &mut value).is_ok() && value == *b"1"
}

/// Enables the available controllers for this cgroup's children; returns their names.
fn enable_controllers(path: &Path) -> io::Result<Vec<String>> {
    let offered = fs::read_to_string(path.join("cgroup.controllers"))?;
    let known = offered.split_ascii_whitespace().filter(|name| CONTROLLERS.contains(name));
    let control = path.join("cgroup.subtree_control");
    Ok(known
        .filter(|name| fs::write(&control, format!("+{name}")).is_ok())
        .map(str::to_owned)
        .collect())
}

/// The cgroup of this process, as a directory.
fn own_cgroup() -> Result<PathBuf, String> {
    let mounts = fs::read("/proc/self/mountinfo").map_err(|error| error.to_string())?;
    let mounts = String::from_utf8_lossy(&mounts);
    let (root, mount) =
        mounts.lines().find_map(cgroup2_mount).ok_or("no cgroup2 file system is mounted")?;
    let groups = fs::read_to_string("/proc/self/cgroup").map_err(|error| error.to_string())?;
    let cgroup = groups
        .lines()
        .find_map(|line| line.strip_prefix("0::"))
        .ok_or("this process is in no cgroup2")?;
    let below = Path::new(cgroup)
        .strip_prefix(&root)
        .map_err(|_| format!("{cgroup} is outside of the mounted {root}"))?;
    Ok(Path::new(&mount).join(below))
}

/// The root and the mount point of a line of `mountinfo` that names a cgroup2.
fn cgroup2_mount(line: &str) -> Option<(String, String)> {
    let (before, after) = line.split_once(" - ")?;
    if after.split(' ').next()? != "cgroup2" {
        return None;
    }
    let mut fields = before.split(' ').skip(3);
    Some((fields.next()?.to_owned(), fields.next()?.replace("\\040", " ")))
}

fn kill(path: &Path) {
    if write(&path.join("cgroup.kill"), "1").is_ok() {
        return;
    }
    // Linux before 5.14 has no `cgroup.kill`. Freeze the group, so that no process escapes the
    // signals by forking.
    let _ = write(&path.join("cgroup.freeze"), "1");
    visit(path, &mut |path| {
        for pid in pids(path) {
            let pid = rustix::process::Pid::from_raw(pid);
            let _ =
                pid.map(|pid| rustix::process::kill_process(pid, rustix::process::Signal::KILL));
        }
    });
    let _ = write(&path.join("cgroup.freeze"), "0");
}

fn pids(path: &Path) -> Vec<i32> {
    let text = fs::read_to_string(path.join("cgroup.procs")).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).filter(|&pid| pid > 0).collect()
}

fn visit(path: &Path, visitor: &mut dyn FnMut(&Path)) {
    visitor(path);
    for child in children(path) {
        visit(&child, visitor);
    }
}

fn children(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return Vec::new() };
    entries
        .filter_map(Result::ok)
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect()
}

fn remove(path: &Path) -> io::Result<()> {
    for child in children(path) {
        remove(&child)?;
    }
    match fs::remove_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    // Never create the file: in a cgroup, a missing file means a missing controller.
    OpenOptions::new().write(true).open(path)?.write_all(text.as_bytes())
}

#[cfg(test)]
#[allow(clippy::expect_used)] // A test fails by panicking.
mod tests {
    use std::fs;

    use rustix::fs::{XattrFlags, setxattr};

    use super::{Cgroup, Limits, cgroup2_mount, parent_of_subtree};

    #[test]
    fn a_memory_limit_disables_swap() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in
            ["cgroup.events", "memory.max", "memory.oom.group", "memory.swap.max", "pids.max"]
        {
            fs::write(dir.path().join(name), "").expect("it can be written");
        }
        let group = Cgroup::open(dir.path().to_owned()).expect("it has its events");
        let missing =
            group.limit(&Limits { memory_bytes: Some(4096), cpu_millis: Some(500), pids: Some(9) });
        assert_eq!(missing, ["cpu_millis"]);
        let read = |name| fs::read_to_string(dir.path().join(name)).expect("it is there");
        assert_eq!([read("memory.max"), read("memory.swap.max")], ["4096", "0"]);
        assert_eq!(read("pids.max"), "9");
    }

    #[test]
    fn only_a_delegated_unit_gets_its_controllers_enabled() {
        let unit = tempfile::tempdir().expect("a directory");
        let unit = unit.path();
        // Offer only one usable controller: a write replaces a plain file's content, whereas the
        // kernel's file accumulates writes.
        fs::write(unit.join("cgroup.controllers"), "cpuset memory\n").expect("it can be written");
        let control = unit.join("cgroup.subtree_control");
        let subgroup = unit.join("zlayer-guard");
        let other = unit.join("other");
        assert_eq!(parent_of_subtree(subgroup.clone()), subgroup);

        if setxattr(unit, "user.delegate", b"1", XattrFlags::empty()).is_err() {
            return; // A tmpfs has such attributes since Linux 6.6.
        }
        assert_eq!(parent_of_subtree(other.clone()), other);
        assert!(!control.exists());
        assert_eq!(parent_of_subtree(subgroup), unit);
        assert_eq!(fs::read_to_string(control).expect("it was written"), "+memory");
    }

    #[test]
    fn the_mount_of_a_hybrid_system_is_found() {
        let line = "36 30 0:31 / /sys/fs/cgroup/unified rw,relatime shared:9 - cgroup2 cgroup2 rw";
        assert_eq!(cgroup2_mount(line), Some(("/".into(), "/sys/fs/cgroup/unified".into())));
        assert_eq!(
            cgroup2_mount("35 30 0:30 / /sys/fs/cgroup/pids rw - cgroup cgroup rw,pids"),
            None
        );
    }
}
