//! Reads broker properties from `--set` and from files.

use std::collections::BTreeMap;

use anyhow::{Context, Result, anyhow, bail};
use thalweg_broker::config::Properties;
use thalweg_broker::config::kafka_keys::{
    Support, is_optional, matches_any, support, what_stays_on, why_not_a_property,
};
use thalweg_common::redact::is_secret_name;
use thalweg_common::text::without_secret;
use thalweg_common::values;

/// Splits `a.b=1 c.d=2`. White space separates two pairs only before a dotted name with `=`, so values may have spaces.
pub fn pairs(texts: &[String]) -> Result<Vec<(String, String)>> {
    let starts_pair = |word: &str| {
        let key = word.split_once('=').map_or("", |(key, _)| key);
        key.contains('.') && key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    let mut pairs = Vec::new();
    for text in texts {
        let words: Vec<&str> = text.trim().split_inclusive(char::is_whitespace).collect();
        for pair in words.chunk_by(|_, next| !starts_pair(next)).map(<[&str]>::concat) {
            let (key, value) =
                values::split_setting(&pair).map_err(|cause| anyhow!("{cause}, as in --set num.partitions=4"))?;
            pairs.push((key.to_owned(), value.trim().to_owned()));
        }
    }
    Ok(pairs)
}

/// Converts units and paths, and skips Kafka's properties that are not needed.
///
/// # Errors
/// Lists every property that is unknown, invalid or refused, except those of [`warnings`].
pub(super) fn parse(texts: &BTreeMap<String, String>) -> Result<Properties> {
    let mut properties = Properties::default();
    let problems: Vec<String> = texts
        .iter()
        .filter_map(|(key, value)| problem(&mut properties, key, value).filter(|_| !is_optional(key)))
        .collect();
    match problems.as_slice() {
        [] => Ok(properties),
        [problem] => bail!("{problem}"),
        _ => bail!("{} settings cannot be used:\n  {}", problems.len(), problems.join("\n  ")),
    }
}

/// One line for each unusable setting that [`parse`] skips, and for each switch that cannot be turned off.
pub(super) fn warnings(texts: &BTreeMap<String, String>) -> Vec<String> {
    let optional = texts.iter().filter(|(key, _)| is_optional(key));
    let problems = optional.filter_map(|(key, value)| problem(&mut Properties::default(), key, value));
    let stays_on =
        |(key, value): (&String, &String)| Some(format!("{key} cannot be turned off: {}", what_stays_on(key, value)?));
    problems.chain(texts.iter().filter_map(stays_on)).map(|problem| format!("ignoring a setting: {problem}")).collect()
}

fn problem(properties: &mut Properties, key: &str, value: &str) -> Option<String> {
    set(properties, key, value).err().map(|cause| without_secret(cause, value))
}

fn set(properties: &mut Properties, key: &str, value: &str) -> Result<(), String> {
    let value = match support(key, value) {
        Support::NotNeeded => {
            properties.note_unneeded(key, value);
            return Ok(());
        }
        Support::Layout(_) | Support::Refused(_) => return Err(why_not_a_property(key, value).unwrap_or_default()),
        Support::Unknown => value.to_owned(),
        Support::Supported if matches_any("*.location *.file *.dir", key) => {
            let expand = if is_secret_name(key) { values::secret_path } else { values::path };
            expand(value.into())?.display().to_string()
        }
        Support::Supported => values::config_value(key, value)?,
    };
    properties.set(key, &value).map_err(|error| error.to_string())
}

/// TOML reads `num.partitions = 4` as a table `num` with a key `partitions`; Kafka's names are the dotted whole.
pub(super) fn flatten<'a>(
    prefix: &str,
    table: impl IntoIterator<Item = (&'a String, &'a toml::Value)>,
    texts: &mut BTreeMap<String, String>,
) -> Result<()> {
    for (key, value) in table {
        let name = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
        let text = match value {
            toml::Value::Table(inner) => {
                flatten(&name, inner, texts)?;
                continue;
            }
            toml::Value::String(text) => text.clone(),
            toml::Value::Integer(number) => number.to_string(),
            toml::Value::Float(number) => number.to_string(),
            toml::Value::Boolean(truth) => truth.to_string(),
            toml::Value::Array(items) => {
                let words: Option<Vec<&str>> = items.iter().map(toml::Value::as_str).collect();
                words.with_context(|| format!("properties.{name}: a list may contain only strings"))?.join(",")
            }
            toml::Value::Datetime(_) => bail!("properties.{name}: a date is not a valid value"),
        };
        texts.insert(name, text);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_that_stays_on_gets_a_warning_of_its_own() {
        let texts =
            |value: &str| BTreeMap::from([("transaction.partition.verification.enable".to_owned(), value.to_owned())]);
        assert!(warnings(&texts("False")).concat().contains("cannot be turned off"));
        assert!(warnings(&texts("true")).is_empty());
    }

    #[test]
    fn an_invalid_value_that_a_release_skipped_gives_a_warning() {
        for (key, value) in [
            ("controlled.shutdown.enable", "maybe"),
            ("leader.imbalance.check.interval.seconds", "0"),
            ("listener.name.a.replica.selector.class", "x"),
        ] {
            let texts = BTreeMap::from([(key.to_owned(), value.to_owned())]);
            assert!(parse(&texts).is_ok(), "{key}");
            assert_eq!(warnings(&texts).len(), 1, "{key}");
        }
    }

    #[test]
    fn spaces_separate_pairs_and_stay_in_values() {
        let text = " a.b=1  log.retention.bytes=1 GiB\nsuper.users=User:CN=a  b, OU=c ";
        let pairs: Vec<_> =
            pairs(&[text.to_owned()]).unwrap().iter().map(|(key, value)| format!("{key}|{value}")).collect();
        assert_eq!(pairs, ["a.b|1", "log.retention.bytes|1 GiB", "super.users|User:CN=a  b, OU=c"]);
    }
}
