---
# A member that stops hands its nodes to others, and they stay there. A new one has none.
- name: Spread the nodes evenly
  ansible.builtin.shell: >-
    {{ collective_command }} -q wait --quorum --converged --managed --timeout 5m >/dev/null
    && {{ collective_command }} -o json rebalance --yes
  register: collective_spread
  changed_when: collective_spread.rc == 0 and (collective_spread.stdout | from_json).moves | length > 0
  run_once: true
  when: collective_rebalance | bool
  listen: spread the nodes
