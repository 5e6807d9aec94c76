//! Selects the kernel modules of the first stage.
//!
//! A vendor's driver lies in `updates/` or `extra/`, and depmod then lists only that copy. So drivers are selected by
//! name, and `modules.dep` says where each is.

use std::collections::{BTreeMap, BTreeSet};

use crate::kernel::Kernel;
use crate::root::Root;
use crate::{Error, decompress};

/// The modules with which the first stage mounts the image.
const MOUNT_MODULES: [&str; 3] = ["squashfs", "overlay", "loop"];
/// Path fragments of the kernel modules that a NIC may need.
const DRIVER_PATHS: [&str; 8] = [
    "/net/ethernet/",
    "/net/phy/",
    "/net/mdio/",
    "/net/usb/",
    "/net/vmxnet3/",
    "/net/hyperv/",
    "/pci/controller/",
    "/crc32c",
];
/// Further modules, and the drivers that vendors ship for kernels which lack them.
const DRIVER_NAMES: &str = "8021q ehci_pci ehci_platform virtio_mmio virtio_net virtio_pci xen_netfront xhci_pci \
    xhci_plat_hcd bnxt_en e1000 e1000e ena i40e iavf ice idpf igb igc ionic ixgbe mlx4_en mlx5_core qede r8125 r8168 \
    sfc tg3";
/// The drivers of switch chips, which have by far the largest firmware.
const SWITCHES: [&str; 2] = ["/mlxsw/", "/prestera/"];
/// The functions with which a driver creates an Ethernet device.
const ETHERNET_SYMBOLS: [&[u8]; 2] = [b"alloc_etherdev_mqs", b"devm_alloc_etherdev_mqs"];

/// The modules of a kernel.
#[derive(Debug)]
pub(crate) struct Modules {
    /// The path of each loadable one, with those of its direct and indirect dependencies.
    dependencies: BTreeMap<String, Vec<String>>,
    /// The paths that the built-in ones would have.
    builtin: Vec<String>,
}

impl Modules {
    pub(crate) fn read(root: &Root, kernel: &Kernel) -> Result<Self, Error> {
        let list = format!("{}/modules.dep", kernel.modules);
        if root.find([&list]).is_none() {
            return Err(Error::BadImage(format!("the image lacks /{list}; run depmod in it (package kmod)")));
        }
        let mut dependencies = BTreeMap::new();
        for (path, needs) in root.text(&list).lines().filter_map(|line| line.split_once(':')) {
            dependencies.insert(path.to_owned(), needs.split_whitespace().map(str::to_owned).collect());
        }
        let builtin = root.text(&format!("{}/modules.builtin", kernel.modules)).lines().map(str::to_owned).collect();
        let modules = Self { dependencies, builtin };
        let names = modules.names();
        match MOUNT_MODULES.iter().find(|name| !names.contains(**name)) {
            Some(name) => {
                Err(Error::BadImage(format!("the image's kernel lacks the module {name} (package kernel-modules)")))
            }
            None => Ok(modules),
        }
    }

    /// Returns the names of all modules, loadable or built in.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.dependencies.keys().chain(&self.builtin).map(|path| name_of(path)).collect()
    }

    pub(crate) fn builtin_names(&self) -> impl Iterator<Item = String> {
        self.builtin.iter().map(|path| name_of(path))
    }

    /// Fails unless the kernel has all these modules.
    pub(crate) fn require(&self, root: &Root, kernel: &Kernel, names: &[String]) -> Result<(), Error> {
        for name in names.iter().map(|name| name_of(name)) {
            let is_loadable = self.dependencies.keys().any(|path| name_of(path) == name && exists(root, kernel, path));
            if !is_loadable && !self.builtin_names().any(|builtin| builtin == name) {
                return Err(Error::BadImage(format!("the kernel {} has no module {name}", kernel.release)));
            }
        }
        Ok(())
    }

    /// Returns the paths of the modules for the first stage, each with those of its dependencies. `extra` names further
    /// ones.
    pub(crate) fn for_first_stage(
        &self,
        root: &Root,
        kernel: &Kernel,
        extra: &[String],
    ) -> Result<BTreeMap<&str, &[String]>, Error> {
        let mut wanted = self.driver_names(root, kernel);
        wanted.extend(extra.iter().map(|name| name_of(name)));
        let mut selected = BTreeMap::new();
        for (path, needs) in &self.dependencies {
            if wanted.contains(&name_of(path)) || is_vendor_nic_driver(root, kernel, path)? {
                for path in needs.iter().chain([path]).filter(|path| exists(root, kernel, path)) {
                    selected.insert(path.as_str(), self.dependencies.get(path).map_or(&[][..], Vec::as_slice));
                }
            }
        }
        Ok(selected)
    }

    fn driver_names(&self, root: &Root, kernel: &Kernel) -> BTreeSet<String> {
        // `modules.order` has the kernel's own paths, also of the modules that DKMS has replaced.
        let order = root.text(&format!("{}/modules.order", kernel.modules));
        let on_disk = root.files_below(&format!("{}/kernel/drivers/net", kernel.modules));
        let paths = self.dependencies.keys().chain(&on_disk).map(String::as_str).chain(order.lines());
        let mut names: BTreeSet<_> = paths.filter(|path| is_driver_path(path)).map(name_of).collect();
        names.extend(DRIVER_NAMES.split_whitespace().chain(MOUNT_MODULES).map(str::to_owned));
        names
    }
}

/// A minimal image may list modules that were deleted from it.
fn exists(root: &Root, kernel: &Kernel, path: &str) -> bool {
    root.find([format!("{}/{path}", kernel.modules)]).is_some()
}

fn is_driver_path(path: &str) -> bool {
    DRIVER_PATHS.iter().any(|part| path.contains(part)) && !SWITCHES.iter().any(|part| path.contains(part))
}

/// Returns whether a module from outside the kernel's own tree drives an Ethernet device.
fn is_vendor_nic_driver(root: &Root, kernel: &Kernel, path: &str) -> Result<bool, Error> {
    if path.starts_with("kernel/") || SWITCHES.iter().any(|part| path.contains(part)) {
        return Ok(false);
    }
    let Some(file) = root.find([format!("{}/{path}", kernel.modules)]) else { return Ok(false) };
    Ok(decompress::read_all(&file)?.split(|byte| *byte == 0).any(|symbol| ETHERNET_SYMBOLS.contains(&symbol)))
}

/// Returns the name of the module at a path. Dashes and underscores are the same to the kernel.
pub(crate) fn name_of(path: &str) -> String {
    let file = path.rsplit('/').next().unwrap_or_default();
    file.split(".ko").next().unwrap_or_default().replace('-', "_")
}
