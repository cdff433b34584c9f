//! Reads the settings. A flag overrides a variable, which overrides the YAML file, which overrides the default. Unknown names are
//! rejected.

use std::{collections::BTreeMap, ffi::OsString, fs, path::Path};

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::{
    Entry, Kind, Settings, SettingsError, WrongSetting,
    environment::{CONFIG_VARIABLE, Environment, variables_of},
};

const CONFIG: &str = "config";
const PRINT_CONFIG: &str = "print-config";

/// What a command line asks for.
#[derive(Debug)]
pub struct Invocation {
    /// The effective settings.
    pub settings: Settings,
    /// Whether to print them and exit.
    pub print_config: bool,
}

/// A text and the place where the user wrote it.
struct Given {
    text: String,
    place: String,
}

/// The command line of `felix-broker`, made from the table of settings.
pub fn command() -> Command {
    let config = Arg::new(CONFIG).long(CONFIG).value_name("FILE").help(format!(
        "YAML file with settings; its keys are the names of the flags with underscores [env: {CONFIG_VARIABLE}]"
    ));
    let print = Arg::new(PRINT_CONFIG)
        .long(PRINT_CONFIG)
        .action(ArgAction::SetTrue)
        .help("Print the effective settings as YAML and exit");
    Command::new("felix-broker")
        .version(env!("CARGO_PKG_VERSION"))
        .about("A publish/subscribe broker over QUIC")
        .arg(config)
        .arg(print)
        .args(Settings::TABLE.iter().map(argument))
}

fn argument(entry: &Entry) -> Arg {
    let default = entry
        .default
        .map_or(String::new(), |default| format!(" [default: {default}]"));
    let is_switch = entry.kind == Kind::Switch;
    Arg::new(entry.name)
        .long(entry.name.replace('_', "-"))
        .alias(entry.name)
        .value_name(entry.kind.placeholder())
        .allow_hyphen_values(!is_switch)
        .num_args(usize::from(!is_switch)..=1)
        .default_missing_values(is_switch.then_some("true"))
        .help(format!(
            "{}{default} [env: {}]",
            entry.description(),
            entry.variable()
        ))
}

/// Reads settings from a parsed command line, the environment and the file that either names.
///
/// # Errors
/// See [`SettingsError`].
pub fn read(
    flags: &ArgMatches,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Invocation, SettingsError> {
    let environment = Environment::new(environment)?;
    let config = match flags.get_one::<String>(CONFIG) {
        Some(path) => Some(path.clone()),
        None => environment.text(CONFIG_VARIABLE)?,
    };
    let mut given = match config {
        Some(path) => from_file(Path::new(&path))?,
        None => BTreeMap::new(),
    };
    for entry in Settings::TABLE {
        if let Some(overriding) = from_flag_or_variable(entry, flags, &environment)? {
            given.insert(entry.name, overriding);
        }
    }
    let settings = build(&given)?;
    Ok(Invocation {
        settings,
        print_config: flags.get_flag(PRINT_CONFIG),
    })
}

fn from_flag_or_variable(
    entry: &Entry,
    flags: &ArgMatches,
    environment: &Environment,
) -> Result<Option<Given>, SettingsError> {
    if let Some(text) = flags.get_one::<String>(entry.name).cloned() {
        let place = entry.flag();
        return Ok(Some(Given { text, place }));
    }
    for place in variables_of(entry) {
        if let Some(text) = environment.text(&place)? {
            return Ok(Some(Given { text, place }));
        }
    }
    Ok(None)
}

fn build(given: &BTreeMap<&'static str, Given>) -> Result<Settings, SettingsError> {
    let invalid = |name: &'static str, value, expected| SettingsError::Invalid {
        place: given
            .get(name)
            .map_or_else(|| name.to_owned(), |given| given.place.clone()),
        value,
        expected,
    };
    let settings = Settings::from_texts(|name| given.get(name).map(|given| given.text.clone()), invalid)?;
    let mut checked = settings.check();
    if !given.contains_key("quic_bind") {
        checked = checked.and_then(|()| settings.check_default_quic_bind());
    }
    checked.map_err(|WrongSetting { name, expected }| {
        let value = given
            .get(name)
            .map_or_else(String::new, |given| given.text.clone());
        invalid(name, value, expected)
    })?;
    Ok(settings)
}

fn from_file(path: &Path) -> Result<BTreeMap<&'static str, Given>, SettingsError> {
    let syntax = |reason: String| SettingsError::Syntax {
        path: path.to_owned(),
        reason,
    };
    let bytes = fs::read(path).map_err(|source| SettingsError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    let (text, _, false) = encoding_rs::UTF_8.decode(&bytes) else {
        return Err(syntax("is not text in UTF-8".to_owned()));
    };
    let document: serde_yaml::Value =
        serde_yaml::from_str(&text).map_err(|error| syntax(error.to_string()))?;
    if document.is_null() {
        return Ok(BTreeMap::new());
    }
    let serde_yaml::Value::Mapping(mapping) = document else {
        return Err(syntax("is not a mapping of names to values".to_owned()));
    };
    let mut given = BTreeMap::new();
    for (key, value) in mapping {
        let key = key.as_str().map_or_else(|| format!("{key:?}"), str::to_owned);
        let Some(entry) = Settings::TABLE
            .iter()
            .find(|entry| letters(entry.name) == letters(&key))
        else {
            return Err(SettingsError::UnknownKey {
                key,
                path: path.to_owned(),
            });
        };
        let place = format!("{key} in {}", path.display());
        if let Some(text) = scalar(entry.kind, &value, &place)?
            && let Some(other) = given.insert(entry.name, Given { text, place })
        {
            return Err(syntax(format!(
                "sets {} twice, also as {}",
                entry.name, other.place
            )));
        }
    }
    Ok(given)
}

/// A name in lower case and without separators, so that `quic-bind` and `quicBind` match `quic_bind`.
fn letters(name: &str) -> String {
    let letters = name.chars().filter(|letter| !matches!(letter, '-' | '_'));
    letters.map(|letter| letter.to_ascii_lowercase()).collect()
}

/// The text of a YAML scalar of the right type; `None` for null, which means unset.
fn scalar(kind: Kind, value: &serde_yaml::Value, place: &str) -> Result<Option<String>, SettingsError> {
    let wrong = |expected: &str| SettingsError::Invalid {
        place: place.to_owned(),
        value: serde_yaml::to_string(value)
            .unwrap_or_default()
            .trim_end()
            .to_owned(),
        expected: expected.to_owned(),
    };
    match (kind, value) {
        (_, serde_yaml::Value::Null) => Ok(None),
        (Kind::Text, serde_yaml::Value::String(text)) => Ok(Some(text.clone())),
        (Kind::Text, _) => Err(wrong("a text")),
        (Kind::Number | Kind::Size | Kind::Version | Kind::Switch, serde_yaml::Value::Number(number)) => {
            Ok(Some(number.to_string()))
        }
        (Kind::Number | Kind::Size | Kind::Version | Kind::Switch, serde_yaml::Value::String(text)) => {
            Ok(Some(text.clone()))
        }
        (Kind::Switch, serde_yaml::Value::Bool(value)) => Ok(Some(value.to_string())),
        (Kind::Switch, _) => Err(wrong("true or false")),
        (Kind::Version, _) => Err(wrong("a version, such as 0.7.0")),
        (Kind::Number, _) => Err(wrong("a whole number")),
        (Kind::Size, _) => Err(wrong("a number of bytes, such as 8388608 or 8MiB")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLD_VARIABLE: &str = "HOLD_FELIX_FORMATS_AT";

    fn read_with(flags: &[&str], variables: &[(&str, &str)]) -> Result<Invocation, SettingsError> {
        let line = ["felix-broker"].iter().chain(flags);
        let flags = command().try_get_matches_from(line).unwrap();
        let variables = variables
            .iter()
            .map(|(name, value)| ((*name).into(), (*value).into()));
        read(&flags, variables)
    }

    fn file(text: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), text).unwrap();
        file
    }

    #[test]
    fn a_flag_beats_a_variable_beats_the_file_beats_the_default() {
        let yaml = file("max_connections: 1\nlog_level: debug\nlog_format: json\n");
        let path = yaml.path().to_str().unwrap();
        let settings = read_with(
            &["--config", path, "--max-connections", "3"],
            &[("FELIX_MAX_CONNECTIONS", "2"), ("FELIX_LOG_LEVEL", "warn")],
        )
        .unwrap()
        .settings;
        assert_eq!(settings.max_connections, 3);
        assert_eq!(settings.log_level.0, tracing::Level::WARN);
        assert_eq!(settings.log_format, super::super::LogFormat::Json);
        assert_eq!(settings.quic_bind.port(), 5000);
    }

    #[test]
    fn a_broker_without_settings_is_closed_to_other_machines() {
        let settings = read_with(&[], &[]).unwrap().settings;
        for address in [settings.quic_bind, settings.admin_bind, settings.metrics_bind] {
            assert!(address.ip().is_loopback(), "{address}");
        }
        assert_eq!(settings.allow_anonymous, None);
        let opened = read_with(&[], &[("OPTIONAL_FELIX_ALLOW_ANONYMOUS", "true")]);
        assert_eq!(opened.unwrap().settings.allow_anonymous, Some(true));
    }

    #[test]
    fn a_broker_with_peers_on_other_machines_needs_an_address_for_clients() {
        let peers =
            "--cluster-id=c --peer-ca=a --peer-cert=b --peer-key=k --advertised-host=b1 --join=b1:5001";
        let with = |more: &str| {
            let flags = Vec::from_iter(peers.split(' ').chain([more]));
            read_with(&flags, &[])
                .map(drop)
                .map_err(|error| error.to_string())
        };
        let refused = with("--allow-anonymous").unwrap_err();
        assert!(
            refused.starts_with("quic_bind has no value; set it to"),
            "{refused}"
        );
        for more in [
            "--quic-bind=0.0.0.0:5000",
            "--quic-bind=127.0.0.1:5000",
            "--peer-bind=127.0.0.1:5001",
        ] {
            assert_eq!(with(more), Ok(()), "{more}");
        }
    }

    #[test]
    fn formats_are_held_by_a_flag_a_variable_or_the_file() {
        use felix_catalogue::Release;
        let formats =
            |flags: &[&str], variables: &[_]| read_with(flags, variables).unwrap().settings.formats();
        assert_eq!(formats(&[], &[]), Release::CURRENT);
        assert_eq!(formats(&["--hold-formats-at", "0.7.0"], &[]), Release::PREVIOUS);
        assert_eq!(formats(&[], &[(HOLD_VARIABLE, "0.7.0")]), Release::PREVIOUS);
        let yaml = file("hold_formats_at: 0.7\n");
        assert_eq!(
            formats(&["--config", yaml.path().to_str().unwrap()], &[]),
            Release::PREVIOUS
        );
        let error = read_with(&[], &[(HOLD_VARIABLE, "0.1.0")])
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(HOLD_VARIABLE) && error.contains("0.1.0"),
            "{error}"
        );
    }

    #[test]
    fn a_variable_beats_the_optional_one_which_beats_the_older_one() {
        let variables = [
            ("FELIX_BUSY_POLL_US", "1"),
            ("OPTIONAL_FELIX_BUSY_POLL_US", "2"),
            ("BUSY_POLL_FELIX_US", "3"),
        ];
        for (first, expected) in [(0, 1), (1, 2), (2, 3)] {
            let settings = read_with(&[], &variables[first..]).unwrap().settings;
            assert_eq!(settings.busy_poll_us, Some(expected));
        }
    }

    #[test]
    fn an_optional_variable_may_have_an_unknown_name_but_no_wrong_value() {
        let variables = [
            ("OPTIONAL_FELIX_OF_A_LATER_RELEASE", "x"),
            ("OPTIONAL_FELIX_LANES", "2"),
        ];
        assert_eq!(read_with(&[], &variables).unwrap().settings.lanes, Some(2));
        let error = read_with(&[], &[("OPTIONAL_FELIX_LANES", "0")]).unwrap_err();
        assert!(error.to_string().starts_with("OPTIONAL_FELIX_LANES"), "{error}");
    }

    #[test]
    fn the_extra_certificate_has_older_variables_and_needs_its_key() {
        let both = [
            ("EXTRA_FELIX_TLS_CERT", "a.crt"),
            ("EXTRA_FELIX_TLS_KEY", "a.key"),
        ];
        let settings = read_with(&[], &both).unwrap().settings;
        assert_eq!(settings.extra_tls_cert, Some("a.crt".into()));
        assert_eq!(settings.extra_tls_key, Some("a.key".into()));
        let error = read_with(&[], &both[..1]).unwrap_err().to_string();
        assert!(error.contains("extra_tls_key"), "{error}");
    }

    #[test]
    fn unknown_names_are_refused_by_name() {
        let error = read_with(&[], &[("FELIX_MAX_CONECTIONS", "2")]).unwrap_err();
        assert!(error.to_string().contains("FELIX_MAX_CONECTIONS"), "{error}");
        let yaml = file("max_conections: 1\n");
        let error = read_with(&["--config", yaml.path().to_str().unwrap()], &[]).unwrap_err();
        assert!(error.to_string().contains("`max_conections`"), "{error}");
        let error = command()
            .try_get_matches_from(["felix-broker", "--max-conections", "1"])
            .unwrap_err();
        assert!(error.to_string().contains("--max-conections"), "{error}");
    }

    #[test]
    fn names_that_are_nearly_right_are_accepted_or_get_a_suggestion() {
        let read = |text: &str| {
            let yaml = file(text);
            read_with(&["--config", yaml.path().to_str().unwrap()], &[])
        };
        for text in ["max-connections: 7", "maxConnections: 7", "Max_Connections: 7"] {
            assert_eq!(read(text).unwrap().settings.max_connections, 7);
        }
        let error = read("max_connections: 7\nmaxConnections: 8\n").unwrap_err();
        assert!(error.to_string().contains("max_connections twice"), "{error}");
        let error = read("max_conections: 7").unwrap_err();
        assert!(error.to_string().contains("is max_connections meant?"), "{error}");
        let error = read("something: 7").unwrap_err();
        assert!(!error.to_string().contains("meant"), "{error}");
        let error = read_with(&[], &[("FELIX_QUICK_BIND", "")]).unwrap_err();
        assert!(error.to_string().contains("is FELIX_QUIC_BIND meant?"), "{error}");
        let settings = read_with(&["--max_connections", "7"], &[]).unwrap().settings;
        assert_eq!(settings.max_connections, 7);
    }

    #[test]
    fn files_may_be_saved_by_any_editor() {
        let text = "max_connections: 7\r\nlog_level: DEBUG\r\n";
        let marked = [b"\xef\xbb\xbf", text.as_bytes()].concat();
        let wide: Vec<u8> = "\u{feff}"
            .encode_utf16()
            .chain(text.encode_utf16())
            .flat_map(u16::to_le_bytes)
            .collect();
        for bytes in [text.as_bytes(), &marked, &wide] {
            let yaml = tempfile::NamedTempFile::new().unwrap();
            fs::write(yaml.path(), bytes).unwrap();
            let settings = read_with(&["--config", yaml.path().to_str().unwrap()], &[])
                .unwrap()
                .settings;
            assert_eq!(settings.max_connections, 7);
            assert_eq!(settings.log_level.0, tracing::Level::DEBUG);
        }
        let yaml = tempfile::NamedTempFile::new().unwrap();
        fs::write(yaml.path(), b"cluster_id: \xe9t\xe9\n").unwrap();
        let error = read_with(&["--config", yaml.path().to_str().unwrap()], &[]).unwrap_err();
        assert!(error.to_string().contains("UTF-8"), "{error}");
    }

    #[test]
    fn wrong_types_name_the_place() {
        let error = read_with(&["--max-connections", "many"], &[])
            .unwrap_err()
            .to_string();
        assert!(error.contains("--max-connections is \"many\""), "{error}");
        let error = read_with(&[], &[("FELIX_QUIC_BIND", "here")])
            .unwrap_err()
            .to_string();
        assert!(error.contains("FELIX_QUIC_BIND is \"here\""), "{error}");
        for (text, key) in [
            ("max_connections: []", "max_connections"),
            ("data_dir: 5", "data_dir"),
        ] {
            let yaml = file(text);
            let error = read_with(&["--config", yaml.path().to_str().unwrap()], &[])
                .unwrap_err()
                .to_string();
            assert!(error.contains(&format!("{key} in ")), "{error}");
        }
    }

    #[test]
    fn bounds_name_the_setting() {
        let refused = |flag, value| read_with(&[flag, value], &[]).unwrap_err().to_string();
        for (flag, value) in [
            ("--lanes", "0"),
            ("--lanes", "65"),
            ("--udp-recv-buffer", "1"),
            ("--udp-send-buffer", "2GiB"),
            ("--initial-mtu", "1199"),
            ("--initial-mtu", "6501"),
            ("--mtu-upper-bound", "1199"),
            ("--mtu-upper-bound", "6501"),
            ("--ack-eliciting-threshold", "1001"),
            ("--memory-budget", "1MiB"),
            ("--max-record-bytes", "0"),
            ("--max-connections", "0"),
            ("--busy-poll-us", "10001"),
            ("--shutdown-drain-timeout-ms", "3600001"),
            ("--cluster-id", "no spaces"),
        ] {
            let error = refused(flag, value);
            assert!(error.starts_with(flag), "{error}");
        }
        let variables = [("FELIX_INITIAL_MTU", "1300"), ("FELIX_MTU_UPPER_BOUND", "1299")];
        let error = read_with(&[], &variables).unwrap_err().to_string();
        assert!(
            error.starts_with("FELIX_INITIAL_MTU") && error.contains("mtu_upper_bound"),
            "{error}"
        );
        let error = refused("--tls-cert", "server.pem");
        assert!(error.starts_with("tls_key"), "{error}");
    }

    #[test]
    fn what_is_printed_can_be_read_back() {
        let first = read_with(&["--memory-budget", "64MiB", "--cluster-id", "c-1"], &[])
            .unwrap()
            .settings
            .to_yaml();
        let yaml = file(&first);
        let again = read_with(&["--config", yaml.path().to_str().unwrap()], &[])
            .unwrap()
            .settings
            .to_yaml();
        assert_eq!(first, again);
        assert!(first.contains("memory_budget: 67108864"), "{first}");
    }

    #[test]
    fn an_empty_file_sets_nothing_and_a_list_is_refused() {
        let yaml = file("# nothing\n");
        read_with(&["--config", yaml.path().to_str().unwrap()], &[]).unwrap();
        let yaml = file("- a\n");
        assert!(matches!(
            read_with(&["--config", yaml.path().to_str().unwrap()], &[]),
            Err(SettingsError::Syntax { .. })
        ));
        assert!(matches!(
            read_with(&["--config", "/no/such"], &[]),
            Err(SettingsError::Unreadable { .. })
        ));
    }
}
