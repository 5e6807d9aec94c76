---
# Also in check mode, because the settings are validated by the release in the package.
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ collective_package }}"
    dest: "{{ collective_package_path }}"
    mode: "0644"
  check_mode: false
  when: collective_package != ""

- name: Check the configuration
  ansible.builtin.command:
    cmd: sh -s
    stdin: "{{ lookup('ansible.builtin.file', 'validate') }}"
  environment:
    PACKAGE: "{{ collective_package_path }}"
    SETTINGS: "{{ collective_settings_toml }}"
    COMMAND: "{{ collective_command }}"
  register: collective_validation
  changed_when: false
  check_mode: false
