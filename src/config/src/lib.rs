//! Layered configuration: the keys, the origin of each value, and errors in configuration files.
//!
//! A flag overrides its `COLLECTIVE_*` variable, which overrides `conf.d/*.toml` (the last file by name has priority),
//! which overrides `collective.toml`, which overrides the default.
//!
//! This crate must never know the database or the state of a running member.

mod address;
mod allocator;
mod boot;
mod file;
mod flags;
mod host;
mod levels;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use collective_types::name::MemberName;
use collective_types::roster::Timing;
use serde::{Deserialize, Serialize};

pub use address::ConfluentAddress;
pub use allocator::tune_system_allocator;
pub use flags::DaemonArgs;
pub use host::HostName;
pub use levels::{LevelError, LogFilter};

/// The example configuration, which explains every key. The packages install it.
pub const EXAMPLE: &str = include_str!("example.toml");

/// The default configuration file. It may be missing.
pub(crate) const CONFIG_FILE: &str = "/etc/collective/collective.toml";
/// The default directory of the sockets.
pub const RUNTIME_DIR: &str = "/run/collective";
/// The UDP port of QUIC.
pub const QUIC_PORT: u16 = 7461;

/// The environment as a map, so that tests can pass their own.
pub type Environment = BTreeMap<String, String>;

/// The durations that suit a kind of network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum, derive_more::Display)]
#[serde(rename_all = "lowercase")]
#[display("{}", self.timing().name())]
pub enum Profile {
    /// Several members on one host.
    Local,
    /// Members at one site or campus.
    Lan,
    /// Members at distant sites.
    Wan,
}

impl Profile {
    /// Returns the profile with these durations, if any.
    pub fn of(timing: Timing) -> Option<Self> {
        Self::value_variants().iter().copied().find(|profile| profile.timing() == timing)
    }

    /// Returns the durations of this profile.
    pub const fn timing(self) -> Timing {
        match self {
            Self::Local => Timing::LOCAL,
            Self::Lan => Timing::LAN,
            Self::Wan => Timing::WAN,
        }
    }
}

/// A part of the local setup whose absence a health check reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum, derive_more::Display)]
#[serde(rename_all = "lowercase")]
pub enum SetupItem {
    /// A running boot service.
    #[display("boot")]
    Boot,
    /// The listener for the dashboard and metrics.
    #[display("http")]
    Http,
    /// The listener for the HTTPS API.
    #[display("https")]
    Https,
    /// The permission to hold a virtual IP.
    #[display("vip")]
    Vip,
    /// A resolver to which DNS queries can be forwarded.
    #[display("forwarding")]
    Forwarding,
}

/// An error in the configuration. The exit code is 78.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A file cannot be read.
    #[error("cannot read {path}: {reason}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// A file has an error.
    #[error("{path}:{line}:{column}: {message}")]
    Parse {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The column in characters, from 1.
        column: usize,
        /// What is wrong.
        message: String,
    },
    /// A flag or variable has an error.
    #[error("invalid {origin} {value:?}: {message}")]
    Value {
        /// The flag or variable.
        origin: String,
        /// The given value.
        value: String,
        /// What is wrong.
        message: String,
    },
}

/// The source of a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, derive_more::Display)]
pub enum Origin {
    /// The built-in default.
    #[default]
    #[display("default")]
    Default,
    /// A configuration file.
    #[display("{}", _0.display())]
    File(PathBuf),
    /// An environment variable.
    Variable(String),
    /// A flag.
    Flag(String),
}

/// The source of each key's value.
pub type Origins = BTreeMap<&'static str, Origin>;

/// A value that can be parsed from a variable.
trait FromText: Sized {
    fn from_text(text: &str) -> Result<Self, String>;
}

macro_rules! from_text {
    ($($type:ty),*) => {$(
        impl FromText for $type {
            fn from_text(text: &str) -> Result<Self, String> {
                text.parse().map_err(|error| format!("{error}"))
            }
        }
    )*};
}

from_text!(String, PathBuf, MemberName, LogFilter, usize, bool, ConfluentAddress);

impl FromText for SocketAddr {
    fn from_text(text: &str) -> Result<Self, String> {
        address::parse(text)
    }
}

impl FromText for Vec<SocketAddr> {
    fn from_text(text: &str) -> Result<Self, String> {
        address::parse_list(text)
    }
}

impl FromText for Vec<String> {
    fn from_text(text: &str) -> Result<Self, String> {
        Ok(text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect())
    }
}

impl FromText for Profile {
    fn from_text(text: &str) -> Result<Self, String> {
        Self::from_str(text, false).map_err(|_| "expected local, lan or wan".to_owned())
    }
}

impl FromText for Vec<SetupItem> {
    fn from_text(text: &str) -> Result<Self, String> {
        let parse = |item: &String| {
            SetupItem::from_str(item, false).map_err(|_| "expected boot, http, https or vip".to_owned())
        };
        Vec::<String>::from_text(text)?.iter().map(parse).collect()
    }
}

/// Defines the keys once, and generates the layer, in which any key may be missing, and the code that merges layers.
macro_rules! keys {
    ($($(#[$doc:meta])* $key:ident: $type:ty, $variable:literal;)*) => {
        /// All keys, in the order in which they are shown.
        pub const KEYS: &[&str] = &[$(stringify!($key)),*];

        /// One layer of configuration: the keys that it sets.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct Layer {
            $($(#[$doc])* pub $key: Option<$type>,)*
        }

        impl Layer {
            /// Reads the layer from the environment variables.
            fn from_environment(environment: &Environment) -> Result<Self, ConfigError> {
                let mut layer = Self::default();
                $(if let Some(value) = environment.get($variable) {
                    let error = |message| ConfigError::Value {
                        origin: $variable.to_owned(), value: value.clone(), message,
                    };
                    layer.$key = Some(FromText::from_text(value).map_err(error)?);
                })*
                Ok(layer)
            }

            /// Merges `self` over `below`, and records in `origins` which values came from it.
            fn over(self, below: &mut Self, origins: &mut Origins, origin: impl Fn(&str, &str) -> Origin) {
                $(if self.$key.is_some() {
                    below.$key = self.$key;
                    origins.insert(stringify!($key), origin(stringify!($key), $variable));
                })*
            }
        }
    };
}

keys! {
    /// This member's name.
    name: MemberName, "COLLECTIVE_NAME";
    /// The UDP addresses of QUIC.
    #[serde(default, deserialize_with = "address::deserialize_list")]
    listen: Vec<SocketAddr>, "COLLECTIVE_LISTEN";
    /// The addresses, names or networks at which other members reach this one.
    #[serde(default, deserialize_with = "address::deserialize_entries")]
    advertise: String, "COLLECTIVE_ADVERTISE";
    /// Members to join at the first start.
    seeds: Vec<String>, "COLLECTIVE_SEEDS";
    /// The directory of the persistent state.
    state_dir: PathBuf, "COLLECTIVE_STATE_DIR";
    /// The directory of the sockets.
    runtime_dir: PathBuf, "COLLECTIVE_RUNTIME_DIR";
    /// The TCP address of the metrics, the health check and the dashboard.
    #[serde(default, deserialize_with = "address::deserialize")]
    http: SocketAddr, "COLLECTIVE_HTTP";
    /// The TCP address of the HTTPS API.
    #[serde(default, deserialize_with = "address::deserialize")]
    https: SocketAddr, "COLLECTIVE_HTTPS";
    /// The PEM file with the certificate chain of the HTTPS API.
    https_certificate: PathBuf, "COLLECTIVE_HTTPS_CERTIFICATE";
    /// The PEM file with its private key.
    https_key: PathBuf, "COLLECTIVE_HTTPS_KEY";
    /// The kind of network.
    profile: Profile, "COLLECTIVE_PROFILE";
    /// The file with the token for joining a collective.
    token_file: PathBuf, "COLLECTIVE_TOKEN_FILE";
    /// The directory of hooks.
    hooks_dir: PathBuf, "COLLECTIVE_HOOKS_DIR";
    /// The directory of node actions.
    actions_dir: PathBuf, "COLLECTIVE_ACTIONS_DIR";
    /// The log filter.
    log: LogFilter, "COLLECTIVE_LOG";
    /// The intended number of voters; 0 means all members.
    ideal_voters: usize, "COLLECTIVE_IDEAL_VOTERS";
    /// Whether this member may become a voter.
    volunteer: bool, "COLLECTIVE_VOLUNTEER";
    /// The IPv4 networks whose nodes the boot service serves.
    #[serde(default, deserialize_with = "boot::deserialize")]
    boot: String, "COLLECTIVE_BOOT";
    /// Whether the boot service answers DHCP and TFTP, too.
    boot_dhcp: bool, "COLLECTIVE_BOOT_DHCP";
    /// The ranges from which it gives unknown machines a temporary address.
    boot_pool: String, "COLLECTIVE_BOOT_POOL";
    /// Whether it answers DNS, too.
    boot_dns: bool, "COLLECTIVE_BOOT_DNS";
    /// The DNS zones for which it is authoritative.
    boot_dns_zones: Vec<String>, "COLLECTIVE_BOOT_DNS_ZONES";
    /// The parts of the local setup in which this member may differ from the others.
    setup_ignore: Vec<SetupItem>, "COLLECTIVE_SETUP_IGNORE";
    /// Whether Confluent's API is served on a socket.
    confluent_socket: bool, "COLLECTIVE_CONFLUENT_SOCKET";
    /// The address at which it is served over HTTP.
    confluent_http: ConfluentAddress, "COLLECTIVE_CONFLUENT_HTTP";
}

/// The configuration in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Config {
    /// This member's name. If none, it is derived from the host name; see [`Config::member_name`].
    pub name: Option<MemberName>,
    /// The UDP addresses of QUIC, of which there is at least one; port 0 lets the system choose.
    #[serde(serialize_with = "address::serialize_list")]
    pub listen: Vec<SocketAddr>,
    /// Where other members reach this one: `host`, `host:port` or a network, or several with commas. If none, it is
    /// determined automatically.
    pub advertise: Option<String>,
    /// Members to join at the first start, `host` or `host:port`.
    pub seeds: Vec<String>,
    /// The directory of the persistent state, with mode 0700.
    pub state_dir: PathBuf,
    /// The directory of the sockets.
    pub runtime_dir: PathBuf,
    /// The TCP address of the metrics, the health check and the dashboard. If none, they are not served.
    pub http: Option<SocketAddr>,
    /// The TCP address of the HTTPS API. If none, it is not served.
    pub https: Option<SocketAddr>,
    /// The PEM file with the certificate chain of the HTTPS API. If none, a certificate is generated.
    pub https_certificate: Option<PathBuf>,
    /// The PEM file with its private key. If none, the key is in the file of the certificate.
    pub https_key: Option<PathBuf>,
    /// The timing profile of a new collective.
    pub profile: Profile,
    /// Whether `profile` was set, rather than being the default.
    #[serde(skip)]
    pub is_profile_set: bool,
    /// The file with the token for joining a collective.
    pub token_file: Option<PathBuf>,
    /// The directory of hooks.
    pub hooks_dir: PathBuf,
    /// The directory of node actions.
    pub actions_dir: PathBuf,
    /// The log filter, such as `info` or `collective::net=debug`.
    pub log: LogFilter,
    /// The intended number of voters, 0 for all members. If none, the number stays as it is.
    pub ideal_voters: Option<usize>,
    /// Whether this member may become a voter.
    pub volunteer: bool,
    /// The IPv4 networks whose nodes the boot service serves, with commas.
    pub boot: Option<String>,
    /// Whether the boot service answers DHCP and TFTP, too.
    pub boot_dhcp: bool,
    /// The ranges from which it gives unknown machines a temporary address, with commas.
    pub boot_pool: Option<String>,
    /// Whether it answers DNS, too.
    pub boot_dns: bool,
    /// The DNS zones for which it is authoritative.
    pub boot_dns_zones: Vec<String>,
    /// The parts of the local setup in which this member may differ from the others.
    pub setup_ignore: Vec<SetupItem>,
    /// Whether Confluent's API is served on `confluent.sock` in the runtime directory.
    pub confluent_socket: bool,
    /// The loopback address at which Confluent's API is served over HTTP. If none, it is not.
    pub confluent_http: Option<SocketAddr>,
}

impl From<Layer> for Config {
    fn from(layer: Layer) -> Self {
        Self {
            name: layer.name,
            listen: layer.listen.unwrap_or_else(|| vec![SocketAddr::from(([0u16; 8], QUIC_PORT))]),
            advertise: layer.advertise,
            seeds: layer.seeds.unwrap_or_default(),
            state_dir: layer.state_dir.unwrap_or_else(|| "/var/lib/collective".into()),
            runtime_dir: layer.runtime_dir.unwrap_or_else(|| RUNTIME_DIR.into()),
            http: layer.http,
            https: layer.https,
            https_certificate: layer.https_certificate,
            https_key: layer.https_key,
            profile: layer.profile.unwrap_or(Profile::Lan),
            is_profile_set: layer.profile.is_some(),
            token_file: layer.token_file,
            hooks_dir: layer.hooks_dir.unwrap_or_else(|| "/etc/collective/hooks.d".into()),
            actions_dir: layer.actions_dir.unwrap_or_else(|| "/etc/collective/actions.d".into()),
            log: layer.log.unwrap_or_default(),
            ideal_voters: layer.ideal_voters,
            volunteer: layer.volunteer.unwrap_or(true),
            boot: layer.boot,
            boot_dhcp: layer.boot_dhcp.unwrap_or(true),
            boot_pool: layer.boot_pool,
            boot_dns: layer.boot_dns.unwrap_or(false),
            boot_dns_zones: layer.boot_dns_zones.unwrap_or_default(),
            setup_ignore: layer.setup_ignore.unwrap_or_default(),
            confluent_socket: layer.confluent_socket.unwrap_or(false),
            confluent_http: layer.confluent_http.map(|address| address.0),
        }
    }
}

/// The settings from outside the files.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    /// The flags.
    pub flags: Layer,
    /// The variables.
    pub environment: Environment,
}

impl Config {
    /// Returns each key with its value, as a line of a configuration file. A key without a value is a comment.
    pub fn lines(&self) -> Vec<String> {
        // Strings, numbers, booleans and arrays are the same in JSON and TOML.
        let all = serde_json::to_value(self).unwrap_or_default();
        let line = |key: &&str| match all.get(key).filter(|value| !value.is_null()) {
            Some(value) => format!("{key} = {value}"),
            None => format!("# {key} ="),
        };
        KEYS.iter().map(line).collect()
    }

    /// Reads the configuration and merges its layers. A named file must exist; the default one may be missing.
    ///
    /// # Errors
    /// [`ConfigError`] for the first error, with file, line and column.
    pub fn load(path: Option<&Path>, overrides: Overrides) -> Result<(Self, Origins), ConfigError> {
        let mut merged = Layer::default();
        let mut origins: Origins = KEYS.iter().map(|key| (*key, Origin::Default)).collect();
        for file in files(path)? {
            file::read(&file)?.over(&mut merged, &mut origins, |_, _| Origin::File(file.clone()));
        }
        let variables = Layer::from_environment(&overrides.environment)?;
        variables.over(&mut merged, &mut origins, |_, variable| Origin::Variable(variable.to_owned()));
        overrides.flags.over(&mut merged, &mut origins, |key, _| Origin::Flag(flag_of(key)));
        Ok((merged.into(), origins))
    }

    /// Returns the timing that the configuration sets; none if it leaves `profile` at its default.
    pub fn timing(&self) -> Option<Timing> {
        self.is_profile_set.then(|| self.profile.timing())
    }

    /// Returns the member's name: the configured one, or one derived from the host name.
    pub fn member_name(&self) -> MemberName {
        self.name.clone().unwrap_or_else(|| HostName::of_this_machine().name)
    }
}

/// Returns the flag of a key.
fn flag_of(key: &str) -> String {
    match key {
        "volunteer" => "--no-volunteer".to_owned(),
        "token_file" => "--token".to_owned(),
        _ => format!("--{}", key.replace('_', "-")),
    }
}

/// Returns the files to read, in ascending priority.
fn files(path: Option<&Path>) -> Result<Vec<PathBuf>, ConfigError> {
    let main = path.unwrap_or(Path::new(CONFIG_FILE));
    let mut files = Vec::new();
    if path.is_some() || main.exists() {
        files.push(main.to_owned());
    }
    let folder = main.parent().unwrap_or(Path::new("")).join("conf.d");
    let unreadable = |error: std::io::Error| ConfigError::Read { path: folder.clone(), reason: error.to_string() };
    match std::fs::read_dir(&folder) {
        Ok(entries) => {
            let mut parts = Vec::new();
            for entry in entries {
                let part = entry.map_err(unreadable)?.path();
                if part.extension().is_some_and(|extension| extension == "toml") {
                    parts.push(part);
                }
            }
            parts.sort();
            files.extend(parts);
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(unreadable(error)),
    }
    Ok(files)
}

/// The user that the packages make for the daemon.
const DAEMON_USER: &str = "collective";

/// Returns the configuration files that the daemon of a package cannot read, each with the command that helps.
pub fn unreadable(path: Option<&Path>) -> Vec<String> {
    let Ok(Some(user)) = nix::unistd::User::from_name(DAEMON_USER) else { return Vec::new() };
    let may_read = |file: &PathBuf| {
        let Ok(found) = std::fs::metadata(file) else { return true };
        let (mode, uid, gid) = (found.mode(), found.uid(), found.gid());
        mode & 0o004 != 0
            || mode & 0o040 != 0 && gid == user.gid.as_raw()
            || mode & 0o400 != 0 && uid == user.uid.as_raw()
    };
    let files = files(path).unwrap_or_default().into_iter().filter(|file| file.is_file() && !may_read(file));
    files
        .map(|file| format!("the daemon's user {DAEMON_USER} cannot read {0}: chmod o+r {0}", file.display()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, name: &str, text: &str) -> PathBuf {
        let path = dir.join(name);
        std::fs::create_dir_all(path.parent().expect("has a parent")).expect("writable");
        std::fs::write(&path, text).expect("writable");
        path
    }

    fn load(path: &Path) -> Result<(Config, Origins), ConfigError> {
        Config::load(Some(path), Overrides::default())
    }

    #[test]
    fn each_configuration_layer_overrides_the_one_below() {
        let dir = tempfile::tempdir().expect("writable");
        let text = "listen = '[::]:1'\nlog = 'error'\nname = 'file'\nprofile = 'wan'\nvolunteer = false\n";
        let file = write(dir.path(), "collective.toml", text);
        let late = write(dir.path(), "conf.d/20-b.toml", "log = 'debug'\n");
        write(dir.path(), "conf.d/10-a.toml", "log = 'trace'\nname = 'part'\n");
        write(dir.path(), "conf.d/90-no.txt", "not even toml");
        let environment =
            [("COLLECTIVE_NAME", "variable"), ("COLLECTIVE_LISTEN", "[::]:2"), ("COLLECTIVE_SEEDS", "a, b")];
        let args = DaemonArgs { config: Some(file.clone()), name: "flag".parse().ok(), ..DaemonArgs::default() };

        let environment = environment.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let (config, origins) = args.load(environment).expect("valid");

        assert_eq!(config.member_name().as_str(), "flag");
        assert_eq!(config.listen[0].port(), 2);
        assert_eq!(config.seeds, ["a", "b"]);
        assert_eq!((config.log.as_str(), config.profile, config.volunteer), ("debug", Profile::Wan, false));
        assert_eq!(origins["name"], Origin::Flag("--name".into()));
        assert_eq!(origins["listen"], Origin::Variable("COLLECTIVE_LISTEN".into()));
        assert_eq!(origins["log"], Origin::File(late));
        assert_eq!(origins["profile"], Origin::File(file));
        assert_eq!(origins["state_dir"], Origin::Default);
    }

    #[test]
    fn a_configuration_error_reports_its_location() {
        let dir = tempfile::tempdir().expect("writable");
        for (text, place, word) in [
            ("log = 'info'\n  listne = 1\n", (2, 3), "unknown field `listne`"),
            ("listen = 'nowhere'\n", (1, 10), "invalid listen address"),
            ("\n\nname = 'a b'\n", (3, 8), "not a valid member name"),
            ("log = \n", (1, 7), ""),
            ("profile = 'moon'\n", (1, 11), "local"),
        ] {
            let file = write(dir.path(), "collective.toml", text);
            let error = load(&file).expect_err("wrong");
            let ConfigError::Parse { line, column, message, .. } = &error else { panic!("{error:?}") };
            assert_eq!((*line, *column), place, "{error}");
            assert!(message.contains(word) && !message.contains('\n'), "{error}");
        }
    }

    #[test]
    fn advertise_accepts_a_string_or_a_list() {
        let dir = tempfile::tempdir().expect("writable");
        let advertised = |value: &str| load(&write(dir.path(), "collective.toml", &format!("advertise = {value}\n")));
        for value in ["'10.1.0.0/24, mgt1'", "['10.1.0.0/24', 'mgt1']"] {
            assert_eq!(advertised(value).expect("valid").0.advertise.as_deref(), Some("10.1.0.0/24, mgt1"));
        }
        assert!(advertised("7").expect_err("wrong").to_string().contains("a string or a list of strings"));
    }

    #[test]
    fn a_higher_layer_replaces_all_listen_addresses() {
        let dir = tempfile::tempdir().expect("writable");
        let file = write(dir.path(), "collective.toml", "listen = ['10.0.0.1', '10.0.1.1']\n");
        let shown = |variable: Option<&str>| {
            let environment =
                variable.map(|value| ("COLLECTIVE_LISTEN".to_owned(), value.to_owned())).into_iter().collect();
            let (config, _) =
                Config::load(Some(&file), Overrides { environment, ..Overrides::default() }).expect("valid");
            config.lines().swap_remove(1)
        };
        assert_eq!(shown(None), r#"listen = ["10.0.0.1:7461","10.0.1.1:7461"]"#);
        assert_eq!(shown(Some("10.0.2.1")), r#"listen = "10.0.2.1:7461""#);
        assert_eq!(shown(Some("10.0.2.1, ::1")), r#"listen = ["10.0.2.1:7461","[::1]:7461"]"#);
    }

    #[test]
    fn a_named_file_must_exist_and_the_default_need_not() {
        let dir = tempfile::tempdir().expect("writable");
        assert!(matches!(load(&dir.path().join("none.toml")), Err(ConfigError::Read { .. })));
        assert!(matches!(load(dir.path()), Err(ConfigError::Read { .. })));
    }

    #[test]
    fn an_invalid_environment_variable_is_reported_by_name() {
        let environment = [("COLLECTIVE_VOLUNTEER".to_owned(), "perhaps".to_owned())].into();
        let dir = tempfile::tempdir().expect("writable");
        let file = write(dir.path(), "collective.toml", "");
        let error = Config::load(Some(&file), Overrides { environment, ..Overrides::default() }).expect_err("wrong");
        assert!(error.to_string().starts_with("invalid COLLECTIVE_VOLUNTEER \"perhaps\""), "{error}");
    }

    fn load_text(text: &str, variables: &[(&str, &str)]) -> Result<Config, ConfigError> {
        let dir = tempfile::tempdir().expect("writable");
        let file = dir.path().join("collective.toml");
        std::fs::write(&file, text).expect("writable");
        let environment = variables.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        Config::load(Some(&file), Overrides { environment, ..Overrides::default() }).map(|(config, _)| config)
    }

    #[test]
    fn the_api_of_confluent_is_off_unless_a_layer_enables_it() {
        let lines = |config: Config| config.lines()[KEYS.len() - 2..].join("; ");
        assert_eq!(load_text("", &[]).map(lines).expect("valid"), "confluent_socket = false; # confluent_http =");

        let text = "confluent_socket = true\nconfluent_http = '[::1]:1'\n";
        let config = load_text(text, &[("COLLECTIVE_CONFLUENT_HTTP", "127.0.0.1:2")]).expect("valid");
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
            let in_file = load_text(&format!("confluent_http = '{text}'"), &[]);
            for loaded in [in_file, load_text("", &[("COLLECTIVE_CONFLUENT_HTTP", text)])] {
                let address = loaded.ok().and_then(|config| config.confluent_http).map(|address| address.to_string());
                assert_eq!(address.as_deref(), expected, "{text}");
            }
        }
    }
}
