---
- name: Find the leader
  hosts: spilo_nodes
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Ask the cluster
      ansible.builtin.import_role: {name: spilo, tasks_from: healthy}
    - name: Sort the machines
      ansible.builtin.group_by:
        key: >-
          spilo_{{ 'leader' if (spilo_health.stdout | from_json).leader == inventory_hostname
                   else 'replicas' }}
      changed_when: false

# With the leader last, the routine costs one switchover.
- name: Patch and reboot the machines
  hosts: spilo_replicas:spilo_leader
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Patch this machine
      ansible.builtin.import_role: {name: spilo, tasks_from: patch}
