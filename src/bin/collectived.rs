//! The daemon of one member.

fn main() -> std::process::ExitCode {
    collective::daemon::program::main()
}
