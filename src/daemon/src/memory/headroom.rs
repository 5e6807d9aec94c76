//! Measures how much more memory this process can use before an allocation fails or the kernel kills it.

use std::path::Path;

use rustix::process::{Resource, getrlimit};

/// Returns the bytes that are left under the tightest limit: of the machine, a cgroup, or the process.
pub(super) fn measure() -> usize {
    let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
    let left = headroom(&read, getrlimit(Resource::Data).current, getrlimit(Resource::As).current);
    left.and_then(|bytes| bytes.try_into().ok()).unwrap_or(usize::MAX)
}

/// Returns none if no limit is known. `read` returns the text of a file, or an empty one.
fn headroom(read: &dyn Fn(&Path) -> String, data_max: Option<u64>, address_space_max: Option<u64>) -> Option<u64> {
    let meminfo = read(Path::new("/proc/meminfo"));
    let swap = field(&meminfo, "SwapFree:").unwrap_or(0);
    let mut left = vec![field(&meminfo, "MemAvailable:").map(|kib| (kib + swap) << 10)];

    let status = read(Path::new("/proc/self/status"));
    // Freed heap counts as used: it belongs to the arena of one thread, and is of no use to a large allocation.
    for (max, used) in [(data_max, "VmData:"), (address_space_max, "VmSize:")] {
        left.push(max.map(|max| max.saturating_sub(field(&status, used).unwrap_or(0) << 10)));
    }

    // The page cache counts against a cgroup too, but the kernel reclaims it.
    for line in read(Path::new("/proc/self/cgroup")).lines() {
        let (root, group, limit_file, used) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", group, "memory.max", "anon"),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", group, "memory.limit_in_bytes", "total_rss"),
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let directory = Path::new(root).join(group);
            if let Ok(max) = read(&directory.join(limit_file)).trim().parse::<u64>() {
                left.push(field(&read(&directory.join("memory.stat")), used).map(|used| max.saturating_sub(used)));
            }
        }
    }
    left.into_iter().flatten().min()
}

/// Returns the number after the first word of a line.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_headroom_is_determined_by_the_tightest_limit() {
        let mib = |cgroup: &str, data_max: Option<u64>, address_space_max: Option<u64>| {
            let read = |path: &Path| {
                let text = match path.to_str().unwrap_or_default() {
                    "/proc/meminfo" => "MemTotal: 9999999 kB\nMemAvailable:  1024000 kB\nSwapFree: 1024 kB\n",
                    "/proc/self/status" => "VmSize:\t512000 kB\nRssAnon:\t102400 kB\nVmData:\t409600 kB\nThreads:\t5\n",
                    "/proc/self/cgroup" => cgroup,
                    "/sys/fs/cgroup/a/b/memory.max" => "max\n",
                    "/sys/fs/cgroup/a/memory.max" | "/sys/fs/cgroup/memory/memory.limit_in_bytes" => "314572800\n",
                    "/sys/fs/cgroup/a/memory.stat" => "anon 104857600\nfile 209715200\n",
                    "/sys/fs/cgroup/memory/memory.stat" => "rss 0\ntotal_rss 209715200\n",
                    _ => "",
                };
                text.to_owned()
            };
            headroom(&read, data_max, address_space_max).map(|bytes| bytes >> 20)
        };
        assert_eq!(mib("0::/\n", None, None), Some(1_001));
        assert_eq!(mib("0::/a/b\n", None, None), Some(200));
        assert_eq!(mib("4:memory:/container\n0::/\n", None, None), Some(100));
        assert_eq!(mib("", Some(600 << 20), None), Some(200));
        assert_eq!(mib("", None, Some(600 << 20)), Some(100));
        assert_eq!(headroom(&|_| String::new(), None, None), None);
    }
}
