//! The volumes that a version's replicas use although the version does not declare them.
//!
//! Stored versions never change, but their data must not be lost. So a version from before a path
//! was kept, such as the target of a rollback, gets the kept paths too. And a worker makes a volume
//! for each `VOLUME` of an image that no declared volume covers, which the leader then records.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::kept_paths::covers;
use super::record::ServiceRecord;
use super::shared_volumes::shared_key;
use super::spec::Spec;
use super::volumes::{Keep, Volume, Volumes};

/// The start of the name of each volume that is made for an image's `VOLUME`.
const IMAGE_PREFIX: &str = "image--";

/// Return the name of the volume for an image's `VOLUME`: `image--var-db` for `/var/db`. A worker
/// adds a suffix to a name that is too long, or that two paths of one image would have.
pub fn image_volume_name(path: &str) -> String {
    let plain = |part: &str| part.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let parts: Vec<String> = path.split('/').filter(|part| !part.is_empty()).map(plain).collect();
    format!("{IMAGE_PREFIX}{}", parts.join("-"))
}

/// The volumes that each version of a service gets, if it can use them.
#[derive(Debug, Default)]
pub struct ImpliedVolumes {
    kept: Option<(Keep, Volume)>,
    /// The recorded volumes that were made for a `VOLUME`.
    of_images: BTreeSet<String>,
}

impl ImpliedVolumes {
    /// Find the implied volumes of one slot, or with `None`, those of any slot.
    pub(crate) fn find(service: &ServiceRecord, slot: Option<u32>, volumes: &Volumes) -> Self {
        let own = slot.and_then(|slot| volumes.of_slot(&service.name, slot));
        let exists = |(keep, volume): &(Keep, Volume)| {
            if volume.shared {
                volumes.of_slot(&shared_key(&service.name, &keep.volume), 0).is_some()
            } else {
                own.is_some_and(|record| record.names.contains_key(&keep.volume))
            }
        };
        let all = volumes.slots_of(&service.name).take_while(|_| slot.is_none());
        let records = all.map(|(_, record)| record).chain(own);
        let names = records.flat_map(|record| record.names.keys());
        Self {
            kept: service.kept_paths().filter(exists),
            of_images: names.filter(|name| name.starts_with(IMAGE_PREFIX)).cloned().collect(),
        }
    }

    /// Whether no version gets a volume that it does not declare.
    pub fn is_empty(&self) -> bool {
        self.kept.is_none() && self.of_images.is_empty()
    }

    /// Return the paths that the service keeps in an existing volume.
    pub fn kept_paths(&self) -> &[String] {
        self.kept.as_ref().map_or(&[], |(keep, _)| &keep.paths)
    }

    /// Return a spec as its replicas run it.
    pub fn add_to<'a>(&self, stored: &'a Spec) -> Cow<'a, Spec> {
        let mut spec = Cow::Borrowed(stored);
        if let Some((keep, volume)) = self.kept.as_ref().filter(|_| stored.can_keep())
            && !keep.paths.iter().all(|path| stored.keeps(path))
        {
            let Spec { keep: own, volumes, .. } = spec.to_mut();
            let own = own.get_or_insert_with(|| Box::new(keep.clone()));
            own.add(&keep.paths);
            volumes.entry(own.volume.clone()).or_insert_with(|| volume.clone());
        }
        for name in self.of_images.iter().filter(|name| stored.may_use_image_volume(name)) {
            spec.to_mut().volumes.insert(name.clone(), Volume::default());
        }
        spec
    }
}

impl Keep {
    /// Add paths, and remove those that another path then includes.
    fn add(&mut self, paths: &[String]) {
        for path in paths {
            if !covers(&self.paths, path) {
                self.paths.retain(|inner| !covers(std::slice::from_ref(path), inner));
                self.paths.push(path.clone());
            }
        }
    }
}

impl Spec {
    /// Whether a worker gives replicas the volume with this name, if their image has its `VOLUME`.
    pub fn may_use_image_volume(&self, name: &str) -> bool {
        let mounted = self.volumes.values().filter_map(|volume| volume.at.as_ref());
        let disposable = self.disposable.iter().filter(|path| path.starts_with('/'));
        let mut covering = mounted.chain(self.mounts.keys()).chain(disposable);
        let is_below = |path: &String| {
            let rest = name.strip_prefix(&image_volume_name(path));
            path == "/" || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        };
        self.image.is_some()
            && !self.is_job()
            && name.starts_with(IMAGE_PREFIX)
            && self.volumes.get(name).is_none_or(|volume| *volume == Volume::default())
            && !covering.any(is_below)
    }
}

impl ServiceRecord {
    /// Return the paths that any version keeps, unless a later one declares them disposable.
    pub(crate) fn kept_paths(&self) -> Option<(Keep, Volume)> {
        let mut kept: Option<(Keep, Volume)> = None;
        let specs = self.versions.values().map(|version| &version.spec);
        for spec in specs.take_while(|spec| !spec.is_job()) {
            if let Some((earlier, _)) = &mut kept {
                earlier.paths.retain(|path| !spec.disposes_of(path));
            }
            if let Some(own) = &spec.keep {
                let mut keep = Keep::clone(own);
                if let Some((earlier, _)) = kept.filter(|(earlier, _)| earlier.volume == own.volume)
                {
                    keep.add(&earlier.paths);
                }
                kept = spec.volumes.get(&own.volume).map(|volume| (keep, volume.clone()));
            }
        }
        kept.filter(|(keep, _)| !keep.paths.is_empty())
    }

    /// Return the spec for a restart of a version. It declares the kept paths, because enough
    /// restarts make the service forget the version that introduced them.
    pub(super) fn spec_for_restart(&self, stored: &Spec) -> Spec {
        let implied = ImpliedVolumes { kept: self.kept_paths(), of_images: BTreeSet::new() };
        let spec = implied.add_to(stored);
        if spec.check().is_ok() { spec.into_owned() } else { stored.clone() }
    }
}
