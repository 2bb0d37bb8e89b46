#![allow(clippy::unwrap_used)] // A test fails by panicking.

use jiff::Timestamp;

use super::{Overlap, Schedule};

fn schedule(cron: &str, zone: &str) -> Schedule {
    Schedule { zone: zone.to_owned(), ..Schedule::new(cron) }
}

fn ms(time: &str) -> u64 {
    time.parse::<Timestamp>().unwrap().as_millisecond() as u64
}

#[track_caller]
fn assert_runs(cron: &str, zone: &str, after: &str, expected: &[&str]) {
    let schedule = schedule(cron, zone);
    schedule.check().unwrap();
    let instants: Vec<u64> = schedule.instants_after(ms(after)).take(expected.len()).collect();
    assert_eq!(instants, expected.iter().map(|time| ms(time)).collect::<Vec<_>>());
}

#[test]
fn a_skipped_fixed_time_runs_once_at_the_change() {
    let expected = ["2027-03-28T03:00+02:00", "2027-03-29T02:15+02:00"];
    assert_runs("15,45 2 * * *", "Europe/Berlin", "2027-03-27T12:00Z", &expected);
    // Samoa skipped a whole day.
    let expected = ["2011-12-31T00:00+14:00", "2011-12-31T12:00+14:00"];
    assert_runs("0 12 * * *", "Pacific/Apia", "2011-12-29T13:00-10:00", &expected);
}

#[test]
fn a_repeated_fixed_time_runs_the_first_time_only() {
    let expected = ["2027-10-31T02:30+02:00", "2027-11-01T02:30+01:00"];
    assert_runs("30 2 * * *", "Europe/Berlin", "2027-10-30T12:00Z", &expected);
    assert_runs("30 2 * * *", "Europe/Berlin", "2027-10-31T02:10+01:00", &expected[1..]);
}

#[test]
fn a_seconds_field_does_not_change_how_clock_changes_are_handled() {
    let expected = ["2027-03-28T03:00+02:00", "2027-03-29T02:30:15+02:00"];
    assert_runs("15 30 2 * * *", "Europe/Berlin", "2027-03-27T12:00Z", &expected);
    let expected =
        ["2027-10-31T02:30+02:00", "2027-10-31T02:30:30+02:00", "2027-11-01T02:30+01:00"];
    assert_runs("*/30 30 2 * * *", "Europe/Berlin", "2027-10-30T12:00Z", &expected);
}

#[test]
fn a_line_with_a_star_follows_the_wall_clock() {
    let expected = ["2027-10-31T02:30+02:00", "2027-10-31T02:30+01:00", "2027-10-31T03:30+01:00"];
    assert_runs("30 * * * *", "Europe/Berlin", "2027-10-31T02:00+02:00", &expected);
    assert_runs("*/30 2 * * *", "Europe/Berlin", "2027-03-27T12:00Z", &["2027-03-29T02:00+02:00"]);
    let after_half_an_hour = ["2027-04-04T02:05+10:30"];
    assert_runs(
        "5 */2 * * *",
        "Australia/Lord_Howe",
        "2027-04-04T01:00+11:00",
        &after_half_an_hour,
    );
    assert_runs("@hourly", "Europe/Berlin", "2027-10-31T02:00+02:00", &["2027-10-31T02:00+01:00"]);
}

#[test]
fn days_combine_as_in_a_crontab() {
    let either = ["2027-01-04T00:00Z", "2027-01-11T00:00Z", "2027-01-13T00:00Z"];
    assert_runs("0 0 13 * MON", "UTC", "2027-01-01T00:00Z", &either);
    assert_runs("0 0 */2 * MON", "UTC", "2027-01-01T00:00Z", &["2027-01-11T00:00Z"]);
    assert_runs("0 0 29 2 *", "UTC", "2096-03-01T00:00Z", &["2104-02-29T00:00Z"]);
}

#[test]
fn the_next_instant_is_strictly_later() {
    let every_ten_seconds = Schedule::new("*/10 * * * * *");
    assert_eq!(every_ten_seconds.next_after(9_999), Some(10_000));
    assert_eq!(every_ten_seconds.next_after(10_000), Some(20_000));
    assert_eq!(every_ten_seconds.next_after(10_001), Some(20_000));
    assert_eq!(every_ten_seconds.next_after(u64::MAX), None);
}

#[test]
fn errors_name_the_field_and_the_fault() {
    let long = "1,".repeat(200);
    let cases = [
        ("", "UTC", "cron", "needs 5 fields and has 0"),
        ("* * * *", "UTC", "cron", "needs 5 fields and has 4"),
        ("0 0 0 1 1 * 2030", "UTC", "cron", "needs 5 fields and has 7"),
        ("0 24 * * *", "UTC", "cron", "\"24\" is not a valid hour (0-23)"),
        ("*/0 * * * *", "UTC", "cron", "\"*/0\" is not a valid minute"),
        ("0 0 * * MONTAG", "UTC", "cron", "not a valid day of week"),
        ("0 0 * é *", "UTC", "cron", "not a valid month"),
        ("@reboot", "UTC", "cron", "the names are @hourly"),
        ("0 0 30 2 *", "UTC", "cron", "would never run"),
        (&long, "UTC", "cron", "at most 256 bytes"),
        ("@daily", "Europe/Berln", "zone", "\"Europe/Berln\" is not a time zone"),
        ("@daily", "Etc/Unknown", "zone", "is not a time zone"),
        ("@daily", "", "zone", "is not a time zone"),
    ];
    for (cron, zone, field, reason) in cases {
        let error = schedule(cron, zone).check().unwrap_err();
        assert_eq!(error.field, field, "{error}");
        assert!(error.why.contains(reason), "{error}");
        assert_eq!(schedule(cron, zone).next_after(0), None);
    }
    let late = Schedule { catch_up_ms: u64::MAX, ..Schedule::new("@daily") };
    assert_eq!(late.check().unwrap_err().field, "catch_up");
}

#[test]
fn only_the_cron_expression_is_required() {
    let parsed: Schedule = serde_json::from_str(r#"{"cron": "@daily"}"#).unwrap();
    assert_eq!(parsed, Schedule::new("@daily"));
    assert_eq!((parsed.zone.as_str(), parsed.overlap), ("UTC", Overlap::Skip));
}
