//! A shell on a node, over one SSH connection. What the node prints is limited, because any machine may have its address.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// How much a node may print on each of stdout and stderr.
const OUTPUT_BYTES_MAX: u64 = 4 << 20;

/// What the node has printed.
enum Printed {
    Output(String),
    Complaint(String),
    TooMuch,
}

/// A running `ssh`, which ends when this is dropped.
pub(super) struct Session {
    ssh: Child,
    scripts: Option<Sender<String>>,
    printed: Receiver<Printed>,
    output: String,
    last_complaint: Option<String>,
}

impl Session {
    /// Starts a shell with a command of [`Keys::login`](super::push::Keys::login).
    pub(super) fn start(ssh: &mut Command) -> io::Result<Self> {
        let mut ssh = ssh.arg("sh").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let (lines, printed) = channel();
        forward(ssh.stdout.take().expect("it is piped"), Printed::Output, lines.clone());
        forward(ssh.stderr.take().expect("it is piped"), Printed::Complaint, lines);

        let (scripts, to_send) = channel::<String>();
        let mut stdin = ssh.stdin.take().expect("it is piped");
        // If ssh ends before it has read a script, its message says more than the broken pipe.
        thread::spawn(move || to_send.iter().try_for_each(|script| stdin.write_all(script.as_bytes())));
        Ok(Self { ssh, scripts: Some(scripts), printed, output: String::new(), last_complaint: None })
    }

    /// Runs a script until it prints a line that `read` accepts. The shell then waits for the next script.
    pub(super) fn ask<T>(&mut self, script: &str, within: Duration, read: impl Fn(&str) -> Option<T>) -> io::Result<T> {
        self.send(script);
        let deadline = Instant::now() + within;
        loop {
            let printed = match self.printed.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(printed) => printed,
                Err(RecvTimeoutError::Disconnected) => {
                    return self.wait().and(Err(io::Error::other("the node closed the connection without an answer")));
                }
                Err(RecvTimeoutError::Timeout) => {
                    return Err(io::Error::other(format!("the node did not answer within {} s", within.as_secs())));
                }
            };
            if let Printed::Output(line) = &printed
                && let Some(answer) = read(line)
            {
                return Ok(answer);
            }
            self.keep(printed)?;
        }
    }

    /// Runs the last script, and returns the output.
    pub(super) fn finish(mut self, script: &str) -> io::Result<String> {
        self.send(script);
        self.scripts = None;
        while let Ok(printed) = self.printed.recv() {
            self.keep(printed)?;
        }
        self.wait()?;
        Ok(std::mem::take(&mut self.output))
    }

    fn send(&self, script: &str) {
        // The thread that writes has ended only if ssh has.
        let _ = self.scripts.as_ref().map(|scripts| scripts.send(script.to_owned()));
    }

    fn keep(&mut self, printed: Printed) -> io::Result<()> {
        match printed {
            Printed::Output(line) => self.output += &line,
            Printed::Complaint(line) => self.last_complaint = Some(line.trim().to_owned()),
            Printed::TooMuch => {
                return Err(io::Error::other(format!("the node printed more than {} MiB", OUTPUT_BYTES_MAX >> 20)));
            }
        }
        Ok(())
    }

    fn wait(&mut self) -> io::Result<()> {
        let status = self.ssh.wait()?;
        if status.success() {
            return Ok(());
        }
        Err(io::Error::other(self.last_complaint.take().unwrap_or_else(|| format!("ssh: {status}"))))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // It has usually ended already.
        let _ = self.ssh.kill();
        let _ = self.ssh.wait();
    }
}

/// Passes on the lines of a pipe, up to the limit.
fn forward(pipe: impl Read + Send + 'static, wrap: fn(String) -> Printed, lines: Sender<Printed>) {
    thread::spawn(move || {
        let mut reader = BufReader::new(pipe.take(OUTPUT_BYTES_MAX + 1));
        let mut line = Vec::new();
        while let Ok(1..) = reader.read_until(b'\n', &mut line) {
            if reader.get_ref().limit() == 0 {
                return lines.send(Printed::TooMuch);
            }
            lines.send(wrap(String::from_utf8_lossy(&line).into_owned()))?;
            line.clear();
        }
        Ok(())
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    fn local_shell() -> Session {
        Session::start(&mut Command::new("env")).expect("a shell")
    }

    fn number(line: &str) -> Option<u8> {
        line.trim().parse().ok()
    }

    #[test]
    fn a_second_script_runs_in_the_shell_that_has_answered() {
        let mut session = local_shell();
        assert_eq!(session.ask("echo hello; kept=8; echo 7\n", PATIENCE, number).expect("an answer"), 7);
        assert_eq!(session.finish("echo $kept").expect("it succeeds"), "hello\n8\n");
    }

    #[test]
    fn a_node_that_fails_stays_silent_or_floods_causes_an_error() {
        let error = |script, within| local_shell().ask(script, within, number).expect_err("no answer").to_string();
        assert_eq!(error("echo broken >&2; exit 1\n", PATIENCE), "broken");
        assert!(error("exit\n", PATIENCE).contains("without an answer"));
        assert!(error("", Duration::ZERO).contains("did not answer"));
        for flood in ["exec cat /dev/zero\n", "exec cat /dev/zero >&2\n"] {
            assert!(error(flood, PATIENCE).contains("more than 4 MiB"));
            assert!(local_shell().finish(flood).is_err());
        }
    }
}
