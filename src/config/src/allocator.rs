//! The settings of the C library's allocator for the programs that run for long: the daemon and the boot service.

use std::os::unix::process::CommandExt;
use std::process::Command;

/// The settings of [`tune_system_allocator`], as variables.
const SETTINGS: [(&str, &str); 3] =
    [("MALLOC_ARENA_MAX", "1"), ("MALLOC_TRIM_THRESHOLD_", "131072"), ("MALLOC_MMAP_THRESHOLD_", "131072")];

/// Makes the allocator return free memory to the system at once: one arena, and a mapping of its own for every block of
/// 128 KiB or more. By default these thresholds grow with the largest block ever freed, and an import or a thousand
/// simultaneous boots would leave tens of megabytes unused.
#[doc(hidden)]
pub fn tune_system_allocator() {
    #[cfg(target_env = "gnu")]
    {
        use std::ffi::c_int;

        const M_TRIM_THRESHOLD: c_int = -1;
        const M_MMAP_THRESHOLD: c_int = -3;
        const M_ARENA_MAX: c_int = -8;

        // SAFETY: this is the signature in mallopt(3). The function takes no pointer, and refuses invalid values.
        #[allow(unsafe_code)]
        unsafe extern "C" {
            safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        }
        mallopt(M_ARENA_MAX, 1);
        mallopt(M_TRIM_THRESHOLD, 128 << 10);
        mallopt(M_MMAP_THRESHOLD, 128 << 10);
    }
}

/// Restarts this program with settings in its environment that make the C library's allocator return free memory at
/// once, unless the environment has some already. The daemon and the boot service apply them without a restart.
pub fn restart_with_allocator_settings() {
    if std::env::vars_os().any(|(name, _)| name.as_encoded_bytes().starts_with(b"MALLOC_")) {
        return;
    }
    let Ok(program) = std::env::current_exe() else { return };
    let mut again = Command::new(program);
    again.args(std::env::args_os().skip(1)).envs(SETTINGS);
    if let Some(name) = std::env::args_os().next() {
        again.arg0(name);
    }
    // `exec` returns only if it failed. The program then runs all the same.
    let error = again.exec();
    eprintln!("warning: cannot apply the allocator settings, so memory usage will be higher: {error}");
}
