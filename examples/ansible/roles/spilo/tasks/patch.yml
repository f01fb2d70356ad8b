---
- name: Require one machine at a time
  ansible.builtin.assert:
    that: ansible_play_batch | length == 1
    fail_msg: "Give the play `serial: 1`."
    quiet: true

- name: Wait until the cluster can do without this machine
  ansible.builtin.command: spilo-setup reboot --dry-run --wait {{ spilo_timeout }}
  changed_when: false

- name: Look for updates
  ansible.builtin.apt: {update_cache: true}
  changed_when: false

- name: Update the packages
  ansible.builtin.apt: {upgrade: safe}
  register: spilo_updates

# The file lasts until the reboot, so a repeated run completes an interrupted one.
- name: Note that the machine must reboot
  ansible.builtin.file: {path: /run/reboot-required, state: touch, mode: "0644"}
  when: spilo_updates is changed

- name: Look for that note
  ansible.builtin.stat: {path: /run/reboot-required}
  register: spilo_note

- name: Hand over, and reboot
  ansible.builtin.reboot:
    reboot_command: spilo-setup reboot --wait {{ spilo_timeout }}
    reboot_timeout: "{{ spilo_timeout }}"
  when: spilo_note.stat.exists

- name: Wait until the cluster is healthy
  ansible.builtin.import_tasks: healthy.yml
