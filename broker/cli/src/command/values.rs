//! Parses the values of flags: names, durations, sizes and starts. Each error says what to write instead.

use std::time::Duration;

pub(crate) use felix_fields::exact_age;
use felix_fields::{Kind, MAX_AGE_SECONDS, MAX_SYNC_INTERVAL_SECONDS};
use felix_wire::{StreamName, SubscriptionName};
use jiff::{Span, SpanRelativeTo, Timestamp};
use serde_json::Value;

use super::Origin;

pub(super) fn stream(text: &str) -> Result<String, String> {
    StreamName::new(text)
        .map(|_| text.to_owned())
        .map_err(|error| error.to_string())
}

pub(super) fn version(text: &str) -> Result<String, String> {
    let version = text.parse::<felix_client::Version>();
    version.map(|version| version.to_string()).map_err(|_| {
        "give the version that `get --with-version` or `publish --if-unchanged` has printed".to_owned()
    })
}

pub(super) fn subscription(text: &str) -> Result<String, String> {
    SubscriptionName::new(text)
        .map(|_| text.to_owned())
        .map_err(|error| error.to_string())
}

/// The id of a group of Kafka's clients may be any text.
pub(super) fn group(text: &str) -> Result<String, String> {
    if text.starts_with(felix_admin::KAFKA_GROUP_PREFIX) {
        return Ok(text.to_owned());
    }
    subscription(text)
}

/// Parses a number of shards. The broker checks the upper limit.
pub(super) fn shards(text: &str) -> Result<u32, &'static str> {
    let shards = text.trim().parse::<u16>().ok().filter(|shards| *shards > 0);
    shards
        .map(u32::from)
        .ok_or("write a number of shards, at least 1, such as 4")
}

pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim();
    // `6M` may mean months. Read as minutes, such a retention would delete records.
    let has_bare_m = text
        .split(|character: char| !character.is_alphabetic())
        .any(|unit| unit == "M");
    let span = if has_bare_m {
        text.parse::<Span>()
    } else {
        text.to_lowercase().parse()
    };
    let signed = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let positive = signed.ok().filter(|signed| signed.is_positive());
    positive
        .map(|signed| signed.unsigned_abs())
        .ok_or("write a duration above 0 with its unit, such as 500ms, 30s, 1h30m or 7d; m means minutes")
}

/// A duration that may be zero, which needs no unit.
pub(super) fn linger(text: &str) -> Result<Duration, &'static str> {
    if text.trim().trim_end_matches(char::is_alphabetic).trim_end() == "0" {
        return Ok(Duration::ZERO);
    }
    duration(text).map_err(|_| "write a duration with its unit, such as 5ms, or 0")
}

/// A retention age in whole seconds, rounded down. The longest one stands for no limit.
pub(crate) fn seconds(text: &str) -> Result<u64, &'static str> {
    if ["forever", "for ever", "infinite", "unlimited", "-1"].contains(&text.trim().to_lowercase().as_str()) {
        return Ok(MAX_AGE_SECONDS);
    }
    match duration(text).map(|duration| duration.as_secs()) {
        Ok(seconds) if seconds > MAX_AGE_SECONDS => Err("write at most 36500d, or forever"),
        Ok(seconds) => Ok(seconds),
        Err(_) => {
            Err("write a duration above 0 with its unit, such as 36h or 365d, or forever; m means minutes")
        }
    }
}

/// A fraction of a second is refused, and not rounded.
pub(crate) fn sync_interval(text: &str) -> Result<u64, &'static str> {
    match duration(text) {
        Ok(interval) if interval.subsec_nanos() == 0 && interval.as_secs() <= MAX_SYNC_INTERVAL_SECONDS => {
            Ok(interval.as_secs())
        }
        Ok(_) | Err(_) => Err("write whole seconds from 1s to 60s"),
    }
}

/// `Gi` and `GiB` are binary, `G` and `GB` decimal, as in Kubernetes.
pub(crate) fn bytes(text: &str) -> Result<u64, &'static str> {
    parse_size::parse_size(text.trim()).map_err(|_| "write a size such as 64Mi, 1.5GiB or 10GB")
}

/// Such as `10Gi` or `5MB`. [`bytes`] reads it back exactly.
pub(crate) fn exact_bytes(bytes: u64) -> String {
    let units = [
        (1 << 40, "Ti"),
        (1_000_000_000_000, "TB"),
        (1 << 30, "Gi"),
        (1_000_000_000, "GB"),
        (1 << 20, "Mi"),
        (1_000_000, "MB"),
        (1 << 10, "Ki"),
    ];
    let (size, unit) = units
        .into_iter()
        .find(|(size, _)| bytes >= *size && bytes.is_multiple_of(*size))
        .unwrap_or((1, ""));
    format!("{}{unit}", bytes / size)
}

/// The value of a stream's field, as its flag takes it.
pub(crate) fn exact(kind: Kind, value: &Value) -> String {
    match (kind, value.as_u64()) {
        (Kind::Bytes, Some(bytes)) => exact_bytes(bytes),
        (Kind::Seconds, Some(seconds)) => exact_age(seconds),
        _ => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    }
}

/// Bytes a second, with or without `/s`.
pub(super) fn rate(text: &str) -> Result<u64, &'static str> {
    let size = text.trim().strip_suffix("/s").unwrap_or(text);
    bytes(size).map_err(|_| "write a number of bytes per second, such as 10Mi or 5MB/s")
}

/// A duration for a flag that also takes a time. There, `14:30:00` would be meant as a time of day, and not as 14.5 hours.
fn duration_unlike_a_time(text: &str) -> Option<Duration> {
    if text.contains(':') {
        return None;
    }
    duration(text).ok()
}

pub(super) fn origin(text: &str) -> Result<Origin, &'static str> {
    let text = text.trim();
    let time = || time_or_age(text).map(Origin::Time);
    match text.to_lowercase().as_str() {
        "latest" | "end" | "now" => Ok(Origin::Latest),
        "earliest" | "beginning" => Ok(Origin::Earliest),
        _ => text.parse().ok().map(Origin::Offset).or_else(time).ok_or(
            "write latest, earliest, an offset, an age such as 10m, a date, or a time with its zone such as 2026-05-04T12:00Z",
        ),
    }
}

/// A time with its zone, the beginning of a day in UTC, or an age.
fn time_or_age(text: &str) -> Option<Timestamp> {
    let age = match text.strip_suffix(" ago") {
        Some(age) => duration(age).ok(),
        None => duration_unlike_a_time(text),
    };
    let ago = || Timestamp::now().checked_sub(age?).ok();
    let day = || format!("{text}T00:00Z").parse().ok();
    text.parse().ok().or_else(day).or_else(ago)
}

/// The same, but not in the future.
pub(super) fn earlier(text: &str) -> Result<Timestamp, &'static str> {
    let now = text.trim().eq_ignore_ascii_case("now").then(Timestamp::now);
    match now.or_else(|| time_or_age(text.trim())) {
        Some(time) if time <= Timestamp::now() => Ok(time),
        Some(_) => Err("that is in the future; to read all that is stored now, use --exit"),
        None => Err(
            "write an age such as 10m, a date such as 2026-05-04, or a time with its zone such as 2026-05-04T12:00Z",
        ),
    }
}

/// A time, or a delay from now.
pub(super) fn later(text: &str) -> Result<Timestamp, &'static str> {
    let delayed = || Timestamp::now().checked_add(duration_unlike_a_time(text)?).ok();
    let time = text.trim().parse().ok().or_else(delayed);
    time.ok_or("write a delay such as 10m, or a time with its zone such as 2026-05-04T12:00Z")
}

/// A group reads all shards, and one offset would mean another record in each.
pub(super) fn group_origin(text: &str) -> Result<Origin, &'static str> {
    let start = origin(text)
        .ok()
        .filter(|start| !matches!(start, Origin::Offset(_)));
    start.ok_or(
        "write latest, earliest, an age such as 10m, a date, or a time with its zone such as 2026-05-04T12:00Z",
    )
}

/// Replaces the escapes `\t` and `\xNN`, and a lone `\0`. Any other backslash stands for itself.
pub(super) fn delimiter(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        return Err("write at least one character");
    }
    if text == r"\0" {
        return Ok("\0".to_owned());
    }
    let text = text.replace(r"\t", "\t");
    let mut parts = text.split(r"\x");
    let mut delimiter = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let byte = part
            .get(..2)
            .and_then(|digits| u8::from_str_radix(digits, 16).ok());
        match byte {
            Some(byte) if byte.is_ascii() => {
                delimiter.push(byte.into());
                delimiter += &part[2..];
            }
            Some(_) => return Err(r"write a byte from \x00 to \x7f, or the character itself"),
            None => delimiter += &format!(r"\x{part}"),
        }
    }
    Ok(delimiter)
}

pub(super) fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delimiter_may_have_escapes() {
        for (typed, meant) in [
            (r"\x01", "\x01"),
            (r"a\x1Fb\t", "a\x1fb\t"),
            (r"\0", "\0"),
            (r"\", r"\"),
            (r"\x€", r"\x€"),
        ] {
            assert_eq!(delimiter(typed).unwrap(), meant);
        }
        assert!(delimiter(r"\xff").is_err());
    }

    #[test]
    fn a_linger_needs_a_unit_unless_it_is_zero() {
        assert_eq!(linger(" 5MS"), Ok(Duration::from_millis(5)));
        for zero in ["0", "0s", "0 ms"] {
            assert_eq!(linger(zero), Ok(Duration::ZERO));
        }
        for wrong in ["5", "-5ms", "ms", ""] {
            assert!(linger(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_start_is_a_word_an_offset_an_age_or_a_time() {
        for word in ["beginning", "EARLIEST", " Earliest\r"] {
            assert_eq!(origin(word), Ok(Origin::Earliest));
        }
        assert_eq!(origin("17"), Ok(Origin::Offset(17)));
        for time in [
            "1970-01-01T00:01Z",
            "1970-01-01 01:01:00+01:00",
            "1970-01-01t00:01z",
        ] {
            assert_eq!(origin(time), Ok(Origin::Time(Timestamp::constant(60, 0))));
        }
        let midnight = Timestamp::constant(86_400, 0);
        assert_eq!(origin("1970-01-02"), Ok(Origin::Time(midnight)));
        for age in ["2d", "48H", "2 days ago"] {
            let Ok(Origin::Time(time)) = origin(age) else {
                panic!("{age} is not a time")
            };
            assert_eq!(Timestamp::now().duration_since(time).as_hours(), 48);
        }
        for wrong in ["", "-5", "-5m", "first", "2026-05-04T12:00", "04/05/2026"] {
            assert!(origin(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_time_of_day_is_no_duration_where_a_time_may_stand() {
        for text in [
            "14:30",
            "14:30:00",
            " 02:00:00.5",
            "1d 14:30:00",
            "14:30:00Z",
            "14:30:00+02:00",
        ] {
            assert!(origin(text).is_err() && later(text).is_err(), "{text}");
        }
        assert!(origin("14:30:00 ago").is_ok() && later("14h30m").is_ok());
        assert_eq!(seconds("01:30:00"), Ok(5400));
    }

    #[test]
    fn a_duration_has_a_unit_that_cannot_be_misread() {
        for week in ["7d", "7D", "1w", "168h", "7 Days", "6d 24h", "10080MIN", "P7D"] {
            assert_eq!(seconds(week), Ok(604_800), "{week}");
        }
        assert_eq!(seconds("PT6M"), Ok(360));
        for wrong in ["7", "0s", "6M", "6mo", "1y", "-7d", ""] {
            assert!(seconds(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_is_printed_can_be_read_back() {
        for size in ["0", "1025", "64Ki", "5MB", "1536Mi", "10GB", "2Ti"] {
            assert_eq!(exact_bytes(bytes(size).unwrap()), size);
        }
        for age in ["7d", "1h30m", "1d1s", "forever"] {
            assert_eq!(exact_age(seconds(age).unwrap()), age);
        }
    }

    #[test]
    fn a_size_is_binary_or_decimal() {
        for binary in ["1536Mi", "1.5Gi", "1.5GiB", "1.5 gib", "1610612736"] {
            assert_eq!(bytes(binary), Ok(3 << 29), "{binary}");
        }
        for decimal in ["10G", "10GB", "10 gb"] {
            assert_eq!(bytes(decimal), Ok(10_000_000_000), "{decimal}");
        }
        for wrong in ["", "Gi", "-1Gi", "1,5Gi", "10 gigs", "99999999Ti"] {
            assert!(bytes(wrong).is_err(), "{wrong}");
        }
    }
}
