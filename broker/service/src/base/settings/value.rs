//! How the text of a setting becomes a value, and how a value is printed.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use felix_catalogue::Release;
use jiff::SignedDuration;
use serde_yaml::Value;

/// What kind of YAML scalar a setting takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Text only.
    Text,
    /// A whole number.
    Number,
    /// A whole number of bytes, or text such as `8MiB`.
    Size,
    /// A version such as `0.7.0`. YAML takes `0.7` for a number.
    Version,
    /// True or false.
    Switch,
}

impl Kind {
    pub(crate) const fn placeholder(self) -> &'static str {
        match self {
            Self::Text => "TEXT",
            Self::Number => "NUMBER",
            Self::Size => "BYTES",
            Self::Version => "VERSION",
            Self::Switch => "BOOL",
        }
    }
}

/// A type that a setting may have.
pub(crate) trait SettingValue: Sized {
    const KIND: Kind;

    /// Reads a text; `None` where none was given. The error says what is expected.
    fn from_text(text: Option<&str>) -> Result<Self, String>;

    /// The value as it may stand in a configuration file.
    fn to_yaml(&self) -> Value;
}

/// A number of bytes. Text may have a unit: `KiB` or `Ki`, `MB` or `M`, and so on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bytes(pub u64);

/// A time in whole milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Millis(pub Duration);

/// The form of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// The least severe log lines to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLevel(pub tracing::Level);

impl SettingValue for Bytes {
    const KIND: Kind = Kind::Size;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        let text = text.unwrap_or_default().trim();
        // In a Kubernetes quantity, `m` means a thousandth.
        if text.ends_with('m') {
            return Err(
                "a number of bytes, such as 8388608, 8M or 8Mi; a small m is a thousandth".to_owned(),
            );
        }
        let bytes = if has_unit(text) {
            parse_size::parse_size(text).ok()
        } else {
            whole(text)
        };
        bytes
            .map(Self)
            .ok_or_else(|| "a number of bytes, such as 8388608 or 8MiB".to_owned())
    }

    fn to_yaml(&self) -> Value {
        self.0.into()
    }
}

impl SettingValue for Millis {
    const KIND: Kind = Kind::Number;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        // jiff would take the comma of `20,000ms` for a decimal point.
        let text = text.filter(|text| !text.contains(',')).unwrap_or_default().trim();
        let time = if has_unit(text) {
            text.parse::<SignedDuration>().and_then(Duration::try_from).ok()
        } else {
            whole(text).map(Duration::from_millis)
        };
        let time = time.filter(|time| time.subsec_nanos().is_multiple_of(1_000_000));
        time.map(Self)
            .ok_or_else(|| "a whole number of milliseconds, or a time such as 20s".to_owned())
    }

    fn to_yaml(&self) -> Value {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX).into()
    }
}

impl SettingValue for u32 {
    const KIND: Kind = Kind::Number;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        let number = text
            .and_then(whole)
            .and_then(|number| Self::try_from(number).ok());
        number.ok_or_else(|| "a whole number".to_owned())
    }

    fn to_yaml(&self) -> Value {
        (*self).into()
    }
}

impl SettingValue for bool {
    const KIND: Kind = Kind::Switch;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        match word(text).as_str() {
            "true" | "on" | "yes" | "1" => Ok(true),
            "false" | "off" | "no" | "0" => Ok(false),
            _ => Err("true or false".to_owned()),
        }
    }

    fn to_yaml(&self) -> Value {
        (*self).into()
    }
}

impl SettingValue for SocketAddr {
    const KIND: Kind = Kind::Text;

    /// A port alone stands for all IPv4 addresses, as in the defaults.
    fn from_text(text: Option<&str>) -> Result<Self, String> {
        let address = text.map(str::trim).and_then(|text| match text.split_once(':') {
            Some(("", port)) if !port.contains(':') => {
                Some((Ipv4Addr::UNSPECIFIED, port.parse().ok()?).into())
            }
            Some(("localhost", port)) => Some((Ipv4Addr::LOCALHOST, port.parse().ok()?).into()),
            _ => text.parse().ok(),
        });
        address.ok_or_else(|| "an address and a port, such as 0.0.0.0:5000 or [::]:5000".to_owned())
    }

    fn to_yaml(&self) -> Value {
        self.to_string().into()
    }
}

impl SettingValue for PathBuf {
    const KIND: Kind = Kind::Text;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        let path = text.filter(|text| !text.is_empty()).map(Self::from);
        path.ok_or_else(|| "a path".to_owned())
    }

    fn to_yaml(&self) -> Value {
        self.display().to_string().into()
    }
}

impl SettingValue for String {
    const KIND: Kind = Kind::Text;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        text.map(str::to_owned).ok_or_else(|| "a text".to_owned())
    }

    fn to_yaml(&self) -> Value {
        self.clone().into()
    }
}

impl SettingValue for Release {
    const KIND: Kind = Kind::Version;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        text.unwrap_or_default().parse()
    }

    fn to_yaml(&self) -> Value {
        self.to_string().into()
    }
}

impl<T: SettingValue> SettingValue for Option<T> {
    const KIND: Kind = T::KIND;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        text.map(|text| T::from_text(Some(text))).transpose()
    }

    fn to_yaml(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_yaml)
    }
}

impl SettingValue for LogFormat {
    const KIND: Kind = Kind::Text;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        match word(text).as_str() {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err("text or json".to_owned()),
        }
    }

    fn to_yaml(&self) -> Value {
        match self {
            Self::Text => "text",
            Self::Json => "json",
        }
        .into()
    }
}

impl SettingValue for LogLevel {
    const KIND: Kind = Kind::Text;

    fn from_text(text: Option<&str>) -> Result<Self, String> {
        use tracing::Level;
        let level = match word(text).as_str() {
            "error" => Level::ERROR,
            "warn" | "warning" => Level::WARN,
            "info" => Level::INFO,
            "debug" => Level::DEBUG,
            "trace" => Level::TRACE,
            _ => return Err("error, warn, info, debug or trace".to_owned()),
        };
        Ok(Self(level))
    }

    fn to_yaml(&self) -> Value {
        self.0.as_str().to_ascii_lowercase().into()
    }
}

/// A word, whatever the case of its letters.
fn word(text: Option<&str>) -> String {
    text.unwrap_or_default().trim().to_ascii_lowercase()
}

fn has_unit(text: &str) -> bool {
    text.ends_with(char::is_alphabetic)
}

/// A whole number. Accepts `8.388608e+06`, which template engines make of large numbers, and `1_000`.
fn whole(text: &str) -> Option<u64> {
    let text = text.trim().replace('_', "");
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    let number = text.parse::<f64>().ok()?;
    let is_exact = number.fract() == 0.0 && (0.0..=9_007_199_254_740_992.0).contains(&number);
    is_exact.then_some(number as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_take_the_units_that_people_write() {
        let read = |text| Bytes::from_text(Some(text)).map(|bytes| bytes.0);
        for (text, bytes) in [
            ("8388608", 8 << 20),
            ("8MiB", 8 << 20),
            ("8Mi", 8 << 20),
            ("8 mib", 8 << 20),
            (" 8_388_608 ", 8 << 20),
            ("8.388608e+06", 8 << 20),
            ("64 KiB", 64 << 10),
            ("1GiB", 1 << 30),
            ("1.5Gi", 3 << 29),
            ("4M", 4_000_000),
            ("4MB", 4_000_000),
            ("4k", 4000),
            ("4K", 4000),
            ("4Ki", 4096),
            ("8mb", 8_000_000),
            ("2G", 2_000_000_000),
            ("1Ti", 1 << 40),
            ("1e3", 1000),
            ("7B", 7),
        ] {
            assert_eq!(read(text), Ok(bytes), "{text}");
        }
        for wrong in [
            "-1",
            "",
            "MiB",
            "1.5",
            "1,5Gi",
            "99999999999GiB",
            "nan",
            "inf",
            "8 Mb/s",
            "8Mo",
            "0x10",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
        assert!(read("8m").unwrap_err().contains("Mi"));
    }

    #[test]
    fn times_are_milliseconds_or_have_a_unit() {
        let read = |text| Millis::from_text(Some(text)).map(|time| time.0.as_millis());
        for (text, millis) in [
            ("20000", 20_000),
            ("20s", 20_000),
            ("250ms", 250),
            ("1.5 s", 1500),
            ("1m", 60_000),
            ("1.5m", 90_000),
            ("1h", 3_600_000),
            ("2e4", 20_000),
            ("0", 0),
        ] {
            assert_eq!(read(text), Ok(millis), "{text}");
        }
        for wrong in ["", "s", "20,000ms", "1M", "0.5ms", "0.5", "-1s"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn addresses_may_be_a_port_alone() {
        let read = |text| SocketAddr::from_text(Some(text)).map(|address| address.to_string());
        for (text, address) in [
            ("0.0.0.0:5000", "0.0.0.0:5000"),
            (":5000", "0.0.0.0:5000"),
            ("localhost:5000", "127.0.0.1:5000"),
            ("[::]:5000", "[::]:5000"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(address));
        }
        for wrong in ["5000", "::5000", "", ":", "broker:5000"] {
            assert!(read(wrong).unwrap_err().contains("0.0.0.0:5000"), "{wrong}");
        }
    }

    #[test]
    fn words_may_be_in_any_case() {
        let level = |text| LogLevel::from_text(Some(text)).map(|level| level.0);
        assert_eq!(level("debug"), Ok(tracing::Level::DEBUG));
        assert_eq!(level("INFO"), Ok(tracing::Level::INFO));
        assert_eq!(level("Warning "), Ok(tracing::Level::WARN));
        assert!(level("loud").is_err());
        assert_eq!(LogFormat::from_text(Some("JSON")), Ok(LogFormat::Json));
        assert!(LogFormat::from_text(Some("xml")).is_err());
        assert_eq!(bool::from_text(Some("True")), Ok(true));
        assert_eq!(bool::from_text(Some("OFF")), Ok(false));
        assert!(bool::from_text(Some("tcp")).is_err());
    }
}
