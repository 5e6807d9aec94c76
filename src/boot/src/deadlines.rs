//! Has the daemon store the end of each deployment or boot that has missed its deadline, which raises its event.

use std::thread::sleep;
use std::time::{Duration, SystemTime};

use collective_api::call;
use collective_types::time::millis;

use crate::{Service, read};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Every candidate of a node does this. The write lock lets only the first one change anything.
pub(crate) fn run(service: &Service) {
    loop {
        sleep(CHECK_EVERY);
        let now_ms = millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
        let table = read(&service.table);
        let overdue = table.nodes().filter(|node| node.served && node.deadline_ms.is_some_and(|ms| ms <= now_ms));
        let overdue: Vec<_> = overdue.map(|node| node.node.clone()).collect();
        drop(table);
        for node in overdue {
            // After a failure, the node is still overdue at the next check.
            if service.is_current()
                && let Ok(done) = service.daemon.call(call::ExpireDeployment { node })
                && done.changed == Some(true)
            {
                eprintln!("{}", done.message);
            }
        }
    }
}
