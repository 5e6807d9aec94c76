//! `collective config`: validates or prints the configuration. It also works without a daemon.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Subcommand;
use collective_api::{ErrorCode, Note, Request, parse_zones};
use collective_config::{Config, ConfigError, KEYS, Origin, Origins, Overrides, Profile, QUIC_PORT};
use collective_types::endpoint::{AdvertisedEntry, parse_seed};
use serde::Serialize;
use serde_json::Value;

use super::timing;
use crate::boot_networks::{parse_networks, parse_pools};
use crate::context::{Context, Failure, refuse, refuse_unused};
use crate::format::table;
use crate::render::Form;

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigAction {
    /// Validate the configuration; exits with 78 if it is invalid
    Check {
        /// Configuration file; conf.d in the same directory is also read
        file: Option<PathBuf>,
    },
    /// Show the effective configuration
    Show {
        /// Configuration file; conf.d in the same directory is also read
        file: Option<PathBuf>,
        /// Show where each value comes from
        #[arg(long)]
        origin: bool,
    },
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        let hint = match error {
            ConfigError::Read { .. } => "check the path and the permissions of the file",
            _ => "correct the configuration, then repeat the command",
        };
        refuse(ErrorCode::Configuration, error.to_string(), hint)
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
            let (config, origins) = load(cx, file.clone())?;
            let file = file.or_else(|| cx.environment.get("COLLECTIVE_CONFIG").map(PathBuf::from));
            if let [first, ..] = &collective_config::unreadable(file.as_deref())[..] {
                return Err(refuse(
                    ErrorCode::Configuration,
                    first.clone(),
                    "after fixing it, run: systemctl restart collectived",
                ));
            }
            check_addresses(&config)?;
            check_listeners(cx, &config)?;
            if config.is_profile_set {
                compare_profile(cx, &config, &origins)?;
            }
            let document = BTreeMap::from([("schema", "collective.config-check/1"), ("state", "ok")]);
            cx.print_document(&document, "the configuration is valid\n")?;
        }
        ConfigAction::Show { file, .. } if cx.is_remote() => {
            refuse_unused(&[("a file", file.is_some())], "for another member")?;
            cx.request_and_print(&Request::Configuration, Form::Plain)?;
        }
        ConfigAction::Show { file, origin } => {
            let (config, origins) = load(cx, file)?;
            show_config(cx, &config, &origins, origin)?;
        }
    }
    Ok(0)
}

/// Finds the addresses that the daemon or the boot service cannot use. The daemon itself only warns of them.
fn check_addresses(config: &Config) -> Result<(), Failure> {
    for seed in &config.seeds {
        let hint = "write each seed as HOST or HOST:PORT, without a scheme such as http://";
        parse_seed(seed, QUIC_PORT).map_err(|problem| refuse(ErrorCode::Configuration, problem, hint))?;
    }
    for entry in AdvertisedEntry::split(config.advertise.as_deref().unwrap_or_default()) {
        let hint = "use HOST, HOST:PORT, or CIDR notation, such as 10.1.0.0/24";
        AdvertisedEntry::parse(entry, QUIC_PORT).map_err(|problem| refuse(ErrorCode::Configuration, problem, hint))?;
    }
    parse_zones(&config.boot_dns_zones)
        .map_err(|problem| refuse(ErrorCode::Configuration, problem, "correct boot_dns_zones"))?;
    let Some(boot) = &config.boot else { return Ok(()) };
    let networks = parse_networks(boot).map_err(|problem| refuse(ErrorCode::Configuration, problem, "correct boot"))?;
    if let Some(pools) = &config.boot_pool {
        parse_pools(pools, &networks)
            .map_err(|problem| refuse(ErrorCode::Configuration, problem, "correct boot_pool"))?;
    }
    Ok(())
}

/// Finds the settings of the dashboard and the HTTPS API with which the daemon does not start.
fn check_listeners(cx: &mut Context<'_, '_>, config: &Config) -> Result<(), Failure> {
    let Some(https) = config.https else { return Ok(()) };
    // Port 0 gives each a port of its own.
    if config.http == Some(https) && https.port() != 0 {
        let message = format!("http and https both use {https}");
        return Err(refuse(ErrorCode::Configuration, message, "give them different ports"));
    }
    // This is not an error, because a configuration may be checked before its files are installed.
    for file in [&config.https_certificate, &config.https_key].into_iter().flatten() {
        if file.try_exists().is_ok_and(|exists| !exists) {
            cx.note(Note::notice(format!("the daemon will not start until {} exists", file.display())))?;
        }
    }
    Ok(())
}

/// Returns the profile in force if a daemon answers, and warns if the configuration sets another one.
fn compare_profile(cx: &mut Context<'_, '_>, config: &Config, origins: &Origins) -> Result<Option<Profile>, Failure> {
    let in_force = timing::profile_in_force(cx);
    if let Some(origin) = origins.get("profile").filter(|origin| **origin != Origin::Default) {
        timing::warn_if_differs(cx, config.profile, &origin.to_string(), in_force)?;
    }
    Ok(in_force)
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
    /// The value that the configuration sets, if the collective overrides it.
    #[serde(skip_serializing_if = "Option::is_none")]
    configured: Option<Profile>,
}

/// Prints the keys in the format of a configuration file, with the profile that is in force.
fn show_config(cx: &mut Context<'_, '_>, config: &Config, origins: &Origins, origin: bool) -> Result<(), Failure> {
    let failed = |error: serde_json::Error| refuse(ErrorCode::Internal, error.to_string(), "");
    let profile = compare_profile(cx, config, origins)?.unwrap_or(config.profile);
    let in_force = Config { profile, ..config.clone() };
    let all = serde_json::to_value(&in_force).map_err(failed)?;
    let mut values = BTreeMap::new();
    let mut rows = Vec::new();
    for (key, line) in KEYS.iter().zip(in_force.lines()) {
        let value = all.get(key).cloned().unwrap_or_default();
        let is_overridden = *key == "profile" && profile != config.profile;
        let from = if is_overridden {
            "the collective".to_owned()
        } else {
            origins.get(key).cloned().unwrap_or_default().to_string()
        };
        let configured = (is_overridden && config.is_profile_set).then_some(config.profile);
        rows.push(if origin { vec![line, format!("# {from}")] } else { vec![line] });
        values.insert(*key, ShownValue { value, origin: from, configured });
    }
    cx.print_document(&ShownConfig { schema: "collective.config/1", values }, &table(None, rows))
}
