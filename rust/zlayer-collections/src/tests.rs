//! Property tests against the standard library's B-trees. Chunks hold four entries here, so that they split and empty often.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Bound;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::map::CHUNK_MAX;
use crate::{Entry, SortedMap, SortedSet};

const KEYS: std::ops::Range<u8> = 0..40;

#[derive(Debug, Clone)]
enum Operation {
    Insert(u8, u32),
    Remove(u8),
    AddThroughEntry(u8),
    RemoveThroughEntry(u8),
    PopFirst,
    PopFirstBelow(u8),
    RetainUnlessMultipleOf(u8),
    SplitOff { key: u8, keeps_upper: bool },
    Append(Vec<(u8, u32)>),
    ChangeFloor(u8),
    ChangeAll,
}

fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        8 => (KEYS, 0..100_u32).prop_map(|(key, value)| Operation::Insert(key, value)),
        4 => KEYS.prop_map(Operation::Remove),
        2 => KEYS.prop_map(Operation::AddThroughEntry),
        1 => KEYS.prop_map(Operation::RemoveThroughEntry),
        1 => Just(Operation::PopFirst),
        1 => KEYS.prop_map(Operation::PopFirstBelow),
        1 => (1..9_u8).prop_map(Operation::RetainUnlessMultipleOf),
        1 => (KEYS, any::<bool>())
            .prop_map(|(key, keeps_upper)| Operation::SplitOff { key, keeps_upper }),
        1 => vec((KEYS, 0..100_u32), 0..20).prop_map(Operation::Append),
        1 => KEYS.prop_map(Operation::ChangeFloor),
        1 => Just(Operation::ChangeAll),
    ]
}

fn apply(operation: Operation, map: &mut SortedMap<u8, u32>, model: &mut BTreeMap<u8, u32>) {
    match operation {
        Operation::Insert(key, value) => {
            assert_eq!(map.insert(key, value), model.insert(key, value));
        }
        Operation::Remove(key) => assert_eq!(map.remove_entry(&key), model.remove_entry(&key)),
        Operation::AddThroughEntry(key) => assert_eq!(
            map.entry(key).and_modify(|value| *value += 1).or_insert(7),
            model.entry(key).and_modify(|value| *value += 1).or_insert(7)
        ),
        Operation::RemoveThroughEntry(key) => {
            let removed = match map.entry(key) {
                Entry::Occupied(entry) => Some(entry.remove()),
                Entry::Vacant(_) => None,
            };
            assert_eq!(removed, model.remove(&key));
        }
        Operation::PopFirst => assert_eq!(map.pop_first(), model.pop_first()),
        Operation::PopFirstBelow(limit) => {
            let first = model.first_entry().filter(|entry| *entry.key() < limit);
            assert_eq!(
                map.pop_first_if(|key| *key < limit),
                first.map(btree_map::OccupiedEntry::remove)
            );
        }
        Operation::RetainUnlessMultipleOf(divisor) => {
            map.retain(|key, _| key % divisor != 0);
            model.retain(|key, _| key % divisor != 0);
        }
        Operation::SplitOff { key, keeps_upper } => {
            let upper = map.split_off(&key);
            let model_upper = model.split_off(&key);
            assert_same(&upper, &model_upper);
            if keeps_upper {
                (*map, *model) = (upper, model_upper);
            }
        }
        Operation::Append(entries) => {
            let mut other: SortedMap<_, _> = entries.iter().copied().collect();
            map.append(&mut other);
            assert!(other.is_empty());
            model.extend(entries);
        }
        Operation::ChangeFloor(key) => {
            map.floor_mut(&key).into_iter().for_each(|(_, value)| *value += 1);
            model.range_mut(..=key).next_back().into_iter().for_each(|(_, value)| *value += 1);
        }
        Operation::ChangeAll => {
            map.values_mut().zip(0..).for_each(|(value, rank)| *value += rank);
            model.values_mut().zip(0..).for_each(|(value, rank)| *value += rank);
        }
    }
}

fn assert_same(map: &SortedMap<u8, u32>, model: &BTreeMap<u8, u32>) {
    assert!(map.chunks.iter().all(|chunk| (1..=CHUNK_MAX).contains(&chunk.len())));
    assert_eq!((map.len(), map.iter().len()), (model.len(), model.len()));
    assert!(map.iter().eq(model) && map.iter().rev().eq(model.iter().rev()));
    assert!(map.keys().eq(model.keys()) && map.values().eq(model.values()));
    assert!(map.clone().into_iter().rev().eq(model.clone().into_iter().rev()));
    assert!(KEYS.into_iter().all(|key| map.get(&key) == model.get(&key)));
    assert_eq!(map.first_key_value(), model.first_key_value());
    assert_eq!(map.last_key_value(), model.last_key_value());
}

fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

fn bounds(key: u8) -> [Bound<u8>; 3] {
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded]
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_map_equals_a_btree_after_any_operations(operations in vec(operation(), 0..80)) {
        let mut map = SortedMap::new();
        let mut model = BTreeMap::new();
        for operation in operations {
            apply(operation, &mut map, &mut model);
            assert_same(&map, &model);
        }
    }

    #[test]
    fn ranges_yield_the_same_items_from_both_ends(
        items in vec(KEYS, 0..40),
        start in KEYS,
        length in 1..20_u8,
        takes_from_back in vec(any::<bool>(), 42),
    ) {
        let set: SortedSet<u8> = items.iter().copied().collect();
        let model: BTreeSet<u8> = items.into_iter().collect();
        for lower in bounds(start) {
            for upper in bounds(start + length) {
                let mut actual = set.range((lower, upper));
                let mut expected = model.range((lower, upper));
                for from_back in &takes_from_back {
                    if *from_back {
                        prop_assert_eq!(actual.next_back(), expected.next_back());
                    } else {
                        prop_assert_eq!(actual.next(), expected.next());
                    }
                }
            }
        }
        prop_assert_eq!(set.range(start + length..start).next(), None);
    }

    #[test]
    fn set_operations_and_comparisons_match(left in vec(0..12_u8, 0..12), right in vec(0..12_u8, 0..12)) {
        let [left_model, right_model] = [left.clone(), right.clone()].map(BTreeSet::from_iter);
        let [left, right] = [left, right].map(SortedSet::from_iter);
        prop_assert!(left.union(&right).eq(left_model.union(&right_model)));
        prop_assert!(left.intersection(&right).eq(left_model.intersection(&right_model)));
        prop_assert!(left.difference(&right).eq(left_model.difference(&right_model)));
        prop_assert_eq!(left.is_subset(&right), left_model.is_subset(&right_model));
        prop_assert_eq!(left.is_disjoint(&right), left_model.is_disjoint(&right_model));
        prop_assert_eq!(left.cmp(&right), left_model.cmp(&right_model));
        prop_assert_eq!(left == right, left_model == right_model);
    }

    #[test]
    fn encodings_and_hashes_match(entries in vec((KEYS, 0..100_u32), 0..30)) {
        let map: SortedMap<u8, u32> = entries.iter().copied().collect();
        let model: BTreeMap<u8, u32> = entries.iter().copied().collect();
        let set: SortedSet<u8> = map.keys().copied().collect();
        let model_set: BTreeSet<u8> = model.keys().copied().collect();
        let ours = (map, set);
        let theirs = (model, model_set);
        prop_assert_eq!(serde_json::to_string(&ours)?, serde_json::to_string(&theirs)?);
        prop_assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
        prop_assert_eq!(hash(&ours), hash(&theirs));

        // Input may be unsorted and repeat a key.
        let members: Vec<_> = entries.iter().map(|(key, value)| format!("\"{key}\":{value}")).collect();
        let keys: Vec<u8> = entries.iter().map(|(key, _)| *key).collect();
        let input = format!("[{{{}}},{keys:?}]", members.join(","));
        prop_assert_eq!(serde_json::from_str::<(SortedMap<u8, u32>, SortedSet<u8>)>(&input)?, ours);
    }
}

#[test]
fn input_of_the_wrong_type_gets_the_same_error() {
    fn error<T: serde::de::DeserializeOwned>() -> Option<String> {
        serde_json::from_str::<T>("1").err().map(|error| error.to_string())
    }
    assert_eq!(error::<SortedMap<u8, u8>>(), error::<BTreeMap<u8, u8>>());
    assert_eq!(error::<SortedSet<u8>>(), error::<BTreeSet<u8>>());
}

#[test]
fn memory_shrinks_with_the_number_of_entries() {
    let mut set: SortedSet<u32> = (0..10_000).collect();
    set.retain(|item| *item >= 5_000);
    while set.len() > 10 {
        set.pop_first();
    }
    assert!(set.0.chunks.capacity() <= 40, "{}", set.0.chunks.capacity());
}
