---
# The package to install: a file on the machine that runs Ansible. Without one, nothing is installed.
collective_package: ""
# Settings, as in /etc/collective/collective.toml.
collective_settings: {}
# Whether systemd runs the daemon.
collective_service: true
# How many seconds to wait for a member to return, or for the others to have quorum without it.
collective_timeout: 300
# Whether nodes are spread evenly after servers have restarted or joined.
collective_rebalance: true
# The member that the others join. Without one, it is a server that has joined others or has nodes, or else the first.
collective_first: ""
# The address at which the others reach that member.
collective_first_address: "{{ hostvars[collective_founder].ansible_host | default(collective_founder) }}"
# The command line of each member.
collective_command: collective
