//! The program `collectived`, the daemon that runs on each member.

mod allocator;

fn main() -> std::process::ExitCode {
    allocator::enable_mimalloc();
    collective_daemon::program::main()
}
