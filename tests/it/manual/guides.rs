//! Checks that every code block of the guides is run by a test. docs/internals/conventions.md has the rules.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::blocks::{Block, Example, matches, parse};
use super::testbed::Testbed;
use super::{is_updating, pages, read, root};
use crate::support::test_member::{COLLECTIVE, PATIENCE, collective};

/// How many guides run at a time, at most. They mostly wait for leases.
const PARALLEL: usize = 6;

/// Commands that change nothing and whose output takes a moment to settle. They are repeated until it matches.
const POLLED: [&str; 11] = [
    "cat ",
    "collective check",
    "collective console --log",
    "collective log",
    "collective managers",
    "collective member list",
    "collective node list",
    "collective member quorum",
    "collective rebalance --dry-run",
    "collective status",
    "collective what-if",
];

/// The exit codes of a command that changed nothing because the member was briefly not ready.
const NOT_READY: [i32; 2] = [75, 106];

fn guides() -> Vec<String> {
    pages().into_iter().filter(|page| page.starts_with("docs/how-to/") || page == "docs/quick-start.md").collect()
}

#[test]
fn the_index_links_to_each_guide() {
    let index = read("docs/README.md");
    for page in guides() {
        let link = page.trim_start_matches("docs/");
        assert!(index.contains(&format!("]({link})")), "docs/README.md does not link to {page}");
    }
}

#[test]
fn every_code_block_of_the_guides_has_a_test() {
    let mut problems = Vec::new();
    for page in guides() {
        let text = read(&page);
        for block in parse(&text).0 {
            let problem = match block.tested_by() {
                Some(test) => check_named_test(test, &page, &block).err(),
                None if block.language == "console" || block.file().is_some() => None,
                None => Some("this is not a console block or a file, and it names no test".to_owned()),
            };
            problems.extend(problem.map(|problem| format!("{page}:{}: {problem}", block.start)));
        }
    }
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

/// Checks that CI runs a test, and that the test reads the whole page or refers to this block as
/// `PAGE "HEADING" [NUMBER]`.
fn check_named_test(test: &str, page: &str, block: &Block<'_>) -> Result<(), String> {
    let scripts = [".ci/run", ".ci/packages", ".ci/nightly"].map(read).concat().replace('\n', " ");
    if !test.starts_with("tests/it/") && !scripts.contains(&format!("{test} ")) {
        return Err(format!("no script in .ci runs {test}"));
    }
    let mut reference = format!("{} \"{}\"", page.trim_start_matches("docs/"), block.heading);
    if block.number > 1 {
        reference += &format!(" {}", block.number);
    }
    let source = read(test);
    if source.contains(page) || source.contains(&reference) {
        return Ok(());
    }
    Err(format!("{test} does not refer to {reference}"))
}

#[test]
fn the_examples_of_the_guides_print_what_they_show() {
    test_support::require!("ipmi_sim");
    if !rustix::process::geteuid().is_root() {
        return test_support::skip("the guides show the output for root");
    }
    let mut pages = guides();
    if let Ok(names) = std::env::var("GUIDES") {
        pages.retain(|page| names.split(',').any(|name| page.ends_with(&format!("/{name}.md"))));
    }
    assert!(!pages.is_empty(), "no guide was found");
    let pages = Mutex::new(pages);
    let next = || pages.lock().expect("no panic").pop();
    let problems: Vec<String> = std::thread::scope(|scope| {
        // An overloaded host can cause a failover that a guide does not show. A wrong example fails both times.
        let check = |page: String| run_guide(&page).or_else(|_| run_guide(&page)).err();
        let work = move || std::iter::from_fn(next).filter_map(check).collect::<Vec<_>>();
        let workers: Vec<_> = (0..PARALLEL).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("the testbed works")).collect()
    });
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

/// Runs the blocks of a guide from top to bottom on a new testbed, until the first difference.
fn run_guide(page: &str) -> Result<(), String> {
    let text = read(page);
    let mut blocks = parse(&text).0;
    blocks.retain(|block| block.tested_by().is_none());
    if blocks.is_empty() {
        return Ok(());
    }
    if text.contains("$ collective-sim ") && !Path::new(COLLECTIVE).with_file_name("collective-sim").exists() {
        test_support::skip("the simulator is not built; cargo test --workspace builds it");
        return Ok(());
    }

    let _admission = test_support::Admission::wait();
    let lines: Vec<_> = text.lines().collect();
    let mut testbed = Testbed::start(&blocks.iter().map(|block| block.lines.join("\n")).collect::<String>());
    let mut updates = Vec::new();
    for block in &blocks {
        if let Some(path) = block.file() {
            testbed.create(path, &(block.lines.join("\n") + "\n"));
            continue;
        }
        for example in block.examples() {
            let shown = &lines[example.output.clone()];
            let (code, output) = run_example(&mut testbed, &example, shown);
            let is_same = matches(shown, &output.lines().collect::<Vec<_>>());
            if code != example.exit_code || !is_same && !is_updating() {
                let place = format!("{page}:{}", example.output.start);
                return Err(format!("{place}: `{}` exited with {code} and printed:\n{output}", example.command));
            }
            if !is_same {
                updates.push((example.output, output));
            }
        }
    }
    if !updates.is_empty() {
        let mut lines = lines;
        for (range, output) in updates.iter().rev() {
            lines.splice(range.clone(), output.lines().map(str::trim_end));
        }
        std::fs::write(root().join(page), lines.join("\n") + "\n").expect("the page can be written");
    }
    Ok(())
}

fn run_example(testbed: &mut Testbed, example: &Example<'_>, shown: &[&str]) -> (i32, String) {
    let command = example.command;
    let on_terminal = command.contains(" -p bmcpass") || shown.iter().any(|line| line.contains("[y/N]"));
    let is_polled = command == "collective monitor" || POLLED.iter().any(|start| command.starts_with(start));
    // When outputs are rewritten, a difference is expected.
    let settling = if is_updating() { Duration::from_secs(12) } else { PATIENCE };
    let start = Instant::now();
    loop {
        let (code, output) = testbed.run(example.member, command, on_terminal);
        let is_expected = code == example.exit_code && matches(shown, &output.lines().collect::<Vec<_>>());
        let is_not_ready = code != example.exit_code && NOT_READY.contains(&code);
        if is_expected || !is_polled && !is_not_ready || start.elapsed() > settling {
            return (code, output);
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Returns the help of the command that starts with these two words, of which the second may be an argument.
fn command_help(name: &str) -> Option<String> {
    let words: Vec<_> = name.split(' ').collect();
    let has_subcommand = words.len() > 1 && !words[1].starts_with('-');
    if has_subcommand {
        let help = collective(&["help", words[0], words[1]]).stdout;
        if !help.is_empty() {
            return Some(help);
        }
    }
    Some(collective(&[words[0], "--help"]).stdout).filter(|help| !help.is_empty())
}

/// Commands in running text and in the reference have placeholders, so they cannot be run.
#[test]
fn the_commands_and_options_that_the_manual_mentions_exist() {
    let global_options = collective(&["help", "all"]).stdout;
    let mut helps = BTreeMap::new();
    let mut problems = Vec::new();
    for page in pages().into_iter().filter(|page| !page.starts_with("docs/internals/")) {
        let text = read(&page);
        let (blocks, prose) = parse(&text);
        let shell_blocks = blocks.iter().filter(|block| block.language == "sh");
        let mentions = prose.split('`').skip(1).step_by(2).chain(shell_blocks.flat_map(|block| block.lines.clone()));
        for arguments in mentions.filter_map(|mention| mention.trim_start().strip_prefix("collective ")) {
            let words: Vec<_> =
                arguments.split_whitespace().take_while(|word| !["|", "&&", "--", "#"].contains(word)).collect();
            if !words[0].starts_with(|letter: char| letter.is_ascii_lowercase()) {
                continue;
            }
            let name = words[..words.len().min(2)].join(" ");
            let Some(help) = helps.entry(name).or_insert_with_key(|name| command_help(name)) else {
                problems.push(format!("{page}: there is no command `collective {arguments}`"));
                continue;
            };
            let unknown = words
                .iter()
                .map(|word| word.trim_end_matches('"'))
                .filter(|word| word.starts_with("--") && !help.contains(word) && !global_options.contains(word));
            problems.extend(unknown.map(|option| format!("{page}: `collective {arguments}` has no option {option}")));
        }
    }
    assert!(helps.len() > 30, "the commands were not found");
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}
