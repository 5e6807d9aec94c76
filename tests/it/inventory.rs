//! Tests of nodes, groups and attributes: writes, history, import and export.

mod consistency;
mod data;
mod duplicate_addresses;
mod exports;
mod history;
mod host_names;
mod import_mapping;
mod imports;
mod indexes;
mod literal_values;
mod names;
mod search;
mod templates;
