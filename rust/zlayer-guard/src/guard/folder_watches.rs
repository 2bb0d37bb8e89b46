//! Finds out whether a task has changed the folder that it started in. The check is one read of an
//! inotify descriptor, however large the folder is.
//!
//! Each watch fires only once, so a task that writes a lot is not slowed down. All lanes share one
//! descriptor, because Linux allows a user only 128 by default.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;

use crate::sys::paths;

/// Maximum number of changed folders that are reported by name.
const NAMES_MAX: usize = 64;

/// `CLOSE_WRITE` covers writes through `mmap`, which cause no `MODIFY`.
const CHANGES: WatchFlags = WatchFlags::MODIFY
    .union(WatchFlags::CLOSE_WRITE)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::CREATE)
    .union(WatchFlags::DELETE)
    .union(WatchFlags::DELETE_SELF)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::MOVE_SELF)
    .union(WatchFlags::ONLYDIR)
    .union(WatchFlags::ONESHOT);

/// The watches of all lanes.
#[derive(Default)]
pub(super) struct FolderWatches {
    /// Created for the first watch.
    inotify: Option<OwnedFd>,
    /// Maximum number of watches.
    capacity: usize,
    /// The lane's fence and the folder's name, by watch descriptor.
    watches: BTreeMap<i32, (u64, String)>,
    /// The folders without a watch, by the lane's fence: their watch has fired, or could not be
    /// added. A lane is absent if any of its folders may have changed.
    unwatched: BTreeMap<u64, BTreeSet<String>>,
}

impl FolderWatches {
    /// Drop the watches of a lane, whose folders are about to be added again.
    pub(super) fn reset(&mut self, fence: u64) {
        self.remove(fence);
        self.read_events();
        self.unwatched.insert(fence, BTreeSet::new());
    }

    /// Watch these folders of a lane. Their names are relative to `root`.
    pub(super) fn add(&mut self, fence: u64, root: &Path, names: Vec<String>) {
        self.read_events();
        for name in names {
            let watch = self.add_watch(&root.join(&name));
            if let Some(unwatched) = self.unwatched.get_mut(&fence) {
                if watch.is_some() {
                    unwatched.remove(&name);
                } else {
                    unwatched.insert(name.clone());
                }
            }
            if let Some(watch) = watch {
                self.watches.insert(watch, (fence, name));
            }
        }
    }

    /// Drop the watches of a lane.
    pub(super) fn remove(&mut self, fence: u64) {
        self.unwatched.remove(&fence);
        let Some(inotify) = &self.inotify else { return };
        self.watches.retain(|watch, (owner, _)| {
            if *owner == fence {
                // Fails harmlessly if the watch has fired.
                let _ = inotify::remove_watch(inotify, *watch);
            }
            *owner != fence
        });
    }

    /// Return the folders of a lane that may have changed; `None` if that is true of all of them.
    pub(super) fn changed(&mut self, fence: u64) -> Option<Vec<String>> {
        self.read_events();
        let unwatched = self.unwatched.get(&fence)?;
        (unwatched.len() <= NAMES_MAX).then(|| unwatched.iter().cloned().collect())
    }

    fn add_watch(&mut self, path: &Path) -> Option<i32> {
        if self.inotify.is_none() {
            self.inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
            self.capacity = capacity();
        }
        let inotify = self.inotify.as_ref().filter(|_| self.watches.len() < self.capacity)?;
        let folder = paths::open(path).ok()?;
        inotify::add_watch(inotify, paths::by_descriptor(&folder), CHANGES).ok()
    }

    fn read_events(&mut self) {
        let Some(inotify) = &self.inotify else { return };
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(inotify, &mut buffer);
        loop {
            match reader.next() {
                Ok(event) if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => {
                    self.unwatched.clear();
                }
                Ok(event) => {
                    if let Some((fence, name)) = self.watches.remove(&event.wd())
                        && let Some(unwatched) = self.unwatched.get_mut(&fence)
                    {
                        unwatched.insert(name);
                    }
                }
                Err(Errno::AGAIN) => return,
                Err(_) => return self.unwatched.clear(),
            }
        }
    }
}

/// Return half of the user's limit of watches. The other half is left to the user's other programs.
fn capacity() -> usize {
    let limit = std::fs::read_to_string("/proc/sys/fs/inotify/max_user_watches");
    limit.ok().and_then(|text| text.trim().parse::<usize>().ok()).unwrap_or(8_192) / 2
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::fs;

    use super::*;

    #[test]
    fn a_folder_counts_as_changed_until_it_is_watched_again() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("one/deep")).unwrap();
        fs::create_dir(root.join("two")).unwrap();
        fs::write(root.join("one/deep/file"), "old").unwrap();
        let mut watches = FolderWatches::default();
        assert_eq!(watches.changed(1), None, "an unknown lane, as after an upgrade");
        watches.reset(1);
        watches.add(1, &root.join("one"), vec![String::new(), "deep".into()]);
        watches.reset(2);
        watches.add(2, &root.join("two"), vec![String::new(), "missing".into()]);

        fs::read(root.join("one/deep/file")).unwrap();
        assert_eq!(watches.changed(1).unwrap(), [""; 0]);
        fs::write(root.join("one/deep/file"), "new").unwrap();
        assert_eq!(watches.changed(2).unwrap(), ["missing"]);
        for _ in 0..2 {
            assert_eq!(watches.changed(1).unwrap(), ["deep"]);
        }
        watches.add(1, &root.join("one"), vec!["deep".into()]);
        assert_eq!(watches.changed(1).unwrap(), [""; 0]);
        fs::remove_file(root.join("one/deep/file")).unwrap();
        assert_eq!(watches.changed(1).unwrap(), ["deep"]);
    }
}
