//! The settings of the C library's allocator for the programs that run for long: the daemon and the boot service.

/// Makes the allocator return free memory to the system at once: one arena, and a mapping of its own for every block of
/// 128 KiB or more. By default these thresholds grow with the largest block ever freed, and an import or a thousand
/// simultaneous boots would leave tens of megabytes unused.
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
