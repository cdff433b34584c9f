//! Reads a schedule in the syntax of a CronJob, and computes its next time and its longest pause. All times are in UTC. Pure.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use felix_crds::DurationText;
use jiff::{
    Timestamp, ToSpan as _,
    civil::{Date, date},
    tz::TimeZone,
};

const MONTHS: [&str; 12] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
/// The days that are looked at. Eight years have two leap days.
const DAYS: usize = 8 * 366;
const MINUTES_A_DAY: u64 = 24 * 60;

/// The longest time from one run to the next. `None` if the schedule is invalid, or never has two runs.
pub(crate) fn longest_pause(schedule: &str) -> Option<Duration> {
    let calendar = match parse(schedule)? {
        Schedule::Every(interval) => return Some(interval),
        Schedule::At(calendar) => calendar,
    };
    let times = &calendar.times;
    let dates = Vec::from_iter(calendar.days_from(date(2024, 1, 1)));
    let overnight = largest_step(&dates)? * MINUTES_A_DAY + times.first()? - times.last()?;
    Some(Duration::from_secs(
        60 * overnight.max(largest_step(times).unwrap_or_default()),
    ))
}

/// The first run after `now`. `None` if the schedule is invalid, never runs, or runs more often than once a minute.
pub(crate) fn next_run(schedule: &str, now: Timestamp) -> Option<Timestamp> {
    let calendar = match parse(schedule)? {
        Schedule::Every(interval) if interval.as_secs() < 60 => return None,
        Schedule::Every(interval) => return now.checked_add(interval).ok(),
        Schedule::At(calendar) => calendar,
    };
    let today = now.to_zoned(TimeZone::UTC).start_of_day().ok()?;
    let minutes = calendar
        .days_from(today.date())
        .flat_map(|day| calendar.times.iter().map(move |time| day * MINUTES_A_DAY + time));
    minutes
        .filter_map(|minute| {
            today
                .timestamp()
                .checked_add(Duration::from_secs(60 * minute))
                .ok()
        })
        .find(|time| *time > now)
}

enum Schedule {
    Every(Duration),
    At(Calendar),
}

struct Calendar {
    /// The minutes since midnight, in their order.
    times: Vec<u64>,
    days: BTreeSet<u8>,
    months: BTreeSet<u8>,
    weekdays: BTreeSet<u8>,
    /// If both kinds of days are restricted, cron runs on the days of either.
    needs_both: bool,
}

impl Calendar {
    /// The days with runs, counted from `first`.
    fn days_from(&self, first: Date) -> impl Iterator<Item = u64> {
        let days = (0_u64..).zip(first.series(1.day()).take(DAYS));
        days.filter(|(_, day)| self.has(*day)).map(|(number, _)| number)
    }

    fn has(&self, day: Date) -> bool {
        let by_date = self.days.contains(&day.day().unsigned_abs());
        let by_weekday = self
            .weekdays
            .contains(&day.weekday().to_sunday_zero_offset().unsigned_abs());
        let is_chosen = if self.needs_both {
            by_date && by_weekday
        } else {
            by_date || by_weekday
        };
        is_chosen && self.months.contains(&day.month().unsigned_abs())
    }
}

fn parse(schedule: &str) -> Option<Schedule> {
    let schedule = schedule.trim().to_lowercase();
    if let Some(interval) = schedule.strip_prefix("@every ") {
        return DurationText::new(interval.trim())
            .duration()
            .ok()
            .map(Schedule::Every);
    }
    let fields = Vec::from_iter(expand(&schedule).split_whitespace());
    let [minutes, hours, days, months, weekdays] = fields[..] else {
        return None;
    };
    let minutes = values(minutes, 0..=59, &[])?;
    let mut times = Vec::new();
    for hour in values(hours, 0..=23, &[])? {
        times.extend(
            minutes
                .iter()
                .map(|minute| u64::from(hour) * 60 + u64::from(*minute)),
        );
    }
    Some(Schedule::At(Calendar {
        times,
        days: values(days, 1..=31, &[])?,
        months: values(months, 1..=12, &MONTHS)?,
        weekdays: values(weekdays, 0..=6, &WEEKDAYS)?,
        needs_both: [days, weekdays]
            .iter()
            .any(|field| ["*", "?", "*/1"].contains(field)),
    }))
}

fn expand(schedule: &str) -> &str {
    match schedule {
        "@yearly" | "@annually" => "0 0 1 1 *",
        "@monthly" => "0 0 1 * *",
        "@weekly" => "0 0 * * 0",
        "@daily" | "@midnight" => "0 0 * * *",
        "@hourly" => "0 * * * *",
        other => other,
    }
}

/// The values of one field, such as `1-5,20/10`. `names` stand for the values of `all` in their order.
fn values(field: &str, all: RangeInclusive<u8>, names: &[&str]) -> Option<BTreeSet<u8>> {
    let value = |text: &str| {
        let named = all.clone().zip(names).find(|(_, name)| **name == text);
        let value = named.map(|(value, _)| value).or_else(|| text.parse().ok())?;
        all.contains(&value).then_some(value)
    };
    let mut chosen = BTreeSet::new();
    for part in field.split(',') {
        let (span, step) = part.split_once('/').unwrap_or((part, "1"));
        let span = match span.split_once('-') {
            Some((first, last)) => value(first)?..=value(last)?,
            None if span == "*" || span == "?" => all.clone(),
            None if part.contains('/') => value(span)?..=*all.end(),
            None => value(span)?..=value(span)?,
        };
        chosen.extend(span.step_by(step.parse().ok().filter(|step| *step > 0)?));
    }
    Some(chosen)
}

fn largest_step(sorted: &[u64]) -> Option<u64> {
    sorted.windows(2).map(|pair| pair[1] - pair[0]).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_run_is_the_first_that_lies_ahead() {
        // This is a Thursday.
        let now = "2026-01-01T10:30:00Z".parse().unwrap();
        for (schedule, next) in [
            ("* * * * *", Some("2026-01-01T10:31:00Z")),
            ("30 10 * * *", Some("2026-01-02T10:30:00Z")),
            ("0 3 * * sun", Some("2026-01-04T03:00:00Z")),
            ("0 0 29 2 *", Some("2028-02-29T00:00:00Z")),
            ("@every 90m", Some("2026-01-01T12:00:00Z")),
            ("@every 5s", None),
            ("0 0 30 2 *", None),
            ("nightly", None),
        ] {
            assert_eq!(
                next_run(schedule, now),
                next.map(|next| next.parse().unwrap()),
                "{schedule}"
            );
        }
    }

    #[test]
    fn the_pause_is_that_between_the_runs_that_are_furthest_apart() {
        for (schedule, minutes) in [
            ("* * * * *", 1),
            (" */5 * * * ? ", 5),
            ("10/20 * * * *", 20),
            ("@hourly", 60),
            ("@every 1h30m", 90),
            ("0 1,23 * * *", 22 * 60),
            ("@daily", MINUTES_A_DAY),
            ("0 9-17 * * MON-FRI", 64 * 60),
            ("0 0 1 * sun", 7 * MINUTES_A_DAY),
            ("@monthly", 31 * MINUTES_A_DAY),
            ("0 0 29 feb *", 1461 * MINUTES_A_DAY),
        ] {
            assert_eq!(
                longest_pause(schedule),
                Some(Duration::from_secs(60 * minutes)),
                "{schedule}"
            );
        }
        for invalid in [
            "",
            "daily",
            "* * * *",
            "*/0 * * * *",
            "60 * * * *",
            "5-1 * * * *",
            "0 0 30 2 *",
        ] {
            assert_eq!(longest_pause(invalid), None, "{invalid}");
        }
    }
}
