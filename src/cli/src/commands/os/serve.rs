//! `collective os serve`: runs the boot service.

use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};

use clap::Args;
use collective_api::ErrorCode;
use collective_boot::{Network, Options};
use collective_client::transport::ADMIN_SOCKET;
use collective_config::{DaemonArgs, RUNTIME_DIR};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::commands::export::node_template;
use crate::context::{Context, Failure, refuse};

#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    /// Read this file instead of /etc/collective/collective.toml
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The TCP address of the HTTP server
    #[arg(long, value_name = "ADDR", default_value = "0.0.0.0:7463")]
    listen: SocketAddrV4,
    /// The directory for the files of profiles
    #[arg(long, value_name = "DIR", default_value = "/var/lib/collective-boot")]
    state_dir: PathBuf,
    /// Render one template from stdin, as a child of the service
    #[arg(long = node_template::RENDER_FLAG, hide = true)]
    render: bool,
}

/// Serves until the process is stopped.
pub(super) fn run(cx: &mut Context<'_, '_>, args: ServeArgs) -> Result<u8, Failure> {
    if args.render {
        node_template::render_piped(cx.io.stdin, cx.io.stdout)?;
        return Ok(0);
    }
    let misconfigured = |message: String| {
        refuse(ErrorCode::Configuration, message, "in /etc/collective/collective.toml: boot = \"10.0.0.0/24\"")
    };
    let loaded = DaemonArgs { config: args.config, ..DaemonArgs::default() }.load(cx.environment.clone());
    let (config, _) = loaded.map_err(|error| misconfigured(error.to_string()))?;
    let networks = config.boot.ok_or_else(|| misconfigured("no boot network is configured".to_owned()))?;
    let networks = networks.split(',').map(str::parse).collect::<Result<Vec<Network>, _>>().map_err(misconfigured)?;
    let is_default_socket = cx.socket() == Path::new(RUNTIME_DIR).join(ADMIN_SOCKET);
    let options = Options {
        socket: if is_default_socket { config.runtime_dir.join(ADMIN_SOCKET) } else { cx.socket().to_owned() },
        networks,
        dhcp: config.boot_dhcp,
        listen: args.listen,
        state_dir: args.state_dir,
        render: node_template::render,
    };
    // Each download takes two file descriptors. If the limit cannot be raised, fewer nodes are served at a time.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let Err(error) = collective_boot::serve(options);
    let hint = "if another DHCP or TFTP server runs on this machine, set boot_dhcp = false";
    Err(refuse(ErrorCode::Failure, error.to_string(), hint))
}
