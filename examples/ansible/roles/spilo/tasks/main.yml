---
- name: Look for the record of an installation
  ansible.builtin.stat: {path: /var/lib/spilo-setup/installed.yml}
  register: spilo_record

- name: Write the bundles
  run_once: true
  delegate_to: localhost
  become: false
  block:
    - name: Create the cluster's directory
      ansible.builtin.command:
        argv: >-
          {{ ['spilo-setup', 'create', spilo_cluster, '--directory', spilo_directory]
             + spilo_machines + spilo_create_options }}
        creates: "{{ spilo_directory }}/cluster.yml"
    - name: Add the new machines
      ansible.builtin.command:
        argv: [spilo-setup, add, "{{ spilo_directory }}", "{{ item }}"]
        creates: "{{ spilo_directory }}/bundles/{{ item.split('=')[0] }}"
      loop: "{{ spilo_machines }}"

- name: Install the packages of a new node
  ansible.builtin.apt: {name: "{{ item }}", update_cache: true}
  loop: "{{ spilo_packages }}"
  when: spilo_is_node and not spilo_record.stat.exists
  register: spilo_installed

- name: Stop the sample services of these packages
  ansible.builtin.systemd:
    {name: "{{ spilo_sample_services[item] }}", state: stopped, enabled: false}
  loop: "{{ spilo_installed.results | select('changed') | map(attribute='item') | list }}"
  when: item in spilo_sample_services

- name: Install libspilo on a new machine
  when: spilo_deb | length > 0 and not spilo_record.stat.exists
  block:
    - name: Copy its package
      ansible.builtin.copy: {src: "{{ spilo_deb }}", dest: /var/cache/spilo.deb, mode: "0644"}
    - name: Install its package
      ansible.builtin.apt: {deb: /var/cache/spilo.deb, install_recommends: false}

# The running machines must admit a new one before it starts, and a router needs its cluster.
- name: Install the bundles of the running nodes, one after the other
  ansible.builtin.include_tasks: bundle.yml
  loop: "{{ groups.spilo_nodes }}"
  when: item == inventory_hostname and spilo_record.stat.exists

- name: Install the bundles of the new nodes
  ansible.builtin.import_tasks: bundle.yml
  when: spilo_is_node and not spilo_record.stat.exists

- name: Install the bundles of the applications' machines
  ansible.builtin.import_tasks: bundle.yml
  when: not spilo_is_node

- name: Wait until the cluster is healthy
  ansible.builtin.import_tasks: healthy.yml
