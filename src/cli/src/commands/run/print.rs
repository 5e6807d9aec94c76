//! Prints the results of an action without copying the output of all nodes, which may take hundreds of megabytes.

use std::io::{self, BufWriter, Write};

use collective_api::{ActionResult, Ran, Response, RunSchema};
use serde::{Serialize, Serializer};

use crate::closed_pipe::flush_if_open;
use crate::context::{Context, Failure};
use crate::hardware_output::TypedResult;
use crate::options::Format;
use crate::render::{self, Form};

/// A [`Ran`] that borrows its results.
#[derive(Serialize)]
struct Document<'a> {
    schema: RunSchema,
    results: Results<'a>,
}

/// Serializes results with their typed values, which are read for one node at a time.
struct Results<'a> {
    action: &'a str,
    results: &'a [&'a ActionResult],
}

impl Serialize for Results<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.results.iter().map(|result| TypedResult::new(self.action, result)))
    }
}

/// Prints results in the requested format. With `fold`, equal output of several nodes is printed once.
pub(super) fn results(
    cx: &mut Context<'_, '_>,
    action: &str,
    results: &[&ActionResult],
    fold: bool,
) -> Result<(), Failure> {
    let response = |results| Response::Ran(Ran { results, ..Ran::default() });
    match cx.format {
        Format::Table | Format::Wide if fold => cx.print_text(&render::folded(results, false)),
        Format::Table | Format::Wide => {
            results.iter().try_for_each(|&result| cx.print(&response(vec![result.clone()]), Form::Plain))
        }
        Format::Jsonl => results.iter().try_for_each(|result| cx.print_document(&TypedResult::new(action, result), "")),
        Format::Json => {
            let mut stdout = BufWriter::new(&mut *cx.io.stdout);
            let document = Document { schema: RunSchema::default(), results: Results { action, results } };
            serde_json::to_writer_pretty(&mut stdout, &document).map_err(io::Error::from)?;
            writeln!(stdout)?;
            Ok(flush_if_open(&mut stdout)?)
        }
        Format::Names | Format::Fold => {
            let names = results.iter().map(|result| ActionResult::new(result.node.clone(), None));
            cx.print(&response(names.collect()), Form::Plain)
        }
    }
}
