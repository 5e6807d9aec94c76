//! `collective os serve` and `os enable`: runs the boot service, and names its networks.

use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddrV4;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use collective_api::{ErrorCode, Response, parse_zones};
use collective_boot::Options;
use collective_client::transport::ADMIN_SOCKET;
use collective_config::{DaemonArgs, RUNTIME_DIR, tune_system_allocator};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::boot_networks::{parse_networks, parse_pools};
use crate::commands::export::node_template;
use crate::context::{Context, Failure, refuse};

const BOOT_CONFIG: &str = "/etc/collective/conf.d/boot.toml";
const UNIT: &str = "collective-boot";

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
    /// Only exit with 1 if no boot network is configured, as the condition of the unit
    #[arg(long, hide = true)]
    is_configured: bool,
    /// Render templates from stdin, as a child of the service
    #[arg(long = node_template::RENDER_FLAG, hide = true)]
    render: bool,
}

/// Sets `boot` in this machine's configuration, and restarts the service.
pub(super) fn enable(cx: &mut Context<'_, '_>, networks: &[String], pools: &[String]) -> Result<u8, Failure> {
    require_local(cx)?;
    let networks = networks.join(", ");
    let invalid = |why| refuse(ErrorCode::BadData, why, "nothing was changed");
    let parsed = parse_networks(&networks).map_err(invalid)?;
    let mut text = format!("boot = {networks:?}\n");
    if !pools.is_empty() {
        let pools = pools.join(", ");
        parse_pools(&pools, &parsed).map_err(invalid)?;
        text += &format!("boot_pool = {pools:?}\n");
    }
    reconfigure(BOOT_CONFIG, &text)?;
    cx.print_change(&Response::done(format!("this member serves network boots in {networks}")))
}

pub(super) fn require_local(cx: &Context<'_, '_>) -> Result<(), Failure> {
    if cx.is_remote() {
        return Err(refuse(ErrorCode::Usage, "this command configures the local machine", "run it on each member"));
    }
    Ok(())
}

/// Writes a configuration file, and restarts the service.
pub(super) fn reconfigure(path: &str, text: &str) -> Result<(), Failure> {
    // The service has a user of its own.
    fs::write(path, text)
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o644)))
        .map_err(|error| refuse(ErrorCode::Permission, format!("cannot write {path}: {error}"), hint_for(&error)))?;
    if !Command::new("systemctl").args(["restart", UNIT]).status().is_ok_and(|status| status.success()) {
        let message = format!("{path} is written, but {UNIT} did not start");
        return Err(refuse(ErrorCode::Failure, message, format!("systemctl status {UNIT}")));
    }
    Ok(())
}

fn hint_for(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "use sudo",
        io::ErrorKind::NotFound => "without the package, edit your configuration and run: collective os serve",
        _ => "",
    }
}

/// Serves until the process is stopped.
pub(super) fn run(cx: &mut Context<'_, '_>, args: ServeArgs) -> Result<u8, Failure> {
    if args.render {
        node_template::render_piped(cx.io.stdin, cx.io.stdout)?;
        return Ok(0);
    }
    let misconfigured =
        |message: String| refuse(ErrorCode::Configuration, message, "for example: collective os enable 10.0.0.0/24");
    let loaded = DaemonArgs { config: args.config, ..DaemonArgs::default() }.load(cx.environment.clone());
    if args.is_configured {
        // A broken configuration must show as a failure of the service.
        return Ok(u8::from(loaded.is_ok_and(|(config, _)| config.boot.is_none())));
    }
    let (config, _) = loaded.map_err(|error| misconfigured(error.to_string()))?;
    let networks = config.boot.ok_or_else(|| misconfigured("no boot network is configured".to_owned()))?;
    let networks = parse_networks(&networks).map_err(misconfigured)?;
    let pools = config.boot_pool.map(|text| parse_pools(&text, &networks)).transpose();
    let pools = pools.map_err(|why| refuse(ErrorCode::Configuration, why, "correct boot_pool"))?.unwrap_or_default();
    let zones = parse_zones(&config.boot_dns_zones);
    let zones = zones.map_err(|why| refuse(ErrorCode::Configuration, why, "correct boot_dns_zones"))?;
    let is_default_socket = cx.socket() == Path::new(RUNTIME_DIR).join(ADMIN_SOCKET);
    let options = Options {
        socket: if is_default_socket { config.runtime_dir.join(ADMIN_SOCKET) } else { cx.socket().to_owned() },
        networks,
        pools,
        dhcp: config.boot_dhcp,
        dns_zones: config.boot_dns.then_some(zones),
        listen: args.listen,
        state_dir: args.state_dir,
        render: node_template::render_in_child,
    };
    tune_system_allocator();
    // Each download takes two file descriptors. If the limit cannot be raised, fewer nodes are served at a time.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let Err(error) = collective_boot::serve(options);
    let hint = "if another DHCP or TFTP server runs on this machine, set boot_dhcp = false";
    Err(refuse(ErrorCode::Failure, error.to_string(), hint))
}
