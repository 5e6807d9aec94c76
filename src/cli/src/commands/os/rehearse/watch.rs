//! Follows the boot of the emulated node by its reports and its console, and plays its manager.

use std::io;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use collective_api::Note;
use collective_boot::overlay::Files;
use collective_boot::overlay::script::{Delivery, HostCredentials, for_delivery};
use collective_boot::rehearsal::Event;
use collective_image::PrivateFile;

use super::super::push::Keys;
use super::super::session::Session;
use super::steps::{Step, Steps};
use crate::context::{Context, Failure};

/// The first stage prints this before the cause of a failure. Without a network, it cannot report that in any other
/// way.
const FAILURE_MARK: &str = "collective: FAILED: ";
const OS_MARK: &str = "collective: starting the OS";
const OVERLAY_MARK: &str = "collective: applying the overlay";
/// The prefix of a kernel panic message.
const PANIC_MARK: &str = "Kernel panic - not syncing: ";
/// How often the login is tried. The node asks again every few seconds, and sshd may still be starting.
const LOGINS_MAX: usize = 5;

/// An event during a boot.
pub(super) enum Input {
    Node(Event),
    /// A line of the console; none once the emulator has ended.
    Console(Option<String>),
}

/// The data that the node's manager would use for a real delivery.
pub(super) struct Manager {
    pub(super) keys: Keys,
    pub(super) authority: String,
    pub(super) public_key: String,
    pub(super) node: String,
    pub(super) ssh_port: u16,
    /// Stand-ins for the private files of the overlays.
    pub(super) private_files: Files,
    pub(super) image_files: Vec<PrivateFile>,
}

impl Manager {
    fn deliver_secrets(&self, host_key: &str) -> io::Result<()> {
        let host_certificate = self.keys.certify_host(&self.authority, host_key, std::slice::from_ref(&self.node))?;
        let image_files = self.image_files.clone();
        let delivery = Delivery { private: Some(self.private_files.clone()), image_files, ..Delivery::default() };
        let secrets = HostCredentials { host_certificate, root_password: None };
        // The user's own settings for that name are meant for the real node.
        let port = self.ssh_port.to_string();
        let options = ["-F", "/dev/null", "-p", &port];
        let mut ssh = self.keys.login(&self.node, "127.0.0.1", host_key, [&self.authority].into_iter(), &options)?;
        Session::start(&mut ssh)?.finish(&for_delivery(delivery, &self.public_key, Some(&secrets))).map(drop)
    }
}

/// The state of a boot.
pub(super) struct Watch<'a> {
    pub(super) steps: &'a mut Steps,
    pub(super) manager: Manager,
    /// What is printed when the first stage has its network, and when it has applied the overlay.
    pub(super) first_stage_detail: String,
    pub(super) overlay_detail: String,
    /// The likely cause if the kernel exits without output.
    pub(super) suspicion: Option<String>,
}

/// How far a boot is.
struct Progress {
    began: Instant,
    step: Step,
    host_key: String,
    failed_logins: usize,
    last_line: String,
}

impl Watch<'_> {
    /// Follows the boot until it is running or has failed.
    pub(super) fn run(
        mut self,
        cx: &mut Context<'_, '_>,
        inputs: &Receiver<Input>,
        within: Duration,
    ) -> Result<(), Failure> {
        let mut progress = Progress {
            began: Instant::now(),
            step: Step::FirstStage,
            host_key: String::new(),
            failed_logins: 0,
            last_line: String::new(),
        };
        while !self.steps.has_failed() {
            let rest = within.checked_sub(progress.began.elapsed());
            match rest.and_then(|rest| inputs.recv_timeout(rest).ok()) {
                Some(Input::Node(Event::Running(observed))) => return self.on_running(cx, observed.as_deref()),
                Some(Input::Node(event)) => self.on_event(cx, &mut progress, event)?,
                Some(Input::Console(Some(line))) => self.on_line(cx, &mut progress, line)?,
                Some(Input::Console(None)) => {
                    self.fail(cx, &progress, &format!("the machine has stopped: {}", progress.last_line))?;
                }
                None => self.fail(
                    cx,
                    &progress,
                    &format!("no result after {} s: {}", within.as_secs(), progress.last_line),
                )?,
            }
        }
        Ok(())
    }

    fn on_line(&mut self, cx: &mut Context<'_, '_>, progress: &mut Progress, line: String) -> Result<(), Failure> {
        if let Some((_, cause)) = line.split_once(FAILURE_MARK) {
            return self.steps.fail(cx, progress.step, cause);
        }
        if let Some((_, cause)) = line.split_once(PANIC_MARK) {
            return self.fail(cx, progress, &format!("kernel panic: {cause}"));
        }
        if line.contains(OVERLAY_MARK) {
            self.advance(cx, progress, Step::Overlay)?;
        } else if line.contains(OS_MARK) {
            self.advance(cx, progress, Step::Login)?;
        }
        if !line.is_empty() {
            progress.last_line = line;
        }
        Ok(())
    }

    fn on_event(&mut self, cx: &mut Context<'_, '_>, progress: &mut Progress, event: Event) -> Result<(), Failure> {
        match event {
            Event::HostKey(key) => {
                progress.host_key = key;
                self.advance(cx, progress, Step::Login)
            }
            Event::WantsSecrets(answer) => {
                let delivered = self.manager.deliver_secrets(&progress.host_key);
                // A node that has given up waiting asks again.
                let _ = answer.send(delivered.is_ok());
                let Err(error) = delivered else {
                    progress.step = Step::Addresses;
                    return self.steps.pass(
                        cx,
                        Step::Login,
                        &format!("after {} s", progress.began.elapsed().as_secs()),
                    );
                };
                progress.failed_logins += 1;
                if progress.failed_logins < LOGINS_MAX {
                    Ok(())
                } else {
                    self.steps.fail(cx, Step::Login, &error.to_string())
                }
            }
            Event::Failed(text) => self.steps.fail(cx, progress.step, text.lines().next().unwrap_or_default()),
            Event::Running(_) => unreachable!("it ends the boot"),
        }
    }

    fn on_running(&mut self, cx: &mut Context<'_, '_>, observed: Option<&str>) -> Result<(), Failure> {
        let Some(observed) = observed else {
            return cx.note(Note::notice("addresses and units are not checked until the image is imported again"));
        };
        self.steps.pass(cx, Step::Addresses, "as configured")?;
        match observed.trim_end().lines().collect::<Vec<_>>()[..] {
            [] => self.steps.pass(cx, Step::Units, "none has failed"),
            [summary] => self.steps.fail(cx, Step::Units, summary),
            [_, ref units @ ..] => units.iter().try_for_each(|unit| self.steps.fail(cx, Step::Units, unit)),
        }
    }

    /// Marks the preceding steps of the first stage as passed.
    fn advance(&mut self, cx: &mut Context<'_, '_>, progress: &mut Progress, next: Step) -> Result<(), Failure> {
        self.steps.pass(cx, Step::FirstStage, &self.first_stage_detail)?;
        if next == Step::Login {
            self.steps.pass(cx, Step::Overlay, &self.overlay_detail)?;
        }
        progress.step = progress.step.max(next);
        Ok(())
    }

    /// Fails for a cause that the node could not name.
    fn fail(&mut self, cx: &mut Context<'_, '_>, progress: &Progress, symptom: &str) -> Result<(), Failure> {
        let detail = self.suspicion.as_ref().map_or_else(|| symptom.to_owned(), |cause| format!("{cause}; {symptom}"));
        self.steps.fail(cx, progress.step, &detail)
    }
}
