//! Volumes that the services and jobs of a project share.
//!
//! Each shared volume is recorded, stored and copied as the only volume in slot 0 of a
//! pseudo-service `_NAME`, which is not a valid service name. Identities, holds and found data
//! therefore work as for any named volume.

use crate::names::qualified::{is_qualified, local_name, sibling};

/// Return the name under which a shared volume of a service's project is recorded.
pub fn shared_key(service: &str, name: &str) -> String {
    sibling(service, &format!("_{name}"))
}

/// Return the name of the shared volume that is recorded under this key; none for the name of a
/// service.
pub fn shared_name(key: &str) -> Option<&str> {
    local_name(key).strip_prefix('_')
}

/// Whether a volume of this slot and name may be recorded under a key.
pub(crate) fn may_hold(key: &str, slot: u32, name: &str) -> bool {
    match shared_name(key) {
        Some(_) => slot == 0 && shared_key(key, name) == key && is_qualified(&sibling(key, name)),
        None => is_qualified(key),
    }
}

/// Return the qualified name that users see for a volume: `SERVICE.SLOT.NAME`, or `NAME` for a
/// shared one.
pub fn volume_name(key: &str, slot: u32, name: &str) -> String {
    match shared_name(key) {
        Some(_) => sibling(key, name),
        None => format!("{key}.{slot}.{name}"),
    }
}
