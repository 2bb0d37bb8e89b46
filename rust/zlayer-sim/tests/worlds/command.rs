//! Tests of the command line: exit codes, one output line per world, and reproducible failure
//! reports.
#![allow(clippy::unwrap_used)] // A test fails by panicking.

use std::process::{Command, Output};

fn run_sim(args: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_zlayer-sim")).args(args.split_whitespace()).output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[test]
fn prints_one_line_per_world_and_exits_with_0() {
    let output = run_sim("--seeds 1..3 --workers 50 --minutes 30");
    let lines = text(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{lines}");
    assert_eq!(lines.lines().count(), 3);
    for (seed, line) in (1..).zip(lines.lines()) {
        assert!(line.starts_with(&format!("seed {seed}, 50 workers, 30 min, mix: ")), "{line}");
        assert!(line.contains("trace "), "{line}");
    }
}

#[test]
fn a_violation_is_reported_with_a_command_that_reproduces_it() {
    let output = run_sim("--seed 4 --workers 100 --minutes 60 --scenario churn --bug NoGrace");
    let report = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{report}");
    let first_line = report.lines().next().unwrap();
    assert!(first_line.starts_with(
        "seed 4, 100 workers, 60 min, churn, bug NoGrace: early_expiry is broken at 0:"
    ));
    assert!(report.contains("\n  node 1"), "{report}");
    assert!(report.contains("its lease ends"), "{report}");
    assert!(report.contains("the last that happened at all:\n"), "{report}");
    assert!(report.contains("Proposed { node: 1"), "{report}");
    let rerun_args = report.lines().last().unwrap().split_once(" -- ").unwrap().1;
    assert_eq!(text(&run_sim(rerun_args).stdout), report);
}

#[test]
fn invalid_arguments_exit_with_2_and_list_the_valid_values() {
    let output = run_sim("--bug Nothing");
    assert_eq!(output.status.code(), Some(2));
    let error = text(&output.stderr);
    assert!(error.starts_with("error: invalid value 'Nothing' for '--bug"), "{error}");
    assert!(error.contains("[possible values: NoGrace"), "{error}");
    assert_eq!(run_sim("--help").status.code(), Some(0));
}

/// Return the output of `cargo tree` that shows which features of the core `package` enables.
/// `edges` selects the kinds of dependencies.
fn features_of_core(package: &str, edges: &str) -> String {
    let tree = [
        "tree",
        "--locked",
        "--offline",
        "-i",
        "zlayer-core",
        "-i",
        "zlayer-scheduler",
        "-p",
        package,
        "-e",
        edges,
    ];
    let output = Command::new(env!("CARGO")).args(tree).output().unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

#[test]
fn planted_bugs_are_compiled_into_these_tests_but_not_into_releases() {
    assert!(features_of_core("zlayer-sim", "all,features").contains("planted-bugs"));
    for package in ["zlayer-py", "zlayer-server", "zlayer-load", "zlayer-sim"] {
        let features = features_of_core(package, "normal,build,features");
        assert!(features.contains("zlayer-core feature"), "{features}");
        assert!(!features.contains("planted-bugs"), "{package}: {features}");
    }
}
