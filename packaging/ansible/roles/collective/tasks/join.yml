---
# Joining puts this server's own data aside.
- name: Refuse to take a server that left into an empty collective, or into none
  ansible.builtin.fail:
    msg: >-
      This server is in no collective any more, and {{ collective_founder }} has none that it could return to.
      Name a member with -e collective_first=NAME.
  vars:
    theirs: "{{ collective_founded.stdout | from_json }}"
  when:
    - collective_is_out
    - >-
      'removed' in theirs.health | map(attribute='code')
      or theirs.data.nodes == 0 and (collective_status.stdout | from_json).data.nodes > 0
      and theirs.collective != (collective_status.stdout | from_json).collective

- name: Say what would happen
  ansible.builtin.debug:
    msg: "This server would join the collective of {{ collective_founder }}"
  changed_when: true
  when: ansible_check_mode

- name: Invite this server
  ansible.builtin.command: >-
    {{ hostvars[collective_founder].collective_command | default(collective_command) }} -q
    invite {{ (collective_status.stdout | from_json)['self'] }}
  delegate_to: "{{ collective_founder }}"
  register: collective_token
  changed_when: true
  throttle: 1
  no_log: true

- name: Join the collective
  ansible.builtin.command:
    cmd: "{{ collective_command }} join {{ collective_first_address }} -i -"
    stdin: "{{ collective_token.stdout }}"
  changed_when: true
  throttle: 1
  notify: spread the nodes
