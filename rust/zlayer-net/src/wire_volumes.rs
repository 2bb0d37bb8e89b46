//! Named volumes on the wire: their identities in assignments, and the copies in a worker's report.

use zlayer_core::service::{DiskVolume, SlotVolumes};
use zlayer_wire::{Message, v1};

/// Encoding overhead of a volume copy in a report, in bytes.
const FRAMING_BYTES: usize = 4;

/// Write the identities of a slot's volumes.
pub fn identities_to_wire(volumes: &SlotVolumes) -> Vec<v1::AssignedVolume> {
    let identities = volumes.identities.iter().map(|(name, identity)| v1::AssignedVolume {
        name: name.clone(),
        id: identity.id,
        made: identity.made,
        failed_moves: volumes.failed_moves,
    });
    identities.collect()
}

/// Read a reported copy; none if its names are not valid.
pub(crate) fn disk_volume_from_wire(wire: &v1::DiskVolume) -> Option<DiskVolume> {
    let v1::DiskVolume { service, slot, name, id, superseded_at, staged } = wire.clone();
    Some(DiskVolume { service, slot, name, id, superseded_at, is_staged: staged })
        .filter(DiskVolume::is_valid)
}

/// Write as many of the first copies as fit into `bytes_max`; return them with their encoded size.
pub(crate) fn disk_volumes_to_wire(
    volumes: &[DiskVolume],
    bytes_max: usize,
) -> (Vec<v1::DiskVolume>, usize) {
    let mut written = Vec::new();
    let mut used = 0;
    for DiskVolume { service, slot, name, id, superseded_at, is_staged } in volumes.iter().cloned()
    {
        let wire = v1::DiskVolume { service, slot, name, id, superseded_at, staged: is_staged };
        let bytes = wire.encoded_len() + FRAMING_BYTES;
        if used + bytes > bytes_max {
            break;
        }
        used += bytes;
        written.push(wire);
    }
    (written, used)
}
