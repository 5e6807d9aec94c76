---
# Nothing is changed on any server until the settings are valid on all of them.
- name: Validate the settings
  ansible.builtin.import_tasks: validate.yml
  any_errors_fatal: true
  when: collective_package != "" or collective_settings | length > 0

- name: Find the servers that have quorum together with others
  ansible.builtin.command: "{{ collective_command }} -o json quorum"
  register: collective_quorum
  changed_when: false
  failed_when: false
  check_mode: false

- name: Note what this server needs
  ansible.builtin.set_fact:
    collective_changes: "{{ collective_validation.stdout_lines | default([]) }}"
    collective_is_active: "{{ collective_quorum.rc == 0 and (collective_quorum.stdout | from_json).quorum.expected > 1 }}"

# These go first: the others can only spare a vote once these have joined or are back.
- name: Update new and failed servers, one at a time
  ansible.builtin.include_tasks: update.yml
  loop: "{{ ansible_play_batch }}"
  loop_control:
    loop_var: collective_host
  when: collective_host == inventory_hostname and collective_changes | length > 0 and not collective_is_active

- name: Start the daemon
  ansible.builtin.service:
    name: collectived
    state: started
    enabled: true
  any_errors_fatal: true
  when: collective_service | bool

- name: Ask each server who it is
  ansible.builtin.command: "{{ collective_command }} -o json status"
  register: collective_status
  changed_when: false
  check_mode: false
  retries: 20
  delay: 1
  until: collective_status.rc == 0
  any_errors_fatal: true

# One that has left, or was deleted, still knows its collective and its members.
- name: Note whether this server is out of its collective
  ansible.builtin.set_fact:
    collective_is_out: "{{ 'removed' in (collective_status.stdout | from_json).health | map(attribute='code') }}"

# A server that was replaced has an empty database, and must not take the others into it.
- name: Choose the member that the others join
  ansible.builtin.set_fact:
    collective_founder: >-
      {%- set best = namespace(host=collective_first, size=0) -%}
      {%- for host in ansible_play_hosts if not collective_first -%}
      {%- set status = hostvars[host].collective_status.stdout | from_json -%}
      {%- set members = 0 if hostvars[host].collective_is_out else status.members | length -%}
      {%- set size = members * 1000000000 + status.data.nodes + 1 -%}
      {%- if size > best.size -%}{%- set best.host = host -%}{%- set best.size = size -%}{%- endif -%}
      {%- endfor -%}
      {{ best.host }}

# With --limit, that member may take no part in the play.
- name: Ask that member for its collective
  ansible.builtin.command: "{{ hostvars[collective_founder].collective_command | default(collective_command) }} -o json status"
  delegate_to: "{{ collective_founder }}"
  register: collective_founded
  any_errors_fatal: true
  changed_when: false
  check_mode: false

- name: Invite the others, and let them join
  ansible.builtin.include_tasks:
    file: join.yml
    apply:
      any_errors_fatal: true
  when: >-
    collective_is_out
    or (collective_founded.stdout | from_json).collective != (collective_status.stdout | from_json).collective

- name: Update the active members, one at a time
  ansible.builtin.include_tasks: update.yml
  loop: "{{ ansible_play_batch }}"
  loop_control:
    loop_var: collective_host
  when: collective_host == inventory_hostname and collective_changes | length > 0 and collective_is_active
