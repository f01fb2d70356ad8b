---
# `any_errors_fatal` can miss a failure in a block that has `always`.
- name: Stop if another machine has failed
  ansible.builtin.assert:
    that: ansible_play_hosts | length == ansible_play_hosts_all | length
    fail_msg: "Repair {{ ansible_play_hosts_all | difference(ansible_play_hosts) | join(', ') }}."
    quiet: true

- name: Install this machine's bundle
  block:
    # The bundle has secrets. It goes through standard input into memory, and is never logged.
    - name: Copy the bundle
      ansible.builtin.shell:
        cmd: >-
          rm -rf /run/spilo-bundle && mkdir -m 700 /run/spilo-bundle &&
          base64 -d | tar -xz --no-same-owner -C /run/spilo-bundle
        stdin: >-
          {{ lookup('pipe', 'tar -czC %s . | base64'
                            % ((spilo_directory ~ '/bundles/' ~ spilo_bundle) | quote)) }}
      changed_when: false
      no_log: true
    - name: Check whether the machine differs from it
      ansible.builtin.command:
        argv: "{{ ['spilo-setup', 'install', '/run/spilo-bundle', '--check'] + spilo_install_options }}"
      register: spilo_check
      changed_when: false
      failed_when: spilo_check.rc not in [0, 4]
    - name: Install it, on one machine at a time
      ansible.builtin.command:
        argv: >-
          {{ ['spilo-setup', 'install', '/run/spilo-bundle', '--wait', spilo_timeout | string]
             + spilo_install_options }}
      when: spilo_check.rc == 4
      throttle: 1
  always:
    - name: Delete the copy
      ansible.builtin.file: {path: /run/spilo-bundle, state: absent}
      changed_when: false
