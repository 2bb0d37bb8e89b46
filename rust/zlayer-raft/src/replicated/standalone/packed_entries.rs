//! The entries of a standalone log in memory, packed into chunks.
//!
//! An entry takes 24 bytes besides its data, close to the 20 that `bytes_max` counts. A purge frees whole chunks.
//! Clones share their chunks, so a read or a backup copies no data while it holds the log's lock.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::entry::{OpaqueEntry, position};
use crate::replicated::storage::entry_store::EntryStore;
use crate::replicated::storage::stored_entry::StoredEntry;
use crate::replicated::types::LogId;

/// Maximum bytes of a chunk. A larger entry gets its own chunk.
const CHUNK_BYTES: usize = 64 << 10;

#[derive(Debug, Clone, Copy)]
struct Slot {
    term: u64,
    /// Number of the record that holds the entry.
    record: u64,
    /// Offset at which the entry's data ends in the chunk.
    end: usize,
}

#[derive(Debug, Clone)]
struct Chunk {
    first_index: u64,
    slots: Vec<Slot>,
    data: Vec<u8>,
}

impl Chunk {
    fn end_index(&self) -> u64 {
        self.first_index + self.slots.len() as u64
    }

    fn slot(&self, index: u64) -> Slot {
        self.slots[(index - self.first_index) as usize]
    }

    /// Returns the offset at which the data of this entry starts.
    fn start_of(&self, index: u64) -> usize {
        if index == self.first_index { 0 } else { self.slot(index - 1).end }
    }

    /// Returns those of the entries in `indexes` that this chunk has.
    fn entries(&self, indexes: &Range<u64>) -> impl Iterator<Item = OpaqueEntry<'_>> + use<'_> {
        (indexes.start.max(self.first_index)..indexes.end.min(self.end_index())).map(|index| {
            let Slot { term, end, .. } = self.slot(index);
            OpaqueEntry { term, index, data: &self.data[self.start_of(index)..end] }
        })
    }

    fn has_space_for(&self, data: &[u8]) -> bool {
        (self.slots.len() + 1) * size_of::<Slot>() + self.data.len() + data.len() <= CHUNK_BYTES
    }
}

/// Consecutive entries of a standalone log.
#[derive(Debug, Clone, Default)]
pub struct PackedEntries {
    /// The first chunk may start before `indexes`. In a slice, the last chunk may also end after them.
    chunks: VecDeque<Arc<Chunk>>,
    indexes: Range<u64>,
    bytes: u64,
}

impl PackedEntries {
    /// Returns the entries in order.
    pub fn entries(&self) -> impl Iterator<Item = OpaqueEntry<'_>> {
        self.chunks.iter().flat_map(|chunk| chunk.entries(&self.indexes))
    }

    /// Returns the entries in groups of at most one chunk.
    pub(super) fn groups(&self) -> impl Iterator<Item = Vec<OpaqueEntry<'_>>> {
        self.chunks.iter().map(|chunk| chunk.entries(&self.indexes).collect())
    }

    pub(super) fn indexes(&self) -> Range<u64> {
        self.indexes.clone()
    }

    /// Returns the number of the record that holds an entry. `index` must not be below the first.
    pub(super) fn record_of(&self, index: u64) -> Option<u64> {
        self.slot(index).map(|slot| slot.record)
    }

    /// Returns the entries in `wanted` while their data fits into `data_max` bytes, and always the first of them.
    pub(super) fn slice(&self, wanted: &Range<u64>, data_max: u64) -> Self {
        let start = wanted.start.max(self.indexes.start);
        let mut slice = Self { indexes: start..start, ..Self::default() };
        let mut data_bytes = 0;
        for entry in self.range(start..wanted.end) {
            data_bytes += entry.data.len() as u64;
            if data_bytes > data_max && !slice.indexes.is_empty() {
                break;
            }
            slice.indexes.end += 1;
            slice.bytes += entry.stored_len() as u64;
        }
        slice.chunks = self.chunks_of(&slice.indexes).cloned().collect();
        slice
    }

    /// Removes the entries from `index` on.
    pub(super) fn remove_from(&mut self, index: u64) {
        let end = index.clamp(self.indexes.start, self.indexes.end);
        if end == self.indexes.end {
            return;
        }
        self.bytes -= self.bytes_of(end..self.indexes.end);
        self.indexes.end = end;
        self.chunks.truncate(self.chunks.partition_point(|chunk| chunk.first_index < end));
        if let Some(last) = self.chunks.back_mut() {
            let last = Arc::make_mut(last);
            last.data.truncate(last.start_of(end));
            last.slots.truncate((end - last.first_index) as usize);
        }
        self.release_if_empty();
    }

    /// Removes the entries before `index`.
    pub(super) fn remove_before(&mut self, index: u64) {
        let start = index.clamp(self.indexes.start, self.indexes.end);
        self.bytes -= self.bytes_of(self.indexes.start..start);
        self.indexes.start = start;
        self.chunks.drain(..self.chunks.partition_point(|chunk| chunk.end_index() <= start));
        self.release_if_empty();
    }

    fn release_if_empty(&mut self) {
        if self.indexes.is_empty() {
            *self = Self::default();
        }
    }

    /// Returns the chunks that overlap `indexes`.
    fn chunks_of(&self, indexes: &Range<u64>) -> impl Iterator<Item = &Arc<Chunk>> + use<'_> {
        let first = self.chunks.partition_point(|chunk| chunk.end_index() <= indexes.start);
        let end = self.chunks.partition_point(|chunk| chunk.first_index < indexes.end);
        self.chunks.range(first..end.max(first))
    }

    fn range(&self, indexes: Range<u64>) -> impl Iterator<Item = OpaqueEntry<'_>> {
        self.chunks_of(&indexes).flat_map(move |chunk| chunk.entries(&indexes))
    }

    fn bytes_of(&self, indexes: Range<u64>) -> u64 {
        self.range(indexes).map(|entry| entry.stored_len() as u64).sum()
    }

    fn slot(&self, index: u64) -> Option<Slot> {
        let chunk = self.chunks.partition_point(|chunk| chunk.end_index() <= index);
        self.chunks.get(chunk).map(|chunk| chunk.slot(index))
    }
}

impl EntryStore for PackedEntries {
    type Entry<'a> = OpaqueEntry<'a>;

    fn len(&self) -> usize {
        (self.indexes.end - self.indexes.start) as usize
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn id_at(&self, offset: usize) -> Option<LogId> {
        let index = self.indexes.clone().nth(offset)?;
        self.slot(index).map(|slot| position(slot.term, index))
    }

    fn first_record(&self) -> Option<u64> {
        self.record_of(self.indexes.start)
    }

    fn push(&mut self, entry: OpaqueEntry<'_>, record: u64) {
        if self.indexes.is_empty() {
            self.indexes.start = entry.index;
        }
        self.indexes.end = entry.index + 1;
        self.bytes += entry.stored_len() as u64;
        let slot = |end| Slot { term: entry.term, record, end };
        if let Some(last) = self.chunks.back_mut().map(Arc::make_mut) {
            if last.has_space_for(entry.data) {
                last.data.extend_from_slice(entry.data);
                last.slots.push(slot(last.data.len()));
                return;
            }
            last.data.shrink_to_fit();
            last.slots.shrink_to_fit();
        }
        self.chunks.push_back(Arc::new(Chunk {
            first_index: entry.index,
            slots: vec![slot(entry.data.len())],
            data: entry.data.to_vec(),
        }));
    }

    fn truncate(&mut self, len: usize) {
        self.remove_from(self.indexes.start + len as u64);
    }

    fn remove_first(&mut self, count: usize) {
        self.remove_before(self.indexes.start + count as u64);
    }
}
