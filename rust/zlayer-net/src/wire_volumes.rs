//! Replicas' data on the wire: the identities of volumes in assignments, and the copies of volumes
//! and the written files in a worker's report.

use zlayer_core::service::{DiskVolume, SlotVolumes};
use zlayer_scheduler::scheduling::WrittenFiles;
use zlayer_wire::{Message, v1};

/// Encoding overhead of a volume copy in a report, in bytes.
const FRAMING_BYTES: usize = 4;

/// Maximum bytes of the written files in a report.
const WRITTEN_BYTES: usize = 32 << 10;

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

/// Return the first entries that fit into a report.
fn fitting(entries: impl Iterator<Item = WrittenFiles>) -> impl Iterator<Item = WrittenFiles> {
    let mut used = 0;
    entries.take_while(move |entry| {
        used += entry.bytes();
        used <= WRITTEN_BYTES
    })
}

/// Read the written files of a report, without the paths that have control characters.
pub(crate) fn written_from_wire(wire: &[v1::WrittenFiles]) -> Vec<WrittenFiles> {
    let is_printable = |text: &String| !text.contains(char::is_control);
    let entries = wire.iter().filter(|entry| is_printable(&entry.folder)).cloned().map(|entry| {
        let v1::WrittenFiles { service, slot, fence, files, mut names, mut databases, folder } =
            entry;
        names.retain(is_printable);
        databases.retain(is_printable);
        WrittenFiles { service, slot, fence, files, names, databases, folder }
    });
    fitting(entries).collect()
}

/// Write as many of the first entries as fit; return them with a bound of their encoded size.
pub(crate) fn written_to_wire(written: &[WrittenFiles]) -> (Vec<v1::WrittenFiles>, usize) {
    let mut used = 0;
    let entries = fitting(written.iter().cloned()).map(|entry| {
        used += entry.bytes();
        let WrittenFiles { service, slot, fence, files, names, databases, folder } = entry;
        v1::WrittenFiles { service, slot, fence, files, names, databases, folder }
    });
    (entries.collect(), used)
}
