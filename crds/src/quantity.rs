//! Kubernetes quantities of bytes and CPU (`10Gi`, `500m`, `2`): parsing, a canonical spelling, and CEL rules that compare them.
//! Fields that count bytes also accept a quantity, and keep it as a number.
//!
//! Kubernetes 1.33 ignores the `maxLength` of such a field when it estimates the cost of a rule, and assumes 3 MiB. It refuses a definition
//! whose estimate is too high. So the rules call `matches(self, pattern)`, for which that version counts less than for
//! `self.matches(pattern)`. `dev/check/oldest-kubernetes` checks that the definitions fit.

use std::{borrow::Cow, fmt};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use serde_json::json;

/// Maximum length of a quantity, in bytes.
const MAX_TEXT: u32 = 24;

/// The value of a limit that removes its default.
pub(crate) const UNLIMITED: &str = "unlimited";

/// The grammar of an amount of bytes, as the API server checks it.
const BYTES_PATTERN: &str = r"^[0-9]{1,18}([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$";

/// The grammar of an amount of CPU, as the API server checks it.
const CPU_PATTERN: &str = r"^([0-9]{1,4}([.][0-9]{1,3})?|[0-9]{1,7}m)$";

/// An amount of bytes: digits, optionally a fraction, optionally k, M, G, T, P (powers of 1000) or Ki, Mi, Gi,
/// Ti, Pi (powers of 1024).
///
/// A lower-case `m`, which Kubernetes reads as thousandths of a byte, is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "TextOrNumber", into = "String")]
pub struct ByteQuantity(String);

/// An amount of CPU: cores with up to three decimals (`0.5`, `2`) or thousandths of a core (`500m`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "TextOrNumber", into = "String")]
pub struct CpuQuantity(String);

/// A quantity in a manifest. YAML reads `cpu: 2` as a number.
#[derive(Deserialize)]
#[serde(untagged)]
enum TextOrNumber {
    Text(String),
    Number(serde_json::Number),
}

/// The error for an invalid quantity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a quantity: {remedy}")]
pub struct QuantityError {
    /// What was written.
    pub text: String,
    /// What to write instead.
    pub remedy: &'static str,
}

const BYTES_REMEDY: &str = "write bytes as a number with Ki, Mi, Gi, Ti or Pi (or k, M, G, T, P), for example 10Gi; \
     a lower-case m would mean thousandths of a byte";
const CPU_REMEDY: &str = "write cores as a number such as 2, or thousandths of a core such as 500m";

impl From<TextOrNumber> for String {
    fn from(written: TextOrNumber) -> Self {
        match written {
            TextOrNumber::Text(text) => text,
            TextOrNumber::Number(number) => number.to_string(),
        }
    }
}

impl From<TextOrNumber> for ByteQuantity {
    fn from(written: TextOrNumber) -> Self {
        Self(written.into())
    }
}

impl From<TextOrNumber> for CpuQuantity {
    fn from(written: TextOrNumber) -> Self {
        Self(written.into())
    }
}

impl From<ByteQuantity> for String {
    fn from(quantity: ByteQuantity) -> Self {
        quantity.0
    }
}

impl From<CpuQuantity> for String {
    fn from(quantity: CpuQuantity) -> Self {
        quantity.0
    }
}

/// Reads a field that counts bytes: a number, or a quantity such as `64Mi`.
pub(crate) fn byte_count<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    ByteQuantity::deserialize(deserializer)?
        .saturating_bytes()
        .map_err(D::Error::custom)
}

/// Reads a field that counts bytes and may be absent.
pub(crate) fn optional_byte_count<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<i64>, D::Error> {
    Option::<ByteQuantity>::deserialize(deserializer)?
        .map(|quantity| quantity.saturating_bytes().map_err(D::Error::custom))
        .transpose()
}

/// A CEL rule: one amount is at most the other. Each may be a number or a string. An invalid amount passes, because the field's
/// own rule refuses it.
///
/// To tell a number from a string, the rule compares the field with `string(field)`. The API server's cost estimate needs the
/// field itself in each call, and the evaluator of [`crate::check`] has no `type()`.
pub(crate) fn at_most(lower: &str, higher: &str) -> String {
    let low = amount(lower);
    let high = amount(higher);
    format!(
        "!{} || !{} || {low}.compareTo({high}) <= 0",
        is_amount(lower),
        is_amount(higher)
    )
}

/// A CEL rule: a field is at least this much.
pub(crate) fn at_least(field: &str, least: &str) -> String {
    format!(
        "!{} || {}.compareTo(quantity('{least}')) >= 0",
        is_amount(field),
        amount(field)
    )
}

/// CEL for the value of a field.
pub(crate) fn amount(field: &str) -> String {
    format!("({field} == string({field}) ? quantity({field}) : quantity('0').add({field}))")
}

/// CEL for whether a field is a valid amount.
pub(crate) fn is_amount(field: &str) -> String {
    format!("({field} != string({field}) || isQuantity({field}))")
}

/// The schema of a field that counts bytes.
pub(crate) fn byte_count_schema(least: i64, most: i64) -> Schema {
    let low = canonical_bytes(least);
    let high = canonical_bytes(most);
    let rule = format!(
        "self != string(self) || (matches(self, r'{BYTES_PATTERN}') && quantity(self).compareTo(quantity('{low}')) >= 0 && \
         quantity(self).compareTo(quantity('{high}')) <= 0)"
    );
    let message = format!(
        "write bytes from {low} to {high}, as a number or with Ki, Mi, Gi (or k, M, G), for example 64Mi"
    );
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "minimum": least,
        "maximum": most,
        "maxLength": MAX_TEXT,
        "x-kubernetes-validations": [{ "rule": rule, "message": message }],
    })
}

/// The same within a list, where any rule costs too much. The API server checks only the grammar of a string, so the operator has to
/// check its range.
pub(crate) fn listed_byte_count_schema(least: i64, most: i64) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "minimum": least,
        "maximum": most,
        "maxLength": MAX_TEXT,
        "pattern": BYTES_PATTERN,
    })
}

impl ByteQuantity {
    /// Wraps the text without checking it. [`ByteQuantity::bytes`] parses it.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The value in bytes, rounded up to a whole byte.
    ///
    /// # Errors
    /// If the text is not an amount of bytes, or the value does not fit 63 bits.
    pub fn bytes(&self) -> Result<i64, QuantityError> {
        let bytes = parse_bytes(&self.0).ok_or_else(|| self.error())?;
        i64::try_from(bytes).map_err(|_| self.error())
    }

    /// For a field with a range. An overflow must not make the whole object unreadable.
    fn saturating_bytes(&self) -> Result<i64, QuantityError> {
        let bytes = parse_bytes(&self.0).ok_or_else(|| self.error())?;
        Ok(i64::try_from(bytes).unwrap_or(i64::MAX))
    }

    fn error(&self) -> QuantityError {
        QuantityError {
            text: self.0.clone(),
            remedy: BYTES_REMEDY,
        }
    }

    /// The canonical spelling, which Kubernetes stores unchanged. Two spellings of one amount then never look like a change.
    ///
    /// # Errors
    /// As [`ByteQuantity::bytes`].
    pub fn canonical(&self) -> Result<String, QuantityError> {
        self.bytes().map(canonical_bytes)
    }
}

impl CpuQuantity {
    /// Wraps the text without checking it. [`CpuQuantity::millicores`] parses it.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The value in thousandths of a core.
    ///
    /// # Errors
    /// If the text is not an amount of CPU.
    pub fn millicores(&self) -> Result<i64, QuantityError> {
        parse_millicores(&self.0).ok_or_else(|| QuantityError {
            text: self.0.clone(),
            remedy: CPU_REMEDY,
        })
    }

    /// The canonical spelling, which Kubernetes stores unchanged.
    ///
    /// # Errors
    /// As [`CpuQuantity::millicores`].
    pub fn canonical(&self) -> Result<String, QuantityError> {
        self.millicores().map(canonical_cpu)
    }
}

/// The spelling of thousandths of a core that Kubernetes stores unchanged.
pub(crate) fn canonical_cpu(milli: i64) -> String {
    if milli % 1_000_000 == 0 && milli > 0 {
        format!("{}k", milli / 1_000_000)
    } else if milli % 1000 == 0 {
        format!("{}", milli / 1000)
    } else {
        format!("{milli}m")
    }
}

impl fmt::Display for ByteQuantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for CpuQuantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl JsonSchema for ByteQuantity {
    fn schema_name() -> Cow<'static, str> {
        "ByteQuantity".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        quantity_schema(BYTES_PATTERN, BYTES_REMEDY)
    }
}

impl JsonSchema for CpuQuantity {
    fn schema_name() -> Cow<'static, str> {
        "CpuQuantity".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        quantity_schema(CPU_PATTERN, CPU_REMEDY)
    }
}

/// The schema of an amount of CPU that may be [`UNLIMITED`].
pub(crate) fn cpu_or_unlimited_schema(_: &mut SchemaGenerator) -> Schema {
    or_unlimited(CPU_PATTERN, CPU_REMEDY)
}

/// The schema of an amount of bytes that may be [`UNLIMITED`].
pub(crate) fn bytes_or_unlimited_schema(_: &mut SchemaGenerator) -> Schema {
    or_unlimited(BYTES_PATTERN, BYTES_REMEDY)
}

fn or_unlimited(pattern: &str, remedy: &str) -> Schema {
    let mut schema = quantity_schema(pattern, remedy);
    let rule = format!("self != string(self) || self == '{UNLIMITED}' || matches(self, r'{pattern}')");
    let rules = json!([{ "rule": rule, "message": format!("{remedy}. A limit may also be {UNLIMITED}") }]);
    schema.insert("x-kubernetes-validations".to_owned(), rules);
    schema
}

/// Uses a CEL rule instead of a `pattern`, because a rule's message can name the remedy.
fn quantity_schema(pattern: &str, remedy: &str) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": MAX_TEXT,
        "x-kubernetes-validations": [{ "rule": format!("self != string(self) || matches(self, r'{pattern}')"), "message": remedy }],
    })
}

fn parse_bytes(text: &str) -> Option<i128> {
    let split = text
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(text.len());
    let (number, suffix) = text.split_at(split);
    let unit: i128 = match suffix {
        "" => 1,
        "k" => 1000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        "P" => 1_000_000_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        "Pi" => 1 << 50,
        _ => return None,
    };
    let thousandths = parse_thousandths(number)?.checked_mul(unit)?;
    Some((thousandths + 999) / 1000)
}

fn parse_millicores(text: &str) -> Option<i64> {
    if let Some(milli) = text.strip_suffix('m') {
        let all_digits = !milli.is_empty() && milli.bytes().all(|b| b.is_ascii_digit());
        return if all_digits { milli.parse().ok() } else { None };
    }
    i64::try_from(parse_thousandths(text)?).ok()
}

/// A plain decimal with at most three decimals, in thousandths.
fn parse_thousandths(number: &str) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let digits_only = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    if !digits_only(whole) || !digits_only(fraction) || fraction.len() > 3 || whole.len() > 18 {
        return None;
    }
    let fraction: i128 = format!("{fraction:0<3}").parse().ok()?;
    Some(whole.parse::<i128>().ok()? * 1000 + fraction)
}

/// The spelling that the API server itself would choose: the largest unit that divides the value, binary first.
pub(crate) fn canonical_bytes(bytes: i64) -> String {
    const BINARY: [(&str, u32); 5] = [("Pi", 50), ("Ti", 40), ("Gi", 30), ("Mi", 20), ("Ki", 10)];
    const DECIMAL: [(&str, i64); 5] = [
        ("P", 1_000_000_000_000_000),
        ("T", 1_000_000_000_000),
        ("G", 1_000_000_000),
        ("M", 1_000_000),
        ("k", 1000),
    ];
    if bytes == 0 {
        return "0".to_owned();
    }
    let binary = BINARY.iter().map(|(suffix, shift)| (*suffix, 1i64 << shift));
    binary
        .chain(DECIMAL)
        .find(|(_, unit)| bytes % unit == 0)
        .map_or_else(
            || bytes.to_string(),
            |(suffix, unit)| format!("{}{suffix}", bytes / unit),
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_amount_share_one_canonical_form() {
        for (spellings, canonical) in [
            (vec!["1536Mi", "1.5Gi", "1610612736"], "1536Mi"),
            (vec!["2048Mi", "2Gi", "2147483648"], "2Gi"),
            (vec!["1G", "1000M", "1000000000"], "1G"),
            (vec!["0", "0Gi"], "0"),
            (vec!["1001"], "1001"),
        ] {
            for spelling in spellings {
                assert_eq!(
                    ByteQuantity::new(spelling).canonical().as_deref(),
                    Ok(canonical),
                    "{spelling}"
                );
            }
        }
        for (spellings, canonical) in [
            (vec!["0.5", "500m", "0.500"], "500m"),
            (vec!["2", "2000m", "2.0"], "2"),
            (vec!["1000"], "1k"),
        ] {
            for spelling in spellings {
                assert_eq!(
                    CpuQuantity::new(spelling).canonical().as_deref(),
                    Ok(canonical),
                    "{spelling}"
                );
            }
        }
    }

    #[test]
    fn a_number_is_a_quantity_too() {
        let cpu: CpuQuantity = serde_json::from_str("2").unwrap();
        assert_eq!(cpu.canonical().as_deref(), Ok("2"));
        let half: CpuQuantity = serde_yaml::from_str("0.5").unwrap();
        assert_eq!(half.canonical().as_deref(), Ok("500m"));
        let bytes: ByteQuantity = serde_json::from_str("1073741824").unwrap();
        assert_eq!(bytes.canonical().as_deref(), Ok("1Gi"));
        assert_eq!(serde_json::to_string(&bytes).unwrap(), "\"1073741824\"");
    }

    #[test]
    fn what_is_not_a_quantity_is_refused_with_the_remedy() {
        for text in [
            "512m",
            "2g",
            "",
            "1.Gi",
            "-1Gi",
            "1e3",
            " 1Gi",
            "1.2345Gi",
            "9999999999999999999",
            "1Mib",
        ] {
            let error = ByteQuantity::new(text).bytes().unwrap_err();
            assert!(error.to_string().contains("10Gi"), "{error}");
        }
        for text in ["", "1.", "m", "0.5m", "-1", "2cores"] {
            assert!(CpuQuantity::new(text).millicores().is_err(), "{text}");
        }
    }

    #[test]
    fn fractions_of_a_byte_round_up() {
        assert_eq!(ByteQuantity::new("0.5").bytes(), Ok(1));
        assert_eq!(ByteQuantity::new("0.001Ki").bytes(), Ok(2));
    }
}
