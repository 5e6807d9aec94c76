//! Assigns invocations to per-BMC queues, which limit the number of concurrent sessions on each BMC.
//!
//! A BMC supports only a few sessions, so it gets one call at a time from each of its queues.

use collective_nodes::addresses::bmc_key;
use collective_types::power::PowerCommand;

use super::Invocation;

/// The queues of a BMC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// Calls that change something. They must not overtake each other.
    Changes,
    /// Graceful shutdowns, which wait up to a minute for an operating system. Each also holds the queue of changes, but
    /// only until its command is sent, so that a forced operation does not wait for it.
    Shutdowns,
    /// Queries with a short response, such as the power state.
    Questions,
    /// Calls that read all parts or events, which may take a minute.
    Surveys,
    /// Pings, which need no session.
    Pings,
}

impl Queue {
    /// Selects the queue for a call of `bmc` by its arguments. Unknown calls count as changes.
    pub(super) fn of<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Self {
        let words: Vec<_> = arguments.into_iter().filter(|word| !word.is_empty()).collect();
        match words[..] {
            ["inventory" | "sensors" | "health" | "firmware", ..]
            | ["events"]
            | ["bios", "show" | "drift" | "compare" | "verify", ..] => Self::Surveys,
            ["power" | "bootdev" | "bootprogress" | "certificate" | "media"]
            | ["media", "list"]
            | ["network"]
            | ["network", "check", ..] => Self::Questions,
            ["power", word] => match PowerCommand::parse(word) {
                PowerCommand::Status => Self::Questions,
                PowerCommand::Shutdown => Self::Shutdowns,
                _ => Self::Changes,
            },
            _ => Self::Changes,
        }
    }
}

/// One queue of one BMC. It takes one invocation at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Device {
    address: String,
    queue: Queue,
}

impl Device {
    /// Identifies a queue of the BMC at this host and port. All nodes behind that BMC share it.
    pub fn new(host: &str, port: &str, queue: Queue) -> Self {
        Self { address: bmc_key(host, port), queue }
    }

    /// Returns the BMC's queue of changes if this is its queue of shutdowns.
    pub(super) fn changes_of_shutdown(&self) -> Option<Self> {
        (self.queue == Queue::Shutdowns).then(|| Self { address: self.address.clone(), queue: Queue::Changes })
    }
}

/// Returns an invocation that pings the BMC which another invocation calls; none if that calls no BMC.
pub fn ping_instead_of(mut invocation: Invocation) -> Option<Invocation> {
    let device = Device { queue: Queue::Pings, ..invocation.device.take()? };
    invocation.argv.truncate(1);
    invocation.argv.push("ping".to_owned());
    invocation
        .env
        .retain(|name, _| !["BMC_USER", "BMC_PASSWORD", "BMC_NEXT_PASSWORD", "BMC_KG"].contains(&name.as_str()));
    // A ping does not act for the node, so its deadline does not depend on the node's claim.
    Some(Invocation { node: None, device: Some(device), is_urgent: true, ..invocation })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_of_the_power_action_is_classified_like_its_main_word() {
        use collective_api::Right;
        use collective_api::operation::Operation;

        let action: toml::Table = toml::from_str(include_str!("shipped/power.toml")).expect("valid");
        let choices = action["choices"].as_array().expect("a list");
        assert_eq!(choices.len(), PowerCommand::ALL.into_iter().flat_map(PowerCommand::words).count());
        for choice in choices {
            let word = choice.as_str().expect("a word");
            let command = PowerCommand::parse(word);
            let main = command.main_word().expect(word);
            assert_eq!(Operation::from_call("power", &[word.to_owned()]), Operation::Power(command));
            assert_eq!(Right::of_action("power", &[word.to_owned()]), Right::of_action("power", &[main.to_owned()]));
            assert_eq!(Queue::of(["power", word]), Queue::of(["power", main]));
            assert_eq!(action["reads"].as_array().expect("a list").contains(choice), command == PowerCommand::Status);
        }
        assert_eq!(["soft", "softoff"].map(PowerCommand::parse), [PowerCommand::Shutdown; 2]);
    }

    #[test]
    fn only_known_read_only_calls_bypass_the_change_queue() {
        for (queue, lines) in [
            (Queue::Surveys, &["inventory", "inventory model", "sensors fans", "health", "firmware", "events "][..]),
            (Queue::Questions, &["power", "power status", "bootdev   "]),
            (Queue::Questions, &["network", "network check", "network check anyway"]),
            (Queue::Changes, &["network apply", "network move anyway", "network finish"]),
            (Queue::Shutdowns, &["power shutdown", "power soft", "power softoff"]),
            (Queue::Changes, &["power off", "bootdev hd", "events clear", "identify on", "restart", "new"]),
        ] {
            for line in lines {
                assert_eq!(Queue::of(line.split(' ')), queue, "{line}");
            }
        }
    }

    #[test]
    fn the_nodes_of_one_bmc_share_its_queues() {
        let of = |host, port| Device::new(host, port, Queue::Surveys);
        assert_eq!(of("redfish://b1/redfish/v1/Systems/1", "lom"), of("redfish://b1/redfish/v1/Systems/2", ""));
        assert_eq!(of("https://B1:9001/redfish/v1/Systems/1", ""), of("b1", "9001"));
        assert_ne!(of("b1", "9001"), of("b1", "9002"));
    }
}
