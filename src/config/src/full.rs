//! The configuration with all keys, and how its layers are merged.

use std::net::SocketAddr;
use std::path::Path;

use serde::Serialize;

use super::{Config, ConfigError, FullLayer, Layer, Origin, Origins, Overrides, file, files, flag_of};

/// The configuration in force, including the keys that [`Config`] cannot get without breaking the programs that use it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FullConfig {
    /// The other keys.
    #[serde(flatten)]
    pub base: Config,
    /// Whether Confluent's API is served on `confluent.sock` in the runtime directory.
    pub confluent_socket: bool,
    /// The loopback address at which Confluent's API is served over HTTP. If none, it is not.
    pub confluent_http: Option<SocketAddr>,
}

impl From<Config> for FullConfig {
    fn from(base: Config) -> Self {
        Self { base, confluent_socket: false, confluent_http: None }
    }
}

impl FullConfig {
    /// Reads the configuration and merges its layers. A named file must exist; the default one may be missing.
    ///
    /// # Errors
    /// [`ConfigError`] for the first error, with file, line and column.
    pub fn load(path: Option<&Path>, overrides: Overrides) -> Result<(Self, Origins), ConfigError> {
        let mut merged = FullLayer::default();
        let mut origins: Origins = Self::KEYS.iter().map(|key| (*key, Origin::Default)).collect();
        for file in files(path)? {
            let layer = file::read(&file)?;
            layer.over(&mut merged, &mut origins, |_, _| Origin::File(file.clone()));
        }
        let variables = FullLayer::of_variables(overrides.environment)?;
        variables.over(&mut merged, &mut origins, |_, variable| Origin::Variable(variable.to_owned()));
        FullLayer::from(overrides.flags).over(&mut merged, &mut origins, |key, _| Origin::Flag(flag_of(key)));

        let config = Self {
            confluent_socket: merged.confluent_socket.unwrap_or(false),
            confluent_http: merged.confluent_http.map(|address| address.0),
            base: Layer::from(merged).into(),
        };
        Ok((config, origins))
    }

    /// Returns each key with its value, as a line of a configuration file. A key without a value is a comment.
    pub fn lines(&self) -> Vec<String> {
        self.base.lines_of(Self::KEYS, serde_json::to_value(self).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str, variables: &[(&str, &str)]) -> Result<FullConfig, ConfigError> {
        let dir = tempfile::tempdir().expect("writable");
        let file = dir.path().join("collective.toml");
        std::fs::write(&file, text).expect("writable");
        let environment = variables.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        FullConfig::load(Some(&file), Overrides { environment, ..Overrides::default() }).map(|(config, _)| config)
    }

    #[test]
    fn the_api_of_confluent_is_off_unless_a_layer_enables_it() {
        let lines = |config: FullConfig| config.lines()[crate::KEYS.len()..].join("; ");
        assert_eq!(load("", &[]).map(lines).expect("valid"), "confluent_socket = false; # confluent_http =");

        let text = "confluent_socket = true\nconfluent_http = '[::1]:1'\n";
        let config = load(text, &[("COLLECTIVE_CONFLUENT_HTTP", "127.0.0.1:2")]).expect("valid");
        assert_eq!(lines(config), r#"confluent_socket = true; confluent_http = "127.0.0.1:2""#);
    }

    #[test]
    fn the_api_of_confluent_listens_only_on_loopback() {
        for (text, expected) in [
            ("127.0.0.2", Some("127.0.0.2:4005")),
            ("::1", Some("[::1]:4005")),
            ("localhost:80", Some("127.0.0.1:80")),
            ("4006", Some("127.0.0.1:4006")),
            ("0.0.0.0:4005", None),
            ("[::]:4005", None),
            ("*:4005", None),
            ("10.0.0.1", None),
            ("mgt1:4005", None),
        ] {
            let in_file = load(&format!("confluent_http = '{text}'"), &[]);
            for loaded in [in_file, load("", &[("COLLECTIVE_CONFLUENT_HTTP", text)])] {
                let address = loaded.ok().and_then(|config| config.confluent_http).map(|address| address.to_string());
                assert_eq!(address.as_deref(), expected, "{text}");
            }
        }
    }
}
