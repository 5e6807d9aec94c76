//! `nodediscover`: the options and the output of Confluent's command.

use clap::{Args, ValueEnum};
use collective_api::{DiscoveredMachine, ErrorCode, SightingKind, call, scan_range};
use collective_inventory::hardware_address;
use collective_types::name::natural_cmp;

use crate::context::{Context, Failure, one_node, refuse, refuse_unused};
use crate::text::Text;
use crate::timeouts::MANY_TIMEOUT;

/// The title of a field, and its value for a machine.
type Field = (&'static str, fn(&DiscoveredMachine) -> String);

const FIELDS: [Field; 15] = [
    ("Node", node_of),
    ("Model", |machine| machine.sighting.description.clone()),
    ("Serial", |machine| machine.sighting.serial.clone()),
    ("UUID", |machine| machine.sighting.uuid.clone()),
    ("Mac Address", |machine| machine.sighting.hwaddr.clone()),
    ("Type", type_of),
    ("Current IP Addresses", address_of),
    ("Model Name", |machine| machine.sighting.description.clone()),
    ("IP", address_of),
    ("Mac", |machine| machine.sighting.hwaddr.clone()),
    ("Switch", |machine| machine.sighting.switch.clone()),
    ("Port", |machine| machine.sighting.switchport.clone()),
    // Only Lenovo's own discovery protocol reports these.
    ("Bay", |_| String::new()),
    ("Advertised IP", |_| String::new()),
    ("Other IP", |_| String::new()),
];
/// The number of leading fields that are printed unless `-f` selects others.
const DEFAULT_FIELDS: usize = 7;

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

/// Parses the title of a field, in which blanks are optional, or else one of its words.
fn field(name: &str) -> Result<usize, String> {
    let titles = FIELDS.map(|(title, _)| title);
    let is_title = |title: &&str| title.replace(' ', "").eq_ignore_ascii_case(&name.replace(' ', ""));
    let has_word = |title: &&str| title.split(' ').any(|word| word.eq_ignore_ascii_case(name.trim()));
    let found = titles.iter().position(is_title).or_else(|| titles.iter().position(has_word));
    found.ok_or_else(|| format!("the fields are {}", titles.join(", ")))
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &ConfluentArgs) -> Result<u8, Failure> {
    check_options(args)?;
    match args.operation {
        Operation::List => list(cx, args)?,
        Operation::Assign | Operation::Reassign => assign(cx, args)?,
        Operation::Rescan | Operation::Register => scan(cx, args)?,
        Operation::Clear => clear(cx)?,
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

fn node_of(machine: &DiscoveredMachine) -> String {
    machine.node.as_ref().map(ToString::to_string).unwrap_or_default()
}

fn address_of(machine: &DiscoveredMachine) -> String {
    machine.sighting.endpoint().unwrap_or_default()
}

fn type_of(machine: &DiscoveredMachine) -> String {
    let kind = match machine.sighting.kind {
        SightingKind::Dhcp => "dhcp-client",
        SightingKind::Pxe => "pxe-client",
        SightingKind::Ipmi => "generic-ipmi",
        SightingKind::Redfish => "generic-redfish",
    };
    kind.to_owned()
}

/// Returns the machines that the options select, except for `-n`.
fn selected(cx: &mut Context<'_, '_>, args: &ConfluentArgs) -> Result<Vec<DiscoveredMachine>, Failure> {
    let mac = args.ethaddr.as_ref().map(|text| hardware_address(text).unwrap_or_else(|| text.clone()));
    let mut machines = super::discovered(cx)?.machines;
    machines.retain(|machine| {
        let seen = &machine.sighting;
        let kind = type_of(machine);
        let state = match machine.node {
            None => "unidentified",
            Some(_) if machine.adopted => "discovered",
            Some(_) => "identified",
        };
        let filters = [&args.model, &args.serial, &args.uuid, &mac, &args.kind, &args.state];
        let mut pairs =
            filters.into_iter().zip([&seen.description, &seen.serial, &seen.uuid, &seen.hwaddr, &kind, state]);
        pairs.all(|(wanted, value)| wanted.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(value)))
    });
    Ok(machines)
}

fn list(cx: &mut Context<'_, '_>, args: &ConfluentArgs) -> Result<(), Failure> {
    let mut machines = selected(cx, args)?;
    machines.retain(|machine| args.node.as_ref().is_none_or(|node| node_of(machine) == *node));
    if let Some((_, value)) = args.order.map(|field| FIELDS[field]) {
        machines.sort_by(|left, right| natural_cmp(&value(left), &value(right)));
    }

    let fields = if args.fields.is_empty() { (0..DEFAULT_FIELDS).collect() } else { args.fields.clone() };
    let fields: Vec<_> = fields.into_iter().map(|field| FIELDS[field]).collect();
    let mut rows: Vec<Vec<String>> = vec![fields.iter().map(|(title, _)| (*title).to_owned()).collect()];
    rows.extend(machines.iter().map(|machine| fields.iter().map(|(_, value)| value(machine)).collect()));

    if args.csv {
        let mut writer = csv::Writer::from_writer(&mut *cx.io.stdout);
        for row in &rows {
            // A device must not be able to put a formula into a spreadsheet.
            let cells = row.iter().map(|cell| cell.trim_start_matches(['=', '+', '-', '@']));
            writer.write_record(cells).map_err(std::io::Error::from)?;
        }
        return Ok(writer.flush()?);
    }

    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0) + 1;
    let widths: Vec<_> = (0..fields.len()).map(width).collect();
    rows.insert(1, widths.iter().map(|width| "-".repeat(*width)).collect());
    for row in rows {
        let cells: Vec<_> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:>width$}")).collect();
        writeln!(cx.io.stdout, "{}", cells.join("|"))?;
    }
    Ok(())
}

fn scan(cx: &mut Context<'_, '_>, args: &ConfluentArgs) -> Result<(), Failure> {
    let network = args.network.as_deref().map(scan_range).transpose()?;
    super::scan::scan(cx, network)?;
    let (Operation::Register, Some(network)) = (args.operation, network) else {
        return cx.print_text("Rescan complete\n");
    };
    let machines = super::discovered(cx)?.machines;
    let bmcs = machines.iter().filter(|it| matches!(it.sighting.kind, SightingKind::Ipmi | SightingKind::Redfish));
    let addresses = bmcs.filter_map(|bmc| bmc.sighting.address).filter(|address| network.contains(*address));
    cx.print_text(&Text::of_lines(addresses.map(|address| format!("Registered: {address}"))))
}

fn clear(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    let machines = super::discovered(cx)?.machines;
    super::clear(cx)?;
    let macs = machines.iter().map(|machine| &machine.sighting.hwaddr).filter(|mac| !mac.is_empty());
    cx.print_text(&Text::of_lines(macs.map(|mac| format!("Cleared info for {mac}"))))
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
