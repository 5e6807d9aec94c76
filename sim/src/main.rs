//! The program `collective-sim`.

/// A run allocates and frees many small objects on one thread, and ends soon.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    collective_sim::main()
}
