//! The interface to the commands that run without a daemon: `init`, `recover` and `demo`. They use the daemon's code,
//! which this crate cannot import, so the program passes in their implementations.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use collective_api::Response;
use collective_config::{Config, ConfigError, DaemonArgs, Environment, Profile};
use collective_types::name::MemberName;

/// The arguments of `collective init`.
#[derive(Clone, Debug, Default, Args)]
pub struct InitArgs {
    /// Name of this member [default: the short host name]
    #[arg(long)]
    pub name: Option<String>,
    /// Address at which other members reach this one
    #[arg(long, value_name = "ADDR")]
    pub advertise: Option<String>,
    /// State directory, if the daemon is not running
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// Timing profile, if the daemon is not running
    #[arg(long)]
    pub profile: Option<Profile>,
    /// Configuration file, if the daemon is not running
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

impl InitArgs {
    /// Loads the configuration of the daemon that will use this identity.
    ///
    /// # Errors
    /// [`ConfigError`] for the first error in a file, a variable or the name.
    pub fn config(self, environment: &Environment) -> Result<Config, ConfigError> {
        let name = self.name.map(|name| {
            MemberName::new(&name).map_err(|error| ConfigError::Value {
                origin: "--name".to_owned(),
                value: name,
                message: error.to_string(),
            })
        });
        let daemon = DaemonArgs {
            config: self.config,
            name: name.transpose()?,
            advertise: self.advertise,
            state_dir: self.state_dir,
            profile: self.profile,
            ..DaemonArgs::default()
        };
        daemon.load(environment.clone()).map(|(config, _)| config)
    }
}

/// The arguments of `collective recover`.
#[derive(Clone, Debug, Args)]
pub struct RecoverArgs {
    /// The surviving members, including this one, in noderange syntax
    #[arg(long, value_name = "EXPR")]
    pub keep: String,
    /// Confirm that all other members are permanently shut down
    #[arg(long)]
    pub others_are_gone: bool,
    /// State directory
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// Configuration file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

impl RecoverArgs {
    /// Loads the configuration of the daemon that is stopped here.
    ///
    /// # Errors
    /// [`ConfigError`] for the first error in a file or a variable.
    pub fn config(&self, environment: &Environment) -> Result<Config, ConfigError> {
        let (config, state_dir) = (self.config.clone(), self.state_dir.clone());
        let daemon = DaemonArgs { config, state_dir, ..DaemonArgs::default() };
        daemon.load(environment.clone()).map(|(config, _)| config)
    }
}

/// The arguments of `collective demo`.
#[derive(Clone, Debug, Default, Args)]
pub struct DemoArgs {
    /// Keep the members running and print how to connect to them
    #[arg(long)]
    pub stay: bool,
    /// Add sample racks and serve the dashboard on this address; implies --stay
    #[arg(long, value_name = "ADDR")]
    pub http: Option<SocketAddr>,
}

/// Functions that need QUIC, stores or documents, to which the command line itself has no access.
#[derive(Clone, Copy)]
pub struct Offline {
    /// Runs the demo and returns the exit code.
    pub demo: fn(DemoArgs) -> u8,
    /// Creates an identity and a collective of one member on disk, if no daemon is running.
    pub init: fn(InitArgs, &Environment) -> Response,
    /// Lets some members continue without the others.
    pub recover: fn(RecoverArgs, &Environment) -> Response,
}
