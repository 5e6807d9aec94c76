---
# Included once per server. Ansible finishes one include before it starts the next, whatever the play's `serial` is.
- name: Update one server
  any_errors_fatal: true
  block:
    # One or two voters have no vote to spare, so they cannot restart without losing quorum.
    - name: Wait until the others have quorum without this member
      ansible.builtin.command: >-
        {{ collective_command }} -o json quorum --without {{ (collective_status.stdout | from_json)['self'] }}
      register: collective_spare
      changed_when: false
      failed_when: collective_spare.rc != 0 and (collective_spare.stdout | from_json).quorum.expected | default(3) > 2
      retries: "{{ collective_timeout | int // 2 }}"
      delay: 2
      until: collective_spare is not failed
      when: collective_service | bool and collective_is_active

    - name: Create the directory for the settings
      ansible.builtin.file:
        path: /etc/collective/conf.d
        state: directory
        mode: "0755"
      when: "'package' in collective_changes and 'settings' in collective_changes"

    - name: Write the settings
      ansible.builtin.copy:
        content: "{{ collective_settings_toml }}"
        dest: /etc/collective/conf.d/ansible.toml
        mode: "0644"
      when: "'settings' in collective_changes"

    # The package only warns if the daemon fails to start, so the role starts it instead.
    - name: Install the package on Debian
      ansible.builtin.apt:
        deb: "{{ collective_package_path }}"
        policy_rc_d: 101
      when: "'package' in collective_changes and collective_package.endswith('.deb')"

    - name: Install the package on Red Hat
      ansible.builtin.dnf:
        name: "{{ collective_package_path }}"
        disable_gpg_check: true
      when: "'package' in collective_changes and collective_package.endswith('.rpm')"

    # This comes first: if the daemon fails to start, the next run finds nothing to update, and only starts the daemon.
    - name: Restart the boot service if it is running
      ansible.builtin.command: systemctl try-restart collective-boot.service
      changed_when: true
      when: collective_service | bool

    - name: Restart the daemon
      ansible.builtin.service:
        name: collectived
        state: restarted
      notify: spread the nodes
      when: collective_service | bool

    - name: Wait until the member votes again and has all data
      ansible.builtin.command: "{{ collective_command }} wait --quorum --converged --timeout {{ collective_timeout }}s"
      changed_when: false
      when: collective_service | bool and collective_is_active
