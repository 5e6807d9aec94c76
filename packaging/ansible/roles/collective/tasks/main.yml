---
- name: Install the package
  when: collective_package != ""
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ collective_package }}"
        dest: "/var/cache/{{ collective_package | basename }}"
        mode: "0644"
    - name: Install it on Debian
      ansible.builtin.apt:
        deb: "/var/cache/{{ collective_package | basename }}"
      when: collective_package is match('.*\.deb$')
    - name: Install it on Red Hat
      ansible.builtin.dnf:
        name: "/var/cache/{{ collective_package | basename }}"
        disable_gpg_check: true
      when: collective_package is match('.*\.rpm$')

- name: Write the settings
  ansible.builtin.copy:
    content: "{% for key, value in collective_settings.items() %}{{ key }} = {{ value | to_json }}\n{% endfor %}"
    dest: /etc/collective/conf.d/ansible.toml
    mode: "0644"
  when: collective_settings | length > 0
  notify: restart the daemon

- name: Start the daemon
  ansible.builtin.service:
    name: collectived
    state: started
    enabled: true
  when: collective_service | bool

- name: Ask each server who it is
  ansible.builtin.command: "{{ collective_command }} -o json status"
  register: collective_status
  changed_when: false
  check_mode: false
  retries: 20
  delay: 1
  until: collective_status.rc == 0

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
  changed_when: false
  check_mode: false

- name: Invite the others, and let them join
  ansible.builtin.include_tasks: join.yml
  when: >-
    collective_is_out
    or (collective_founded.stdout | from_json).collective != (collective_status.stdout | from_json).collective
