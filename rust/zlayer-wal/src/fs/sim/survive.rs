//! Selects the unsynced changes that survive a power cut.

use super::disk::Inode;

/// Unsynced changes that survive a power cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Survive {
    /// No unsynced change survives.
    Nothing,
    /// All unsynced changes survive.
    Everything,
    /// All but the latter half of the last write.
    FirstHalfOfLast,
    /// All but the first half of the last write.
    LatterHalfOfLast,
    /// A seeded coin toss decides for each written sector, each new file length and each directory change.
    Coin(u64),
}

/// A seeded coin that decides which changes survive.
pub(super) struct Coin(pub(super) u64);

impl Coin {
    /// A step of `SplitMix64` (Steele, Lea, Flood 2014).
    fn flip(&mut self) -> bool {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (word ^ (word >> 31)) & 1 == 1
    }

    pub(super) fn keeps_change(&mut self, survive: Survive) -> bool {
        match survive {
            Survive::Nothing => false,
            Survive::Coin(_) => self.flip(),
            Survive::Everything | Survive::FirstHalfOfLast | Survive::LatterHalfOfLast => true,
        }
    }

    pub(super) fn surviving_contents(
        &mut self,
        survive: Survive,
        inode: &Inode,
        is_last: bool,
    ) -> Vec<u8> {
        let mut contents = inode.durable.clone();
        let count = inode.pending.len();
        for (position, change) in inode.pending.iter().enumerate() {
            let is_last = is_last && position + 1 == count;
            let kept = change.sectors(|sector, sector_count| match survive {
                Survive::FirstHalfOfLast if is_last => sector < sector_count / 2,
                Survive::LatterHalfOfLast if is_last => sector >= sector_count.div_ceil(2),
                _ => self.keeps_change(survive),
            });
            for change in &kept {
                change.apply(&mut contents);
            }
        }
        // A file's length is persisted separately from its data, so bytes beyond the old length can be lost.
        if matches!(survive, Survive::Coin(_)) && self.flip() {
            contents.truncate(inode.durable.len());
        }
        contents
    }
}
