//! The warning for a declaration that leaves the data of a volume behind.

use super::record::ServiceRecord;
use super::shared_volumes::{shared_key, volume_name};
use super::spec::Spec;
use super::volumes::Volumes;
use crate::advice::{Advice, AdviceVerb};
use crate::names::qualified::local_name;

/// A declared volume: the key under which it is recorded, and its name.
type Declared<'a> = (String, &'a str);

fn declared<'a>(service: &str, spec: &'a Spec) -> Vec<Declared<'a>> {
    let named = spec.named_volumes().map(|name| (service.to_owned(), name));
    named.chain(spec.shared_volumes().map(|name| (shared_key(service, name), name))).collect()
}

impl Volumes {
    /// Warn if a service gets another volume in the place of one with data: it is renamed, or `shared` is added or removed.
    /// `before` is none for a new service, which may have left volumes when it was removed.
    pub fn left_behind(
        &self,
        before: Option<&ServiceRecord>,
        after: &ServiceRecord,
    ) -> Option<String> {
        let service = after.name.as_str();
        let new = declared(service, after.spec(after.declared()).ok()?);
        let old = match before {
            Some(before) => declared(service, before.spec(before.declared()).ok()?),
            None => (self.slots_of(service).take(1))
                .flat_map(|(_, own)| own.names.keys())
                .map(|name| (service.to_owned(), name.as_str()))
                .collect(),
        };
        let first_slot = |key: &str, name: &str| {
            self.slots_of(key).find(|(_, own)| own.names.contains_key(name)).map(|(slot, _)| slot)
        };
        let added = || new.iter().filter(|volume| !old.contains(volume));
        old.iter().filter(|volume| !new.contains(volume)).find_map(|(old_key, old_name)| {
            let slot = first_slot(old_key, old_name)?;
            let (key, name) = (added().find(|(_, name)| name == old_name))
                .or_else(|| added().find(|(key, name)| first_slot(key, name).is_none()))?;
            let effect =
                if first_slot(key, name).is_some() { "has its own data" } else { "starts empty" };
            let (from, to) = (volume_name(old_key, slot, old_name), volume_name(key, slot, name));
            Some(format!(
                "warning: volume {} takes the place of {}, and {effect}. The former data stays: to \
                 go on with it, run {} and then {}",
                local_name(&to),
                local_name(&from),
                Advice::new(AdviceVerb::VolumeExport, &from),
                Advice::new(AdviceVerb::VolumeImport, &to),
            ))
        })
    }
}
