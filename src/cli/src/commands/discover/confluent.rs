//! `nodediscover`: the options and the output of Confluent's command.

use clap::{Args, ValueEnum};
use collective_api::{DiscoveredMachine, ErrorCode, SightingKind, call, scan_range};
use collective_inventory::hardware_address;

use crate::context::{Context, Failure, one_node, refuse, refuse_unused};
use crate::timeouts::MANY_TIMEOUT;

const FIELDS: [&str; 7] = ["Node", "Model", "Serial", "UUID", "Mac Address", "Type", "Current IP Addresses"];

#[derive(Debug, Args)]
#[command(override_usage = "nodediscover [OPTIONS] <OPERATION> [NETWORK]")]
pub(super) struct ConfluentArgs {
    /// What to do
    operation: Operation,
    /// For register: an address or a network
    #[arg(required_if_eq("operation", "register"))]
    network: Option<String>,
    /// Select machines by their model
    #[arg(short, long)]
    model: Option<String>,
    /// Select machines by their serial number (-s)
    #[arg(long)]
    serial: Option<String>,
    /// Select machines by their UUID
    #[arg(short, long)]
    uuid: Option<String>,
    /// Select machines by their MAC address
    #[arg(short, long)]
    ethaddr: Option<String>,
    /// Select machines by their type, such as pxe-client
    #[arg(short = 't', long = "type")]
    kind: Option<String>,
    /// Select machines by their state
    #[arg(short = 'd', long, alias = "discoverystate", value_parser = ["discovered", "identified", "unidentified"])]
    state: Option<String>,
    /// The node to assign the machine to, or to list
    #[arg(short, long, required_if_eq_any([("operation", "assign"), ("operation", "reassign")]))]
    node: Option<String>,
    /// Print only these fields
    #[arg(short, long, value_delimiter = ',', value_parser = field)]
    fields: Vec<usize>,
    /// Sort by this field (-o)
    #[arg(long, value_parser = field)]
    order: Option<usize>,
    /// Print CSV
    #[arg(short, long)]
    csv: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Operation {
    /// List the machines
    List,
    /// Adopt a machine as the node of -n
    Assign,
    /// The same, replacing the identity that the node has
    Reassign,
    /// Search by SSDP
    Rescan,
    /// Scan an address or a network
    Register,
    /// Forget all machines
    Clear,
}

/// Parses the name of a field, or a word of it.
fn field(name: &str) -> Result<usize, String> {
    let is_named = |field: &&str| field.split(' ').chain([*field]).any(|word| word.eq_ignore_ascii_case(name.trim()));
    FIELDS.iter().position(is_named).ok_or_else(|| format!("the fields are {}", FIELDS.join(", ")))
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &ConfluentArgs) -> Result<u8, Failure> {
    check_options(args)?;
    match args.operation {
        Operation::List => list(cx, args)?,
        Operation::Assign | Operation::Reassign => assign(cx, args)?,
        Operation::Rescan | Operation::Register => {
            super::scan::scan(cx, args.network.as_deref().map(scan_range).transpose()?)?;
            cx.print_text("Rescan complete\n")?;
        }
        Operation::Clear => drop(super::clear(cx)?),
    }
    Ok(0)
}

/// Refuses the options that the operation would ignore.
fn check_options(args: &ConfluentArgs) -> Result<(), Failure> {
    let scans = matches!(args.operation, Operation::Rescan | Operation::Register);
    refuse_unused(&[("a network", args.network.is_some() && !scans)], "except with register")?;
    if args.operation != Operation::List {
        let display = [
            ("-f (--fields)", !args.fields.is_empty()),
            ("-o (--order)", args.order.is_some()),
            ("-c (--csv)", args.csv),
        ];
        refuse_unused(&display, "except with list")?;
    }
    let filters = [
        ("-m (--model)", &args.model),
        ("-s (--serial)", &args.serial),
        ("-u (--uuid)", &args.uuid),
        ("-e (--ethaddr)", &args.ethaddr),
        ("-t (--type)", &args.kind),
        ("-d (--state)", &args.state),
        ("-n (--node)", &args.node),
    ];
    let is_for_all = scans || args.operation == Operation::Clear;
    let filters = filters.map(|(name, value)| (name, is_for_all && value.is_some()));
    refuse_unused(&filters, "with clear, rescan or register, which concern all machines")
}

fn row(machine: &DiscoveredMachine) -> [String; FIELDS.len()] {
    let seen = machine.sighting.clone();
    let kind = match seen.kind {
        SightingKind::Dhcp => "dhcp-client",
        SightingKind::Pxe => "pxe-client",
        SightingKind::Ipmi => "generic-ipmi",
        SightingKind::Redfish => "generic-redfish",
    };
    let node = machine.node.as_ref().map(ToString::to_string).unwrap_or_default();
    let address = seen.endpoint().unwrap_or_default();
    [node, seen.description, seen.serial, seen.uuid, seen.hwaddr, kind.to_owned(), address]
}

/// Returns the machines that the options select, except for `-n`.
fn selected(cx: &mut Context<'_, '_>, args: &ConfluentArgs) -> Result<Vec<DiscoveredMachine>, Failure> {
    let mac = args.ethaddr.as_ref().map(|text| hardware_address(text).unwrap_or_else(|| text.clone()));
    let mut machines = super::discovered(cx)?.machines;
    machines.retain(|machine| {
        let [_, model, serial, uuid, hwaddr, kind, _] = row(machine);
        let state = match machine.node {
            None => "unidentified",
            Some(_) if machine.adopted => "discovered",
            Some(_) => "identified",
        };
        let filters = [&args.model, &args.serial, &args.uuid, &mac, &args.kind, &args.state];
        let mut pairs = filters.into_iter().zip([model, serial, uuid, hwaddr, kind, state.to_owned()]);
        pairs.all(|(wanted, value)| wanted.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(&value)))
    });
    Ok(machines)
}

fn list(cx: &mut Context<'_, '_>, args: &ConfluentArgs) -> Result<(), Failure> {
    let mut rows: Vec<_> = selected(cx, args)?.iter().map(row).collect();
    rows.retain(|row| args.node.as_ref().is_none_or(|node| row[0] == *node));
    if let Some(field) = args.order {
        rows.sort_by(|left, right| left[field].cmp(&right[field]));
    }
    rows.insert(0, FIELDS.map(str::to_owned));
    let fields = if args.fields.is_empty() { (0..FIELDS.len()).collect() } else { args.fields.clone() };
    if args.csv {
        let mut writer = csv::Writer::from_writer(&mut *cx.io.stdout);
        for row in &rows {
            // A device must not be able to put a formula into a spreadsheet.
            let cells = fields.iter().map(|field| row[*field].trim_start_matches(['=', '+', '-', '@']));
            writer.write_record(cells).map_err(std::io::Error::from)?;
        }
        return Ok(writer.flush()?);
    }
    let widths: [usize; FIELDS.len()] =
        std::array::from_fn(|field| rows.iter().map(|row| row[field].len()).max().unwrap_or(0));
    rows.insert(1, widths.map(|width| "-".repeat(width)));
    for row in rows {
        let cells: Vec<_> = fields.iter().map(|field| format!("{:>1$}", row[*field], widths[*field])).collect();
        writeln!(cx.io.stdout, "{}", cells.join("|"))?;
    }
    Ok(())
}

fn assign(cx: &mut Context<'_, '_>, args: &ConfluentArgs) -> Result<(), Failure> {
    if args.serial.is_none() && args.uuid.is_none() && args.ethaddr.is_none() {
        return Err(refuse(ErrorCode::Usage, "no machine is selected", "add -e MAC, -s SERIAL or -u UUID"));
    }
    let node = one_node(args.node.as_deref().unwrap_or_default())?;
    let machines: Vec<_> = selected(cx, args)?.iter().map(|machine| machine.adoption_as(node.clone())).collect();
    if machines.is_empty() {
        return Err(refuse(ErrorCode::Failure, "no matching machine was seen", "nodediscover list"));
    }
    let replace = args.operation == Operation::Reassign;
    cx.call(call::Adopt { machines, replace, dry_run: false }, MANY_TIMEOUT)?;
    cx.print_text(&format!("Assigned: {node}\n"))
}
