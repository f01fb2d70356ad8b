---
- name: Wait until all nodes lead or stream
  ansible.builtin.command: >-
    spiloctl -c /etc/spilo/{{ inventory_hostname }}.yml wait --format json
    --members {{ groups.spilo_nodes | length }} --timeout {{ spilo_timeout }}
  when: spilo_is_node
  register: spilo_health
  changed_when: false
