---
- name: Install a cluster, and add its new machines
  hosts: spilo_nodes:spilo_applications
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [spilo]
