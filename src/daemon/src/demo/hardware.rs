//! Simulates the hardware of the demo's nodes: the built-in actions start the script `bmc` instead of the real program.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use collective_api::{Request, Target, Wait, call};
use collective_nodes::attributes::EVERYTHING;
use collective_types::name::GroupName;
use serde_json::json;

use super::{DemoMember, Failure, Outcome, words};
use crate::actions::shipped;

/// The attributes that every node inherits, so that nodes which the user defines are simulated too.
const DEFAULTS: [&str; 4] =
    ["bmc={node}-bmc.invalid", "bmcuser=operator", "bmcpass=factory-default", "custom.demo.health=ok"];
/// Replacements for the built-in actions that reach the operating system instead of the BMC.
const OS_ACTIONS: [(&str, &str); 3] = [
    ("boot-id", "description = 'Prints the boot ID'\ncommand = [\"bmc\", 'boot-id']\nchanges = false"),
    ("alive", "description = 'Pings the node'\ncommand = [\"bmc\", 'alive']\nchanges = false"),
    ("shell", "description = 'Runs a command'\ncommand = [\"bmc\", 'shell', '{0}', '{1}', '{2}']\ndefaults.2 = ''"),
];
/// How a definition names the real program.
const REAL_PROGRAM: &str = "command = [\"bmc\"";

/// Overrides the hardware actions on all members. `dir` is the directory of the demo.
pub(super) async fn simulate(member: &DemoMember, dir: &Path) -> Outcome {
    let program = install(dir).map_err(words)?;
    for (action, definition) in definitions(&program) {
        let share = Request::ShareAction(call::ShareAction {
            action: action.into(),
            definition: Some(definition),
            dry_run: false,
        });
        member.ask(share).await.map_err(words)?;
    }
    // A manager without the definitions would run the real actions.
    member.ask(Request::Converge).await.map_err(words)?;
    let set_defaults = Request::SetAttributes(call::SetAttributes {
        target: Target::Group(GroupName::new(EVERYTHING).map_err(words)?),
        assignments: DEFAULTS.map(str::to_owned).into(),
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: true,
    });
    member.ask(set_defaults).await.map_err(words)?;
    Ok("power, sensors, console and the other hardware commands work".into())
}

/// Powers a simulated node off.
pub(super) fn power_off(dir: &Path, node: &str) -> Result<(), Failure> {
    fs_err::write(dir.join(format!("{node}.power")), "off\n").map_err(words)
}

/// Writes the script, and returns its path.
fn install(dir: &Path) -> std::io::Result<PathBuf> {
    let program = dir.join("bmc");
    fs_err::write(&program, include_str!("bmc"))?;
    // An action refuses a program that other users could replace, whatever the umask was.
    for path in [dir, &program] {
        fs_err::set_permissions(path, Permissions::from_mode(0o700))?;
    }
    Ok(program)
}

/// Returns the definitions of the hardware actions, with another program.
fn definitions(program: &Path) -> impl Iterator<Item = (&'static str, String)> {
    let command = format!("command = [{}", json!(program.to_string_lossy()));
    let actions = shipped::texts().chain(OS_ACTIONS).filter(|(_, text)| text.contains(REAL_PROGRAM));
    actions.map(move |(action, text)| {
        let text = text.replace(REAL_PROGRAM, &command);
        (action, text.replace("env = { ", "env = { DEMO_HEALTH = \"{custom.demo.health}\", "))
    })
}

#[cfg(test)]
mod tests {
    use collective_api::Ran;

    use super::super::{manage, until};
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_hardware_actions_work_on_a_simulated_node() {
        let dir = tempfile::tempdir().expect("writable");
        let members = [DemoMember::start(dir.path().join("mgt1"), "mgt1", None).await.expect("a member")];
        let member = &members[0];
        until(async || simulate(member, dir.path()).await).await.expect("simulated");
        let assignments = vec!["custom.demo.health=warning: Fan 3: 1200 RPM".to_owned()];
        member.ask(Request::DefineNodes { nodes: "n1".to_owned(), assignments }).await.expect("defined");
        manage(&members, &["mgt1"]).await.expect("managed");
        for (line, status, output) in [
            ("power cycle", 0, "on->cycle"),
            ("shell root hostname", 0, "n1"),
            ("shell root reboot", 127, "a simulated node knows only echo, hostname, true, uname and uptime"),
            ("power off", 0, "off"),
            ("boot-id", 1, ""),
            ("alive", 1, "no_ping\nno reply to a ping from mgt1"),
            ("sensors fan_3,input_power", 0, "Fan 3: 1200 RPM (warning)\nInput Power: 12 W"),
            ("health", 1, "warning: Fan 3: 1200 RPM"),
            ("inventory model", 0, "model: Simulated node"),
            ("setboot network", 0, "network"),
            ("setboot", 0, "network"),
            ("identify", 0, "on"),
            ("virtual-media attach http://localhost/a.iso", 0, "attached to CD"),
            ("virtual-media", 0, "CD: http://localhost/a.iso"),
            ("bmcreset", 0, "restarting"),
            ("eventlog clear", 0, "cleared"),
            ("eventlog", 0, ""),
            ("bmcpassword", 0, "password changed"),
        ] {
            let mut words = line.split(' ');
            let request = Request::run("n1", words.next().expect("an action"), words.map(str::to_owned).collect());
            let ran = Ran::try_from(member.ask(request).await.expect(line)).expect(line);
            let result = &ran.results[0];
            assert_eq!((result.status, &*result.output.join("\n")), (Some(status), output), "{line}: {result:?}");
        }
        assert!(member.get("n1", "hardwaremanagement.passwordchanged").await.expect("readable").is_some());
    }
}
