//! `collective media`: lists, attaches and detaches the virtual media of nodes.

use clap::Args;
use collective_api::ErrorCode;
use collective_types::media::check_url;

use crate::commands::run::{ActionCall, Run, RunOptions};
use crate::context::{Context, Failure, refuse};

/// The arguments of `media`.
#[derive(Debug, Args)]
#[command(after_help = "\
collective media n1 attach http://10.0.0.1/os.iso
collective setboot n1 cd --now
collective media n1 detach

The BMC fetches the image itself, and needs Redfish. This runs the action virtual-media.")]
pub(crate) struct MediaArgs {
    #[command(flatten)]
    options: RunOptions,
    /// Which nodes
    noderange: String,
    /// list, attach or detach
    #[arg(default_value = "list", value_name = "OPERATION")]
    action: String,
    /// The image to attach: a URL that ends in .img goes to a USB drive, any other to a CD drive
    url: Option<String>,
}

/// Lists or changes virtual media. The action is not called `media`, so that the right `switch` does not cover a custom
/// action of that name.
pub(crate) fn media(cx: &mut Context<'_, '_>, args: MediaArgs) -> Result<u8, Failure> {
    let MediaArgs { options, noderange, action, url } = args;
    let usage =
        |message: String| refuse(ErrorCode::Usage, message, "collective media NODERANGE [list|attach URL|detach]");
    let words = match (action.as_str(), url.as_deref()) {
        ("list", None) => vec!["list"],
        // Confluent calls it detachall.
        ("detach" | "detachall", None) => vec!["detach"],
        ("attach", Some(url)) => check_url(url).map(|()| vec!["attach", url]).map_err(usage)?,
        ("attach", None) => return Err(usage("attach needs the URL of an image".to_owned())),
        ("upload", _) => {
            return Err(usage("images cannot be uploaded; serve the file over HTTP and attach it".to_owned()));
        }
        ("list" | "detach" | "detachall", Some(_)) => return Err(usage(format!("{action} takes no URL"))),
        _ => return Err(usage(format!("media does not accept {action:?}"))),
    };
    let order = ActionCall::new(&noderange, "virtual-media", words);
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}
