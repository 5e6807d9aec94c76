---
# The servers of one collective. The first one founds it.
- name: Install a collective
  hosts: management
  become: true
  roles:
    - role: collective
      vars:
        collective_package: collective_0.12.0-1_amd64.deb
