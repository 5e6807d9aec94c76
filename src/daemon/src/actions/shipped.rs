//! The built-in action definitions, such as `power` and `sensors`. Most reach a node's BMC through the program `bmc`.

use std::sync::LazyLock;

use super::definition::{Action, parse};

/// The definitions, by name. A file of the same name in the directory of actions replaces one.
const SHIPPED: [(&str, &str); 29] = [
    ("alive", include_str!("shipped/alive.toml")),
    ("bios-apply", include_str!("shipped/bios-apply.toml")),
    ("bios-compare", include_str!("shipped/bios-compare.toml")),
    ("bios-drift", include_str!("shipped/bios-drift.toml")),
    ("bios-settings", include_str!("shipped/bios-settings.toml")),
    ("bmcnetwork", include_str!("shipped/bmcnetwork.toml")),
    ("bmcnetwork-show", include_str!("shipped/bmcnetwork-show.toml")),
    ("bmcpassword", include_str!("shipped/bmcpassword.toml")),
    ("bmcreset", include_str!("shipped/bmcreset.toml")),
    ("boot-id", concat!(include_str!("shipped/ssh-script.toml"), include_str!("shipped/boot-id.toml"))),
    ("boot-progress", include_str!("shipped/boot-progress.toml")),
    ("certificate", include_str!("shipped/certificate.toml")),
    ("console", include_str!("shipped/console.toml")),
    ("eventlog", include_str!("shipped/eventlog.toml")),
    ("firmware-compare", include_str!("shipped/firmware-compare.toml")),
    ("firmware-drift", include_str!("shipped/firmware-drift.toml")),
    ("firmware-install", include_str!("shipped/firmware-install.toml")),
    ("firmware-versions", include_str!("shipped/firmware-versions.toml")),
    ("firmware-watch", include_str!("shipped/firmware-watch.toml")),
    ("health", include_str!("shipped/health.toml")),
    ("identify", include_str!("shipped/identify.toml")),
    ("inventory", include_str!("shipped/inventory.toml")),
    ("os-diff", include_str!("shipped/os-diff.toml")),
    ("os-sync", include_str!("shipped/os-sync.toml")),
    ("power", include_str!("shipped/power.toml")),
    ("sensors", include_str!("shipped/sensors.toml")),
    ("setboot", include_str!("shipped/setboot.toml")),
    ("shell", concat!(include_str!("shipped/ssh-script.toml"), include_str!("shipped/shell.toml"))),
    ("virtual-media", include_str!("shipped/virtual-media.toml")),
];

/// Returns all of these actions.
pub(super) fn all() -> impl Iterator<Item = &'static Action> {
    // They are parsed only once, because the event loop looks one up for each node.
    static ALL: LazyLock<Vec<Action>> =
        LazyLock::new(|| SHIPPED.into_iter().filter_map(|(name, text)| parse(name, text).ok()).collect());
    ALL.iter()
}

/// Returns the name and the definition of each.
pub(crate) fn texts() -> impl Iterator<Item = (&'static str, &'static str)> {
    SHIPPED.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn power_asks_for_the_notice_that_the_core_reads() {
        let setting = format!("BMC_ON_NOTICE = {:?}", collective_types::bmc::output::ALREADY_ON);
        assert!(texts().any(|(name, text)| name.starts_with("power") && text.contains(&setting)));
    }

    #[test]
    fn the_right_look_allows_no_change_and_switch_needs_no_other_right() {
        use collective_api::Right;

        for action in all().filter(|action| {
            ![
                "shell",
                "bios-apply",
                "bmcnetwork",
                "bmcpassword",
                "firmware-install",
                "firmware-watch",
                "os-diff",
                "os-sync",
            ]
            .contains(&&*action.name)
                && !action.terminal
        }) {
            let lists = action.reads.iter().map(|word| vec![word.clone()]);
            for arguments in
                lists.chain([vec![], vec!["off".to_owned()], vec!["clear".to_owned()], vec!["hd".to_owned()]])
            {
                let (right, name) = (Right::of_action(&action.name, &arguments), &action.name);
                let only_reads = action.reads.contains(arguments.first().unwrap_or(&String::new()));
                assert!(matches!(right, Right::Look | Right::Switch), "{name}");
                assert!(right == Right::Switch || !action.changes_with(&arguments), "{name} {arguments:?}");
                assert!(right == Right::Look || !only_reads, "{name} {arguments:?}");
            }
        }
    }

    #[test]
    fn an_empty_argument_does_not_hide_a_changing_command() {
        let setboot = all().find(|action| action.name == "setboot").expect("shipped");
        assert!(!setboot.changes_with(&[]) && setboot.changes_with(&[String::new(), "network".to_owned()]));
    }

    #[test]
    fn the_valid_values_of_power_include_reboot() {
        let power = all().find(|action| action.name == "power").expect("shipped");
        let error = power.complete(&["restart".to_owned()]).expect_err("no such argument");
        assert!(error.to_string().contains("shutdown, reboot, reset"), "{error}");
    }

    #[test]
    fn every_shipped_definition_is_correct() {
        for (name, text) in SHIPPED {
            assert!(parse(name, text).is_ok_and(|action| !action.description.is_empty()), "{name}");
        }
    }
}
