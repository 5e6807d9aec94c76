//! The socket names and HTTP headers on which the client and the daemon agree.

/// The file name of the socket that accepts every request.
pub const ADMIN_SOCKET: &str = "admin.sock";
/// The file name of the socket that accepts what the rights of a user allow.
pub const USERS_SOCKET: &str = "users.sock";
/// The file name of the socket that accepts only read-only requests.
pub const STATUS_SOCKET: &str = "status.sock";
/// The header with the time that the client waits, in milliseconds.
pub const DEADLINE_HEADER: &str = "collective-deadline-ms";
/// The header with the client's command, for the history of changes.
pub const COMMAND_HEADER: &str = "collective-command";
/// The header with the user on whose behalf root sends a request, as reported by sudo.
pub const USER_HEADER: &str = "collective-user";
/// The header with the label of the change that a request undoes.
pub const UNDOES_HEADER: &str = "collective-undoes";
/// The header with the [answers](collective_api::Answers) to the questions of a request.
pub const ANSWERS_HEADER: &str = "collective-answers";
/// The header with the [overrides](collective_api::Overrides) of a request.
pub const OVERRIDE_HEADER: &str = "collective-override";
/// The header with the precondition of an undo plan.
pub const PRECONDITION_HEADER: &str = "collective-precondition";
/// The header that announces a restore, so that the request may be larger than other imports.
pub const RESTORE_HEADER: &str = "collective-restore";
/// The size limit of the database in transit: of a backup file, a restore request and a response. It is four times what
/// the snapshots of all documents can hold.
pub const DATABASE_BYTES_MAX: u64 = 16 << 30;
/// The beginning of the `server` header in every answer; the version follows.
pub const SERVER_PREFIX: &str = "collective/";
/// The maximum length of a Unix socket path in bytes.
pub const SOCKET_PATH_BYTES_MAX: usize = 107;
/// The default TCP port of the HTTPS API.
pub const HTTPS_PORT: u16 = 7_464;
/// The route below which a member relays requests to the boot services. The address of one follows.
pub const BOOT_RELAY_ROUTE: &str = "/v1/boot-services";
