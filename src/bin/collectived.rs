//! The program `collectived`, the daemon that runs on each member.

fn main() -> std::process::ExitCode {
    collective::daemon::program::main()
}
