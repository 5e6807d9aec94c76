//! The command-line flags of the daemon, which are the highest layer of the configuration.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use collective_types::name::MemberName;

use crate::{Config, ConfigError, Environment, Layer, LogFilter, Origins, Overrides, Profile, address, flag_of};

/// The flags of `collectived`.
#[derive(Clone, Debug, Default, Args)]
pub struct DaemonArgs {
    /// Read this file and the conf.d next to it, instead of /etc/collective/collective.toml
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Name of this member [default: the short host name]
    #[arg(long)]
    pub name: Option<MemberName>,
    /// UDP addresses to listen on, separated by commas; port 0 lets the system choose
    #[arg(long, value_name = "ADDR", value_delimiter = ',', value_parser = address::parse)]
    pub listen: Vec<SocketAddr>,
    /// Addresses, host names or networks at which other members reach this one, separated by commas
    #[arg(long, value_name = "ADDR")]
    pub advertise: Option<String>,
    /// Members to join on the first start; without any, a new collective is created
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub seeds: Option<Vec<String>>,
    /// File that contains the invitation token
    #[arg(long, value_name = "@FILE", value_parser = token_file)]
    pub token: Option<PathBuf>,
    /// Directory for persistent state
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// Directory for the sockets
    #[arg(long, value_name = "DIR")]
    pub runtime_dir: Option<PathBuf>,
    /// TCP listen address for the dashboard, metrics and health endpoints
    #[arg(long, value_name = "ADDR", value_parser = address::parse)]
    pub http: Option<SocketAddr>,
    /// TCP listen address for the HTTPS API
    #[arg(long, value_name = "ADDR", value_parser = address::parse)]
    pub https: Option<SocketAddr>,
    /// Target number of voters; 0 means every member
    #[arg(long, value_name = "N")]
    pub ideal_voters: Option<usize>,
    /// Never become a voter
    #[arg(long)]
    pub no_volunteer: bool,
    /// Timing profile of a new collective; change it later with `collective timing`
    #[arg(long)]
    pub profile: Option<Profile>,
    /// Directory of hooks
    #[arg(long, value_name = "DIR")]
    pub hooks_dir: Option<PathBuf>,
    /// Directory of node actions
    #[arg(long, value_name = "DIR")]
    pub actions_dir: Option<PathBuf>,
    /// Log filter, such as `info` or `collective::net=debug`
    #[arg(long, value_name = "FILTER")]
    pub log: Option<LogFilter>,
}

impl DaemonArgs {
    /// Loads the configuration. These flags override all other layers.
    ///
    /// # Errors
    /// As [`Config::load`].
    pub fn load(self, environment: Environment) -> Result<(Config, Origins), ConfigError> {
        let file = self.config.or_else(|| environment.get("COLLECTIVE_CONFIG").map(PathBuf::from));
        let value = self.listen.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let listen = address::check_list(self.listen).map_err(|message| ConfigError::Value {
            origin: flag_of("listen"),
            value,
            message,
        })?;

        let flags = Layer {
            name: self.name,
            listen: (!listen.is_empty()).then_some(listen),
            advertise: self.advertise,
            seeds: self.seeds,
            state_dir: self.state_dir,
            runtime_dir: self.runtime_dir,
            http: self.http,
            https: self.https,
            profile: self.profile,
            token_file: self.token,
            hooks_dir: self.hooks_dir,
            actions_dir: self.actions_dir,
            log: self.log,
            ideal_voters: self.ideal_voters,
            volunteer: self.no_volunteer.then_some(false),
            ..Layer::default()
        };
        Config::load(file.as_deref(), Overrides { flags, environment })
    }
}

/// Parses `@FILE`. The token itself is not accepted, because it would appear in the process list.
fn token_file(text: &str) -> Result<PathBuf, String> {
    match text.strip_prefix('@') {
        Some(path) if !path.is_empty() => Ok(path.into()),
        _ => Err("pass the token as @FILE, because other users can read command-line arguments".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_never_an_argument() {
        assert_eq!(token_file("@/x"), Ok("/x".into()));
        assert!(token_file("secret").is_err());
        assert!(token_file("@").is_err());
    }
}
