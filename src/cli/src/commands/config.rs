//! `collective config`: validates or prints the configuration. It needs no daemon.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Subcommand;
use collective_api::{ErrorCode, Request};
use collective_config::{Config, ConfigError, KEYS, Origins, Overrides};
use collective_types::subnet::Subnet;
use serde::Serialize;
use serde_json::Value;

use crate::context::{Context, Failure, refuse};
use crate::format::table;
use crate::render::Form;

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigAction {
    /// Check the configuration; the exit code is 78 if it has an error
    Check {
        /// The file; conf.d in the same directory is read too
        file: Option<PathBuf>,
    },
    /// Show the configuration in force
    Show {
        /// The file; conf.d in the same directory is read too
        file: Option<PathBuf>,
        /// Show where each value comes from
        #[arg(long)]
        origin: bool,
    },
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        refuse(ErrorCode::Configuration, error.to_string(), "correct it, then: collective config check")
    }
}

/// Loads the configuration: the given file, that of `COLLECTIVE_CONFIG`, or the default one.
pub(crate) fn load(cx: &Context<'_, '_>, file: Option<PathBuf>) -> Result<(Config, Origins), Failure> {
    let file = file.or_else(|| cx.environment.get("COLLECTIVE_CONFIG").map(PathBuf::from));
    let overrides = Overrides { environment: cx.environment.clone(), ..Overrides::default() };
    Ok(Config::load(file.as_deref(), overrides)?)
}

/// Checks or prints the configuration.
pub(crate) fn run(cx: &mut Context<'_, '_>, action: ConfigAction) -> Result<u8, Failure> {
    match action {
        ConfigAction::Check { file } => {
            let (config, _) = load(cx, file.clone())?;
            config.member_name()?;
            let file = file.or_else(|| cx.environment.get("COLLECTIVE_CONFIG").map(PathBuf::from));
            if let [first, ..] = &collective_config::unreadable(file.as_deref())[..] {
                return Err(refuse(ErrorCode::Configuration, first.clone(), "then: systemctl restart collectived"));
            }
            // The daemon only warns of these, and then uses all its networks.
            for entry in config.advertise.iter().flat_map(|text| text.split([',', ' '])).filter(|it| it.contains('/')) {
                if let Err(why) = entry.trim().parse::<Subnet>() {
                    let message = format!("the advertised network {entry:?} is not valid: {why}");
                    return Err(refuse(ErrorCode::Configuration, message, "write it as 10.1.0.0/24"));
                }
            }
            let document = BTreeMap::from([("schema", "collective.config-check/1"), ("state", "ok")]);
            cx.print_document(&document, "the configuration is valid\n")?;
        }
        ConfigAction::Show { .. } if cx.is_remote() => {
            cx.request_and_print(&Request::Configuration, Form::Plain)?;
        }
        ConfigAction::Show { file, origin } => {
            let (config, origins) = load(cx, file)?;
            show_config(cx, &config, &origins, origin)?;
        }
    }
    Ok(0)
}

#[derive(Serialize)]
struct ShownConfig {
    schema: &'static str,
    values: BTreeMap<&'static str, ShownValue>,
}

#[derive(Serialize)]
struct ShownValue {
    value: Value,
    origin: String,
}

/// Prints the keys in the format of a configuration file.
fn show_config(cx: &mut Context<'_, '_>, config: &Config, origins: &Origins, origin: bool) -> Result<(), Failure> {
    let failed = |error: serde_json::Error| refuse(ErrorCode::Internal, error.to_string(), "");
    let all = serde_json::to_value(config).map_err(failed)?;
    let mut values = BTreeMap::new();
    let mut rows = Vec::new();
    for (key, line) in KEYS.iter().zip(config.lines()) {
        let value = all.get(key).cloned().unwrap_or_default();
        let from = origins.get(key).cloned().unwrap_or_default().to_string();
        rows.push(if origin { vec![line, format!("# {from}")] } else { vec![line] });
        values.insert(*key, ShownValue { value, origin: from });
    }
    cx.print_document(&ShownConfig { schema: "collective.config/1", values }, &table(None, rows))
}
