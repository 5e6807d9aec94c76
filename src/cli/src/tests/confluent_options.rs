//! Checks that each option of Confluent's commands is accepted, or refused by its name.

use super::Call;

/// A command line in which `%` stands for an option, and its options. `=` is followed by a value.
#[rustfmt::skip]
const OPTIONS: &[(&str, &str)] = &[
    ("nodeattrib % n1", "-b,--blame -m,--maxnodes=2"),
    ("nodeattrib % n1 custom.x", "-c,--clear -e,--environment"),
    ("nodegroupattrib % g custom.x", "-b,--blame -c,--clear -e,--environment"),
    ("nodelist % n1", "-b,--blame -d,--delim=:"),
    ("noderemove % n1", "-m,--maxnodes=2"),
    ("nodepower % n1 on", "-p,--showprevious -m,--maxnodes=2"),
    ("nodeboot % n1 network", "-b,--bios -u,--uefi -p,--persist -m,--maxnodes=2"),
    ("nodesetboot % n1 network", "-b,--bios -u,--uefi -p,--persist -m,--maxnodes=2"),
    ("nodeapply % n1", "-F,--sync -k,--security -P,--scripts=x -A,--automation=x -f,-c,--count=2"),
    ("nodeapply -F % n1", "-m,--maxnodes=2 -k,--security"),
    ("osdeploy initialize -k %", "-a -s -t -p -g -u -i -l -r"),
    ("osdeploy %", "list import importcheck fetch export updateboot rebase"),
    ("nodebmcreset % n1", "-m,--maxnodes=2"),
    ("nodebmcpassword % n1 user word", "-m,--maxnodes=2 -p,--prompt -e,--environment"),
    ("nodeconfig % n1", "-a,--advanced -b,--batch=f -c,--comparedefault -d,--detail -e,--extra -x,--exclude"),
    ("nodeconfig % n1", "-r,--restoredefault=uefi -m,--maxnodes=2"),
    ("nodeconsole % n1", "-a,--automation=f -t,--tile -e,--headless -l,--log -T,--Timestamp"),
    ("nodeconsole % n1", "-s,--screenshot -i,--interval=2 -v,--video -w,--windowed"),
    ("nodedeploy % n1", "-c,--clear -r,--redeploy"),
    ("nodedeploy % n1 os1", "-n,--network -p,--prepareonly -b,--bootmethod=http"),
    ("nodedeploy -n % n1 os1", "-m,--maxnodes=2"),
    ("nodediscover list %", "-m,--model=x -s,--serial=x -u,--uuid=x -n,--node=x -e,--ethaddr=x -t,--type=pxe-client"),
    ("nodediscover list %", "-d,--discoverystate=identified -c,--csv -i,--import=f -f,--fields=node -o,--order=node"),
    ("nodeeventlog % n1", "-m,--maxnodes=2 -l,--lines=2 -t,--timeframe=2d -s,--source=x"),
    ("nodefirmware % n1", "-b,--backup -p,--parameterfile=f -m,--maxnodes=2"),
    ("nodeinventory % n1", "-j,--json -s,--store"),
    ("nodeping % n1", "-f,-c,--count=2 -o,--origname -s,--substitutename=x"),
    ("nodesensors % n1", "-i,--interval=2 -n,--numreadings=2 -c,--csv -s,--skipnumberless"),
    ("nodeshell % n1 ls", "-f,-c,--count=2 -l,--loginname=x -n,--nonodeprefix -p,--port=22 -s,--substitutename=x"),
    ("noderun % n1 ls -l", "-f,-c,--count=2 -n,--nonodeprefix -m,--maxnodes=2"),
    ("nodersync % f n1:/", "-f,-c,--count=2 -l,--loginname=x -s,--substitutename=-ib -m,--maxnodes=2"),
    ("confluent2hosts % n1", "-a,--attrib -i,--ip=x"),
    ("confluent2hosts -i x % n1", "-n,--name=x -f,--fqdn-first"),
    ("confluent2ansible -a % n1", "-o,--output=f"),
    ("nodeshell % n1 ls", "-t,--timeout=5 -x,--noexpression -m,--maxnodes=2"),
];

#[test]
fn each_confluent_option_is_accepted_or_refused_by_name() {
    let dir = tempfile::tempdir().expect("writable");
    let socket = dir.path().join("none.sock").display().to_string();
    let mut wrong = Vec::new();
    for (template, options) in OPTIONS {
        for option in options.split(' ') {
            let (spellings, value) = option.split_once('=').unwrap_or((option, ""));
            let name = spellings.rsplit(',').next().unwrap_or_default();
            for spelling in spellings.split(',') {
                let line = template.replace('%', &format!("{spelling} {value}"));
                let answer = Call::new(&line).variable("COLLECTIVE_SOCKET", &socket).variable("CUSTOM_X", "1").run();
                // An accepted command line gets as far as the daemon, which is not there.
                let is_refused = answer.code == 64 && answer.err.contains(&format!("does not support {name} "));
                if answer.code != 69 && !is_refused {
                    wrong.push(format!("{line}: {}", answer.err));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.concat());
}
