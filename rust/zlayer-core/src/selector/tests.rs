#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::{Requirement, SELECTOR_BYTES_MAX, Selector, ValueRule};
use crate::record::Labels;

fn selects(text: &str, labels: &[(&str, &str)]) -> bool {
    let labels: Labels =
        labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    text.parse::<Selector>().unwrap().matches(&labels)
}

#[test]
fn each_kind_of_requirement_matches_the_right_labels() {
    let labels = [("gpu", "a100"), ("zone", "eu-1"), ("empty", "")];
    for text in [
        "",
        " ",
        "gpu",
        "!spot",
        "gpu=a100",
        "gpu = a100",
        "gpu!=h100",
        "spot!=yes",
        "zone in (eu-1, eu-2)",
        "zone notin(eu-2)",
        "spot notin (yes)",
        "empty=",
        "empty in (x,)",
        "gpu=a100,zone in (eu-1,eu-2),!spot",
        "gpu,gpu!=h100",
    ] {
        assert!(selects(text, &labels), "{text}");
    }
    for text in ["!gpu", "spot", "gpu=", "gpu=A100", "gpu!=a100", "zone in (eu-2)", "spot in (a,)"]
    {
        assert!(!selects(text, &labels), "{text}");
    }
}

#[test]
fn a_key_may_be_named_as_an_operator() {
    assert!(selects("in in (in),notin notin (in)", &[("in", "in"), ("notin", "x")]));
}

#[test]
fn an_error_names_the_position_and_what_was_expected() {
    for (text, character, part) in [
        ("=", 1, "expected a key"),
        ("gpu,", 5, "found the end"),
        (",gpu", 1, "found ','"),
        ("gpu==a", 5, "expected a value"),
        ("gpu zone", 5, "found 'zone'"),
        ("gpu=a b", 7, "expected ',' or the end; found 'b'"),
        ("zone in eu-1", 9, "expected '('"),
        ("zone in ()", 10, "at least one value"),
        ("zone in (a", 11, "expected ',' or ')'; found the end"),
        ("zone not in (a)", 6, "'notin'"),
        ("zone in (a b)", 12, "expected ',' or ')'"),
        ("gpu!a", 4, "expected '!='"),
        ("!", 2, "expected a key"),
        ("é,_x", 1, "found 'é'"),
        ("zone=é,x", 6, "expected a value"),
        ("zlayer.io/x", 1, "zlayer.io/"),
        ("x\u{1b}=y", 1, "\\u{1b}"),
    ] {
        let error = text.parse::<Selector>().unwrap_err();
        assert_eq!(error.character, character, "{error}");
        let message = error.to_string();
        assert!(message.contains(part), "{message}");
        assert!(!message.contains('\u{1b}'));
    }
}

#[test]
fn a_long_selector_is_rejected_and_truncated_in_the_error() {
    let error = "a,".repeat(SELECTOR_BYTES_MAX).parse::<Selector>().unwrap_err();
    assert!(error.to_string().contains("4096 bytes; at most 2048"));
    assert!(error.to_string().len() < 400);
}

#[test]
fn the_unmet_requirement_is_the_first() {
    let selector: Selector = "a,b=1,c".parse().unwrap();
    let labels = Labels::from([("a".to_owned(), String::new())]);
    assert_eq!(selector.unmet(&labels).unwrap().to_string(), "b=1");
}

fn word() -> impl Strategy<Value = String> {
    r"[a-c]|in|notin|x\.y/z-1"
}

fn condition() -> impl Strategy<Value = ValueRule> {
    let values =
        || proptest::collection::vec(r"|a|b|in|A\.1", 1..4).prop_map(FromIterator::from_iter);
    prop_oneof![
        Just(ValueRule::Exists),
        Just(ValueRule::NotExists),
        values().prop_map(ValueRule::In),
        values().prop_map(ValueRule::NotIn),
    ]
}

proptest! {
    #[test]
    fn the_canonical_form_round_trips(
        requirements in proptest::collection::vec((word(), condition()), 0..5),
    ) {
        let requirements =
            requirements.into_iter().map(|(key, condition)| Requirement { key, condition }).collect();
        let selector = Selector { requirements };
        prop_assert_eq!(selector.to_string().parse::<Selector>().unwrap(), selector.clone());
        let json = serde_json::to_string(&selector).unwrap();
        prop_assert_eq!(serde_json::from_str::<Selector>(&json).unwrap(), selector);
    }

    #[test]
    fn any_text_parses_or_fails_at_a_position_within_it(text in "[ab=!,() é\u{7}]{0,12}|\\PC{0,20}") {
        match text.parse::<Selector>() {
            Ok(selector) => {
                let keys: BTreeSet<_> = selector.keys().collect();
                prop_assert!(keys.iter().all(|key| text.contains(key)));
            }
            Err(error) => prop_assert!((1..=text.chars().count() + 1).contains(&error.character)),
        }
    }
}
