//! Parses log filters. Common aliases of the levels are accepted, and filters that would log nothing by mistake are
//! rejected.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Names for the log levels, in any letter case, and the level that each stands for.
const WORDS: &[(&str, &[&str])] = &[
    ("off", &["off", "none", "quiet", "silent", "0"]),
    ("error", &["error", "err", "emerg", "emergency", "alert", "crit", "critical", "fatal", "1"]),
    ("warn", &["warn", "warning", "2"]),
    ("info", &["info", "information", "informational", "notice", "default", "3"]),
    ("debug", &["debug", "verbose", "4"]),
    ("trace", &["trace", "all", "5"]),
];

/// Crates that log. A single word is accepted as a part of the program only if it is one of these or a path with `::`.
const PARTS: &[&str] =
    &["collective", "collectived", "chitchat", "quinn", "quinn_proto", "quinn_udp", "rustls", "hyper", "tokio", "mio"];

/// A log filter: a level, and optionally other levels for parts of the program, such as `info,collective::net=debug`.
///
/// It always has a level for all other parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(try_from = "String", into = "String")]
pub struct LogFilter(String);

impl LogFilter {
    /// Returns the filter in the syntax of `tracing_subscriber`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for LogFilter {
    fn default() -> Self {
        Self("info".to_owned())
    }
}

/// A word that is not a log level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown log level {0:?}; use off, error, warn, info, debug or trace, optionally per module, as in \
     info,collective::net=debug"
)]
pub struct LevelError(String);

impl FromStr for LogFilter {
    type Err = LevelError;

    fn from_str(text: &str) -> Result<Self, LevelError> {
        let (mut general, mut parts) = ("info", Vec::new());
        for word in text.split([',', ';']).map(str::trim).filter(|word| !word.is_empty()) {
            match word.rsplit_once('=').map(|(part, level)| (part.trim(), level.trim())) {
                Some((part, word)) if !part.is_empty() => {
                    parts.push(format!("{part}={}", level(word).ok_or_else(|| LevelError(word.to_owned()))?));
                }
                Some(_) => return Err(LevelError(word.to_owned())),
                None => match level(word) {
                    Some(level) => general = level,
                    None if word.contains("::") || PARTS.contains(&word) => parts.push(format!("{word}=trace")),
                    None => return Err(LevelError(word.to_owned())),
                },
            }
        }
        parts.insert(0, general.to_owned());
        Ok(Self(parts.join(",")))
    }
}

fn level(word: &str) -> Option<&'static str> {
    let word = word.to_ascii_lowercase();
    WORDS.iter().find(|(_, words)| words.contains(&word.as_str())).map(|(level, _)| *level)
}

impl TryFrom<String> for LogFilter {
    type Error = LevelError;

    fn try_from(text: String) -> Result<Self, LevelError> {
        text.parse()
    }
}

impl From<LogFilter> for String {
    fn from(filter: LogFilter) -> Self {
        filter.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_levels_are_normalized() {
        for (text, filter) in [
            ("warning", "warn"),
            ("WARN", "warn"),
            (" Err ", "error"),
            ("notice", "info"),
            ("", "info"),
            ("off", "off"),
            ("5", "trace"),
            ("collective::net=debug", "info,collective::net=debug"),
            ("warning, collective::net = DEBUG", "warn,collective::net=debug"),
            ("collective::net=debug,warn", "warn,collective::net=debug"),
            ("quinn", "info,quinn=trace"),
        ] {
            assert_eq!(text.parse().as_ref().map(LogFilter::as_str), Ok(filter), "{text:?}");
        }
    }

    #[test]
    fn a_filter_that_would_log_nothing_is_rejected() {
        for (text, word) in
            [("wraning", "wraning"), ("info,colective", "colective"), ("quinn=loud", "loud"), ("=info", "=info")]
        {
            assert_eq!(text.parse::<LogFilter>(), Err(LevelError(word.to_owned())), "{text:?}");
        }
    }
}
